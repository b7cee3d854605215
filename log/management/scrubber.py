"""The scrub: one thread that checks every segment of a broker in turn, and suspicious ones at once.

| Work, in this order | Comes from | Pace |
|---|---|---|
| Suspicions | Reads, loads, the cleaner | Unlimited, but a pause follows a check that found nothing |
| Requests | An operator; new segments of compacted logs, whose seals lack a digest | The rate |
| The pass | Itself, after a rest | The rate |
"""

from __future__ import annotations

import errno
import logging
import mmap
import os
from collections.abc import Callable, Iterable
from contextlib import suppress
from threading import Lock
from typing import NamedTuple

from odradek.log.errors import LogError
from odradek.log.files.checkpoint import checked_text, read_checked, replace_file
from odradek.log.files.read_errors import Spread
from odradek.log.integrity.scrubbing import Steps, scrub_in_steps
from odradek.log.management.log_table import LogTable
from odradek.log.partition.damage import change_damage, damage_of
from odradek.log.partition.local.local_log import LogEnvironment
from odradek.log.segments.batch_scan import Intact
from odradek.log.topic_partition import TopicPartition
from odradek.platform.disk import watched, watched_read
from odradek.platform.files import fs
from odradek.platform.page_cache import is_cached
from odradek.reporting.metrics import Metrics
from odradek.timer.worker import Worker, Workers

logger = logging.getLogger("log.management.scrubber")

POSITION_FILE = ".odradek_scrub"
_STEP_BYTES = 1 << 18
# Small batches and segments count as larger, so that the rate also bounds the processor time.
_BATCH_BYTES = 4096
_SEGMENT_BYTES = 1 << 17
_REST_FACTOR = 9
_MIN_REST_MS, _MAX_REST_MS = 30_000, 86_400_000
_STORE_MS = 60_000
_ATTEMPTS = 3
_COMPLETE = "complete"  # release 0.4.0, which does not write it, counted passes whose checks had failed


class _Place(NamedTuple):
    partition: TopicPartition
    base_offset: int


_START = _Place(TopicPartition("", 0), -1)


class _Queue:
    """Segments to check, each listed once, so it is bounded by their number. It keeps the check that is under way."""

    def __init__(self) -> None:
        self.waiting: dict[_Place, None] = {}
        self.current: tuple[_Place, Steps] | None = None

    def __len__(self) -> int:
        return len(self.waiting) + (self.current is not None)


