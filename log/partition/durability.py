"""When the files of a partition log reach the disk, and how its directory is renamed, closed and deleted."""

from __future__ import annotations

import os
from collections.abc import Callable
from functools import partial

from odradek.log.errors import (
    InconsistentTopicIdError,
)
from odradek.log.files.checkpoint import fsync_directory, write_recorded_start
from odradek.log.files.missing_front import NO_FRONT, write_missing_front
from odradek.log.files.names import parse_dir_name
from odradek.log.files.partition_metadata import PartitionMetadataFile
from odradek.log.journal.link import LINK_FILE
from odradek.log.partition.journaling import LogJournaling
from odradek.log.partition.leader_epoch import LEADER_EPOCH_CHECKPOINT
from odradek.log.partition.start.value import Stored
from odradek.log.segments.window import CLOSED
from odradek.platform import IS_WINDOWS
from odradek.platform.disk import watched
from odradek.platform.files import fs, retry_whole

_BITS_OF_CHARACTER = 6


class LogDurability(LogJournaling):
    """Writes the leader epochs and the topic id, and flushes them in order with the segments."""

    __slots__ = ()

    # ---- leader epochs

    def maybe_assign_epoch_start_offset(self, epoch: int, offset: int) -> None:
        """Note that `epoch` starts at `offset`; the file has it soon, and before anything else is flushed."""
        self.leader_epoch_cache.assign(epoch, offset, has_batch=False)

    def _on_leader_epochs_changed(self) -> None:
        self.active_segment.window = CLOSED
        if self.leader_epoch_cache.is_urgent:
            self._write_soon("leader-epoch-cache-flush", self.store_leader_epochs)
        else:
            # Recovery finds this epoch again, so the write can wait until the appends that came with it are done.
            self._write_later(self.store_leader_epochs)

    def _write_soon(self, name: str, write: Callable[[], None]) -> None:
        writes = self.env.writes
        writes.coalesced.request((name, write), write, lambda task: writes.soon(name, self._in_directory(task)))

    def _write_later(self, write: Callable[[], None]) -> None:
        writes = self.env.writes
        writes.coalesced.request(write, write, lambda task: writes.later(self._in_directory(task)))

    def _in_directory(self, write: Callable[[], None]) -> Callable[[], None]:
        return self.env.disks[self.parent_dir].in_background(write)

    def store_leader_epochs(self) -> None:
        """Have the file say what the leader epochs are, until something that rests on them makes it durable."""
        if self.leader_epoch_cache.is_dirty:
            has_flushed = self.local.recovery_point > self.log_start_offset
            self._write_leader_epochs(partial(self.leader_epoch_cache.store, keep_old=has_flushed))

    def flush_leader_epochs(self) -> None:
        """Make the leader epochs durable."""
        if not self.leader_epoch_cache.is_durable:
            self._write_leader_epochs(self.leader_epoch_cache.flush)

    def _write_leader_epochs(self, write: Callable[[], None]) -> None:
        with self.io("writing leader epochs"), self.files_lock:
            if not self.offline:
                write()

    # ---- recorded start

    @property
    def _stored(self) -> Stored:
        return Stored(self.start_on_disk, self.front_on_disk, self.epoch_on_disk)

    @property
    def stored_start(self) -> int:
        """The log start offset without the deletions that a kill would undo."""
        start = self.start
        is_stored = self.start_on_disk >= start.deleted_below or not self.env.records_starts
        return start.offset if is_stored else self.start_on_disk

    def store_start_soon(self) -> None:
        """Schedule `store_start`.

        Otherwise a kill would bring deleted records back until the next checkpoint, which may be a minute away.
        """
        if self.env.records_starts:
            self._write_later(self.store_start)

    def store_start(self) -> None:
        """Make `recorded_start` durable: before segments below it go, and before Kafka's checkpoint has it."""
        if self._stored == self.start.to_store or not self.env.records_starts:
            return
        with self.io("recording the log start offset"):
            while not self.offline:
                # A start beyond the end deletes nothing, so a power cut must not leave the log shorter. The recovery
                # point does not show what is durable, since it rises with the start.
                synced = self.start.deleted_below
                if synced > max(self.start_on_disk, self.local.synced[0]):
                    self._write_through(partial(self.local.sync, since=self.start_on_disk), synced)
                with self.files_lock:
                    if (start := self.start).deleted_below <= synced:
                        self._write_start(start.to_store)
                        return

    def _write_start(self, wanted: Stored) -> None:
        while not self.offline and (stored := self._stored) != wanted:
            start, front, epoch = stored.towards(wanted)
            if front == stored.front:
                write_recorded_start(self.directory, start, epoch)
            else:
                write_missing_front(self.directory, front or NO_FRONT)
            self.start_on_disk, self.front_on_disk, self.epoch_on_disk = start, front, epoch

    # ---- topic id

    def assign_topic_id(self, topic_id: bytes) -> None:
        """Take `topic_id` (16 bytes) and write it. Raises `InconsistentTopicIdError` if the log has another."""
        with self.lock:
            if self.topic_id is not None:
                if self.topic_id != topic_id:
                    raise InconsistentTopicIdError(
                        f"{self.topic_partition}: the log has topic id {self.topic_id.hex()}, not {topic_id.hex()}"
                    )
                return
            self.topic_id = topic_id
            self.metadata_dirty = True
            self._note_change()
        self._write_soon("flush-metadata-file", self.maybe_flush_metadata_file)

    def correct_topic_id(self, topic_id: bytes) -> bool:
        """Take `topic_id` if partition.metadata, which has no checksum, has it with one character changed.

        Ids are random, so those of two topics are never that close. One that is mostly zeros was made by hand.
        """
        stored, told = (int.from_bytes(each) for each in (self.topic_id or topic_id, topic_id))
        if not (0 < (stored ^ told).bit_count() <= _BITS_OF_CHARACTER and told.bit_count() > 4 * _BITS_OF_CHARACTER):
            return False
        with self.lock:
            self.topic_id = None
            self.assign_topic_id(topic_id)
        self.env.files_rebuilt.mark()
        return True

    def maybe_flush_metadata_file(self) -> None:
        """Write partition.metadata if it is due; called at the latest before the first append."""
        if not self.metadata_dirty:
            return
        with self.io("writing partition.metadata"), self.files_lock:
            due = self.metadata_dirty and not self.offline
            if due and self.topic_id is not None:
                # The name in a directory that is new itself is synced when the log is flushed for the first time.
                file = PartitionMetadataFile(self.directory, self.parent_dir)
                file.write(self.topic_id, sync_name=not self.name_sync)
            self.metadata_dirty = False

    # ---- flushing and closing

    def flush(self, force_active: bool = False) -> None:
        """fsync up to the log end offset. `force_active` includes an active segment that is empty."""
        end = self.log_end_offset
        self._flush(end + 1 if force_active else end, end)

    def flush_up_to(self, offset: int) -> None:
        """fsync everything below `offset`; the recovery point becomes `offset`."""
        self._flush(offset, offset)

    def _flush(self, offset: int, recovery_point: int) -> None:
        if offset <= self.local.recovery_point or self.offline or self.active_segment.is_blank:
            return
        with self.lock:
            truncations, recovery_point = self.local.truncations, min(recovery_point, self.log_end_offset)
        if self.local.unflushed_messages:
            self.flush_leader_epochs()
        with self.io(f"flushing {self.topic_partition}"):
            self._write_through(self.local.flush, offset)
            with self.lock:
                if not self.offline and self.local.truncations == truncations:
                    self._mark_flushed(recovery_point)

    def _mark_flushed(self, offset: int) -> None:
        gap = self.gap_offset  # the next start has to find it again, until it is dealt with
        self.local.mark_flushed(offset if gap is None else min(offset, gap))

    def flush_for_stop(self) -> None:
        """Flush a log that takes no more appends, and write its producer snapshot.

        One sync of the directory covers the names of the epochs, the segments and the snapshot. No loss of power can
        need an earlier one: until the recovery point rises, a start rebuilds the epochs and snapshots from the batches.
        """
        local = self.local
        if self.offline or not local.unflushed_messages:
            self.flush(force_active=True)
            self.take_producer_snapshot()
            return
        with self.lock, self.io(f"flushing {self.topic_partition}"):
            self.active_segment.become_inactive()  # its closing entry would need another sync of the time index
            self._write_leader_epochs(partial(self.leader_epoch_cache.flush, sync_name=False))
            self._write_through(partial(local.flush, sync_name=False), self.log_end_offset + 1)
            if not self.take_producer_snapshot():
                fsync_directory(self.directory)
            self._mark_flushed(self.log_end_offset)

    def take_producer_snapshot(self) -> bool:
        """Write a producer snapshot at the log end offset, durably. Returns whether that has synced the directory.

        Its name, too, and if there is one already, that one: after a clean shutdown a log without any snapshot is one
        that no producer has written to.
        """
        producers = self.producers
        with self.lock, self.io("writing a producer snapshot"):
            producers.map_end_offset = self.log_end_offset
            producers.take_snapshot(sync=False)
            newest = producers.latest_snapshot_offset
            if newest is None or producers.is_durable:
                return False
            producers.sync_snapshot(newest)
            fsync_directory(self.directory)
            producers.is_durable = True
            return True

    def rename_dir(self, name: str) -> None:
        """Give the partition directory another name within the same log directory.

        Windows refuses that while any file in it is open. The wait for its holder is made without the log's locks.
        """
        retry_whole(partial(self._rename_dir, name))

    def _rename_dir(self, name: str) -> None:
        with self.lock, self.io(f"renaming {self.directory} to {name}"), self.files_lock:
            new = os.path.join(self.parent_dir, name)
            if new != self.directory:
                if IS_WINDOWS:
                    self.env.bound.close_within(self.directory)
                watched(fs.rename, self.directory, new)
                fsync_directory(self.parent_dir)
                self.local.renamed(new)
                self.producers.update_directory(new)
                self._epoch_checkpoint.path = os.path.join(new, LEADER_EPOCH_CHECKPOINT)
                self._kind = parse_dir_name(name)[1]

    def close(self) -> None:
        """Close the log: trim the indexes, and sync and close the `.log` files. Snapshots are left to the manager."""
        with self.lock, self.io(f"closing {self.topic_partition}"), self.files_lock:
            self.maybe_flush_metadata_file()
            if self.local.unflushed_messages:
                self.flush_leader_epochs()
            else:
                self.store_leader_epochs()
            self.local.close()
            self._close_link()

    def close_handles(self) -> None:
        """Let go of all files without touching the disk; the log answers `StorageError` from now on."""
        with self.lock, self.files_lock:
            self.offline = True
            self.local.changes.announce()
            self.local.close_handles()

    def delete(self) -> None:
        """Remove the partition directory with everything in it. Beside a kept journal, its link stays."""
        journal = self.env.journals.get(self.parent_dir)
        if journal is not None and journal.holds(self):
            journal.empty()  # the records must not outlast their directory, whose link explains them to a replay
        with self.lock, self.io(f"deleting {self.directory}"), self.files_lock:
            self.offline = True
            self.local.changes.announce()
            if self.link is not None and self.local.log_dir.keeps_journal:
                self.local.delete_all_but(LINK_FILE)
            else:
                self.local.delete_directory()
        # Nothing is written any more. The log and its epochs know each other: thirty objects that would wait for a
        # garbage collection, which come minutes apart, and hours for what has seen two of them.
        self.leader_epoch_cache.defer = _nothing_to_write


def _nothing_to_write() -> None:
    """Do nothing, in place of a write to a directory that is gone."""
