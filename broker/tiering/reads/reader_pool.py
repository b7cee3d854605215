"""The threads that read the store for clients, with their queue, their memory and the fetch quota.

A download does not belong to the fetch that asked for it. It ends in the cache, so a later fetch finds it however slow
the store is.
"""

from __future__ import annotations

import logging
import threading
from collections import OrderedDict
from collections.abc import Callable, Hashable, Iterable
from functools import partial
from typing import Final, NamedTuple

from odradek.broker.quotas.rates import SimpleRate, Window
from odradek.broker.tiering.reads.chunk_cache import ChunkCache, Sizes
from odradek.broker.tiering.reads.metrics import ReadMetrics
from odradek.broker.tiering.shared import Tiering
from odradek.log.remote.store.interface import Archived, Damaged, StoreError
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.timer.clock import Clock
from odradek.timer.executor import Executor
from odradek.timer.news import News
from odradek.timer.scheduler import Scheduler

logger = logging.getLogger("broker.tiering.reads.reader_pool")

BACKOFF_MS: Final = 500
"""Before a download that failed is repeated."""
RECHECK_MS: Final = 100
"""Between the checks of a fetch whose download could not be started."""
BLOCK_BYTES: Final = 4 << 20
"""Read ahead in one request. A request for each chunk would cost more than serving the chunk."""
_REPORTED_MS: Final = 10_000
_MAX_FAILURES: Final = 10_000
_AHEAD: Final = "ahead"


class Download(NamedTuple):
    """One read from the store, of an index or of consecutive chunks.

    `run` blocks. It returns the bytes of the `chunks`, or None if there is nothing to cache. With chunks, `key` is the
    first one's. Only a download that reads ahead has several.
    """

    key: Hashable
    partition: TopicPartition
    run: Callable[[], memoryview | None]
    chunks: Sizes = ()
    fetch_bytes: int = 0
    """How much the reader takes at a time."""

    @property
    def size(self) -> int:
        return sum(size for _, size in self.chunks)

    @property
    def keys(self) -> list[Hashable]:
        return [key for key, _ in self.chunks] or [self.key]


def client_error(error: Exception) -> ApiError:
    """What a client gets for a failed read of the store. Clients do not retry for a damaged or archived object."""
    if isinstance(error, ApiError):
        return error
    if isinstance(error, Damaged):
        return ApiError(ErrorCode.CORRUPT_MESSAGE, "An object in the remote store is damaged.")
    if isinstance(error, Archived):  # not CORRUPT_MESSAGE, which invites readers to skip the records
        return ApiError(
            ErrorCode.POLICY_VIOLATION, "An object in the remote store is archived, and has to be restored."
        )
    if isinstance(error, StoreError):
        return ApiError(ErrorCode.KAFKA_STORAGE_ERROR, "The remote store cannot be read.")
    return ApiError(ErrorCode.UNKNOWN_SERVER_ERROR)


