"""Collecting what brokers must be told: at most one LeaderAndIsr, UpdateMetadata and StopReplica a broker and batch."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field
from functools import lru_cache, partial
from typing import Protocol

from odradek.controller.channel import requests
from odradek.controller.channel.interface import BrokerChannels
from odradek.controller.channel.requests import (
    LEADER_AND_ISR_VERSION,
    STOP_REPLICA_VERSION,
    UPDATE_METADATA_VERSION,
    StopState,
)
from odradek.controller.config import ControllerConfig
from odradek.controller.context import ControllerContext
from odradek.controller.elections.quorum import Machines
from odradek.controller.zk.znodes.payloads import (
    EPOCH_DURING_DELETE,
    LEADER_DURING_DELETE,
    NO_LEADER,
    Eligibility,
    PartitionState,
    ReplicaAssignment,
)
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.messages.leader_and_isr import LeaderAndIsrPartitionState, LeaderAndIsrResponse
from odradek.network.protocol.messages.stop_replica import StopReplicaResponse
from odradek.network.protocol.messages.update_metadata import UpdateMetadataPartitionState, UpdateMetadataResponse
from odradek.network.protocol.replica_tags import Doubt, Guidance, Standing, tags_of


class _Handlers(Protocol):
    @property
    def leader_and_isr(self) -> Callable[[int, LeaderAndIsrResponse], None]: ...
    @property
    def update_metadata(self) -> Callable[[int, UpdateMetadataResponse], None]: ...
    @property
    def stop_replica(self) -> Callable[[int, StopReplicaResponse, frozenset[TopicPartition]], None]: ...


@dataclass(slots=True)
class _Unsent:
    """What one broker is to be told."""

    leader_and_isr: dict[TopicPartition, LeaderAndIsrPartitionState] = field(default_factory=dict)
    update_metadata: dict[TopicPartition, UpdateMetadataPartitionState] | None = None
    stop_replica: dict[TopicPartition, StopState] = field(default_factory=dict)


class Outbox:
    """Turns what the batches have collected into requests. Only the event thread calls it.

    A batch is sent at its end, unless batches are being gathered. A broker then gets at most one LeaderAndIsr,
    UpdateMetadata and StopReplica for all of them, with the last state of each partition. So the batches of one
    gathering must not create or delete what another of them names.
    """

    def __init__(
        self, config: ControllerConfig, context: ControllerContext, channels: BrokerChannels, handlers: _Handlers
    ) -> None:
        self._config = config
        self._context = context
        self._channels = channels
        self._handlers = handlers
        self._unsent: dict[int, _Unsent] = {}
        self._is_gathering = False

    def put(
        self,
        leader_and_isr: Mapping[int, Mapping[TopicPartition, LeaderAndIsrPartitionState]],
        described_to: Collection[int],
        described: Mapping[TopicPartition, UpdateMetadataPartitionState],
        stop_replica: Mapping[int, Mapping[TopicPartition, StopState]],
    ) -> None:
        """Add a batch, and send it unless batches are being gathered. Unregistered brokers are left out."""
        for broker in self._context.brokers.keys() & {*leader_and_isr, *described_to, *stop_replica}:
            unsent = self._unsent.setdefault(broker, _Unsent())
            unsent.leader_and_isr.update(leader_and_isr.get(broker, {}))
            unsent.stop_replica.update(stop_replica.get(broker, {}))
            if broker in described_to:
                unsent.update_metadata = unsent.update_metadata or {}
                unsent.update_metadata.update(described)
        if not self._is_gathering:
            self.send()

    @contextmanager
    def gathering(self) -> Iterator[None]:
        """Gather the batches of a `with` block. What `send` has left is sent at the end, or dropped on an error."""
        self._is_gathering = True
        try:
            yield
            self.send()
        finally:
            self._is_gathering, self._unsent = False, {}

    def send(self, is_ready: Callable[[int], bool] = lambda broker: True) -> None:
        """Send what has been collected for the brokers that `is_ready` accepts, and keep the rest."""
        due = {broker: self._unsent.pop(broker) for broker in sorted(self._unsent) if is_ready(broker)}
        for broker, each in due.items():
            if each.leader_and_isr:
                self._send_leader_and_isr(broker, list(each.leader_and_isr.values()))
        for broker, each in due.items():
            if each.update_metadata is not None:
                self._send_update_metadata(broker, list(each.update_metadata.values()))
        for broker, each in due.items():
            if each.stop_replica:
                self._send_stop_replica(broker, each.stop_replica)

    def ask(
        self,
        brokers: list[int],
        answered: Callable[[int, UpdateMetadataResponse], None],
        tags: dict[int, bytes] | None = None,
    ) -> None:
        """Send these brokers an UpdateMetadata request without partitions, at once.

        `answered` is called on a channel's thread. Only the brokers that report get the `tags`.
        """

        def on_response(broker: int, response: UpdateMetadataResponse) -> None:
            self._handlers.update_metadata(broker, response)
            answered(broker, response)

        for broker, request in requests.update_metadata(self._config, self._context, brokers, ()):
            if broker in self._context.ballots.reporting:
                request.unknown_tags = tags
            self._channels.send(broker, request, UPDATE_METADATA_VERSION, partial(on_response, broker))

    def _send_leader_and_isr(self, broker: int, states: list[LeaderAndIsrPartitionState]) -> None:
        request = requests.leader_and_isr(self._config, self._context, broker, states)
        self._channels.send(broker, request, LEADER_AND_ISR_VERSION, partial(self._handlers.leader_and_isr, broker))

    def _send_update_metadata(self, broker: int, states: list[UpdateMetadataPartitionState]) -> None:
        ((_, request),) = requests.update_metadata(self._config, self._context, [broker], states)
        self._channels.send(broker, request, UPDATE_METADATA_VERSION, partial(self._handlers.update_metadata, broker))

    def _send_stop_replica(self, broker: int, partitions: dict[TopicPartition, StopState]) -> None:
        deleted = frozenset(partition for partition, state in partitions.items() if state.delete)

        def answered(response: StopReplicaResponse) -> None:
            self._handlers.stop_replica(broker, response, deleted)

        request = requests.stop_replica(self._config, self._context, broker, partitions)
        self._channels.send(broker, request, STOP_REPLICA_VERSION, answered)


@dataclass(frozen=True, slots=True)
class ResponseHandlers:
    """The callbacks for the brokers' responses. They run on channel threads, and must only enqueue."""

    leader_and_isr: Callable[[int, LeaderAndIsrResponse], None]
    update_metadata: Callable[[int, UpdateMetadataResponse], None]
    # the broker, the answer, and the partitions of the request that were to be deleted
    stop_replica: Callable[[int, StopReplicaResponse, frozenset[TopicPartition]], None]


