"""The partitions of one fetcher, and the lock under which it changes their logs.

A change of role takes that lock to remove a partition, so the fetcher never holds it while it waits for the network.
Work that needs the leader's answer releases the lock in `ask`, and ends there if its partition has changed meanwhile.
A fetcher therefore changes no log that was taken from it, however late an answer comes.
"""

from __future__ import annotations

import heapq
import logging
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Final, TypeVar

from odradek.broker.replication.follower.fetch_states import FetchPhase, FetchStates, PartitionFetchState
from odradek.broker.replication.follower.leader_endpoint import LeaderEndpoint
from odradek.broker.replication.follower.metrics import FetcherLagMetrics
from odradek.broker.replication.partition import Partition
from odradek.broker.replication.partitions import Partitions
from odradek.broker.replication.results import EpochEndOffset
from odradek.log.errors import LogError
from odradek.log.partition.partition_log import PartitionLog
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.errors import ApiError, ErrorCode, ProtocolError
from odradek.platform.traced_lock import TracedLock
from odradek.reporting.metrics import Metrics
from odradek.timer.clock import Clock
from odradek.timer.news import News, of_error
from odradek.timer.worker import Worker

logger = logging.getLogger("broker.replication.follower.followed")

_SHORTEST_MS: Final = 2

T = TypeVar("T")

LEVELS = {
    ErrorCode.NOT_LEADER_OR_FOLLOWER: logging.DEBUG,
    ErrorCode.UNKNOWN_LEADER_EPOCH: logging.DEBUG,
    ErrorCode.UNKNOWN_TOPIC_OR_PARTITION: logging.INFO,
    ErrorCode.UNKNOWN_TOPIC_ID: logging.INFO,
    ErrorCode.INCONSISTENT_TOPIC_ID: logging.INFO,
}
"""A leader returns these errors until the controller has told it of the partition."""


