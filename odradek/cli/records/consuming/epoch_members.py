"""Members of the groups whose coordinator assigns the partitions: the consumer protocol (KIP-848) and share groups."""

from __future__ import annotations

import contextlib
import threading
from collections.abc import Collection, Iterable, Mapping
from typing import Any

from odradek.cli.records.consuming.group_offsets import commit_errors, stable_offsets
from odradek.cli.records.consuming.member import HEARTBEAT_INTERVAL_MS, REBALANCE_TIMEOUT_MS
from odradek.client.cures import describe
from odradek.client.errors import CommandError
from odradek.client.groups.view import view
from odradek.client.share_fetcher import Place, by_topic_id
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.cluster_client import GROUP_COORDINATOR, ClusterClient
from odradek.network.client.group_offsets import Membership
from odradek.network.protocol.errors import ApiError, ErrorCode, ProtocolError
from odradek.network.protocol.message import Request
from odradek.network.protocol.messages.consumer_group_heartbeat import ConsumerGroupHeartbeatRequest, TopicPartitions
from odradek.network.protocol.messages.share_group_heartbeat import ShareGroupHeartbeatRequest
from odradek.network.protocol.uuids import new_uuid, to_text
from odradek.platform.chance import SystemChance
from odradek.timer.clock import Clock
from odradek.timer.polling import wait_until
from odradek.timer.worker import Worker

_JOIN_EPOCH, _LEAVE_EPOCH = 0, -1
_LEAVE_TIMEOUT_MS = 3_000
_JOIN_INTERVAL_MS = 200
_FENCED = (ErrorCode.FENCED_MEMBER_EPOCH, ErrorCode.UNKNOWN_MEMBER_ID)


class EpochMember:
    """Acts as a member of a group whose coordinator assigns the partitions.

    Heartbeats have their own thread and only record the assignment. The caller takes it over with `join`.
    """

    def __init__(self, client: ClusterClient, clock: Clock, group: str) -> None:
        self.group = group
        self.member_id = to_text(new_uuid(SystemChance()))
        self.partitions: dict[Place, TopicPartition] = {}
        """The result of the last `join`."""
        self._client = client
        self._clock = clock
        self._epoch = _JOIN_EPOCH
        self._topics: list[str] = []
        self._assigned: frozenset[Place] = frozenset()
        self._owned: frozenset[Place] = frozenset()
        """The partitions that the caller may still be reading."""
        self._is_outdated = True
        self._is_fenced = False
        """Whether the member has lost its partitions since the last `join`."""
        self._has_left = False
        self._one_request = threading.Lock()
        self._heartbeats = Worker("consume-heartbeat", self._keep_alive, clock)

    @property
    def must_rejoin(self) -> bool:
        return self._is_outdated or self._is_fenced or self._assigned != self._owned

    def check(self, topics: Iterable[str]) -> None:
        """Ask for a `join` if the member's topics have changed, or metadata has arrived for an assigned partition."""
        if sorted(set(topics)) != self._topics or self._named() != self.partitions:
            self._is_outdated = True

    def join(self, topics: Iterable[str]) -> list[TopicPartition]:
        """Give up the revoked partitions, and return the assigned ones. Raises CommandError.

        A member without any waits while the group may still have some for it.
        """
        self._topics = sorted(set(topics))
        self._is_outdated = False
        if self._topics or self._epoch != _JOIN_EPOCH:
            wait_until(self._reconcile, self._clock, REBALANCE_TIMEOUT_MS, _JOIN_INTERVAL_MS)
        self._client.metadata(self._topics)
        self.partitions = self._named()
        return sorted(self.partitions.values())

    def leave(self) -> None:
        """Leave the group. If the coordinator cannot be reached, the session timeout removes the member."""
        self._has_left = True
        self._heartbeats.request_stop()
        if self._topics or self._epoch != _JOIN_EPOCH:
            # A heartbeat in flight may be a join, which must not arrive after the leave.
            is_locked = self._one_request.acquire(timeout=_LEAVE_TIMEOUT_MS / 1000)
            with contextlib.suppress(OSError, ApiError, ProtocolError):
                self._call(_LEAVE_EPOCH, _LEAVE_TIMEOUT_MS)
            if is_locked:
                self._one_request.release()

    def _request(self, epoch: int) -> Request:
        raise NotImplementedError

    def _expects_partitions(self) -> bool:
        raise NotImplementedError

    def _reconcile(self) -> bool:
        self._is_fenced = False
        self._owned = self._assigned
        self._heartbeat(self._client.failover_timeout_ms)
        if self._epoch == _JOIN_EPOCH or self._is_fenced:
            return False
        if not self._heartbeats.is_started:
            self._heartbeats.start()
        if self._assigned != self._owned:
            return False
        return bool(self._owned) or not self._topics or not self._expects_partitions()

    def _named(self) -> dict[Place, TopicPartition]:
        names = {topic.topic_id: name for name, topic in self._client.known_topics().items() if name in self._topics}
        return {place: TopicPartition(names[place[0]], place[1]) for place in self._owned if place[0] in names}

    def _call(self, epoch: int, timeout_ms: int | None) -> Any:
        return self._client.call_coordinator(self.group, GROUP_COORDINATOR, self._request(epoch), timeout_ms)

    def _heartbeat(self, timeout_ms: int | None) -> None:
        """Send one heartbeat, and record the epoch and the assignment in its response.

        A fenced member stays out of the group until the caller has stopped reading and calls `join`.
        """
        with self._one_request:
            if self._is_fenced or self._has_left:
                return
            response = self._call(self._epoch, timeout_ms)
            code = ErrorCode.of(response.error_code)
            if code in _FENCED:
                self._epoch, self._assigned, self._is_fenced = _JOIN_EPOCH, frozenset(), True
            elif code and not code.retriable:
                raise CommandError(self._refusal(code, response.error_message))
            elif not code:
                self._epoch = response.member_epoch
                if response.assignment is not None:
                    topics = response.assignment.topic_partitions
                    self._assigned = frozenset((each.topic_id, n) for each in topics for n in each.partitions)

    def _refusal(self, code: ErrorCode, message: str | None) -> str:
        if code is ErrorCode.GROUP_ID_NOT_FOUND and (group := view(self._client, self.group)).exists:
            kind = group.group_type
            return f"group {self.group} is a {kind} group: use --group-protocol {kind}, or another --group"
        return f"group {self.group}: {describe(code, message)}"

    def _keep_alive(self) -> float:
        try:
            self._heartbeat(None)
        except CommandError:
            self._is_outdated = True  # `join` gets the same error and reports it
        except (OSError, ApiError, ProtocolError):
            pass  # the command's own requests report a cluster that stays unreachable
        return HEARTBEAT_INTERVAL_MS


