"""Fetches many partitions on one thread: one request is in flight to each leader."""

from __future__ import annotations

import contextlib
import select
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import Any

from odradek.cli.consuming.subscription import Leaders
from odradek.client.batches import MAX_FETCH_VERSION, Fetched, fetch_request, fetched
from odradek.client.cures import describe
from odradek.client.errors import CommandError
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.client.connection import AuthenticationFailed, Connection, ConnectionFailed
from odradek.network.client.connection_pool import choose_version
from odradek.network.protocol.api import ApiKey
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.network.protocol.messages.fetch import PartitionData
from odradek.timer.clock import Clock


@dataclass(slots=True)
class _Channel:
    """A connection to a leader, and the offsets of the request in flight on it."""

    connection: Connection
    version: int
    closing: contextlib.ExitStack
    requested: dict[TopicPartition, int] = field(default_factory=dict)
    deadline_ms: int = 0


class Fetcher:
    """The caller supplies the leaders through `route`, and again when `needs_leaders` is set."""

    def __init__(self, client: ClusterClient, clock: Clock, isolation_level: int, wait_ms: int) -> None:
        self._client = client
        self._clock = clock
        self._isolation_level = isolation_level
        self._wait_ms = wait_ms
        self.positions: dict[TopicPartition, int] = {}
        """The next offset of each partition that has not reached its stop. The longest waiting comes first."""
        self.out_of_range: dict[TopicPartition, int] = {}
        """Partitions that are paused until the caller assigns another offset."""
        self.needs_leaders = False
        self._stops: dict[TopicPartition, int] = {}
        self._leaders: Leaders = {}
        self._channels: dict[int, _Channel] = {}
        self._behind: set[TopicPartition] = set()
        self._failing_since_ms: dict[TopicPartition, int] = {}

    @property
    def is_caught_up(self) -> bool:
        """Whether the last response of each leader was empty."""
        return not self._behind

    def assign(self, starts: Mapping[TopicPartition, int], stops: Mapping[TopicPartition, int]) -> None:
        """Read these partitions too. One without a stop is followed forever."""
        self.unassign(starts)
        for partition, offset in starts.items():
            if offset != stops.get(partition):
                self.positions[partition] = offset
                self._behind.add(partition)
        self._stops.update(stops)

    def unassign(self, partitions: Iterable[TopicPartition]) -> None:
        for partition in list(partitions):
            for state in (self.positions, self.out_of_range, self._stops, self._failing_since_ms):
                state.pop(partition, None)
            self._behind.discard(partition)

    def route(self, leaders: Leaders) -> None:
        """Take new leaders, and retry the partitions that failed."""
        self._leaders, self.needs_leaders = dict(leaders), False

    def poll(self, timeout_ms: int) -> list[Fetched]:
        """The records that arrive first. Raises CommandError for a partition that cannot be read."""
        self._send()
        poller = select.poll()
        waiting = {each.connection.fileno(): leader for leader, each in self._channels.items() if each.requested}
        for descriptor in waiting:
            poller.register(descriptor, select.POLLIN)
        ready = dict(poller.poll(timeout_ms))
        found: list[Fetched] = []
        now = self._clock.monotonic_ms()
        for descriptor, leader in waiting.items():
            if descriptor in ready:
                found += self._receive(leader)
            elif now > self._channels[leader].deadline_ms:
                self._disconnect(leader)
        if found:  # the brokers read on while the caller prints
            self._send()
        return found

    def close(self) -> None:
        while self._channels:
            self._channels.popitem()[1].closing.close()

    def _send(self) -> None:
        due: dict[int, dict[TopicPartition, int]] = {}
        busy = {leader for leader, channel in self._channels.items() if channel.requested}
        for partition, offset in self.positions.items():
            leader = self._leaders.get(partition)
            if leader is not None and leader not in busy:
                due.setdefault(leader, {})[partition] = offset
        for partition in due.pop(-1, ()):
            self._failed(partition, describe(ErrorCode.LEADER_NOT_AVAILABLE, None))
        for leader, offsets in due.items():
            try:
                channel = self._channels.get(leader) or self._connect(leader)
                request = fetch_request(offsets, self._isolation_level, self._wait_ms)
                channel.connection.send_request(request, channel.version)
            except AuthenticationFailed:
                raise
            except (ConnectionFailed, ApiError) as error:
                self._disconnect(leader, offsets, str(error))
            else:
                channel.requested = offsets
                channel.deadline_ms = self._clock.monotonic_ms() + self._wait_ms + self._client.request_timeout_ms

    def _connect(self, leader: int) -> _Channel:
        with contextlib.ExitStack() as stack:
            connection, versions = stack.enter_context(self._client.broker_connection(leader))
            version = choose_version(ApiKey.FETCH, versions, MAX_FETCH_VERSION)
            channel = self._channels[leader] = _Channel(connection, version, stack.pop_all())
        return channel

    def _disconnect(self, leader: int, unsent: Iterable[TopicPartition] = (), reason: str = "no response") -> None:
        channel = self._channels.pop(leader, None)
        if channel is not None:
            channel.connection.close()
            channel.closing.close()
        for partition in [*unsent, *(channel.requested if channel else ())]:
            if partition in self.positions and self._leaders.get(partition) == leader:
                self._failed(partition, f"broker {leader}: {reason}")

    def _receive(self, leader: int) -> list[Fetched]:
        channel = self._channels[leader]
        try:
            response: Any = channel.connection.receive_response(self._client.request_timeout_ms)
        except ConnectionFailed as error:
            self._disconnect(leader, reason=str(error))
            return []
        if response.error_code:
            raise CommandError(describe(response.error_code, None))
        requested, channel.requested = channel.requested, {}
        answered: dict[TopicPartition, PartitionData] = {}
        for topic in response.responses:
            for data in topic.partitions:
                partition = TopicPartition(topic.topic, data.partition_index)
                # The position differs if the partition was reassigned, or a new leader has responded first.
                if self.positions.get(partition) == requested[partition] and self._is_readable(partition, data):
                    answered[partition] = data
        found = [each for partition, data in answered.items() if (each := self._advance(partition, data))]
        if found:
            self._behind.update(answered.keys() & self.positions.keys())
        else:
            self._behind.difference_update(answered)
        return found

    def _is_readable(self, partition: TopicPartition, data: PartitionData) -> bool:
        if not data.error_code:
            self._failing_since_ms.pop(partition, None)
            return True
        code = ErrorCode.of(data.error_code)
        if code is ErrorCode.OFFSET_OUT_OF_RANGE:
            self.out_of_range[partition] = self.positions.pop(partition)
        elif code.retriable and code is not ErrorCode.CORRUPT_MESSAGE:
            self._failed(partition, describe(code, None))
        else:
            raise CommandError(f"{partition}: {describe(code, None)}")
        return False

    def _advance(self, partition: TopicPartition, data: PartitionData) -> Fetched | None:
        stop = self._stops.get(partition)
        found = fetched(partition, data, self.positions[partition], stop)
        if stop is not None and found.end >= stop:
            self.unassign([partition])
        elif found.end > found.first:
            del self.positions[partition]
            self.positions[partition] = found.end
        return found if found.end > found.first else None

    def _failed(self, partition: TopicPartition, reason: str) -> None:
        """Pause a partition until the next `route`. Raises CommandError once a failover should have ended."""
        self._leaders.pop(partition, None)
        self._behind.add(partition)
        self.needs_leaders = True
        now = self._clock.monotonic_ms()
        if now - self._failing_since_ms.setdefault(partition, now) > self._client.failover_timeout_ms:
            raise CommandError(f"{partition}: {reason}")
