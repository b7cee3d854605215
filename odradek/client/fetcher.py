"""Fetches many partitions on one thread, with the next requests in flight while the caller handles the responses."""

from __future__ import annotations

import selectors
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from functools import partial
from typing import Any, Generic, NamedTuple, TypeVar

from odradek.client.admin.topics import TOPIC_PATIENCE_MS, described_topics, missing_partitions
from odradek.client.cures import describe
from odradek.client.errors import CommandError
from odradek.client.routing import Channel, Failure, address_of, has_left, is_retriable, leader_of, note_wait, receive
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.client.cluster_metadata import BrokerAddress
from odradek.network.client.connection import RequestTimedOut
from odradek.network.client.connection_pool import choose_version
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.network.protocol.messages.fetch import FetchPartition, FetchRequest, FetchTopic, PartitionData
from odradek.network.protocol.uuids import ZERO_UUID
from odradek.network.socket_wrappers import AuthenticationFailed, ConnectionFailed
from odradek.timer.clock import Clock, pause

T = TypeVar("T")

Decode = Callable[[TopicPartition, PartitionData, int, int | None], tuple[int | None, T | None]]
"""Takes a partition, its data, the requested offset and the stop. Returns the next offset to fetch, or None to finish
the partition, and the result for the caller, if any."""

BY_NAME_VERSION, BY_ID_VERSION = 12, 13
_LAST_EPOCH_VERSION = 12
_POLL_MS = 200


class FetchSettings(NamedTuple):
    isolation_level: int = 0
    wait_ms: int = 500
    min_bytes: int = 1
    partition_bytes: int = 1024 * 1024
    response_bytes: int = 4 * 1024 * 1024
    """Brokers exceed both limits for a first batch that is larger."""
    rack: str = ""
    """Lets a leader redirect to a nearer replica (KIP-392)."""
    lanes: int = 1
    """Concurrent requests per broker, among which its partitions are divided."""
    timeout_ms: int | None = None
    """How long a partition may fail; by default, as long as a failover takes."""


class FetchError(CommandError):
    """A partition cannot be read."""

    def __init__(self, partition: TopicPartition, cause: Failure, offset: int | None = None) -> None:
        reason = describe(cause.code, None) if isinstance(cause, ApiError) else cause
        code = cause.code if isinstance(cause, ApiError) else None
        if code == ErrorCode.POLICY_VIOLATION:
            reason = "its object in the remote store is archived (POLICY_VIOLATION); `odradek cluster health` names it"
        has_offset = offset is not None and code in (ErrorCode.CORRUPT_MESSAGE, ErrorCode.POLICY_VIOLATION)
        super().__init__(f"{partition}, offset {offset}: {reason}" if has_offset else f"{partition}: {reason}")
        self.partition = partition
        self.cause = cause


class PartitionGone(ApiError):
    """The cause for a partition that was deleted, even if a new topic has taken its name."""


def request_for(
    positions: Mapping[TopicPartition, int],
    settings: FetchSettings,
    topic_ids: Mapping[str, bytes],
    last_epochs: Mapping[TopicPartition, int] | None = None,
) -> FetchRequest:
    """The partitions keep their order, which decides whose records fit into the response."""
    topics: list[FetchTopic] = []
    for partition, offset in positions.items():
        name, number = partition
        if not topics or topics[-1].topic != name:
            topics.append(FetchTopic(topic=name, topic_id=topic_ids.get(name, ZERO_UUID), partitions=[]))
        topics[-1].partitions.append(
            FetchPartition(
                partition=number,
                fetch_offset=offset,
                last_fetched_epoch=last_epochs.get(partition, -1) if last_epochs else -1,
                partition_max_bytes=settings.partition_bytes,
            )
        )
    return FetchRequest(
        max_wait_ms=settings.wait_ms,
        min_bytes=settings.min_bytes,
        max_bytes=max(settings.response_bytes, settings.partition_bytes),
        isolation_level=settings.isolation_level,
        topics=topics,
        rack_id=settings.rack,
    )


@dataclass(slots=True)
class _Lane:
    """A connection to a broker, and the offsets of the request in flight on it."""

    channel: Channel
    requested: dict[TopicPartition, int] = field(default_factory=dict)
    sent_ns: int = 0


