"""Sends record batches to the leaders of their partitions, and retries until they are stored.

Batches wait in a queue per partition, so the caller encodes the next ones while the brokers work. An idempotent
producer keeps a batch's producer id and sequence through its retries, so that a broker stores it once (KIP-98).
"""

from __future__ import annotations

import logging
import select
from collections import deque
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, NamedTuple

from odradek.client.cures import describe
from odradek.client.errors import CommandError
from odradek.client.outgoing import Batch
from odradek.client.routing import Channel, Failure, address_of, has_left, is_retriable, leader_of, note_wait, receive
from odradek.log.records.batch import increment_sequence
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.cluster_client import ClusterClient, ClusterUnavailable
from odradek.network.client.connection import Connection
from odradek.network.client.connection_pool import choose_version
from odradek.network.protocol.errors import ApiError, ErrorCode, ProtocolError
from odradek.network.protocol.messages.init_producer_id import InitProducerIdRequest
from odradek.network.protocol.messages.produce import PartitionProduceData, ProduceRequest, TopicProduceData
from odradek.timer.clock import Clock, pause

if TYPE_CHECKING:
    from odradek.client.transaction import Transaction

_STORED = (ErrorCode.NONE, ErrorCode.DUPLICATE_SEQUENCE_NUMBER)
_TOO_LARGE = (ErrorCode.MESSAGE_TOO_LARGE, ErrorCode.RECORD_LIST_TOO_LARGE)
_STATE_LOST = (
    ErrorCode.UNKNOWN_PRODUCER_ID,
    ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER,
    ErrorCode.INVALID_PRODUCER_ID_MAPPING,
)
_NO_PRODUCER = (-1, -1, -1)
_ID_BACKOFF_MS = 20


class ProduceError(CommandError):
    """A batch was rejected or not acknowledged in time, or the producer got no id."""

    def __init__(self, message: str, cause: Failure | None = None) -> None:
        super().__init__(message)
        self.cause = cause


class ProducerSettings(NamedTuple):
    acks: int = -1
    idempotent: bool = True
    max_in_flight: int = 1
    """Requests per broker. More than one needs `idempotent=False`, and lets a retry reorder batches."""
    request_bytes: int = 1024 * 1024
    buffer_bytes: int = 32 * 1024 * 1024
    request_timeout_ms: int = 30_000
    """How long a leader may wait for its replicas."""
    delivery_timeout_ms: int = 120_000
    max_block_ms: int = 60_000
    """How long to wait for a producer id."""
    fails_fast: bool = False
    """For a person who waits: do not retry with too few replicas or without the topic. Unless it is
    `idempotent`, the producer also gives up if no broker responds."""


@dataclass(slots=True)
class Stamps:
    """The producer id, epoch and sequence of the next batches. After a `flush`, another producer may continue them."""

    first: tuple[int, int, int] = _NO_PRODUCER
    """The stamp for a partition that is not in `next`."""
    next: dict[TopicPartition, tuple[int, int, int]] = field(default_factory=dict)


@dataclass(slots=True, eq=False)
class _Waiting:
    batch: Batch
    deadline_ms: int
    stamp: tuple[int, int, int] | None = None
    """The producer id, epoch and sequence in the batch's header."""
    unanswered: int = 0
    """The attempts that may have stored the batch."""
    failure: Failure | None = None


class _Request(NamedTuple):
    leader: int
    connection: Connection
    batches: dict[TopicPartition, _Waiting]
    sent_ms: int


