"""The `DeadLetterQueue` of a broker (KIP-1191). Delivery is at least once: a retry may repeat a batch.

Letters first go to the sender thread for this broker, which looks up their topic. The thread for the destination's
leader then reads the originals and writes them, with one batch for as many letters as fit.
"""

from __future__ import annotations

import logging
import threading
from collections import deque
from collections.abc import Callable
from functools import partial
from typing import NamedTuple

from odradek.broker.config.share_settings import ShareSettings
from odradek.broker.coordinators.share.outbox import Job, MakeSenders, Outbox
from odradek.broker.coordinators.share.persister import Done
from odradek.broker.share_partitions.dead_letters.letters import DeadLetters
from odradek.broker.share_partitions.dead_letters.records import DeadLetterBatch, GetLog, GetTier, Originals
from odradek.broker.share_partitions.dead_letters.topics import DeadLetterTopic, DeadLetterTopics
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.errors import ApiError, ErrorCode, error_of
from odradek.reporting.metrics import Metrics
from odradek.timer.clock import Clock
from odradek.timer.news import News
from odradek.timer.scheduler import Scheduler

logger = logging.getLogger("broker.share_partitions.dead_letters.writer")

RECORDS = "DeadLetterQueueRecordCount"
REQUESTS = "DeadLetterQueueTotalProduceRequestsPerSec"
FAILURES = "DeadLetterQueueFailedProduceRequestsPerSec"
MAX_GROUPS = 1_000
"""Beyond this, the meters of the group that has been idle longest are removed."""

_GROUP, _TYPE = "kafka.server", "ShareGroupMetrics"

Produce = Callable[[int, TopicPartition, bytearray, Callable[[ErrorCode], None]], None]
"""Writes a batch to a leader with acks=all, and calls back or raises. It may block for a remote leader."""


class DeadLetterMetrics:
    """The meters of dead letters. Thread-safe."""

    def __init__(self, metrics: Metrics) -> None:
        self._metrics = metrics
        self._lock = threading.Lock()
        self._groups: dict[str, None] = {}

    def mark(self, name: str, group_id: str, count: int = 1) -> None:
        with self._lock:
            self._groups.pop(group_id, None)
            self._groups[group_id] = None
            if len(self._groups) > MAX_GROUPS:
                idle = next(iter(self._groups))
                del self._groups[idle]
                for each in (RECORDS, REQUESTS, FAILURES):
                    self._metrics.remove(_GROUP, _TYPE, each, group_=idle)
            self._metrics.meter(_GROUP, _TYPE, name, group_=group_id).mark(count)


class _Destination(NamedTuple):
    leader: int
    partition: TopicPartition
    max_batch_bytes: int


class _Delivery(Job):
    __slots__ = ("destination", "letters", "next_offset", "settings")

    destination: _Destination

    def __init__(self, letters: DeadLetters, settings: ShareSettings, on_done: Done) -> None:
        super().__init__(on_done)
        self.letters = letters
        self.settings = settings
        self.next_offset = letters.first_offset


_Contents = list[tuple[_Delivery, int]]
"""The deliveries in a batch, each with its number of records."""


