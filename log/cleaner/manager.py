"""Which log is cleaned when: states of partitions, positions of past cleanings, the choice of the next log."""

from __future__ import annotations

import logging
import os
import threading
from collections.abc import Callable, Container, Iterable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from itertools import islice

from odradek.log.cleaner.cleanable import LogToClean, cleanable_offsets, is_candidate, log_to_clean
from odradek.log.cleaner.loans import Loans
from odradek.log.directory.admission import GO, REFUSE, Use
from odradek.log.errors import LogCleaningAbortedError, LogError, StorageError
from odradek.log.files.checkpoint import CLEANER_CHECKPOINT, OffsetCheckpoint
from odradek.log.partition.damage import damage_of
from odradek.log.partition.partition_log import PartitionLog
from odradek.log.topic_partition import TopicPartition
from odradek.platform.disk import watched
from odradek.platform.traced_lock import TracedLock, waiting_for
from odradek.timer.clock import Clock
from odradek.timer.news import News, of_error

logger = logging.getLogger("log.cleaner.manager")

# States of a partition. One that is not listed is free. A number counts pauses.
IN_PROGRESS = "in progress"
ABORTED = "aborted"
State = str | int


class Positions(OffsetCheckpoint):
    """The cleaner's checkpoint, which replicas ask about for each of their partitions.

    The file is read again only if it has changed. The caller keeps reads and writes apart.
    """

    _offsets: Mapping[TopicPartition, int] = {}
    _read_at: tuple[int, int, int] | None = None

    def current(self) -> Mapping[TopicPartition, int]:
        """Return the cleaner's position for each partition. Raises `StorageError`."""
        if (stamp := self._stamp()) is None or stamp != self._read_at:
            self._offsets, self._read_at = self.read_intact(), stamp
        return self._offsets

    def write(self, offsets: Mapping[TopicPartition, int]) -> None:
        self._read_at = None
        super().write(offsets)
        self._offsets, self._read_at = dict(offsets), self._stamp()

    def _stamp(self) -> tuple[int, int, int] | None:
        try:
            found = watched(os.stat, self.path)
        except OSError:
            return None  # a read tells an absent file from a failed disk
        return found.st_ino, found.st_size, found.st_mtime_ns


@dataclass(slots=True)
class SelectionFacts:
    """What the last choice saw, for metrics."""

    last_run_ms: int = 0
    max_dirty_ratio: float = 0.0
    max_compaction_delay_ms: int = 0