class Producer:
    """Sends batches to their leaders, and retries until they are stored. It is not thread-safe.

    Call `send`, `flush` and `close`. After an error, `close` it before the next `send`.

    The methods raise ProduceError, AuthenticationFailed, and ClusterUnavailable for a leader that stays unreachable.
    `on_stored` gets each acknowledged batch with its base offset, which is -1 if the broker does not report it.
    """

    def __init__(
        self,
        client: ClusterClient,
        clock: Clock,
        settings: ProducerSettings,
        transaction: Transaction | None = None,
        *,
        on_stored: Callable[[TopicPartition, Any, int], None] = lambda partition, batch, offset: None,
        log: Callable[[int, str], None] = lambda level, text: None,
    ) -> None:
        self.settings = settings
        self._client = client
        self._clock = clock
        self._transaction = transaction
        self._on_stored = on_stored
        self._log = log
        self._queues: dict[TopicPartition, deque[_Waiting]] = {}
        """The unsent batches; no queue is empty."""
        self._unacknowledged: set[_Waiting] = set()
        self._in_flight: deque[_Request] = deque()
        self._channels: dict[int, Channel] = {}
        self._stamps = Stamps((transaction.producer_id, transaction.producer_epoch, 0) if transaction else _NO_PRODUCER)
        self._buffered = 0
        self._must_back_off = False
        self.sent_records = self.sent_bytes = 0

    @property
    def uncertain(self) -> int:
        """The number of unacknowledged records that a broker may have stored."""
        return sum(each.batch.count for each in self._unacknowledged if each.unanswered)

    def send(self, partition: tuple[str, int], batches: Iterable[Batch]) -> None:
        """Queue batches. Waits for responses while the buffer is full."""
        partition = TopicPartition(*partition)
        for batch in batches:
            self.send_together({partition: [batch]})

    def send_together(self, batches: Mapping[TopicPartition, Iterable[Batch]]) -> None:
        """Like `send`, but queue all batches before any is sent, so that many partitions share a request."""
        deadline_ms = self._clock.monotonic_ms() + self.settings.delivery_timeout_ms
        for partition, own in batches.items():
            for batch in own:
                self._queues.setdefault(partition, deque()).append(self._hold(batch, deadline_ms))
        self._dispatch()
        while self._buffered > self.settings.buffer_bytes:
            self._step()

    def flush(self, leaving: int = 0) -> None:
        """Wait until at most `leaving` batches are unacknowledged."""
        while len(self._unacknowledged) > leaving:
            self._step()

    def wait(self, duration_ms: float) -> None:
        """Pause, but only until a response arrives, which is then handled."""
        if not self._in_flight:
            pause(self._clock, duration_ms)
            return
        leader, oldest, _, sent_ms = self._in_flight[0]
        if oldest.closed or select.select([oldest], [], [], duration_ms / 1000)[0]:
            self._step()
        elif has_left(self._client, leader, oldest, self._clock.monotonic_ms() - sent_ms):
            oldest.close()

    def close(self) -> None:
        """Drop the unacknowledged batches and return the connections to the client. `send` may follow."""
        self._queues, self._unacknowledged, self._in_flight, self._buffered = {}, set(), deque(), 0
        while self._channels:
            self._channels.popitem()[1].close()

    def try_idempotence(self) -> ErrorCode:
        """Request the producer id now, and go on without idempotence if that fails. Call it before the first `send`."""
        code = self._request_id() if self.settings.idempotent else ErrorCode.NONE
        if code:
            self.settings = self.settings._replace(idempotent=False)
        return code

    # A subclass may word these three errors with the names of its own options.

    def _without_id(self, error: ApiError) -> Exception:
        return ProduceError(f"no producer id ({error.code.name})", error)

    def _rejected(self, partition: TopicPartition, error: ApiError) -> Exception:
        return ProduceError(f"{partition}: {describe(error.code, error.message)}", error)

    def _expired(self, partition: TopicPartition, failure: Failure) -> Exception:
        if isinstance(failure, ApiError):
            return self._rejected(partition, failure)
        return ClusterUnavailable(f"no response to ProduceRequest: {failure}")

    def _request_id(self) -> ErrorCode:
        request = InitProducerIdRequest(transactional_id=None, transaction_timeout_ms=60_000)
        deadline = self._clock.monotonic_ms() + self.settings.max_block_ms
        while code := ErrorCode.of((response := self._client.call_any(request)).error_code):
            if not code.retriable or self._clock.monotonic_ms() >= deadline:
                return code
            left_ms = deadline - self._clock.monotonic_ms()
            self._client.waits.note("a producer id", code.name, self.settings.max_block_ms - left_ms)
            pause(self._clock, _ID_BACKOFF_MS)
        self._stamps.first = response.producer_id, response.producer_epoch, 0
        return code

    def _hold(self, batch: Batch, deadline_ms: int) -> _Waiting:
        waiting = _Waiting(batch, deadline_ms)
        self._unacknowledged.add(waiting)
        self._buffered += len(batch.data)
        return waiting

    def _release(self, waiting: _Waiting) -> None:
        self._unacknowledged.remove(waiting)
        self._buffered -= len(waiting.batch.data)

    def _step(self) -> None:
        if self._in_flight:
            self._receive(self._in_flight.popleft())
        elif self._queues:
            self._back_off()
        else:
            raise ProduceError("a batch was not stored because of an earlier error")
        self._dispatch()

    def _back_off(self) -> None:
        now, topics = self._clock.monotonic_ms(), sorted({each.topic for each in self._queues})
        for partition, queue in self._queues.items():
            if queue[0].failure is not None and queue[0].deadline_ms <= now:
                self._client.forget_topics(topics)  # a leader that hangs leaves no time to look for its successor
                raise self._expired(partition, queue[0].failure) from queue[0].failure
        pause(self._clock, self._client.retry_backoff_ms)
        self._must_back_off = False
        left_ms = min(queue[0].deadline_ms for queue in self._queues.values()) - now
        try:
            self._client.metadata(topics, self._client.lookup_timeout_ms(left_ms))
        except OSError as error:
            if not is_retriable(error) or (self.settings.fails_fast and not self.settings.idempotent):
                self._client.forget_topics(topics)
                raise
            self._log(logging.WARNING, f"waiting for the cluster: {error}")

    def _dispatch(self) -> None:
        """Send requests until no broker with room for one leads a waiting batch."""
        while self._queues and not self._must_back_off and (due := self._due()):
            for leader, batches in due.items():
                self._send(leader, batches)

    def _due(self) -> dict[int, dict[TopicPartition, _Waiting]]:
        """Take the next request of each broker from the queues."""
        limit = self.settings.max_in_flight
        busy = {each for request in self._in_flight for each in request.batches} if limit == 1 else ()
        due: dict[int, dict[TopicPartition, _Waiting]] = {}
        sizes: dict[int, int] = {}
        for partition in [each for each in self._queues if each not in busy]:
            queue = self._queues[partition]
            try:
                leader = leader_of({partition.topic: self._client.topic(partition.topic)}, partition)
            except (OSError, ApiError) as error:
                is_unknown = isinstance(error, ApiError) and error.code is ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
                self._note(partition, queue[0], error, is_final=is_unknown and self.settings.fails_fast)
                if isinstance(error, OSError):  # every other partition would wait as long for its metadata
                    self._must_back_off = True
                    break
                continue
            channel = self._channels.get(leader)
            if channel is not None and channel.connection.in_flight >= limit and not channel.connection.closed:
                continue
            size = sizes.get(leader, 0) + len(queue[0].batch.data)
            if leader not in due or size <= self.settings.request_bytes:
                sizes[leader] = size
                due.setdefault(leader, {})[partition] = queue.popleft()
                del self._queues[partition]
                if queue:  # to the back, so that a full request does not always leave out the same partitions
                    self._queues[partition] = queue
        return due

    def _send(self, leader: int, batches: dict[TopicPartition, _Waiting]) -> None:
        transaction, acks = self._transaction, self.settings.acks
        if transaction is not None:
            transaction.enlist(batches)
        topics: dict[str, list[PartitionProduceData]] = {}
        for partition, waiting in batches.items():
            self._stamp(partition, waiting)
            data = PartitionProduceData(index=partition.partition, records=waiting.batch.data)
            topics.setdefault(partition.topic, []).append(data)
        request = ProduceRequest(
            transactional_id=None if transaction is None else transaction.transactional_id,
            acks=acks,
            timeout_ms=self.settings.request_timeout_ms,
            topic_data=[TopicProduceData(name=name, partition_data=data) for name, data in topics.items()],
        )
        try:
            connection, versions, _ = self._channel(leader)
            for waiting in batches.values():
                waiting.unanswered += 1
            with self._client.waits.on(address_of(connection)):
                connection.send_request(request, choose_version(request.API_KEY, versions), answered=acks != 0)
        except (OSError, ApiError) as error:
            self._retry(batches, error)
            return
        if acks:
            self._in_flight.append(_Request(leader, connection, batches, self._clock.monotonic_ms()))
        else:
            self._client.waits.responded(address_of(connection))  # no response will end the wait
            for partition, waiting in batches.items():
                self._stored(partition, waiting, -1)

    def _channel(self, leader: int) -> Channel:
        if leader in self._channels and self._channels[leader].connection.closed:
            self._channels.pop(leader).close()
        if leader not in self._channels:
            self._channels[leader] = Channel.open(self._client, leader)
        return self._channels[leader]

    def _stamp(self, partition: TopicPartition, waiting: _Waiting) -> None:
        if self.settings.idempotent and partition not in self._stamps.next:
            if self._stamps.first == _NO_PRODUCER and (code := self._request_id()):
                raise self._without_id(ApiError(code))
            self._stamps.next[partition] = self._stamps.first
        stamp = self._stamps.next.get(partition, _NO_PRODUCER)
        if waiting.stamp != stamp:
            waiting.batch.stamp(*stamp, transactional=self._transaction is not None)
            waiting.stamp = stamp

    def _receive(self, request: _Request) -> None:
        try:
            response: Any = receive(self._client, request.connection, self._client.request_timeout_ms)
        except OSError as error:
            self._retry(request.batches, error)
            return
        for topic in response.responses:
            for result in topic.partition_responses:
                partition = TopicPartition(topic.name, result.index)
                waiting = request.batches.pop(partition)
                if result.error_code in _STORED:
                    self._stored(partition, waiting, result.base_offset)
                else:
                    details = " ".join(
                        dict.fromkeys(each.batch_index_error_message or "" for each in result.record_errors)
                    )
                    refusal = ApiError(ErrorCode.of(result.error_code), details.strip() or result.error_message)
                    self._recover(partition, waiting, refusal)
        if request.batches:
            raise ProtocolError(f"the Produce response of broker {request.leader} lacks {min(request.batches)}")

    def _stored(self, partition: TopicPartition, waiting: _Waiting, offset: int) -> None:
        batch = waiting.batch
        self._release(waiting)
        if partition in self._stamps.next:
            producer_id, epoch, sequence = self._stamps.next[partition]
            self._stamps.next[partition] = producer_id, epoch, increment_sequence(sequence, batch.count)
        self.sent_records += batch.count
        self.sent_bytes += len(batch.data)
        self._on_stored(partition, batch, offset)

    def _recover(self, partition: TopicPartition, waiting: _Waiting, error: ApiError) -> None:
        code = error.code
        if code is ErrorCode.NOT_ENOUGH_REPLICAS or not is_retriable(error):  # rejected before the append
            waiting.unanswered -= 1
        if code in _TOO_LARGE and waiting.batch.count > 1:
            self._log(logging.INFO, f"{partition} rejected a batch of {len(waiting.batch.data)} bytes; splitting it")
            self._release(waiting)
            for part in reversed(waiting.batch.split()):
                self._queues.setdefault(partition, deque()).appendleft(self._hold(part, waiting.deadline_ms))
        elif code in _STATE_LOST and partition in self._stamps.next and self._transaction is None:
            self._log(logging.WARNING, f"{partition} has lost this producer's state ({code.name}); using a new id")
            # Other partitions keep their id, with which their retries are recognized.
            del self._stamps.next[partition]
            self._stamps.first = _NO_PRODUCER
            waiting.failure, self._must_back_off = error, True
            self._queues.setdefault(partition, deque()).appendleft(waiting)
        else:
            is_final = code is ErrorCode.NOT_ENOUGH_REPLICAS and self.settings.fails_fast
            self._retry({partition: waiting}, error, is_final=is_final)

    def _retry(self, batches: dict[TopicPartition, _Waiting], failure: Failure, *, is_final: bool = False) -> None:
        self._must_back_off = True
        for partition, waiting in batches.items():
            self._note(partition, waiting, failure, is_final=is_final)
            self._queues.setdefault(partition, deque()).appendleft(waiting)

    def _note(self, partition: TopicPartition, waiting: _Waiting, failure: Failure, *, is_final: bool) -> None:
        """Remember why a batch has to wait. Raises if waiting is of no use."""
        if is_final or not is_retriable(failure):
            raise self._rejected(partition, failure) if isinstance(failure, ApiError) else failure
        self._log(logging.INFO, f"produce to {partition} failed: {failure}; retrying")
        waiting.failure = failure
        left_ms = waiting.deadline_ms - self._clock.monotonic_ms()
        note_wait(self._client, partition.topic, failure, self.settings.delivery_timeout_ms - left_ms)
