"""Acquires and acknowledges records for one member of a share group (KIP-932)."""

from __future__ import annotations

import contextlib
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any, cast

from odradek.client.batches import Fetched, reading
from odradek.client.fetcher import FetchError, FetchSettings
from odradek.client.routing import Channel, Failure, is_retriable
from odradek.log.records.batch import Buffer
from odradek.log.records.visibility import with_visibility
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.client.connection_pool import choose_version
from odradek.network.protocol.errors import ApiError, ErrorCode, ProtocolError
from odradek.network.protocol.message import Request
from odradek.network.protocol.messages import share_acknowledge as acknowledge
from odradek.network.protocol.messages import share_fetch as fetch
from odradek.network.socket_wrappers import AuthenticationFailed, ConnectionFailed

_ACCEPT = 1
_RECORD_LIMIT_MODE = 1
_FINAL_EPOCH, _MAX_EPOCH = -1, 2**31 - 1
_CLOSE_TIMEOUT_MS = 3_000

Place = tuple[bytes, int]
"""A topic id and a partition number."""


@dataclass(slots=True)
class _Session:
    """A share session. When it ends, also with its connection, the broker releases its unacknowledged records."""

    channel: Channel
    epoch: int = 0
    places: set[Place] = field(default_factory=set)


class ShareFetcher:
    """Makes one request at a time and fetches nothing ahead, because acquired records are locked for other members.

    Not thread-safe. Call `close` at the end.
    """

    def __init__(self, client: ClusterClient, group: str, member_id: str) -> None:
        self._client = client
        self._names: dict[str, Any] = {"group_id": group, "member_id": member_id}
        self._sessions: dict[int, _Session] = {}
        self._sources: dict[TopicPartition, tuple[int, Place]] = {}
        """The broker from which each partition's records were last acquired."""
        self._failing_since_ms: dict[TopicPartition, int] = {}
        self.needs_leaders = False
        """Whether a fetch has failed since the caller last cleared this."""

    def fetch(
        self, broker: int, partitions: Mapping[Place, TopicPartition], max_records: int, wait_ms: int
    ) -> list[Fetched]:
        """Each acquired range of the broker's partitions; none after a failure that may pass.

        Raises AuthenticationFailed, and FetchError for a failure that is final or outlasts a failover.
        """
        try:
            response = self._fetch(broker, set(partitions), max_records, wait_ms)
        except (OSError, ApiError) as error:
            for partition in partitions.values():
                self._fail(partition, error)
            return []
        listed = {(t.topic_id, p.partition_index): p for t in response.responses for p in t.partitions}
        found: list[Fetched] = []
        for place, partition in partitions.items():
            data = listed.get(place)
            if data is not None and data.error_code:
                self._fail(partition, ApiError(ErrorCode.of(data.error_code), data.error_message))
                continue
            self._failing_since_ms.pop(partition, None)
            if data is not None and data.acquired_records:
                self._sources[partition] = broker, place
                found += _acquired(partition, data)
        return found

    def accept(self, partition: TopicPartition, first: int, end: int) -> None:
        """Acknowledge the acquired offsets from `first` up to `end`. Raises OSError and ApiError."""
        broker, (topic_id, number) = self._sources[partition]
        if broker not in self._sessions:
            raise ConnectionFailed(f"the share session with broker {broker} has ended")
        batch = acknowledge.AcknowledgementBatch(first_offset=first, last_offset=end - 1, acknowledge_types=[_ACCEPT])
        entry = acknowledge.AcknowledgePartition(partition_index=number, acknowledgement_batches=[batch])
        request = acknowledge.ShareAcknowledgeRequest(
            **self._names,
            share_session_epoch=self._sessions[broker].epoch,
            topics=[acknowledge.AcknowledgeTopic(topic_id=topic_id, partitions=[entry])],
        )
        for topic in self._call(broker, request, self._client.request_timeout_ms).responses:
            for each in topic.partitions:
                if each.error_code:
                    raise ApiError(ErrorCode.of(each.error_code), each.error_message)

    def close(self) -> None:
        """End the sessions, so that other members get the unacknowledged records at once."""
        for broker, session in list(self._sessions.items()):
            if not session.channel.connection.in_flight:
                request = acknowledge.ShareAcknowledgeRequest(**self._names, share_session_epoch=_FINAL_EPOCH)
                with contextlib.suppress(OSError, ApiError, ProtocolError):
                    self._call(broker, request, _CLOSE_TIMEOUT_MS)
            self._disconnect(broker)

    def _fetch(self, broker: int, places: set[Place], max_records: int, wait_ms: int) -> Any:
        if broker < 0:
            raise ApiError(ErrorCode.LEADER_NOT_AVAILABLE)
        if broker not in self._sessions:
            self._sessions[broker] = _Session(Channel.open(self._client, broker, self._client.request_timeout_ms))
        session = self._sessions[broker]
        request = fetch.ShareFetchRequest(
            **self._names,
            share_session_epoch=session.epoch,
            max_wait_ms=wait_ms,
            min_bytes=1,
            max_bytes=FetchSettings().response_bytes,
            max_records=max_records,
            batch_size=max_records,
            share_acquire_mode=_RECORD_LIMIT_MODE,
            topics=[
                fetch.FetchTopic(topic_id=topic, partitions=[fetch.FetchPartition(partition_index=n) for n in numbers])
                for topic, numbers in by_topic_id(places).items()
            ],
            forgotten_topics_data=[
                fetch.ForgottenTopic(topic_id=topic, partitions=numbers)
                for topic, numbers in by_topic_id(session.places - places).items()
            ],
        )
        session.places = places
        return self._call(broker, request, wait_ms + self._client.request_timeout_ms)

    def _call(self, broker: int, request: Request, timeout_ms: int) -> Any:
        """Send a request in a broker's share session, and advance the session's epoch.

        After a failure of the whole request, that epoch is unknown, so the session is given up.
        """
        session = self._sessions[broker]
        connection, versions, _ = session.channel
        try:
            response = connection.call(request, choose_version(request.API_KEY, versions), timeout_ms)
            if response.error_code:
                raise ApiError(ErrorCode.of(response.error_code), response.error_message)
        except (OSError, ApiError):
            self._disconnect(broker)
            raise
        session.epoch = session.epoch % _MAX_EPOCH + 1
        return response

    def _disconnect(self, broker: int) -> None:
        if (session := self._sessions.pop(broker, None)) is not None:
            session.channel.connection.close()
            session.channel.close()

    def _fail(self, partition: TopicPartition, failure: Failure) -> None:
        if isinstance(failure, AuthenticationFailed):
            raise failure
        now = self._client.clock.monotonic_ms()
        failing_ms = now - self._failing_since_ms.setdefault(partition, now)
        # A fenced state epoch passes when the leader has loaded the share partition again.
        is_fenced = isinstance(failure, ApiError) and failure.code is ErrorCode.FENCED_STATE_EPOCH
        if not (is_retriable(failure) or is_fenced) or failing_ms >= self._client.failover_timeout_ms:
            raise FetchError(partition, failure) from failure
        self.needs_leaders = True


def by_topic_id(places: set[Place] | frozenset[Place]) -> dict[bytes, list[int]]:
    """Partition numbers by topic id, as requests hold them."""
    found: dict[bytes, list[int]] = {}
    for topic_id, number in sorted(places):
        found.setdefault(topic_id, []).append(number)
    return found


def _acquired(partition: TopicPartition, data: fetch.PartitionData) -> list[Fetched]:
    """Split a partition's response into its ranges of acquired records.

    The batches may also hold records that the member has not acquired.
    """
    with reading(partition, data.acquired_records[0].first_offset):
        batches = [batch for batch, is_visible in with_visibility(cast(Buffer, data.records or b""), ()) if is_visible]
    ranges: list[list[int]] = []
    for each in data.acquired_records:
        if ranges and ranges[-1][1] == each.first_offset:
            ranges[-1][1] = each.last_offset + 1
        else:
            ranges.append([each.first_offset, each.last_offset + 1])
    return [
        Fetched(
            partition, first, end, [each for each in batches if each.last_offset >= first and each.base_offset < end]
        )
        for first, end in ranges
    ]
