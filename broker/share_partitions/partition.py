"""One share partition on its leader: records are acquired under a lock that expires, and then acknowledged.

Acquisitions are kept in memory only; every other change is stored through `state_sync` before it is confirmed. So a
new leader delivers again what was held, but nothing whose acceptance was confirmed.

No callback and no call to another component is made under the partition's lock (see `broker/server/lock_order.py`).
A read that hangs keeps it, so while a log directory is held, requests ask the source first: it refuses without a lock.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial
from typing import NamedTuple

from odradek.broker.config.share_settings import ShareSettings
from odradek.broker.coordinators.share.persister import (
    UNINITIALIZED,
    Done,
    Persister,
    RecordState,
    ShareKey,
    StateChange,
    StoredState,
)
from odradek.broker.share_partitions.acknowledgements import Acknowledgement, AcknowledgeType
from odradek.broker.share_partitions.dead_letters.letters import Cause, DeadLetterQueue, DeadLetters
from odradek.broker.share_partitions.log_source import Source, Span
from odradek.broker.share_partitions.meters import ShareMeters
from odradek.broker.share_partitions.record_states import FINAL, Event
from odradek.broker.share_partitions.selection import Selection, acquirable, select
from odradek.broker.share_partitions.sessions import ShareSession
from odradek.broker.share_partitions.state_sync import RETRY_MS, SharedWrites, StateSync
from odradek.broker.share_partitions.window import AcquisitionLock, Run, Window
from odradek.log.directory.watch import DiskWatch
from odradek.log.errors import OffsetOutOfRangeError
from odradek.log.files.file_range import LogFileRange, MemoryRange
from odradek.log.records.batch import MAX_INT32
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.platform.traced_lock import TracedLock
from odradek.timer.clock import SystemClock
from odradek.timer.scheduler import ScheduledTask, Scheduler

_new = tuple.__new__  # a third of the time of a named tuple's constructor
_RENEW, _ACCEPT = AcknowledgeType.RENEW, AcknowledgeType.ACCEPT
_ON_ACQUIRE, _ON_ACCEPT = Event.ACQUIRE, Event.ACCEPT

_MAX_READS = 4
"""Reads of one acquisition that find nothing to deliver. Storing what they skipped wakes the fetch again."""


class _ExpiryTimer:
    """Runs `expire` no later than the earliest deadline, which must then call `set`. Needs the partition's lock."""

    def __init__(self, scheduler: Scheduler, expire: Callable[[], None]) -> None:
        self.now_ms: Callable[[], int] = scheduler.clock.monotonic_ms
        """The time by which the scheduler runs its tasks."""
        self._scheduler = scheduler
        self._expire = expire
        self._task: ScheduledTask | None = None
        self._due_ms = 0

    def cover(self, duration_ms: int) -> int:
        """The deadline of a lock that begins now."""
        deadline_ms = self.now_ms() + duration_ms
        if self._task is None or deadline_ms < self._due_ms:
            self.set(deadline_ms)
        return deadline_ms

    def set(self, due_ms: int | None) -> None:
        """Run at this time instead; None stops the timer."""
        if self._task is not None:
            self._task.cancel()
            self._task = None
        if due_ms is not None:
            self._due_ms = due_ms
            delay_ms = max(1, due_ms - self.now_ms())  # without a delay, `expire` could run within this call
            self._task = self._scheduler.schedule_once("share-lock", self._expire, delay_ms)


class Services(NamedTuple):
    """What the share partitions of a broker work with. `wake` checks the fetches that wait for a partition."""

    persister: Persister
    dead_letters: DeadLetterQueue
    scheduler: Scheduler
    settings: Callable[[str], ShareSettings]
    meters: ShareMeters
    wake: Callable[[TopicPartition], object]
    shared_writes: SharedWrites


class Limits(NamedTuple):
    """How much a fetch still takes. `is_strict`: not even the rest of a batch beyond `max_records` (KIP-1206)."""

    max_records: int
    max_bytes: int
    is_strict: bool = False
    is_first: bool = True
    """Whether the response is still empty, so that its first batch may exceed `max_bytes`."""