class Scrubber:
    """Checks all segments in passes, and requested ones first.

    `rate` is in bytes per second; with 0 there are no passes, and requests are not limited.

    `on_mended` is told of a log whose files have been rebuilt, or whose damage has changed.
    """

    def __init__(
        self,
        table: LogTable,
        live_dirs: Callable[[], list[str]],
        env: LogEnvironment,
        on_mended: Callable[[TopicPartition], None],
        metrics: Metrics,
        workers: Workers | None,
    ) -> None:
        self.rate = 0
        self._metrics = metrics
        self._workers = workers
        self.started_ms = self.completed_ms = env.clock.wall_ms()
        """When the last complete pass ended; before the first, when the scrub first ran on these directories."""
        self.has_completed = False
        self._unchecked: dict[_Place, str] = {}
        """Why the last check of a segment failed. Under the lock."""
        self._spread = Spread()
        self._table = table
        self._live_dirs = live_dirs
        self._env = env
        self._on_mended = on_mended
        self._lock = Lock()  # for the queues' `waiting`
        self._suspicions, self._requests, self._pass = _Queue(), _Queue(), _Queue()
        self._position = _START
        """Of the pass: the last segment that it has checked."""
        self._unvisited: list[TopicPartition] | None = None
        self._pass_due_ms = self._paced_ms = self._suspicion_due_ms = self._store_due_ms = 0.0
        self._pass_started_ms = 0
        self._has_news = False
        self._worker: Worker | None = None
        env.on_suspicion, env.on_unchecked = self.suspect, self._check_new
        env.damage_listeners.append(on_mended)

    def startup(self, rate: int, delay_ms: int) -> None:
        """Go on where the last run stopped, after `delay_ms`."""
        self.rate, metrics = rate, self._metrics
        self.resume(delay_ms)
        metrics.gauge("kafka.log", "LogScrubber", "DamagedRanges", self._count_damage)
        metrics.gauge("kafka.log", "LogScrubber", "LastScrubAgeSeconds", lambda: self.age_ms / 1000)
        self._worker = Worker("log-scrubber", self.step, self._env.clock, workers=self._workers)
        self._worker.start()

    def shutdown(self) -> None:
        if self._worker is not None:
            self._worker.stop()
        self._store()

    def set_rate(self, rate: int) -> None:
        self.rate, self._paced_ms = rate, 0
        self._wake()

    @property
    def age_ms(self) -> int:
        return max(0, self._env.clock.wall_ms() - self.completed_ms)

    @property
    def pending(self) -> int:
        """The segments that were asked for and have not been checked yet."""
        with self._lock:
            return len(self._suspicions) + len(self._requests)

    def unchecked(self) -> list[tuple[TopicPartition, int, str]]:
        """The segments whose last check failed, by their base offsets, with the reason."""
        with self._lock:
            for place in list(self._unchecked):
                if not self._exists(place):
                    del self._unchecked[place]
            return [(*place, reason) for place, reason in self._unchecked.items()]

    def _exists(self, place: _Place) -> bool:
        log = self._table.current.get(place.partition)
        if log is None or log.offline or log.parent_dir not in self._live_dirs():
            return False
        return log.local.segments.get(place.base_offset) is not None

    def _count_damage(self) -> int:
        return sum(len(damage_of(log)) for log in self._table.all() if log.losses.damage)

    # ---- asking for work; from any thread, under any lock

    def suspect(self, tp: TopicPartition, offset: int | None) -> None:
        self._add(self._suspicions, tp, offset)

    def request(self, partitions: Iterable[TopicPartition]) -> None:
        for tp in partitions:
            self._add(self._requests, tp, None)

    def _check_new(self, tp: TopicPartition, offset: int) -> None:
        if self.rate:
            self._add(self._requests, tp, offset)

    def _add(self, queue: _Queue, tp: TopicPartition, offset: int | None) -> None:
        log = self._table.current.get(tp)
        if log is None:
            return
        segments = log.local.segments
        if offset is None:
            chosen = [each for each in segments if each.size or each is not segments.active]
        else:
            chosen = list(segments.between(offset, offset + 1))
        places = [_Place(tp, each.base_offset) for each in chosen]
        with self._lock:
            queue.waiting.update(dict.fromkeys(places))
        self._wake()

    def _wake(self) -> None:
        if self._worker is not None:
            self._worker.wake()

    # ---- work

    def step(self) -> float | None:
        """Check about `_STEP_BYTES`. Returns when more is due."""
        now = self._env.clock.monotonic_ms()
        if self._suspicions and now >= self._suspicion_due_ms:
            self._advance(self._suspicions)
            return 0
        due = [self._suspicion_due_ms] if self._suspicions else []
        if self._requests or self.rate:
            due.append(self._paced_ms if self._requests else max(self._paced_ms, self._pass_due_ms))
            if now >= due[-1]:
                queue = self._requests or self._continue_pass(now)
                cost = self._advance(queue) if queue else 0
                self._paced_ms = now + 1000 * cost / self.rate if self.rate else 0
                if now >= self._store_due_ms:
                    self._store()
                return 0
        return min(due) - now if due else None

    def _continue_pass(self, now: int) -> _Queue:
        """Return the pass's queue, refilled from the next log. It is empty at the end of the pass."""
        if self._unvisited is None:
            self._pass_started_ms = now
            self._unvisited = sorted(
                (tp for tp in list(self._table.current) if tp >= self._position.partition), reverse=True
            )
        while not self._pass and self._unvisited:
            if (log := self._table.current.get(self._unvisited.pop())) is not None:
                if len(damage_of(log)) < len(log.losses.damage):  # retention has deleted it
                    with suppress(LogError):
                        change_damage(log, list)
                segments = log.local.segments
                bases = segments.base_offsets() if log.size or len(segments) > 1 else ()
                places = (_Place(log.topic_partition, base) for base in bases)
                self._pass.waiting.update(dict.fromkeys(place for place in places if place > self._position))
        if not self._pass:
            rest_ms = min(max(_REST_FACTOR * (now - self._pass_started_ms), _MIN_REST_MS), _MAX_REST_MS)
            had_segments = self._position != _START
            self._position, self._unvisited, self._pass_due_ms = _START, None, now + rest_ms
            if not self.unchecked():
                self.completed_ms, self.has_completed = self._env.clock.wall_ms(), True
            self._has_news |= had_segments
        return self._pass

    def _advance(self, queue: _Queue) -> int:
        """Go on with the queue's first segment, and return what that counts as, in bytes."""
        cost = 0
        if queue.current is None:
            with self._lock:
                place = next(iter(queue.waiting))
                del queue.waiting[place]
                queue.current = place, self._steps(place, queue)
            cost = _SEGMENT_BYTES
        try:
            for found in queue.current[1]:
                cost += _BATCH_BYTES + (found.batch.size_in_bytes if isinstance(found, Intact) else 0)
                if cost >= _STEP_BYTES:
                    return cost
        except Exception as error:  # whatever it is, the segment has not passed
            is_bug = not isinstance(error, LogError)
            logger.warning("%s: cannot check segment %d: %s", *queue.current[0], error, exc_info=is_bug)
            with self._lock:
                self._unchecked[queue.current[0]] = repr(error) if is_bug else str(error)
        if queue is self._pass:
            self._position, self._has_news = queue.current[0], True
        queue.current = None
        return cost

    def _steps(self, place: _Place, queue: _Queue) -> Steps:
        started = self._env.clock.monotonic_ms()
        for _ in range(_ATTEMPTS):  # a cut, a cleaning or a move voids a check
            if (log := self._table.current.get(place.partition)) is None:
                return None
            known, was_empty = log.losses.damage, place.base_offset >= log.log_end_offset
            check = yield from scrub_in_steps(log, place.base_offset, read_sparing_cache)
            if check is not None or was_empty or not self._exists(place):
                break
        else:
            raise LogError(f"it has changed during {_ATTEMPTS} checks")
        with self._lock:
            self._unchecked.pop(place, None)
        if check is not None and (check.faults or log.losses.damage != known):
            places = [(place, *each) for each in check.unreadable.items()]
            if places and self._spread.is_too_wide(log.parent_dir, places, started):
                log.local.io_error("checking its logs", OSError(errno.EIO, "read errors keep spreading"))
        if check is not None and check.faults:
            self._on_mended(place.partition)
        elif queue is self._suspicions and log.losses.damage == known:
            now = self._env.clock.monotonic_ms()
            self._suspicion_due_ms = now + _REST_FACTOR * (now - started)
        return check

    # ---- the position

    def resume(self, delay_ms: int = 0) -> None:
        self._pass_due_ms = self._env.clock.monotonic_ms() + delay_ms
        for path in self._live_dirs():
            with suppress(OSError):
                if lines := read_checked(os.path.join(path, POSITION_FILE), may_be_torn=True):
                    completed_ms, topic, partition, base_offset = lines[:4]
                    self.completed_ms, self.has_completed = int(completed_ms), _COMPLETE in lines[4:]
                    self._position = _Place(TopicPartition(topic, int(partition)), int(base_offset))
                    return

    def _store(self) -> None:
        """Write the pass's position to each live directory.

        It is not synced, and no failure counts: without the file, a pass starts over.
        """
        if self._has_news:
            self._has_news, self._store_due_ms = False, self._env.clock.monotonic_ms() + _STORE_MS
            # The next run knows of no failed check, so it must not go on behind one.
            (topic, partition), base_offset = _START if self.unchecked() else self._position
            lines = [self.completed_ms, topic, partition, base_offset, *[_COMPLETE] * self.has_completed]
            content = checked_text(map(str, lines))
            for path in self._live_dirs():
                with suppress(OSError):
                    replace_file(os.path.join(path, POSITION_FILE), content, sync=False)


def read_sparing_cache(fd: int, size: int, position: int) -> bytes:
    """`os.pread` that leaves the page cache as it was: what it had to read from the disk is dropped again."""
    if not hasattr(os, "posix_fadvise"):  # macOS
        return watched_read(fs.pread, fd, size, position)
    # No readahead, which would pass for somebody else's pages.
    watched(os.posix_fadvise, fd, 0, 0, os.POSIX_FADV_RANDOM)
    was_cached = is_cached(fd, position + size - 1, 1)
    data = watched_read(fs.pread, fd, size, position)
    if not was_cached:
        start = position - position % mmap.PAGESIZE  # only whole pages are dropped
        watched(
            os.posix_fadvise,
            fd,
            start,
            position + size - start + -(position + size) % mmap.PAGESIZE,
            os.POSIX_FADV_DONTNEED,
        )
    return data