class EarlyRetries:
    """The retries of one fetcher. Only its thread uses `due`, and the rest is used under its lock.

    The controller tells the replicas at about the same time, so that error usually lasts for milliseconds. The delay is
    half of the time for which it has lasted, up to `replica.fetch.backoff.ms`. No fetch waits beyond the next retry.
    """

    def __init__(self, backoff_ms: int) -> None:
        self._backoff_ms = backoff_ms
        self._since_ms: dict[TopicPartition, int] = {}
        self.due: list[int] = []
        """This is a heap of the times at which a round has to begin."""

    def delay_ms(self, tp: TopicPartition, now_ms: int) -> int | None:
        """Plan a partition's next retry, and return its delay. None once the usual backoff applies."""
        delay_ms = max(_SHORTEST_MS, (now_ms - self._since_ms.setdefault(tp, now_ms)) // 2)
        if delay_ms >= self._backoff_ms:
            return None
        self.come_back(now_ms + delay_ms)
        return delay_ms

    def forget(self, partitions: Iterable[TopicPartition]) -> None:
        for tp in partitions:
            self._since_ms.pop(tp, None)

    def come_back(self, at_ms: int) -> None:
        heapq.heappush(self.due, at_ms)

    def begin_round(self, now_ms: int) -> None:
        while self.due and self.due[0] <= now_ms:
            heapq.heappop(self.due)


class SupersededError(Exception):
    """The partition was removed or given a new state while the fetcher waited for an answer."""


class Followed:
    """The partitions of one fetcher, with their fetch states.

    Callers hold `lock`, except for `partition` and `log_failure`.
    """

    def __init__(
        self,
        worker: Worker,
        partitions: Partitions,
        on_failed: Callable[[TopicPartition], None],
        clock: Clock,
        backoff_ms: int,
        metrics: Metrics,
    ) -> None:
        self.lock = TracedLock()
        self.states = FetchStates()
        self.held: set[TopicPartition] = set()
        """The keys of `states` for lock-free readers, who would miss a state while it moves to the end of the order."""
        self.lags = FetcherLagMetrics(metrics, worker.name, self.states)
        self.retries = EarlyRetries(backoff_ms)
        self.failures = News(clock)
        self._worker = worker
        self._partitions = partitions
        self._on_failed = on_failed
        self._clock = clock
        self._backoff_ms = backoff_ms

    def remove(self, partitions: Iterable[TopicPartition]) -> dict[TopicPartition, PartitionFetchState]:
        removed = {tp: self.states.pop(tp) for tp in partitions if tp in self.states}
        self.lags.remove(removed)
        self.retries.forget(removed)
        self.held.difference_update(removed)
        return removed

    def ask(self, tp: TopicPartition, question: Callable[..., T], *arguments: object) -> T:
        """Calls `question` without the lock. Raises `SupersededError` in place of an outdated answer or error.

        Other partitions may change too, so a loop over several must read each state again.
        """
        state = self.states.get(tp)
        self.lock.release()
        try:
            return question(*arguments)
        finally:
            self.lock.__enter__()  # unlike `acquire`, this records the wait
            if self.states.get(tp) is not state:
                raise SupersededError

    def unlocking(self, question: Callable[..., T]) -> Callable[..., T]:
        """Wraps a function whose first argument is a `Partition` in `ask`."""
        return lambda partition, *rest: self.ask(partition.topic_partition, question, partition, *rest)

    @contextmanager
    def asking_leader(self, tp: TopicPartition, epoch: int) -> Iterator[None]:
        """Handle the errors of a block that asks the leader and cuts the log.

        The work is tried again unless it is fenced or the log fails.
        """
        try:
            yield
        except LogError as error:
            logger.error("%s: truncation failed", tp, exc_info=error)
            self.mark_failed(tp)
        except ApiError as error:
            if error.code is ErrorCode.FENCED_LEADER_EPOCH:
                self.on_fenced(tp, epoch)
            elif not self.retries_early(tp, error.code):
                self.delay(tp)
        except (OSError, ProtocolError) as error:
            self.log_failure("listing offsets", error)
            self.delay(tp)

    def restart_at(
        self,
        tp: TopicPartition,
        state: PartitionFetchState,
        log: PartitionLog,
        offset: int,
        lag: int | None,
        phase: FetchPhase = FetchPhase.FETCHING,
    ) -> None:
        epoch = -1 if log.latest_epoch is None else log.latest_epoch
        self.states.put_last(tp, state.with_(fetch_offset=offset, lag=lag, state=phase, last_fetched_epoch=epoch))

    def first_state(self, latest_epoch: int | None) -> FetchPhase:
        return FetchPhase.FETCHING if latest_epoch is not None else FetchPhase.TRUNCATING

    def partition(self, tp: TopicPartition) -> tuple[Partition | None, PartitionLog | None]:
        """Return the partition and its log, where they exist.

        A move between log directories can replace the log, so read `partition.log` again after changing it.
        """
        partition = self._partitions.get(tp)
        return partition, None if partition is None else partition.log

    def delay(self, tp: TopicPartition) -> None:
        state = self.states.get(tp)
        now = self._clock.monotonic_ms()
        if state is not None and not state.is_delayed(now):
            self.states.put_last(tp, state.with_(delay_until_ms=now + self._backoff_ms))

    def retries_early(self, tp: TopicPartition, error: ErrorCode) -> bool:
        """Plan an early retry of a partition that this leader has never served, and return whether it did.

        The leader may be about to serve it, so it rests for less than the backoff.
        """
        state, now = self.states.get(tp), self._clock.monotonic_ms()
        if state is None or state.lag is not None or error not in LEVELS:
            return False
        if (delay_ms := self.retries.delay_ms(tp, now)) is not None:
            self.states.put_last(tp, state.with_(delay_until_ms=now + delay_ms))
        return delay_ms is not None

    def mark_failed(self, tp: TopicPartition) -> None:
        logger.warning("%s: fetching is suspended until the controller sends a newer leader epoch", tp)
        self._suspend(tp)

    def _suspend(self, tp: TopicPartition) -> None:
        self._on_failed(tp)  # first, since a change of role that finds the partition gone does not wait for the lock
        self.remove((tp,))

    def on_fenced(self, tp: TopicPartition, epoch: int) -> None:
        logger.info("%s: epoch %d is fenced; waiting for the controller", tp, epoch)
        self._suspend(tp)

    def log_failure(self, what: str, error: BaseException) -> None:
        if not self._worker.is_stopping and self.failures.is_new(what, of_error(error)):
            logger.info("%s: %s failed: %s", self._worker.name, what, error)


@dataclass(frozen=True, slots=True)
class LeaderQueries:
    """The leader, for work on one partition under the fetcher's lock. Each call goes through `Followed.ask`."""

    endpoint: LeaderEndpoint
    followed: Followed

    def offset(self, tp: TopicPartition, timestamp: int, current_leader_epoch: int) -> int:
        return self.followed.ask(tp, self.endpoint.offset, tp, timestamp, current_leader_epoch)

    def epoch_end_offsets(
        self, asked: Mapping[TopicPartition, tuple[int, int]]
    ) -> dict[TopicPartition, EpochEndOffset | ErrorCode]:
        (tp,) = asked
        return self.followed.ask(tp, self.endpoint.epoch_end_offsets, asked)
