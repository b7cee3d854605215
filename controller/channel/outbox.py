"""Turns what the batches have collected into requests. Only the event thread calls this module.

A batch is sent at its end, unless batches are being gathered. A broker then gets at most one LeaderAndIsr,
UpdateMetadata and StopReplica for all of them, with the last state of each partition. So the batches of one gathering
must not create or delete what another of them names.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field
from functools import partial
from typing import Protocol

from odradek.controller.channel import requests
from odradek.controller.channel.interface import BrokerChannels
from odradek.controller.channel.requests import StopState
from odradek.controller.config import ControllerConfig
from odradek.controller.context import ControllerContext
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.messages.leader_and_isr import LeaderAndIsrPartitionState, LeaderAndIsrResponse
from odradek.network.protocol.messages.stop_replica import StopReplicaResponse
from odradek.network.protocol.messages.update_metadata import UpdateMetadataPartitionState, UpdateMetadataResponse
from odradek.network.protocol.replica_tags import MARK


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
        """Takes a batch. What it has for a broker that is not registered is dropped."""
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
        """What `send` has left is sent at the end, or dropped on an error."""
        self._is_gathering = True
        try:
            yield
            self.send()
        finally:
            self._is_gathering, self._unsent = False, {}

    def send(self, is_ready: Callable[[int], bool] = lambda broker: True) -> None:
        """The requests of the other brokers go on gathering."""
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
        self, brokers: list[int], answered: Callable[[int, UpdateMetadataResponse], None], *, for_activity: bool = False
    ) -> None:
        """Send them just the list of brokers, at once. `answered` is called on a channel's thread."""

        def on_response(broker: int, response: UpdateMetadataResponse) -> None:
            self._handlers.update_metadata(broker, response)
            answered(broker, response)

        version = self._config.update_metadata_version
        for broker, request in requests.update_metadata(version, self._config, self._context, brokers, ()):
            if for_activity and broker in self._context.ballots.reporting:
                request.unknown_tags = MARK
            self._channels.send(broker, request, version, partial(on_response, broker))

    def _send_leader_and_isr(self, broker: int, states: list[LeaderAndIsrPartitionState]) -> None:
        version = self._config.leader_and_isr_version
        request = requests.leader_and_isr(version, self._config, self._context, broker, states)
        self._channels.send(broker, request, version, partial(self._handlers.leader_and_isr, broker))

    def _send_update_metadata(self, broker: int, states: list[UpdateMetadataPartitionState]) -> None:
        version = self._config.update_metadata_version
        ((_, request),) = requests.update_metadata(version, self._config, self._context, [broker], states)
        self._channels.send(broker, request, version, partial(self._handlers.update_metadata, broker))

    def _send_stop_replica(self, broker: int, partitions: dict[TopicPartition, StopState]) -> None:
        version = self._config.stop_replica_version
        deleted = frozenset(partition for partition, state in partitions.items() if state.delete)

        def answered(response: StopReplicaResponse) -> None:
            self._handlers.stop_replica(broker, response, deleted)

        for request in requests.stop_replica(version, self._config, self._context, broker, partitions):
            self._channels.send(broker, request, version, answered)