class ReaderPool:
    """Runs downloads on the reader threads, and caches their chunks.

    It is thread-safe, and no method blocks. `wake` checks the fetches that wait for a partition.
    """

    def __init__(
        self,
        tiering: Tiering,
        clock: Clock,
        scheduler: Scheduler,
        executor: Executor,
        metrics: ReadMetrics,
        wake: Callable[[TopicPartition], None],
    ) -> None:
        self._tiering = tiering
        self._clock = clock
        self._scheduler = scheduler
        self._executor = executor
        self._metrics = metrics
        self._wake = wake
        settings, quota = tiering.settings, tiering.settings.fetch_quota
        self._threads = settings.reader_threads
        self._max_queued = settings.reader_max_pending_tasks
        self._rate = SimpleRate(quota.bytes_per_second, Window(quota.windows, quota.window_seconds * 1000))
        self._warnings = News(clock)
        self._lock = threading.Lock()
        self._cache = ChunkCache(settings.fetch_cache_bytes, clock)
        self.cached, self.slices, self.is_in_use = self._cache.get, self._cache.slices, self._cache.is_in_use
        self.block_bytes = min(BLOCK_BYTES, settings.fetch_cache_bytes // 8)
        self._queued: dict[Hashable, Download | Callable[[], None]] = {}
        self._running: set[Hashable] = set()
        self._loading: set[Hashable] = set()
        """The keys of the running downloads, with those of all their chunks."""
        self._failures: OrderedDict[Hashable, tuple[ApiError, int]] = OrderedDict()
        self._to_recheck: set[TopicPartition] = set()
        self._is_recheck_due = False
        self._reading = threading.local()
        """`paid`, while this thread works for a client: what the quota was charged before the download began."""
        tiering.store.on_download = self._count
        metrics.watch(
            lambda: len(self._queued), lambda: 1 - len(self._running) / self._threads, lambda: self._cache.size
        )

    def has(self, key: Hashable) -> bool:
        """Whether it is in the cache or on its way. Lock-free: a download that is not needed is not started."""
        return self.cached(key) is not None or key in self._loading or key in self._queued

    @property
    def is_overdrawn(self) -> bool:
        """Whether unsent responses hold so many evicted blocks that further responses must not refer to any."""
        with self._lock:
            return self._cache.is_overdrawn

    def use(self, keys: Iterable[Hashable], is_finished: bool) -> None:
        """Note that these chunks are being served. If that is to their end, others may take their place."""
        with self._lock:
            for key in keys:
                self._cache.use(key, is_finished)
        if self._queued:  # lock-free: whoever adds to it starts what can start
            self._start_queued()

    def failure(self, key: Hashable) -> ApiError | None:
        """The error of the last attempt, if that was recent."""
        with self._lock:
            return self._failure_within(key, _REPORTED_MS)

    def request(self, download: Download) -> None:
        """Queue a download that a fetch waits for. Its partition is woken when there may be progress."""
        key, is_refused = download.key, False
        with self._lock:
            if key in self._loading:
                return
            if not self.has(key) and self._is_due(download):
                is_refused = len(self._queued) >= self._max_queued
                if not is_refused:
                    self._rate.record(download.size, self._clock.monotonic_ms())
                    self._queued[key] = download
        if is_refused:
            self._fail(download, self._queue_is_full())
        if key not in self._start_queued():
            self._recheck_later(download.partition)

    def read_ahead(self, download: Download) -> bool:
        """Start a download that nobody waits for. False if threads, memory or the quota are short.

        No fetch gets its error, which may concern a later chunk than the one that the fetch needs.
        """
        with self._lock:
            if any(map(self.has, download.keys)):
                return True
            is_busy = self._queued or len(self._running) >= max(1, self._threads - 1)
            if is_busy or self._failure_within((_AHEAD, download.key), _REPORTED_MS) or not self._is_due(download):
                return False
            if not self._cache.reserve_ahead(download.size):
                return False
            self._rate.record(download.size, self._clock.monotonic_ms())
            self._running.add(download.key)
            self._loading.update(download.keys)
        self._executor.submit(partial(self._download, download, True))
        return True

    def submit(self, task: Callable[[], None]) -> None:
        """Queue other work that reads the store; it waits for the quota too. Raises `ApiError` if the queue is full."""
        with self._lock:
            if len(self._queued) >= self._max_queued:
                raise self._queue_is_full()
            self._queued[object()] = task
        self._start_queued()

    def report(self, partition: TopicPartition, error: Exception) -> ApiError:
        """Count and log a failed read, and return the error for the client."""
        told = client_error(error)
        self._metrics.failed(partition.topic)
        if self._warnings.is_new(partition, told.code):
            level = logging.WARNING if told.code.retriable and not isinstance(error, Damaged) else logging.ERROR
            trace = None if isinstance(error, (ApiError, StoreError)) else error
            logger.log(level, "cannot read %s from the remote store: %s", partition, error, exc_info=trace)
        return told

    def _queue_is_full(self) -> ApiError:
        reason = f"{self._max_queued} reads of the remote store are queued (remote.log.reader.max.pending.tasks)"
        return ApiError(ErrorCode.REPLICA_NOT_AVAILABLE, reason)

    def _failure_within(self, key: Hashable, age_ms: int) -> ApiError | None:
        error, at_ms = self._failures.get(key, (None, 0))
        return error if self._clock.monotonic_ms() - at_ms < age_ms else None

    def _is_due(self, download: Download) -> bool:
        if self._failure_within(download.key, BACKOFF_MS):
            return False
        return not download.chunks or self._is_within_quota()

    def _count(self, key: str, size: int) -> None:
        """Count a download's bytes in the metrics and, if it is for a client, against the fetch quota.

        The broker's own never wait for the quota, so they must not use it up either.
        """
        paid: int | None = getattr(self._reading, "paid", None)
        if paid is not None:
            self._reading.paid = max(0, paid - size)
            with self._lock:
                self._rate.record(max(0, size - paid), self._clock.monotonic_ms())
        if (topic := self._tiering.remote_logs.topic_of(key)) is not None:
            count = self._metrics.read_back if paid is None else self._metrics.downloaded
            count(topic, size)

    def _is_within_quota(self) -> bool:
        self._rate.bound = self._tiering.settings.fetch_quota.bytes_per_second
        now_ms = self._clock.monotonic_ms()
        if self._rate.per_second(now_ms) <= self._rate.bound:
            return True
        self._metrics.throttled(self._rate.delay_ms(now_ms))
        return False

    def _start_queued(self) -> list[Hashable]:
        """Start as much queued work as threads, memory and the quota allow, and return its keys.

        It starts in order of arrival, except that work that needs no memory passes the downloads that wait for some.
        """
        started: dict[Hashable, Callable[[], None]] = {}
        has_room, is_throttled = True, False
        with self._lock:
            for key, work in list(self._queued.items()):
                if len(self._running) >= self._threads:
                    break
                if not isinstance(work, Download):
                    if is_throttled := is_throttled or not self._is_within_quota():
                        continue
                    started[key] = partial(self._run_task, key, work)
                elif not work.size or (has_room := has_room and self._cache.reserve(work.size)):
                    started[key] = partial(self._download, work, False)
                    self._loading.add(key)
                else:
                    continue
                del self._queued[key]
                self._running.add(key)
        if is_throttled:
            self._recheck_later()
        for run in started.values():
            self._executor.submit(run)
        return list(started)

    def _run_task(self, key: Hashable, task: Callable[[], None]) -> None:
        self._reading.paid = 0
        try:
            task()
        finally:
            self._reading.paid = None
            with self._lock:
                self._running.remove(key)
            self._start_queued()

    def _download(self, download: Download, is_ahead: bool) -> None:
        began_ms, data, has_failed = self._clock.monotonic_ms(), None, False
        self._reading.paid = download.size
        try:
            data = download.run()
        except Exception as error:
            has_failed = True
            self._fail(download._replace(key=(_AHEAD, download.key)) if is_ahead else download, error)
        self._reading.paid = None
        with self._lock:
            if not has_failed:
                self._failures.pop(download.key, None)
            if data is None:
                self._cache.cancel(download.size)
            else:
                self._cache.put(download.chunks, data, is_ahead, download.fetch_bytes)
            self._running.remove(download.key)
            self._loading.difference_update(download.keys)
        if download.chunks:
            self._metrics.fetched(download.partition.topic, self._clock.monotonic_ms() - began_ms)
        if self._queued:
            self._start_queued()
        self._wake(download.partition)

    def _fail(self, download: Download, error: Exception) -> None:
        told = self.report(download.partition, error)
        with self._lock:
            # A new object, without the traceback, which refers to the bytes that were downloaded.
            self._failures[download.key] = ApiError(told.code, told.message), self._clock.monotonic_ms()
            self._failures.move_to_end(download.key)
            if len(self._failures) > _MAX_FAILURES:
                self._failures.popitem(last=False)

    def _recheck_later(self, *partitions: TopicPartition) -> None:
        with self._lock:
            is_scheduled, self._is_recheck_due = self._is_recheck_due, True
            self._to_recheck.update(partitions)
        if not is_scheduled:
            self._scheduler.schedule_once("remote-fetch-recheck", self._recheck, RECHECK_MS)

    def _recheck(self) -> None:
        with self._lock:
            partitions, self._to_recheck = self._to_recheck, set()
            self._is_recheck_due = False
        self._start_queued()
        for partition in sorted(partitions):
            self._wake(partition)