class DeadLetterWriter:
    """The `DeadLetterQueue` that writes letters in batches to the leaders of their dead-letter topics."""

    def __init__(
        self,
        broker_id: int,
        settings_of: Callable[[str], ShareSettings],
        topics: DeadLetterTopics,
        get_log: GetLog,
        produce: Produce,
        make_senders: MakeSenders,
        scheduler: Scheduler,
        clock: Clock,
        metrics: Metrics,
        get_tier: GetTier = lambda: None,
    ) -> None:
        self._broker_id = broker_id
        self._settings_of = settings_of
        self._topics = topics
        self._get_log = get_log
        self._get_tier = get_tier
        self._produce = produce
        self._clock = clock
        self._metrics = DeadLetterMetrics(metrics)
        self._warnings = News(clock)
        self._outbox: Outbox[_Delivery] = Outbox(self._submit, self._deliver, make_senders, scheduler, clock)

    def send(self, letters: DeadLetters, on_done: Done) -> None:
        if letters.last_offset < letters.first_offset:
            on_done(None)
        else:
            self._submit(_Delivery(letters, self._settings_of(letters.group_id), partial(self._end, letters, on_done)))

    def shutdown(self) -> None:
        """Stop the threads, and fail the letters that wait."""
        self._outbox.shutdown()

    def _submit(self, delivery: _Delivery) -> None:
        self._outbox.send(self._broker_id, delivery)

    def _end(self, letters: DeadLetters, on_done: Done, error: ApiError | None) -> None:
        if error is not None:
            self._metrics.mark(FAILURES, letters.group_id)
            if self._warnings.is_new(letters.group_id, str(error)):
                logger.error(
                    "could not write the dead letters of share group %r for offsets %d to %d of %s: %s",
                    letters.group_id,
                    letters.first_offset,
                    letters.last_offset,
                    letters.partition,
                    error,
                )
        on_done(error)

    def _fail(self, delivery: _Delivery, error: ApiError) -> None:
        if error.code.retriable:
            self._outbox.retry(delivery, error)
        else:
            delivery.finish(error)

    def _deliver(self, broker_id: int, deliveries: list[_Delivery]) -> None:
        by_destination: dict[_Destination, deque[_Delivery]] = {}
        for delivery in self._route(deliveries) if broker_id == self._broker_id else deliveries:
            if delivery.destination.leader == broker_id:
                by_destination.setdefault(delivery.destination, deque()).append(delivery)
            else:
                self._outbox.send(delivery.destination.leader, delivery)
        originals = Originals(self._get_log, self._warnings, self._get_tier)
        for destination, waiting in by_destination.items():
            try:
                while waiting:
                    self._write_batch(destination, waiting, originals)
            except ApiError as error:
                for delivery in waiting:
                    self._fail(delivery, error)

    def _route(self, deliveries: list[_Delivery]) -> list[_Delivery]:
        """Set the destinations, and return the deliveries that have one."""
        names = dict.fromkeys(delivery.settings.dead_letter_topic for delivery in deliveries)
        topics = {name: self._find_topic(name) for name in names}
        routed = []
        for delivery in deliveries:
            topic = topics[delivery.settings.dead_letter_topic]
            if isinstance(topic, ApiError):
                self._fail(delivery, topic)
                continue
            partition = TopicPartition(topic.name, delivery.letters.partition.partition % topic.partitions)
            try:
                leader = self._topics.leader_of(*partition)
            except ApiError as error:
                self._fail(delivery, error)
            else:
                delivery.destination = _Destination(leader, partition, topic.max_batch_bytes)
                routed.append(delivery)
        return routed

    def _find_topic(self, name: str) -> DeadLetterTopic | ApiError:
        try:
            return self._topics.find(name)
        except ApiError as error:
            return error
        except Exception as error:
            return ApiError(ErrorCode.LEADER_NOT_AVAILABLE, f"Topic {name} could not be looked up: {error!r}")

    def _write_batch(self, destination: _Destination, waiting: deque[_Delivery], originals: Originals) -> None:
        """Take deliveries until a batch is full, and write it. Raises ApiError if the leader is unreachable."""
        batch = DeadLetterBatch(destination.max_batch_bytes, self._clock.wall_ms(), originals)
        contents = _fill(batch, waiting, self._fail)
        if not contents:
            return
        for group_id in dict.fromkeys(delivery.letters.group_id for delivery, _ in contents):
            self._metrics.mark(REQUESTS, group_id)
        written = partial(self._written, destination.partition, contents)
        try:
            self._produce(destination.leader, destination.partition, batch.build(), written)
        except Exception as error:
            waiting.extendleft(delivery for delivery, _ in reversed(contents))
            message = f"The request to broker {destination.leader} failed: {error}"
            raise ApiError(ErrorCode.NETWORK_EXCEPTION, message) from error

    def _written(self, partition: TopicPartition, contents: _Contents, code: ErrorCode) -> None:
        for delivery, count in contents:
            if code is not ErrorCode.NONE:
                self._fail(delivery, ApiError(code, f"Writing to {partition} failed with {code.name}."))
                continue
            self._metrics.mark(RECORDS, delivery.letters.group_id, count)
            delivery.next_offset += count
            if delivery.next_offset > delivery.letters.last_offset:
                delivery.finish(None)
            else:
                delivery.deadline_ms = None
                self._submit(delivery)


def _fill(batch: DeadLetterBatch, waiting: deque[_Delivery], fail: Callable[[_Delivery, ApiError], None]) -> _Contents:
    """Move deliveries into the batch. One that fits only in part continues once the batch is written."""
    contents: _Contents = []
    while waiting:
        delivery = waiting[0]
        letters, offset = delivery.letters, delivery.next_offset
        try:
            while offset <= letters.last_offset and batch.add(
                letters, offset, copies=delivery.settings.copies_dead_letters
            ):
                offset += 1
        except Exception as error:
            if offset == delivery.next_offset:
                reason = f"The original record could not be read: {error}"
                fail(waiting.popleft(), ApiError(error_of(error)[0], reason))
                continue
        if offset > delivery.next_offset:
            contents.append((waiting.popleft(), offset - delivery.next_offset))
        if offset <= letters.last_offset:
            break
    return contents
