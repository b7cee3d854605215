"""Which leader epoch wrote from which offset on: the cache and its checkpoint file."""

from __future__ import annotations

import logging
import os
import threading
from bisect import bisect_left, bisect_right
from collections.abc import Iterable
from typing import NamedTuple, Protocol

from odradek.log.files.checkpoint import CheckpointFile, parse_integer
from odradek.platform.interning import interned
from odradek.platform.traced_lock import TracedLock

logger = logging.getLogger("log.partition.leader_epoch")

LEADER_EPOCH_CHECKPOINT = "leader-epoch-checkpoint"
UNDEFINED_EPOCH = -1
UNDEFINED_EPOCH_OFFSET = -1


class EpochEntry(NamedTuple):
    """A leader epoch and the first offset written under it."""

    epoch: int
    start_offset: int


def leader_epoch_checkpoint(
    directory: str | os.PathLike[str], log_directory: str | None = None
) -> CheckpointFile[EpochEntry]:
    """The checkpoint file of a partition directory."""
    return CheckpointFile(
        os.path.join(directory, LEADER_EPOCH_CHECKPOINT),
        _format_entry,
        _parse_entry,
        log_directory,
    )


def _format_entry(entry: EpochEntry) -> str:
    return f"{entry.epoch} {entry.start_offset}"


def _parse_entry(fields: list[str]) -> EpochEntry:
    epoch, start_offset = fields
    entry = EpochEntry(parse_integer(epoch, 32), parse_integer(start_offset, 64))
    if min(entry) < 0:
        raise ValueError(f"expected a leader epoch and its start offset, found {fields}")
    return entry


class EpochWriter(Protocol):
    """Decides when the changes of a `LeaderEpochCache` are written."""

    def store_soon(self, is_urgent: bool) -> None:
        """Have `store` called. The epoch of an appended batch is not urgent, since recovery finds it again."""