class CleanerManager:
    """Keeps cleaner threads off each other and off logs that are being cut, moved or deleted. Safe from any thread.

    `logs` gives all current logs. `on_io_error(log_dir, message)` is told of checkpoint files that fail. No disk is
    used under `_changed`, which the work on all log directories needs.
    """

    def __init__(
        self,
        logs: Callable[[], Iterable[PartitionLog]],
        clock: Clock,
        on_io_error: Callable[[str, str], None] = lambda directory, message: None,
    ) -> None:
        self._logs = logs
        self._clock = clock
        self.loans = Loans(clock)
        self._failures = News(clock)
        self._on_io_error = on_io_error
        self._changed = threading.Condition()
        self._states: dict[TopicPartition, State] = {}
        self._cleaners: dict[TopicPartition, int] = {}
        """The thread that has each log in progress. Lock-free for the watch over the disks."""
        self._uncleanable: dict[str, set[TopicPartition]] = {}
        self._checkpoints: dict[str, Positions] = {}
        self._position_locks: dict[str, TracedLock] = {}
        self.facts = SelectionFacts(last_run_ms=clock.wall_ms())
        self.requested: set[TopicPartition] = set()
        """Due whatever their dirty ratio, until they have been cleaned. Lock-free: single changes."""

    # ---- positions

    def checkpoint_of(self, log_dir: str) -> Positions:
        """The cleaner's checkpoint file of a log directory; created empty when first used."""
        with self._positions_of(log_dir):
            found = self._checkpoints.get(log_dir)
            if found is None:
                found = Positions(os.path.join(log_dir, CLEANER_CHECKPOINT), log_dir)
                found.create_if_absent()
                self._checkpoints[log_dir] = found
            return found

    def _positions_of(self, log_dir: str) -> TracedLock:
        with self._changed:
            return self._position_locks.setdefault(log_dir, TracedLock())

    def positions(self, log_dir: str) -> dict[TopicPartition, int]:
        """Up to where the logs of a directory are clean; none if it fails, which is reported.

        Only a log's own directory counts: a crash in a move leaves an old position in the other.
        """
        return dict(self._stored(log_dir))

    def position_of(self, log: PartitionLog) -> int | None:
        """Up to where one log is clean. The cost does not grow with the number of logs."""
        return self._stored(log.parent_dir).get(log.topic_partition)

    def _stored(self, log_dir: str) -> Mapping[TopicPartition, int]:
        try:
            with self._positions_of(log_dir):
                return self.checkpoint_of(log_dir).current()
        except StorageError as error:
            self._on_io_error(log_dir, str(error))
            return {}

    def update_position(self, log_dir: str, tp: TopicPartition, offset: int | None) -> None:
        """Stores a position, or removes it (None). Positions of partitions that are gone are dropped."""
        with self._positions_of(log_dir):
            try:
                checkpoint = self.checkpoint_of(log_dir)
                stored = checkpoint.current()
                with_position = (log for log in self._logs() if log.topic_partition in stored)
                known = {log.topic_partition for log in with_position if log.parent_dir == log_dir}
                positions = {other: o for other, o in stored.items() if other in known and other != tp}
                if offset is not None:
                    positions[tp] = offset
                checkpoint.write(positions)
            except StorageError as error:
                self._on_io_error(log_dir, str(error))

    def maybe_truncate_position(self, log_dir: str, tp: TopicPartition, offset: int) -> None:
        """Lower the stored position to `offset`, after a truncation to a segment that begins there."""
        with self._positions_of(log_dir):
            position = self._stored(log_dir).get(tp)
            if position is not None and position > offset:
                self.update_position(log_dir, tp, offset)

    def move_position(self, tp: TopicPartition, source: str, target: str) -> None:
        """Move a log's position, and its mark as uncleanable, to the directory to which the log has moved."""
        position = self.positions(source).get(tp)
        self.update_position(source, tp, None)
        self.update_position(target, tp, position)
        with self._changed:
            if tp in self._uncleanable.get(source, ()):
                self._uncleanable[source].discard(tp)
                self._uncleanable.setdefault(target, set()).add(tp)

    def forget_directory(self, log_dir: str) -> None:
        """Drop the checkpoint and the uncleanable partitions of a log directory that has gone offline."""
        with self._changed:
            self._checkpoints.pop(log_dir, None)
            self._uncleanable.pop(log_dir, None)

    # ---- states

    def state_of(self, tp: TopicPartition) -> State | None:
        """The state of a partition, None when it is free."""
        with self._changed:
            return self._states.get(tp)

    def check_not_aborted(self, tp: TopicPartition) -> None:
        """Raises LogCleaningAbortedError when the cleaning in progress must stop."""
        if self._states.get(tp) == ABORTED:  # lock-free: one look, before every batch
            raise LogCleaningAbortedError(f"the cleaning of {tp} is cancelled")

    def abort_and_pause(self, tp: TopicPartition, timeout_ms: float | None = None) -> None:
        """Stops a cleaning in progress and keeps new ones from beginning until `resume`. Calls nest.

        Returns when no thread touches the log. Raises LogError when that takes longer than `timeout_ms`.
        """
        with self._changed:
            if self.pause_if_idle(tp):
                return
            self._states[tp] = ABORTED
            deadline = None if timeout_ms is None else self._clock.monotonic_ms() + timeout_ms
            while not isinstance(self._states.get(tp), int):
                left = None if deadline is None else deadline - self._clock.monotonic_ms()
                if left is not None and left <= 0:
                    raise LogError(f"the cleaning of {tp} did not stop within {timeout_ms} ms")
                with waiting_for(lambda: self._cleaners.get(tp)):
                    self._clock.wait(self._changed, left)

    def pause_if_idle(self, tp: TopicPartition) -> bool:
        """Keeps cleaning from beginning until `resume`; False, and nothing is paused, where it is in progress."""
        with self._changed:
            state = self._states.get(tp, 0)
            if not isinstance(state, int):
                return False
            self._states[tp] = state + 1
            return True

    def resume(self, tp: TopicPartition) -> None:
        """Undoes one `abort_and_pause` or `pause_if_idle`. Raises LogError when the partition is not paused."""
        with self._changed:
            state = self._states.get(tp)
            if not isinstance(state, int):
                raise LogError(f"cannot resume: cleaning of {tp} is not paused but {state or 'free'}")
            if state == 1:
                del self._states[tp]
            else:
                self._states[tp] = state - 1
            self._changed.notify_all()

    def abort(self, tp: TopicPartition) -> None:
        """Stops a cleaning in progress; the next may begin at once."""
        self.abort_and_pause(tp)
        self.resume(tp)

    @contextmanager
    def stopped_for_truncation(self, log: PartitionLog, offset: int) -> Iterator[None]:
        """Keeps cleaning off a log that is cut to `offset` inside the context, if segments which may be cleaned go.

        Afterwards the stored position is not above the active segment.
        """
        if offset >= log.active_segment.base_offset:
            yield
            return
        tp = log.topic_partition
        self.abort_and_pause(tp)
        try:
            yield
            self.maybe_truncate_position(log.parent_dir, tp, log.active_segment.base_offset)
        finally:
            self.resume(tp)

    def mark_uncleanable(self, log: PartitionLog) -> None:
        """Exclude a log from cleaning until the next start, after an unexpected failure."""
        with self._changed:
            self._uncleanable.setdefault(log.parent_dir, set()).add(log.topic_partition)

    def forget(self, log: PartitionLog) -> None:
        """Drop a log's mark as uncleanable, so that the next log of its name is cleaned, and the count is right."""
        with self._changed:
            self._uncleanable.get(log.parent_dir, set()).discard(log.topic_partition)

    def is_uncleanable(self, log: PartitionLog) -> bool:
        """Whether cleaning this log has failed."""
        return log.topic_partition in self._uncleanable.get(log.parent_dir, ())

    def uncleanable_count(self, log_dir: str) -> int:
        """How many logs of a directory cannot be cleaned."""
        return len(self._uncleanable.get(log_dir, ()))

    def uncleanable_bytes(self, log_dir: str) -> int:
        """The size of the dirty parts of a directory's uncleanable logs."""
        tps = self._uncleanable.get(log_dir)
        if not tps or any(log.env.disks[log_dir].admit(Use.BACKGROUND) is not GO for log in islice(self._logs(), 1)):
            return 0
        now, positions = self._clock.wall_ms(), self.positions(log_dir)
        total = 0
        for log in self._logs():
            if log.topic_partition in tps and log.parent_dir == log_dir:
                offsets = cleanable_offsets(log, positions.get(log.topic_partition), now)
                total += log_to_clean(log, offsets, now).cleanable_bytes
        return total

    # ---- the choice

    def grab_filthiest(self, skipped: Container[tuple[str, bytes | None]] = ()) -> LogToClean | None:
        """The log with the highest dirty ratio among those due for cleaning, now in progress; None if none is due.

        `skipped` are topics, by name and id.
        """
        now = self._clock.wall_ms()
        self.facts = SelectionFacts(last_run_ms=now)
        logs = [log for log in self._logs() if _is_compacted(log) and not log.is_future]
        positions = {path: self.positions(path) for path in sorted({log.parent_dir for log in logs})}
        candidates = []
        for log in logs:
            if (log.topic_partition.topic, log.topic_id) not in skipped and not self.loans.is_postponed(log):
                target = self._grab(log, positions[log.parent_dir], now)
                if target is not None:
                    self.done_cleaning(log, None)
                    candidates.append(target)
        # Only one log is in progress at a time, so the choice may have been cut or taken since.
        for best in sorted(candidates, key=lambda each: -each.dirty_ratio):
            if (target := self._grab(best.log, None, now)) is not None:
                return target
        return None

    def _grab(self, log: PartitionLog, positions: dict[TopicPartition, int] | None, now: int) -> LogToClean | None:
        """The log, now in progress, if it is free and due. Without `positions`, those stored now count."""
        tp = log.topic_partition
        with self._changed:
            if tp in self._states or self.is_uncleanable(log) or log.offline:
                return None
            if log.losses.gap_offset is not None or damage_of(log):
                return None  # merging segments would hide the gap from the next recovery, or the loss from a repair
            self._enter(tp)
        found = None
        try:
            position = self.position_of(log) if positions is None else positions.get(tp)
            offsets = cleanable_offsets(log, position, now)
            if (offsets.reset_checkpoint or positions is None) and log not in self._logs():
                return None  # deleted or moved since the logs were listed
            if offsets.reset_checkpoint:
                self.update_position(log.parent_dir, tp, offsets.first_dirty_offset)
            target = log_to_clean(log, offsets, now)
            self.facts.max_dirty_ratio = max(self.facts.max_dirty_ratio, target.dirty_ratio)
            self.facts.max_compaction_delay_ms = max(self.facts.max_compaction_delay_ms, target.compaction_delay_ms)
            found = target if is_candidate(target) or tp in self.requested else None
        except OSError as error:
            # A segment that retention has just taken away, or a failing disk that an append will notice.
            if self._failures.is_new(tp, of_error(error)):
                logger.warning("%s: cannot check whether the log needs cleaning: %s", tp, error)
        finally:
            if found is None:
                self.done_cleaning(log, None)
        return found

    def done_cleaning(self, log: PartitionLog, end_offset: int | None) -> None:
        """End a cleaning, and store `end_offset` as the position unless it was cancelled or failed (None)."""
        tp = log.topic_partition
        try:
            if end_offset is not None and self.state_of(tp) == IN_PROGRESS:
                self.update_position(log.parent_dir, tp, end_offset)
                self.requested.discard(tp)
        finally:
            with self._changed:
                self._leave(tp)

    def grab_deletable(self) -> list[PartitionLog]:
        """Logs whose old segments a cleaner thread must look after, now in progress."""
        with self._changed:
            found = [log for log in self._logs() if _is_compacted(log) and log.topic_partition not in self._states]
            for log in found:
                self._enter(log.topic_partition)
            return found

    def done_deleting(self, logs: Iterable[PartitionLog]) -> None:
        """Undoes `grab_deletable`."""
        with self._changed:
            for log in logs:
                self._leave(log.topic_partition)

    def _enter(self, tp: TopicPartition) -> None:
        self._states[tp], self._cleaners[tp] = IN_PROGRESS, threading.get_ident()

    def _leave(self, tp: TopicPartition) -> None:
        self._cleaners.pop(tp, None)
        state = self._states.pop(tp, None)
        if state == ABORTED:
            # Whoever cancelled the work waits for this.
            self._states[tp] = 1
        self._changed.notify_all()


def _is_compacted(log: PartitionLog) -> bool:
    """Whether the log is to be compacted, is online, and lies in a directory that responds."""
    return log.config.compact and not log.offline and log.env.disks[log.parent_dir].admit(Use.BACKGROUND) is not REFUSE