class Acquired(NamedTuple):
    """Whole batches, and the (first offset, last offset, delivery count) of those records that the member holds."""

    records: LogFileRange | MemoryRange
    ranges: list[tuple[int, int, int]]
    record_count: int


class SharePartition:
    """One partition as one share group consumes it: acquires, acknowledges and releases its records. Thread-safe."""

    disks = DiskWatch(SystemClock())
    """Replaced by that of the logs."""

    def __init__(self, key: ShareKey, topic_partition: TopicPartition, source: Source, services: Services) -> None:
        self.key = key
        self.topic_partition = topic_partition
        self._source = source
        self._services = services
        self._lock = TracedLock()
        self._window = Window(UNINITIALIZED)
        self._sync = StateSync(key, self, self._lock, services.persister, services.scheduler)
        self._expiry = _ExpiryTimer(services.scheduler, self._expire)

    def __str__(self) -> str:
        return f"{self.topic_partition} of group {self.key.group_id!r}"

    @property
    def error(self) -> ApiError | None:
        """Why it has ended; a new one must be loaded then."""
        return self._sync.error

    @property
    def in_flight(self) -> tuple[int, int]:
        """The number of offsets and of runs in the window. Lock-free, so the two may be of different moments."""
        window = self._window
        return max(0, window.end - window.start), len(window.runs)

    def reload(self) -> None:
        """Acquire nothing until the stored state has been read again: the group's offsets may have been reset."""
        if self.disks.is_blocking:
            self._sync.distrust()
            return
        with self._lock:
            self._sync.reload(self._source.bounds(committed=False).leader_epoch)
        self._sync.run()

    def close(self, error: ApiError) -> None:
        """End it. Locks are forgotten, and acknowledgements that are not stored yet fail with the error."""
        if self.error is None:
            self._sync.stop(error)

    def close_if_idle(self) -> None:
        """End it, unless it holds something that the stored state lacks."""
        with self._lock:
            if self._is_idle():
                self._sync.error = self._sync.error or ApiError(ErrorCode.NOT_LEADER_OR_FOLLOWER)

    # --- acquiring ---

    def readable_bytes(self, limits: Limits) -> int:
        """How many bytes `acquire` would return now. Raises as that does."""
        with self._lock:
            found = self._read(limits)
            self._sync.run_soon()
        if found is None:
            return 0
        records, size = found[0], found[0].size
        records.release()
        return size

    def has_records(self) -> bool:
        """A cheap check before `acquire`. Raises ApiError if this broker can no longer serve the partition."""
        if self.disks.is_blocking:
            self._require_log()
        with self._lock:
            has_records = self._select(1, self._settings) is not None
            self._sync.run_soon()
        return has_records

    def acquire(self, session: ShareSession, limits: Limits) -> Acquired | None:
        """Lock records for the session. Raises ApiError or an error of the log."""
        if self.disks.is_blocking:
            self._require_log()
        with self._lock:
            found = self._read(limits) if session.is_open else None
            acquired = None if found is None else self._take(session, *found)
            self._sync.run_soon()
        return acquired

    def _require_log(self) -> None:
        """Raise ApiError if the log's directory does not respond."""
        self._source.bounds(committed=False)

    def _select(self, max_records: int, settings: ShareSettings) -> Selection | None:
        end = self._follow_log(settings)
        return None if end is None else select(self._window, self._sync.stored, settings, max_records, end)

    def _follow_log(self, settings: ShareSettings) -> int | None:
        """Take over the log's leader epoch and start. Returns its readable end, or None while the state is loading."""
        sync = self._sync
        if sync.error is not None:
            raise ApiError(sync.error.code, sync.error.message)
        leader_epoch, start, end = self._source.bounds(settings.reads_committed)
        if leader_epoch != sync.leader_epoch:
            sync.reload(leader_epoch)
        if not sync.is_current:
            return None
        if start > self._window.start:
            self._window.drop_below(start)
            self._window.advance()
            sync.next_change()
        return end

    def _read(self, limits: Limits) -> tuple[LogFileRange | MemoryRange, int, int] | None:
        """The batches of the next selection, with the first and the last offset to acquire of them."""
        settings = self._settings
        committed = settings.reads_committed
        for _ in range(_MAX_READS):
            wanted = self._select(limits.max_records, settings)
            if wanted is None:
                break
            try:
                span = self._source.read(wanted.first, wanted.last, limits.max_bytes, committed, limits.is_first)
            except OffsetOutOfRangeError:
                continue  # the log start offset has just moved
            if span is None:
                break
            if span.skipped:
                self._archive_skipped(span)
            if span.records is not None:
                is_exact = wanted.is_exact or limits.is_strict
                return span.records, wanted.first, min(wanted.last, span.last_offset) if is_exact else span.last_offset
        return None

    def _archive_skipped(self, span: Span) -> None:
        for first, last in span.skipped:
            for run in self._window.cut_out(first, last):
                if run.state is RecordState.AVAILABLE:
                    self._change(run, Event.ARCHIVE)
        self._window.advance()

    def _take(
        self, session: ShareSession, records: LogFileRange | MemoryRange, first: int, last: int
    ) -> Acquired | None:
        runs = acquirable(self._window.cut_out(first, last), self._sync.stored)
        if not runs:
            records.release()
            return None
        lock = self._new_lock(session)
        ranges: list[tuple[int, int, int]] = []
        for run in runs:
            run.apply(_ON_ACQUIRE, lock)
            follows = ranges and ranges[-1][1:] == (run.first - 1, run.delivery_count)
            ranges.append((ranges.pop()[0] if follows else run.first, run.last, run.delivery_count))
        return _new(Acquired, (records, ranges, lock.records))

    def _new_lock(self, session: ShareSession) -> AcquisitionLock:
        return AcquisitionLock(session, deadline_ms=self._expiry.cover(self._settings.lock_duration_ms))

    # --- acknowledging and releasing ---

    def acknowledge(self, session: ShareSession, acknowledgements: Sequence[Acknowledgement], on_done: Done) -> None:
        """Apply all or none, and call back once they are stored. Offsets below the start offset are ignored."""
        if self.disks.is_blocking:
            try:
                self._require_log()
            except ApiError as error:
                on_done(error)
                return
        try:
            with self._lock:
                self._check(session, acknowledgements)
                for acknowledgement in acknowledgements:
                    self._apply(session, acknowledgement)
                self._window.advance()
                is_stored = self._sync.is_settled
                if not is_stored:
                    self._sync.wait(on_done)
        except ApiError as error:
            on_done(error)
        else:
            if is_stored:
                on_done(None)
        self._services.shared_writes.run(self._sync)

    def release(self, session: ShareSession) -> None:
        """Release all that a session holds."""
        if self.disks.is_free(self._lock):  # or else the records are released when their locks expire
            self._release(lambda lock: lock.session is session)

    def _expire(self) -> None:
        now_ms = self._expiry.now_ms()
        try:
            if count := self._release(lambda lock: lock.deadline_ms <= now_ms):
                self._services.meters.lock_timeouts.mark(count)
        finally:
            with self._lock:
                deadlines = [run.lock.deadline_ms for run in self._window.runs if run.lock is not None]
                self._expiry.set(min(deadlines, default=None))

    def _release(self, applies: Callable[[AcquisitionLock], bool]) -> int:
        with self._lock:
            runs = [run for run in self._window.runs if run.lock is not None and applies(run.lock)]
            count = sum(run.size for run in runs)
            for run in runs:
                self._give_back(run)
            self._window.advance()
        self._sync.run()
        return count

    def _check(self, session: ShareSession, acknowledgements: Sequence[Acknowledgement]) -> None:
        self._follow_log(self._settings)
        window = self._window
        for first, last, kind in acknowledgements:
            if last >= window.end:
                code = ErrorCode.INVALID_REQUEST if window.runs else ErrorCode.INVALID_RECORD_STATE
                raise ApiError(code, f"Offset {last} has not been acquired.")
            if kind is _RENEW and not self._settings.allows_renewal:
                raise ApiError(ErrorCode.INVALID_RECORD_STATE, "The group has share.renew.acknowledge.enable=false.")
            for run in window.overlapping(first, last):
                if run.lock is None or run.lock.session.member_id != session.member_id:
                    raise ApiError(
                        ErrorCode.INVALID_RECORD_STATE,
                        f"The member does not hold offset {max(first, run.first)}; its lock may have expired.",
                    )

    def _apply(self, session: ShareSession, acknowledgement: Acknowledgement) -> None:
        first, last, kind = acknowledgement
        runs = self._window.cut_out(first, last)
        renewed = self._new_lock(session) if kind is _RENEW and runs else None
        count = 0
        for run in runs:
            count += run.size
            if kind is _ACCEPT:
                self._change(run, _ON_ACCEPT)
            elif kind is _RENEW:
                run.apply(Event.RENEW, renewed)
            elif kind is AcknowledgeType.RELEASE:
                self._give_back(run)
            elif kind is AcknowledgeType.REJECT:
                self._give_up(run, Cause.REJECTED)
            else:
                self._change(run, Event.ARCHIVE)
        if kind:  # gaps are not counted
            self._services.meters.acknowledged[kind].mark(count)

    def _give_back(self, run: Run) -> None:
        if run.delivery_count >= self._settings.delivery_count_limit:
            self._give_up(run, Cause.DELIVERY_LIMIT)
        else:
            self._change(run, Event.RELEASE)

    def _give_up(self, run: Run, cause: Cause) -> None:
        if self._settings.dead_letter_topic:
            run.cause = cause
        self._change(run, Event.ARCHIVE if run.cause is None else Event.DEAD_LETTER)

    def _change(self, run: Run, event: Event) -> None:
        run.apply(event)
        run.change = self._sync.next_change()

    # --- dead letters: sent once ARCHIVING is stored, so that a new leader sends what this one could not ---

    def _take_dead_letters(self) -> list[DeadLetters]:
        letters = []
        for run in self._window.runs:
            if run.cause is not None and run.change <= self._sync.stored:
                details = run.first, run.last, run.delivery_count, run.cause
                letters.append(DeadLetters(self.key.group_id, self.topic_partition, *details, self.key.topic_id))
                run.cause = None
        return letters

    def _send(self, letters: DeadLetters) -> None:
        if self.error is None:
            self._services.dead_letters.send(letters, partial(self._on_sent, letters))

    def _on_sent(self, letters: DeadLetters, error: ApiError | None) -> None:
        if error is not None and error.code.retriable:
            self._services.scheduler.schedule_once("share-dead-letter-retry", partial(self._send, letters), RETRY_MS)
            return
        with self._lock:
            for run in self._window.overlapping(letters.first_offset, letters.last_offset):
                if run.state is RecordState.ARCHIVING and run.cause is None:
                    self._change(run, Event.ARCHIVE)
            self._window.advance()
        self._sync.run()

    # --- what `StateSync` calls ---

    def on_loaded(self, stored: StoredState, is_replaced: bool) -> None:
        if is_replaced or self._is_idle():
            start = stored.start_offset
            if start == UNINITIALIZED:
                start = self._source.reset_offset(self._settings.offset_reset)
                self._sync.next_change()
            self._window.drop_below(self._window.end)
            self._window = Window(start)
        self._window.merge(stored, self._settings.delivery_count_limit)

    def unstored(self, state_epoch: int, leader_epoch: int) -> StateChange:
        window = self._window
        batches = window.changed_after(self._sync.stored)
        finished = min(window.finished, MAX_INT32)  # a gap in the log can be wider; only the lag rests on this
        return StateChange(state_epoch, leader_epoch, window.start, finished, batches)

    def on_progress(self) -> None:
        with self._lock:
            if self.error is not None:
                self._window.drop_below(self._window.end)
            letters = self._take_dead_letters()
        for each in letters:
            self._send(each)
        self._services.wake(self.topic_partition)

    def _is_idle(self) -> bool:
        runs = self._window.runs
        return self._sync.is_settled and all(run.state in FINAL or run.state is RecordState.AVAILABLE for run in runs)

    @property
    def _settings(self) -> ShareSettings:
        return self._services.settings(self.key.group_id)