class RequestBatch:
    """Collects the controller's requests to brokers, one batch at a time.

    Use it as `with batch: ...add...`. The batch is sent at the end of the block, or dropped on an error.
    """

    def __init__(
        self,
        config: ControllerConfig,
        context: ControllerContext,
        channels: BrokerChannels,
        handlers: ResponseHandlers,
    ) -> None:
        self._context = context
        self.outbox = Outbox(config, context, channels, handlers)
        self._leader_and_isr: dict[int, dict[TopicPartition, LeaderAndIsrPartitionState]] = {}
        self._stop_replica: dict[int, dict[TopicPartition, StopState]] = {}
        self._update_metadata_brokers: set[int] = set()
        self._update_metadata: dict[TopicPartition, UpdateMetadataPartitionState] = {}
        self._open = False

    def __enter__(self) -> RequestBatch:
        if self._open:
            raise RuntimeError("a request batch cannot be opened inside another")
        self._clear()
        self._open = True
        return self

    def __exit__(self, error_type: type[BaseException] | None, *_: object) -> None:
        self._open = False
        try:
            if error_type is None:
                self.outbox.put(
                    self._leader_and_isr, self._update_metadata_brokers, self._update_metadata, self._stop_replica
                )
        finally:
            self._clear()

    def add_leader_and_isr(
        self,
        brokers: Iterable[int],
        partition: TopicPartition,
        state: PartitionState,
        assignment: ReplicaAssignment,
        *,
        is_new: bool,
    ) -> None:
        """Tell `brokers` the leadership of a partition, and everybody by UpdateMetadata."""
        is_guarded = len(assignment.replicas) == 1 or self._context.ballots.is_guarded(partition)
        guidance = self._guidance_of(state, assignment, is_guarded=is_guarded)
        for broker in brokers:
            if broker < 0:
                continue
            states = self._leader_and_isr.setdefault(broker, {})
            before = states.get(partition)
            states[partition] = LeaderAndIsrPartitionState(
                topic_name=partition.topic,
                partition_index=partition.partition,
                controller_epoch=state.controller_epoch,
                leader=self._leader_of(partition, state),
                leader_epoch=state.leader_epoch,
                isr=_broker_ids(state.isr),
                partition_epoch=state.partition_epoch,
                replicas=_broker_ids(assignment.replicas),
                adding_replicas=_broker_ids(assignment.adding),
                removing_replicas=_broker_ids(assignment.removing),
                # Once true it stays true within a batch.
                is_new=is_new or (before is not None and before.is_new),
                leader_recovery_state=state.recovery_state,
                unknown_tags=guidance if broker in self._context.ballots.reporting else None,
            )
        self.add_update_metadata(self._context.registered_ids, [partition])

    def _leader_of(self, partition: TopicPartition, state: PartitionState) -> int:
        """Return the leader to announce, which is none while the state is one from a backup.

        A leader from a backup must not serve: the comparison that follows could discard what it has accepted.
        """
        return NO_LEADER if partition in self._context.unvoided else state.leader

    def mark_chosen(self, partition: TopicPartition, state: PartitionState) -> None:
        """Tell the leader that it was elected by the reports, so that it leads even if it is in doubt.

        Call it after `add_leader_and_isr`.
        """
        guidance = self._guidance_of(state, self._context.assignment(partition), is_guarded=True, is_chosen=True)
        self._leader_and_isr[state.leader][partition].unknown_tags = guidance

    def _guidance_of(
        self, state: PartitionState, assignment: ReplicaAssignment, *, is_guarded: bool, is_chosen: bool = False
    ) -> dict[int, bytes] | None:
        ballots = self._context.ballots
        count = ballots.settled_machines(assignment) if ballots.may_share else 0
        return _guidance(state.eligibility, is_guarded, is_chosen, ballots.machines(assignment), count)

    def add_stop_replica(self, brokers: Iterable[int], partition: TopicPartition, *, delete: bool) -> None:
        """Tell `brokers` to stop fetching a partition and, with `delete`, to remove its log."""
        context = self._context
        if context.is_queued_for_deletion(partition.topic):
            epoch = EPOCH_DURING_DELETE
        else:
            state = context.leadership.get(partition)
            epoch = -1 if state is None else state.leader_epoch
        for broker in brokers:
            if broker < 0:
                continue
            partitions = self._stop_replica.setdefault(broker, {})
            before = partitions.get(partition)
            partitions[partition] = StopState(epoch, delete or (before is not None and before.delete))

    def add_update_metadata(self, brokers: Iterable[int], partitions: Iterable[TopicPartition]) -> None:
        """Tell `brokers` the cluster's brokers and the leadership of `partitions` (those that have any)."""
        self._update_metadata_brokers.update(broker for broker in brokers if broker >= 0)
        for partition in partitions:
            state = self._metadata_of(partition)
            if state is not None:
                self._update_metadata[partition] = state

    def _metadata_of(self, partition: TopicPartition) -> UpdateMetadataPartitionState | None:
        context = self._context
        state = context.leadership.get(partition)
        if state is None:
            return None
        replicas = context.replicas(partition)
        offline = tuple(item for item in replicas if not context.is_replica_online(item, partition))
        deleting = context.is_queued_for_deletion(partition.topic)
        return UpdateMetadataPartitionState(
            topic_name=partition.topic,
            partition_index=partition.partition,
            controller_epoch=state.controller_epoch,
            leader=LEADER_DURING_DELETE if deleting else self._leader_of(partition, state),
            leader_epoch=0 if deleting else state.leader_epoch,
            isr=_broker_ids(state.isr),
            zk_version=0 if deleting else state.partition_epoch,
            replicas=_broker_ids(replicas),
            offline_replicas=_broker_ids(offline),
            unknown_tags=None if deleting else self._standing(partition, state),
        )

    def _standing(self, partition: TopicPartition, state: PartitionState) -> dict[int, bytes] | None:
        eligible, ballot = state.eligibility.replicas, self._context.ballots.of(partition, state)
        if not eligible and ballot is None:
            return None
        reports = self._context.ballots.reports.get(partition, {})
        doubted = {broker for broker, report in reports.items() if report.doubt != Doubt.NONE}
        standing = Standing(
            eligible=[each for each in eligible if each not in doubted],
            last_known=[each for each in (*state.isr, *eligible) if each in doubted],
        )
        if ballot is not None:
            verdict = ballot.verdict()
            standing.awaited = list(verdict.awaited)
            standing.ahead = [each for each in verdict.awaited if each in ballot.acknowledged]
            standing.is_restored, standing.is_lost = state.eligibility.is_restored, verdict.is_lost
            if verdict.wait_ms is not None and set(verdict.awaited).isdisjoint(ballot.online):
                standing.until_ms = self._context.ballots.timing.wall_ms() + verdict.wait_ms
            standing.fallback = ballot.fallback(is_forced=True)
            if standing.fallback in ballot.reports:
                standing.fallback_end_offset = ballot.reports[standing.fallback].end_offset
                standing.fallback_missing = ballot.missing(standing.fallback)
        return tags_of(standing)

    def _clear(self) -> None:
        self._leader_and_isr = {}
        self._stop_replica = {}
        self._update_metadata_brokers = set()
        self._update_metadata = {}


@lru_cache(maxsize=256)
def _guidance(
    eligibility: Eligibility, is_guarded: bool, is_chosen: bool, machines: Machines | None, settled_machines: int
) -> dict[int, bytes] | None:
    """Return the tagged fields of a partition's `Guidance`, or None if it is empty. Messages share the result."""
    guidance = Guidance(
        is_guarded=is_guarded,
        is_chosen=is_chosen,
        has_eligible=bool(eligibility.replicas),
        unclean_epoch=eligibility.unclean_epoch,
        forked_epoch=eligibility.forked_epoch,
        settled_machines=settled_machines,
    )
    if machines is not None:
        guidance.machines = [machine for _, machine in machines.by_replica]
    if eligibility.deleted:
        guidance.deleted_epoch, guidance.deleted_below = eligibility.deleted
    return None if guidance == Guidance() else tags_of(guidance)


@lru_cache(maxsize=4096)
def _broker_ids(ids: tuple[int, ...]) -> list[int]:
    """Return the ids as a list that messages share, and that must not be changed.

    Seven separate lists for each partition would be most of a large request.
    """
    return list(ids)