class ConsumerMember(EpochMember):
    """A member with the consumer protocol. It keeps the partitions that a rebalance does not revoke."""

    def committed(self, partitions: Collection[TopicPartition]) -> dict[TopicPartition, int]:
        """The offsets that the group has. Raises CommandError."""
        return stable_offsets(self._client, self._clock, self.group, partitions)

    def commit(self, offsets: Mapping[TopicPartition, int]) -> bool:
        """Commit offsets.

        Returns False if the member has lost its partitions, and raises CommandError for other errors.
        """
        errors: set[ErrorCode] = set()

        def is_settled() -> bool:
            nonlocal errors
            membership = Membership(self._epoch, self.member_id)
            if self._is_fenced:
                return True
            errors = commit_errors(self._client, self._clock, self.group, offsets, membership)
            if ErrorCode.STALE_MEMBER_EPOCH not in errors:
                return True
            self._heartbeat(None)  # learns the new epoch
            return False

        wait_until(is_settled, self._clock, self._client.failover_timeout_ms, _JOIN_INTERVAL_MS)
        for code in errors - {*_FENCED, ErrorCode.STALE_MEMBER_EPOCH}:
            raise CommandError(f"group {self.group}: {describe(code, None)}")
        return not errors and not self._is_fenced

    def _request(self, epoch: int) -> Request:
        owned = by_topic_id(frozenset() if epoch == _JOIN_EPOCH else self._owned)
        return ConsumerGroupHeartbeatRequest(
            group_id=self.group,
            member_id=self.member_id,
            member_epoch=epoch,
            rebalance_timeout_ms=REBALANCE_TIMEOUT_MS,
            subscribed_topic_names=self._topics,
            topic_partitions=[TopicPartitions(topic_id=topic, partitions=numbers) for topic, numbers in owned.items()],
        )

    def _expects_partitions(self) -> bool:
        """Whether this member may still get partitions, which other members may have to revoke first.

        If it has none in a stable group, there are more members than partitions.
        """
        group = view(self._client, self.group)
        return group.state != "Stable" or any(m.partitions for m in group.members if m.member_id == self.member_id)


class ShareMember(EpochMember):
    """A member of a share group."""

    def _request(self, epoch: int) -> Request:
        return ShareGroupHeartbeatRequest(
            group_id=self.group, member_id=self.member_id, member_epoch=epoch, subscribed_topic_names=self._topics
        )

    def _expects_partitions(self) -> bool:
        """Whether this member may still get partitions.

        Every member gets a partition, once the coordinator has initialized the state of one.
        """
        return any(topic.partitions for topic in self._client.metadata(self._topics).topics.values())