class LeaderEpochCache:
    """An ordered map from leader epoch to start offset; both rise strictly. Safe to call from any thread.

    `checkpoint` None keeps the map in memory only. Changes are written by `store`, which `writer` calls soon;
    without one they are written at once. `flush` makes them durable. Nothing is lost by that: an epoch in which
    something was written is told by its batches, which recovery reads unless they were flushed, and the log flushes the
    epochs first; what the file told of those stays until the new content is on the disk. An epoch in which nothing was
    written tells a follower nothing that it needs. So thousands of new partitions that get a leader do not wait for as
    many syncs, one after the other. Raises StorageError from every call that writes.
    """

    __slots__ = (
        "_checkpoint",
        "_epochs",
        "_lock",
        "_starts",
        "is_dirty",
        "is_durable",
        "loaded_epoch",
        "loaded_start",
        "write_lock",
        "writer",
    )

    def __init__(self, checkpoint: CheckpointFile[EpochEntry] | None) -> None:
        self._checkpoint = checkpoint
        self.writer: EpochWriter | None = None
        self.is_dirty = False
        self.is_durable = True
        """Whether the file, as far as it is written, would outlive the machine."""
        self.write_lock = TracedLock()
        """Held while the file is written. Lookups and changes never wait for it."""
        self._lock = threading.RLock()
        # They are parallel, so that bisect works on plain integers. Tuples take half the memory of lists.
        self._epochs: tuple[int, ...] = ()
        self._starts: tuple[int, ...] = ()
        if checkpoint is not None:
            checkpoint.lock = self.write_lock  # a second one for the same file would only take memory
            self._put(checkpoint.read())
            self.is_dirty = False
            self.is_durable = True
        self.loaded_epoch = self.latest_epoch
        """The last one that the file had, before any recovery."""
        self.loaded_start = self._starts[0] if self._starts else None
        """The offset at which the file began."""

    @property
    def entries(self) -> list[EpochEntry]:
        """All entries, ascending."""
        with self._lock:
            return [EpochEntry(e, s) for e, s in zip(self._epochs, self._starts, strict=True)]

    @property
    def is_empty(self) -> bool:
        return not self._epochs

    @property
    def latest_epoch(self) -> int | None:
        epochs = self._epochs
        return epochs[-1] if epochs else None

    @property
    def earliest_entry(self) -> EpochEntry | None:
        with self._lock:
            return EpochEntry(self._epochs[0], self._starts[0]) if self._epochs else None

    def assign(self, epoch: int, start_offset: int, *, has_batch: bool = True) -> bool:
        """Notes that `epoch` begins at `start_offset`; True when the map changed.

        Later epochs, and those that start at or after the offset, were written by leaders that lost them and go away.
        `has_batch` is False where no batch of the epoch is being appended. Raises ValueError on a negative argument.
        """
        if self._epochs and epoch == self._epochs[-1] and start_offset >= self._starts[-1]:
            return False
        with self._lock:
            if not self._put([(epoch, start_offset)]):
                return False
        self._write_later(is_urgent=not has_batch)
        return True

    def confirm(self, epoch: int, offset: int) -> bool:
        """For recovery: a batch of `epoch` is at `offset`, whatever the file has said. True when the map changed.

        File and segments reach the disk each by itself, so after a crash they may be of either side of a truncation.
        The file is left alone until `flush`.
        """
        with self._lock:
            at = bisect_right(self._starts, offset)
            is_before_all = at == 0 and not self.is_empty and epoch <= self._epochs[0]
            if is_before_all or (at > 0 and self._epochs[at - 1] == epoch):
                return False
            keep = bisect_right(self._epochs, epoch)
            self._epochs, self._starts = self._epochs[:keep], self._starts[:keep]
            self._put([(epoch, offset)])
            self.is_dirty, self.is_durable = True, False
            return True

    def epoch_at(self, offset: int) -> int | None:
        """The epoch in which `offset` was written; None if it lies before all known epochs."""
        with self._lock:
            at = bisect_right(self._starts, offset)
            return self._epochs[at - 1] if at else None

    def next_start(self, offset: int) -> int | None:
        """The first offset above `offset` at which an epoch begins."""
        with self._lock:
            at = bisect_right(self._starts, offset)
            return self._starts[at] if at < len(self._starts) else None

    def _put(self, entries: Iterable[tuple[int, int]]) -> bool:
        """Takes epochs with their start offsets, in order. Returns whether the map has changed."""
        epochs, starts, has_changed = list(self._epochs), list(self._starts), False
        for epoch, start_offset in entries:
            if epoch < 0 or start_offset < 0:
                raise ValueError(f"leader epoch {epoch} from offset {start_offset}: neither may be negative")
            if epochs and epoch == epochs[-1] and start_offset >= starts[-1]:
                continue
            removed, has_changed = [], True
            while epochs and (epochs[-1] >= epoch or starts[-1] >= start_offset):
                removed.append((epochs.pop(), starts.pop()))
            # An epoch without a record ends with the next one at the same offset. That is no news.
            if any(old >= epoch or start > start_offset for old, start in removed):
                logger.info("leader epoch %d at offset %d replaces %s", epoch, start_offset, removed)
            epochs.append(epoch)
            starts.append(start_offset)
        if has_changed:
            self._starts, self._epochs = tuple(starts), tuple(epochs)
            if starts == [0]:  # as in all partitions whose records have had one leader
                self._starts, self._epochs = interned(self._starts), interned(self._epochs)
            self.is_dirty, self.is_durable = True, False
        return has_changed

    def end_offset_for(self, requested_epoch: int, log_end_offset: int) -> tuple[int, int]:
        """(epoch, offset): the largest epoch not above the requested one, and where it ends here.

        (-1, -1) when nothing is known: no epoch was requested, the cache is empty, or the epoch is newer than all
        known. For an epoch older than all known the requested epoch comes back with the first known start.
        """
        undefined = (UNDEFINED_EPOCH, UNDEFINED_EPOCH_OFFSET)
        with self._lock:
            if requested_epoch == UNDEFINED_EPOCH or not self._epochs or requested_epoch > self._epochs[-1]:
                return undefined
            if requested_epoch == self._epochs[-1]:
                return requested_epoch, log_end_offset
            higher = bisect_right(self._epochs, requested_epoch)
            if higher == 0:
                return requested_epoch, self._starts[0]
            return self._epochs[higher - 1], self._starts[higher]

    def truncate_from_end(self, end_offset: int) -> None:
        """Drops entries that start at or after `end_offset`; no effect on a negative one."""
        with self._lock:
            if end_offset < 0 or not self._starts or self._starts[-1] < end_offset:
                return
            keep = bisect_left(self._starts, end_offset)
            self._epochs, self._starts = self._epochs[:keep], self._starts[:keep]
            self.is_dirty, self.is_durable = True, False
        self._write_later()

    def truncate_from_start(self, start_offset: int) -> None:
        """Drops entries that end before `start_offset`; the one in force there now starts there."""
        with self._lock:
            index = bisect_right(self._starts, start_offset)
            if index == 0:
                return
            epoch = self._epochs[index - 1]
            if index == 1 and self._starts[0] == start_offset:
                return
            self._epochs, self._starts = (epoch, *self._epochs[index:]), (start_offset, *self._starts[index:])
            self.is_dirty, self.is_durable = True, False
        self._write_later()

    def clear(self) -> None:
        """Drops all entries, and from the file too."""
        with self._lock:
            self._epochs = self._starts = ()
            self.is_dirty = True
            self.is_durable = False
        self.flush()

    def replace(self, entries: Iterable[EpochEntry], start_offset: int) -> None:
        """Takes `entries` from `start_offset` on in place of all others, durably."""
        with self._lock:
            self._epochs = self._starts = ()
            self._put((epoch, max(offset, start_offset)) for epoch, offset in entries)
            self.is_dirty, self.is_durable = True, False
        self.flush()

    def flush(self, *, sync_name: bool | None = None) -> None:
        """Writes what the file does not have yet, durably. If `sync_name` is False, the caller syncs the directory."""
        with self.write_lock:
            with self._lock:
                if self.is_durable:
                    return
                entries = self.entries
            if self._checkpoint is not None:
                self._checkpoint.write(entries, sync_name=sync_name)
            with self._lock:
                if entries == self.entries:
                    self.is_dirty, self.is_durable = False, True

    def store(self, *, keep_old: bool = True) -> None:
        """Writes what the file does not have yet. After a crash of the machine the file has this or what it had;
        without `keep_old`, which saves a sync, perhaps nothing. `flush` has still to come."""
        with self.write_lock:
            with self._lock:
                if not self.is_dirty:
                    return
                entries = self.entries
            if self._checkpoint is not None:
                # Nothing is what the file shall say if there are no epochs, so it may.
                self._checkpoint.write(entries, sync=keep_old and bool(entries), sync_name=False)
            with self._lock:
                self.is_dirty = entries != self.entries

    def _write_later(self, *, is_urgent: bool = True) -> None:
        if self.writer is None:
            self.store()
        else:
            self.writer.store_soon(is_urgent)

    def moved(self, directory: str) -> None:
        """Use the new path of a partition directory that has been renamed."""
        if self._checkpoint is not None:
            self._checkpoint.path = os.path.join(directory, LEADER_EPOCH_CHECKPOINT)