class Fetcher(Generic[T]):
    """Fetches assigned partitions from their leaders. It is not thread-safe.

    Call `assign`, iterate over `read`, and `close` it. A caller that follows the metadata itself calls `poll` instead,
    and `route` whenever `needs_leaders` is set.

    The methods raise AuthenticationFailed, and FetchError unless `on_error` takes it, which ends only its partition.
    """

    def __init__(
        self,
        client: ClusterClient,
        clock: Clock,
        settings: FetchSettings,
        decode: Decode[T],
        *,
        on_error: Callable[[FetchError], None] | None = None,
        on_response: Callable[[int], None] = lambda latency_ns: None,
        log: Callable[[str], None] = lambda text: None,
    ) -> None:
        self._client = client
        self._clock = clock
        self.settings = settings
        """The caller may replace them to change the sizes of the next request."""
        self._decode = decode
        self._on_error = on_error
        self._on_response = on_response
        self._log = log
        self._timeout_ms = settings.timeout_ms or client.failover_timeout_ms
        self._request_timeout_ms = min(client.request_timeout_ms, self._timeout_ms)
        self.positions: dict[TopicPartition, int] = {}
        """The next offset of each partition that has not reached its stop. The longest waiting comes first."""
        self.out_of_range: dict[TopicPartition, int] = {}
        """Partitions that are paused until the caller assigns another offset."""
        self.last_epochs: dict[TopicPartition, int] = {}
        """Set by the caller: the leader epoch of the batch before a position. If the log has been truncated below that
        position, `decode` gets a diverging epoch and no records, from Kafka 2.7 on."""
        self.read_by_name: set[str] = set()
        """The topics that were fetched without their ids, so that a successor of the same name may have answered."""
        self.needs_leaders = True
        self._stops: dict[TopicPartition, int] = {}
        self._topic_ids: dict[str, bytes] = {}
        self._routes: dict[TopicPartition, tuple[int, int]] = {}
        """The broker and the lane of each partition."""
        self._redirected: set[TopicPartition] = set()
        self._addresses: dict[int, BrokerAddress] = {}
        self._lanes: dict[tuple[int, int], _Lane] = {}
        self._behind: set[TopicPartition] = set()
        self._failing_since_ms: dict[TopicPartition, int] = {}
        self._retry_at_ms = 0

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

    def route(
        self,
        leaders: Mapping[TopicPartition, int],
        topic_ids: Mapping[str, bytes] | None = None,
        addresses: Iterable[BrokerAddress] = (),
    ) -> None:
        """Take new leaders (-1 for none), and retry the partitions that failed.

        With its id, a topic is not confused with a successor of the same name. An address saves the Metadata and
        ApiVersions requests; a broker that is too old closes the connection, and the retry negotiates.
        """
        # In another lane, a partition whose request is in flight would be fetched twice.
        kept = {each: route for each, route in self._routes.items() if route[0] == leaders.get(each)}
        counts = Counter(kept.values())
        self._routes, self._redirected, self.needs_leaders = kept, set(), False
        for partition, leader in leaders.items():
            if partition not in kept:
                lanes = ((leader, lane) for lane in range(self.settings.lanes))
                kept[partition] = route = min(lanes, key=counts.__getitem__)
                counts[route] += 1
        self._topic_ids.update((name, each) for name, each in (topic_ids or {}).items() if each != ZERO_UUID)
        self._addresses = {each.id: each for each in addresses}

    def read(self) -> Iterator[list[T]]:
        """The results of each poll, possibly none, until no partition is left or one is out of range."""
        while self.positions and not self.out_of_range:
            if self.needs_leaders or not self.positions.keys() <= self._routes.keys():
                self._find_leaders()
            yield self.poll(_POLL_MS)

    def read_all(self, starts: Mapping[TopicPartition, int], stops: Mapping[TopicPartition, int]) -> Iterator[list[T]]:
        """Assign, read and close. An offset that is out of range is an error."""
        try:
            self.assign(starts, stops)
            while self.positions:
                yield from self.read()
                for partition in list(self.out_of_range):
                    self._give_up(partition, ApiError(ErrorCode.OFFSET_OUT_OF_RANGE))
        finally:
            self.close()

    def poll(self, timeout_ms: int) -> list[T]:
        """The results of the responses that arrive first."""
        self._send()
        waiting = {each.channel.connection.fileno(): route for route, each in self._lanes.items() if each.requested}
        if not waiting:
            pause(self._clock, min(timeout_ms, self._client.retry_backoff_ms) if self.positions else timeout_ms)
            return []
        with getattr(selectors, "PollSelector", selectors.DefaultSelector)() as selector:  # poll needs no descriptor
            for descriptor in waiting:
                selector.register(descriptor, selectors.EVENT_READ)
            ready = {key.fd for key, _ in selector.select(timeout_ms / 1000)}
        found: list[T] = []
        due_ns = self._clock.monotonic_ns() - self.settings.wait_ms * 1_000_000
        for descriptor, route in waiting.items():
            if descriptor in ready:
                found += self._receive(route)
            elif (late_ns := due_ns - self._lanes[route].sent_ns) > 0:
                self._judge_late(route, late_ns / 1_000_000)
        if found and not self.needs_leaders:  # the brokers read on while the caller works
            self._send()
        return found

    def close(self) -> None:
        """Release the connections."""
        while self._lanes:
            self._lanes.popitem()[1].channel.close()

    def _judge_late(self, route: tuple[int, int], late_ms: float) -> None:
        broker, connection = route[0], self._lanes[route].channel.connection
        if late_ms > self._request_timeout_ms:
            failure: Failure = RequestTimedOut(f"broker {broker} did not respond in time")
        elif has_left(self._client, broker, connection, late_ms):
            failure = ConnectionFailed(f"broker {broker} has left the cluster")
        else:
            self._client.waits.note(address_of(connection))
            return
        connection.close()  # the pool then distrusts its others to that broker
        self._disconnect(route, failure)

    def _find_leaders(self) -> None:
        for route in [route for route, lane in self._lanes.items() if not lane.requested]:
            self._lanes.pop(route).channel.close()  # the pool may have no other connection for the metadata
        pause(self._clock, self._retry_at_ms - self._clock.monotonic_ms())
        names, now = {each.topic for each in self.positions}, self._clock.monotonic_ms()
        left_ms = min(self._failing_since_ms.values(), default=now) + self._timeout_ms - now
        try:
            if self._failing_since_ms or not names <= self._client.known_topics().keys():
                lookup_ms = self._client.lookup_timeout_ms(left_ms)
                describe_topics = partial(
                    described_topics, self._client, self._clock, timeout_ms=self._timeout_ms, lookup_ms=lookup_ms
                )
                patience_ms = min(TOPIC_PATIENCE_MS, self._timeout_ms)
                for gone in missing_partitions(
                    describe_topics, self._clock, self.positions, self._topic_ids, patience_ms
                ):
                    self._give_up(gone, PartitionGone(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION))
        except (OSError, ApiError) as error:
            self._failing_since_ms = dict.fromkeys(self.positions, now) | self._failing_since_ms
            self._fail(list(self.positions), error)
            return
        topics, leaders, failures = self._client.known_topics(), {}, {}
        for partition in self.positions:
            try:
                known = topics if partition.topic in topics else {partition.topic: self._client.topic(partition.topic)}
                leaders[partition] = leader_of(known, partition)
            except (OSError, ApiError) as error:
                failures[partition] = error
        self.route(leaders, {name: topics[name].topic_id for name in (names & topics.keys()) - self._topic_ids.keys()})
        for partition, failure in failures.items():
            self._fail([partition], failure)

    def _send(self) -> None:
        due: dict[tuple[int, int], dict[TopicPartition, int]] = {}
        busy = {route for route, lane in self._lanes.items() if lane.requested}
        for partition, offset in self.positions.items():
            route = self._routes.get(partition)
            if route is not None and route not in busy:
                due.setdefault(route, {})[partition] = offset
        for route, offsets in due.items():
            newest = BY_ID_VERSION if all(each.topic in self._topic_ids for each in offsets) else BY_NAME_VERSION
            try:
                lane = self._lanes.get(route) or self._connect(route)
                lane.sent_ns = self._clock.monotonic_ns()
                connection, versions, _ = lane.channel
                version = choose_version(FetchRequest.API_KEY, versions, newest) if versions else newest
                epochs = self.last_epochs if version >= _LAST_EPOCH_VERSION else None
                connection.send_request(request_for(offsets, self.settings, self._topic_ids, epochs), version)
            except (OSError, ApiError) as error:
                self._disconnect(route, error, offsets)
            else:
                lane.requested = offsets

    def _connect(self, route: tuple[int, int]) -> _Lane:
        broker = route[0]
        if broker < 0:
            raise ApiError(ErrorCode.LEADER_NOT_AVAILABLE)
        channel = Channel.open(self._client, self._addresses.get(broker, broker), self._request_timeout_ms)
        return self._lanes.setdefault(route, _Lane(channel))

    def _disconnect(self, route: tuple[int, int], failure: Failure, unsent: Iterable[TopicPartition] = ()) -> None:
        lane = self._lanes.pop(route, None)
        if lane is not None:
            lane.channel.close()
        affected = [*unsent, *(lane.requested if lane else ())]
        self._fail([each for each in affected if each in self.positions and self._routes.get(each) == route], failure)

    def _receive(self, route: tuple[int, int]) -> list[T]:
        lane = self._lanes[route]
        try:
            response: Any = receive(self._client, lane.channel.connection, self._request_timeout_ms)
            if response.error_code:
                raise ApiError(ErrorCode.of(response.error_code))
        except (OSError, ApiError) as error:
            self._disconnect(route, error)
            return []
        self._on_response(self._clock.monotonic_ns() - lane.sent_ns)
        requested, lane.requested = lane.requested, {}
        names = {topic_id: name for name, topic_id in self._topic_ids.items()}
        answered: dict[TopicPartition, PartitionData] = {}
        for topic in response.responses:
            name = topic.topic or names.get(topic.topic_id, "")  # none if the topic was recreated meanwhile
            if topic.topic:
                self.read_by_name.add(name)
            for data in topic.partitions:
                partition = TopicPartition(name, data.partition_index)
                # The position differs if the partition was reassigned, or a new leader has responded first.
                if self.positions.get(partition) == requested.get(partition, -1) and self._has_records(partition, data):
                    answered[partition] = data
        found = [each for partition, data in answered.items() if (each := self._advance(partition, data)) is not None]
        if found:
            self._behind.update(answered.keys() & self.positions.keys())
        else:
            self._behind.difference_update(answered)
        return found

    def _has_records(self, partition: TopicPartition, data: PartitionData) -> bool:
        """Handle an error or a redirection. A replica other than the leader may lack an offset because it lags."""
        code = data.error_code
        if not code and data.preferred_read_replica < 0:
            self._failing_since_ms.pop(partition, None)
            return True
        if not code:
            self._routes[partition] = data.preferred_read_replica, 0
            self._redirected.add(partition)
        elif code != ErrorCode.OFFSET_OUT_OF_RANGE:
            self._fail([partition], ApiError(ErrorCode.of(code)))
        elif partition in self._redirected:
            self._fail([partition], ApiError(ErrorCode.OFFSET_NOT_AVAILABLE))
        else:
            self.out_of_range[partition] = self.positions.pop(partition)
        return False

    def _advance(self, partition: TopicPartition, data: PartitionData) -> T | None:
        first, stop = self.positions[partition], self._stops.get(partition)
        end, result = self._decode(partition, data, first, stop)
        if end is None or (stop is not None and end >= stop):
            self.unassign([partition])
        elif end > first:
            del self.positions[partition]
            self.positions[partition] = end
        return result

    def _fail(self, partitions: list[TopicPartition], failure: Failure) -> None:
        """Pause partitions until the next `route`, unless the failure is final or has lasted too long."""
        if isinstance(failure, AuthenticationFailed):
            raise failure
        now = self._clock.monotonic_ms()
        since = now - self._request_timeout_ms if isinstance(failure, RequestTimedOut) else now
        for partition in partitions:
            failing_ms = now - self._failing_since_ms.setdefault(partition, since)
            if not is_retriable(failure) or failing_ms >= self._timeout_ms:
                self._give_up(partition, failure)
                continue
            note_wait(self._client, partition.topic, failure, failing_ms)
            self._log(f"the fetch of {partition} failed: {failure}; looking up its leader")
            self._routes.pop(partition, None)
            self._behind.add(partition)
            self.needs_leaders, self._retry_at_ms = True, now + self._client.retry_backoff_ms

    def _give_up(self, partition: TopicPartition, failure: Failure) -> None:
        error = FetchError(partition, failure, self.positions.get(partition))
        self.unassign([partition])
        if self._on_error is None:
            raise error from failure
        self._on_error(error)
