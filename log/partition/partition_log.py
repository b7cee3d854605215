"""The log of one partition: what `UnifiedLog` is in Kafka. It appends, reads, rolls and flushes.

A record takes this way:

1. `append_as_leader` gives it an offset; `append_as_follower` keeps its leader's. Both end in `LocalLog.append`, which
   writes it to the active segment. If the log has joined the journal, that also keeps it in `local.tail`.
2. A round of `log/management/sync_rounds.py` makes it durable: it writes `journal.take_tail()` to the log directory's
   journal, or else has `journal.sync()` sync the segment. After a `roll`, `flush_up_to` syncs the indexes too.
3. Once the in-sync replicas have it, `offsets` raises the high watermark, and `read` gives it to consumers.

Changes happen under `lock`; reads do not take it. `access` turns an `OSError` into `StorageError`.
"""

from __future__ import annotations

import logging
import os
from collections.abc import Iterator, Sequence
from contextlib import suppress
from functools import partial
from itertools import chain
from typing import Any

from odradek.log.config import MAX_INT64, LogConfig
from odradek.log.errors import (
    NoDescriptorError,
    OffsetMovedError,
    OffsetOutOfRangeError,
    OffsetsOutOfOrderError,
    RecordBatchTooLargeError,
    StorageError,
    UnexpectedAppendOffsetError,
)
from odradek.log.files.checkpoint import fsync_directory, remove_start
from odradek.log.files.names import DirectoryKind, parse_dir_name
from odradek.log.journal.link import LINK_FILE
from odradek.log.partition.epoch_file import EpochFile
from odradek.log.partition.follower_appends import Continued, base_for_roll, collect_producer_changes, forget_epochs
from odradek.log.partition.journaling import LogJournal
from odradek.log.partition.leader_appends import LeaderWrite, LogAppendInfo, Run, Sent, append_error
from odradek.log.partition.leader_epoch import LeaderEpochCache
from odradek.log.partition.local.access import LogAccess
from odradek.log.partition.local.fetch_data import FetchDataInfo, FetchIsolation
from odradek.log.partition.local.local_log import LocalLog
from odradek.log.partition.local.offset_metadata import LogOffsetMetadata
from odradek.log.partition.local.sealing import seal_segment
from odradek.log.partition.metadata_file import MetadataFile
from odradek.log.partition.missing import LogLosses
from odradek.log.partition.notes import LogNotes
from odradek.log.partition.offsets import LogOffsets
from odradek.log.partition.start.file import StartFile
from odradek.log.partition.start.owner import StartOwner
from odradek.log.partition.start.value import Start
from odradek.log.producers.entry import CompletedTxn, ProducerAppendInfo, VerificationGuard
from odradek.log.producers.state import ActiveProducer, ProducerStateManager
from odradek.log.records.batch import Buffer
from odradek.log.records.checked import CheckedBatch
from odradek.log.records.validation.appends import Produced, scan_replicated
from odradek.log.segments.segment import LogSegment
from odradek.log.segments.txn_index import AbortedTxn
from odradek.log.segments.window import window_of
from odradek.log.topic_partition import TopicPartition
from odradek.platform import IS_WINDOWS
from odradek.platform.disk import watched
from odradek.platform.files import fs, retry_whole
from odradek.platform.traced_lock import TracedLock

logger = logging.getLogger("log.partition.partition_log")

_LOG_END, _TXN_COMMITTED = FetchIsolation.LOG_END, FetchIsolation.TXN_COMMITTED


class PartitionLog:
    """The log of one partition. `open_log` of `log/recovery/loader.py` makes it, and reads or creates the directory."""

    __slots__ = (
        "_kind", "access", "env", "epoch_file", "files_lock", "journal", "leader_epoch_cache", "local", "lock",
        "losses", "metadata_file", "notes", "offsets", "producers", "start_file", "start_owner",
    )  # fmt: skip

    def __init__(
        self,
        local: LocalLog,
        log_start_offset: int,
        epochs: LeaderEpochCache,
        producers: ProducerStateManager,
        topic_id: bytes | None,
    ) -> None:
        self.lock = TracedLock()
        self.files_lock = epochs.write_lock
        """Keeps the directory and its file names as they are, for slow work that must not hold `lock`. For the order
        of the two, see `broker/server/lock_order.py`."""
        self.local = local
        self.env = local.env
        self.leader_epoch_cache = epochs
        self.producers = producers
        self.access = access = LogAccess(local, self.lock, self.files_lock)
        self.journal = LogJournal(access)
        self.start_owner = StartOwner(local, epochs, log_start_offset)
        self.start_file = StartFile(access, self.start_owner, self.journal)
        self.epoch_file = EpochFile(access, epochs, self.start_owner)
        self.metadata_file = MetadataFile(access, self.journal, topic_id)
        self.offsets = LogOffsets(access, self.start_owner, self.start_file, epochs, producers)
        self.losses = LogLosses(access)
        self.notes = LogNotes()
        self._kind = parse_dir_name(local.name)[1]

    # ---- appending as a leader

    def append_as_leader(self, run: Run, batches: dict[Any, CheckedBatch], leader_epoch: int) -> None:
        """Write batches of the run in order and note their outcomes. A sync must follow if `is_flush_due`."""
        with self.lock:
            run.first_offset, run.log_start_offset = self.local.end.message_offset, self.start_owner.value.offset
            rest = iter(batches.items())
            following = self._write_leading(run, rest, leader_epoch)
            while following:
                following = self._write_leading(run, chain((following,), rest), leader_epoch)
            run.end_offset = self.local.end.message_offset

    def _write_leading(self, run: Run, batches: Iterator[Sent], leader_epoch: int) -> Sent | None:
        """Write the first batch, together with the following ones that can share its write.

        Returns the first batch that could not, which is already out of `batches`, or None if there is none left.
        """
        local = self.local
        first, segment = local.end[0], local.segments.active
        epoch, max_size, latest, last_indexable = segment.window
        room = max_size - segment.records.size if epoch == leader_epoch else -1
        write = LeaderWrite(self.producers, first, room, latest, last_indexable)
        # Assigned here, because an `__init__` in Python would cost each write a call beside the compiled one.
        write.log, write.run, write.leader_epoch, write.changes = self, run, leader_epoch, None
        following: Sent | None = write.take(batches, run.offsets)  # checks producers, and may call `make_room`
        if write.batches:
            try:
                run.size += self._store(write)
            except Exception as error:
                failure = append_error(self.access, error)
                run.special_results |= {sender: failure for sender, offset in run.offsets.items() if offset >= first}
        return following

    def _store(self, write: LeaderWrite) -> int:
        """Number the batches and write them, then update their producers. Returns the bytes written."""
        end_offset, data = write.offset, write.numbered(write.leader_epoch)
        try:
            self.local.append(write.first_offset, end_offset - 1, write.max_timestamp, write.offset_of_max, data)
        except OSError as error:
            raise self.access.access_error(f"appending to {self.topic_partition}", error) from error
        if continued := write.continued:
            for entry, last_offset, delta, timestamp in filter(None, continued.values()):
                entry.add_next(last_offset, delta, timestamp)
        if (changes := write.changes) is None:
            self.producers.map_end_offset = end_offset
        else:
            for entry, opened_at in changes.opened:
                self.producers.open_transaction(entry, opened_at)
            self._after_append(end_offset - 1, changes.updates, changes.completed)
        return len(data)

    def make_room(self, leader_epoch: int, size: int, timestamp: int, last_offset: int) -> LogSegment:
        """Note the epoch, and roll if need be, for a batch outside the active segment's window. Returns its segment."""
        self.make_writable()
        local = self.local
        config, segment = local.config, local.segments.active
        if leader_epoch >= 0:
            self.leader_epoch_cache.assign(leader_epoch, local.end.message_offset)
        if segment.should_roll(timestamp, last_offset, size, self.env.clock.wall_ms()):
            if size > config.segment_bytes:
                raise RecordBatchTooLargeError(
                    f"{self.topic_partition}: the batches ({size} bytes) exceed segment.bytes ({config.segment_bytes})"
                )
            segment = self.roll(local.end.message_offset)
        segment.window = window_of(segment, leader_epoch)
        return segment

    # ---- appending as a follower

    def append_as_follower(self, records: Buffer) -> LogAppendInfo:
        """Write the complete batches among `records` as they are. The caller flushes, without its own lock.

        The order is the leader's, because a failed check must leave what Kafka leaves: leader epoch, roll, producer
        state, write, and then what follows from the new log end offset.

        Raises `UnexpectedAppendOffsetError` if they start below the log end, `CorruptRecordError`,
        `OffsetsOutOfOrderError`, `StorageError`.
        """
        view = memoryview(records)
        size, first, last, max_timestamp, offset_of_max, increase, epochs, produced = scan_replicated(view)
        if not size:
            return LogAppendInfo(log_start_offset=self.log_start_offset)
        last_epoch = epochs[-1][0]
        local = self.local
        with self.lock:
            if self.access.offline or self.metadata_file.is_dirty:
                self.make_writable()
            if not increase:
                raise OffsetsOutOfOrderError(
                    f"{self.topic_partition}: offsets of the batches do not increase from {first} to {last}"
                )
            if first < local.end.message_offset:
                raise UnexpectedAppendOffsetError(
                    f"{self.topic_partition}: batches from offset {first} cannot follow the log end offset "
                    f"{self.log_end_offset}",
                    first,
                    last,
                )
            for epoch, offset in epochs:
                if epoch is None:
                    forget_epochs(local, self.leader_epoch_cache)
                elif epoch >= 0:
                    self.leader_epoch_cache.assign(epoch, offset)
            info = LogAppendInfo(
                first, last, max_timestamp, offset_of_max, -1, self.log_start_offset,
                -1 if last_epoch is None else last_epoch, size,
            )  # fmt: skip
            try:
                self.write_numbered(info, view if size == len(view) else view[:size], produced, epochs[0][0] is None)
            except NoDescriptorError:
                self.leader_epoch_cache.truncate_from_end(self.log_end_offset)
                raise
        return info

    def write_numbered(
        self, info: LogAppendInfo, data: memoryview, produced: Sequence[Produced] = (), is_old: bool = False
    ) -> None:
        """Write checked batches that have their offsets and leader epochs, under `lock`. Raises `LogError`."""
        local, size, last = self.local, info.valid_bytes, info.last_offset
        if size > local.config.segment_bytes:  # written under a higher limit: they get a segment of their own
            size = local.config.segment_bytes
        try:
            if local.segments.active.should_roll(info.max_timestamp, last, size, self.env.clock.wall_ms()):
                self.roll(base_for_roll(local, info, is_old))
            continued: Continued = {}
            updates, completed = (
                collect_producer_changes(self.producers, data, produced, continued) if produced else (None, ())
            )
            try:
                local.append(info.first_offset, last, info.max_timestamp, info.offset_of_max_timestamp, data)
            except OSError as error:
                raise self.access.access_error(f"appending to {self.topic_partition}", error) from error
            for entry, batches in continued.values():
                entry.add_written(batches)
            self._after_append(last, updates or None, completed)
        except OSError as error:
            raise self.access.storage_error(f"appending to {self.topic_partition}", error) from error

    # ---- before and after either append

    def make_writable(self) -> None:
        """Write the topic id, which must precede the first record. Raises `StorageError`, also for an offline log."""
        if self.access.offline:
            raise self.access.offline_error()
        self.metadata_file.maybe_flush()

    def _after_append(
        self, last_offset: int, updates: dict[int, ProducerAppendInfo] | None, completed: Sequence[CompletedTxn]
    ) -> None:
        """Update the producers, the decided transactions and the unstable offset after a write up to `last_offset`."""
        producers, end = self.producers, last_offset + 1
        if updates is not None:
            for update in updates.values():
                producers.update(update)
            for txn in completed:
                if txn.is_aborted:
                    # With the LSO as it is without this transaction: it goes into the index before the txn is closed.
                    stable = producers.last_stable_offset(txn)
                    self.active_segment.txn_index.append(
                        AbortedTxn(txn.producer_id, txn.first_offset, txn.last_offset, stable)
                    )
                producers.complete_txn(txn)
            self.offsets.update_first_unstable_offset()
        producers.map_end_offset = end
        self.offsets.check_order(end)

    def roll(self, expected_next_offset: int = 0) -> LogSegment:
        """Seal the active segment and start a new one. The old one is flushed in the background."""
        with self.lock, self.access.io("rolling a segment"):
            closed = self.active_segment
            segment = self.local.roll(expected_next_offset)
            producers = self.producers
            producers.map_end_offset = segment.base_offset
            snapshot = producers.take_snapshot(sync=False)
            self.offsets.follow_roll()
            base = segment.base_offset

        def flush() -> None:
            with self.access.io("flushing a sealed segment"):
                if snapshot is not None:
                    producers.sync_snapshot(snapshot)
                recovered = self.local.segments.between(self.recovery_point, closed.base_offset)
                self.flush_up_to(base)
                for each in (*recovered, closed):
                    seal_segment(self.access, each)

        self.env.schedule_in(self.parent_dir, "flush-log", flush)
        return segment

    # ---- reading

    def read_limit(self, isolation: FetchIsolation) -> LogOffsetMetadata:
        """The offset below which a reader with this isolation may read, with its place."""
        if isolation == _LOG_END:
            return self.local.end
        if isolation == _TXN_COMMITTED:
            return self.offsets.last_stable_offset_metadata
        return self.offsets.high_watermark_metadata

    def read(
        self,
        start_offset: int,
        max_length: int,
        isolation: FetchIsolation = FetchIsolation.LOG_END,
        min_one_message: bool = False,
        may_wait: bool = True,
    ) -> FetchDataInfo:
        """A range of at most `max_length` bytes of one segment from the batch holding `start_offset`, to be released.

        The range ends at the bound that `isolation` sets. With `min_one_message` the first batch is whole whatever its
        size. Raises `OffsetOutOfRangeError` below the log start and above the log end, `OffsetMovedError` below the
        local log start, `CorruptRecordError` at damage, and `StorageError`. See `LocalLog.read` for `may_wait`.
        """
        if self.access.offline:
            raise self.access.offline_error()
        if start_offset < self.start_owner.value.offset:
            raise OffsetOutOfRangeError(
                f"{self.topic_partition}: offset {start_offset} is below the log start offset {self.log_start_offset}"
            )
        committed = isolation == _TXN_COMMITTED
        stop = self.losses.readable_until(start_offset, is_committed=committed) if self.losses.missing else MAX_INT64
        try:
            return self.access.reading(
                lambda: self.local.read(
                    start_offset,
                    max_length,
                    self.read_limit(isolation),
                    min_one_message=min_one_message,
                    include_aborted=committed,
                    stop=stop,
                    epoch_at=self.leader_epoch_cache.epoch_at,
                    may_wait=may_wait,
                )
            )
        except OffsetOutOfRangeError:
            self._check_is_local(start_offset)
            raise

    def _check_is_local(self, offset: int) -> None:
        local_start = self.local_log_start_offset
        if self.log_start_offset <= offset < local_start:
            raise OffsetMovedError(
                f"{self.topic_partition}: offset {offset} is below the local log start offset {local_start}"
            ) from None

    def end_offset_for_epoch(self, epoch: int) -> tuple[int, int]:
        """(epoch, end offset) of the greatest known epoch <= `epoch`; (-1, -1) if unknown."""
        return self.leader_epoch_cache.end_offset_for(epoch, self.local.end.message_offset)

    # ---- flushing

    def is_flush_due(self) -> bool:
        """Whether `flush.messages` asks for a flush."""
        local = self.local
        start = local.end[0] - local.config.flush_messages
        return start >= local.recovery_point and start >= local.synced[0]

    def flush(self, force_active: bool = False) -> None:
        """fsync up to the log end offset. `force_active` includes an active segment that is empty."""
        end = self.log_end_offset
        self._flush(end + 1 if force_active else end, end)

    def flush_up_to(self, offset: int) -> None:
        """fsync everything below `offset`; the recovery point becomes `offset`."""
        self._flush(offset, offset)

    def _flush(self, offset: int, recovery_point: int) -> None:
        if offset <= self.local.recovery_point or self.access.offline or self.active_segment.is_blank:
            return
        with self.lock:
            truncations, recovery_point = self.local.truncations, min(recovery_point, self.log_end_offset)
        if self.local.unflushed_messages:
            self.epoch_file.flush()
        with self.access.io(f"flushing {self.topic_partition}"):
            self.journal.write_through(self.local.flush, offset)
            with self.lock:
                if not self.access.offline and self.local.truncations == truncations:
                    self.mark_flushed(recovery_point)

    def mark_flushed(self, offset: int) -> None:
        """Raise the recovery point after a flush. Hold the log's lock."""
        gap = self.losses.gap_offset  # the next start has to find it again, until it is dealt with
        self.local.mark_flushed(offset if gap is None else min(offset, gap))

    # ---- producers

    def active_producers(self) -> list[ActiveProducer]:
        """What DescribeProducers answers, one entry a producer."""
        return self.producers.active_producers(self.lock)

    def has_ongoing_transaction(self, producer_id: int, producer_epoch: int) -> bool:
        with self.lock:
            entry = self.producers.last_entry(producer_id)
            return (
                entry is not None
                and entry.current_txn_first_offset is not None
                and entry.producer_epoch == producer_epoch
            )

    def maybe_start_transaction_verification(
        self, producer_id: int, sequence: int, epoch: int, adds_partition: bool = False
    ) -> VerificationGuard | None:
        """A guard for a transaction that must be verified with its coordinator; None if it is ongoing here, if
        the append will reject its epoch, or if nothing is verified. With `adds_partition` it always is."""
        with self.lock:
            enabled = adds_partition or self.producers.config.transaction_verification_enable
            if not enabled or self.has_ongoing_transaction(producer_id, epoch):
                return None
            if self.producers.has_ended(producer_id, epoch):
                return None
            return self.producers.start_verification(producer_id, sequence, epoch, adds_partition)

    def remove_expired_producers(self) -> None:
        self.producers.remove_expired(self.env.clock.wall_ms(), self.lock)

    def has_late_transaction(self) -> bool:
        """Whether a transaction has been open for longer than any may."""
        if not self.producers.has_unstable or not self.env.disks.is_free(self.lock):
            return False
        with self.lock:
            return self.producers.has_late_transaction(self.env.clock.wall_ms())

    # ---- settings, and the directory

    def update_config(self, config: LogConfig) -> None:
        """Use new topic settings from the next operation on. They never move the log start offset."""
        with self.lock:
            if self.local_log_start_offset > self.log_start_offset:
                config, given = config.keeping_remote_records(), config
                if config is not given and config.after_leaving_store is None:
                    logger.error(
                        "%s: the topic is not tiered, but offsets below %d are only in the remote store, so this "
                        "replica stays tiered without uploads; set remote.storage.enable=true to keep them, or "
                        "remote.log.delete.on.disable=true to delete them",
                        self.topic_partition, self.local_log_start_offset,
                    )  # fmt: skip
            if self.config.remote_storage_enable and not config.remote_storage_enable and not self.access.offline:
                # A failing disk is reported, and must not keep the topic's other logs from their settings.
                with suppress(StorageError), self.access.io("disabling tiered storage"), self.files_lock:
                    self.local.truncations += 1  # local retention, if it is under way, relies on the file
                    remove_start(self.directory)
            self.local.config = config
            if not config.syncs_by_default:  # `flush.messages` has the segments themselves synced
                self.local.tail = None
            for segment in self.local.segments:
                segment.config = config
            self.local.drop_decisions()

    def rename_dir(self, name: str) -> None:
        """Give the partition directory another name within the same log directory.

        Windows refuses that while any file in it is open. The wait for its holder is made without the log's locks.
        """
        retry_whole(partial(self._rename_dir, name))

    def _rename_dir(self, name: str) -> None:
        with self.lock, self.access.io(f"renaming {self.directory} to {name}"), self.files_lock:
            new = os.path.join(self.parent_dir, name)
            if new != self.directory:
                if IS_WINDOWS:
                    self.env.bound.close_within(self.directory)
                watched(fs.rename, self.directory, new)
                fsync_directory(self.parent_dir)
                self.local.renamed(new)
                self.producers.update_directory(new)
                self.leader_epoch_cache.moved(new)
                self._kind = parse_dir_name(name)[1]

    def close(self) -> None:
        """Close the log: trim the indexes, and sync and close the `.log` files. Snapshots are left to the manager."""
        with self.lock, self.access.io(f"closing {self.topic_partition}"), self.files_lock:
            self.metadata_file.maybe_flush()
            if self.local.unflushed_messages:
                self.epoch_file.flush()
            else:
                self.epoch_file.store()
            self.local.close()
            self.journal.close_link()

    def close_handles(self) -> None:
        """Let go of all files without touching the disk; the log answers `StorageError` from now on."""
        with self.lock, self.files_lock:
            self.access.go_offline()
            self.local.close_handles()

    def delete(self) -> None:
        """Remove the partition directory with everything in it. Beside a kept journal, its link stays."""
        journal = self.env.journals.get(self.parent_dir)
        if journal is not None and journal.holds(self.journal):
            journal.empty()  # the records must not outlast their directory, whose link explains them to a replay
        with self.lock, self.access.io(f"deleting {self.directory}"), self.files_lock:
            self.access.go_offline()
            if self.journal.link is not None and self.local.log_dir.keeps_journal:
                self.local.delete_all_but(LINK_FILE)
            else:
                self.local.delete_directory()
        self.epoch_file.detach()

    # ---- facts

    @property
    def topic_partition(self) -> TopicPartition:
        return self.local.topic_partition

    @property
    def directory(self) -> str:
        """Path of the partition directory."""
        return self.local.directory

    @property
    def parent_dir(self) -> str:
        """Path of the log directory that holds it."""
        return self.local.parent_dir

    @property
    def config(self) -> LogConfig:
        return self.local.config

    @property
    def topic_id(self) -> bytes | None:
        return self.metadata_file.topic_id

    @property
    def offline(self) -> bool:
        return self.access.offline

    @property
    def segments(self) -> list[LogSegment]:
        """The segments at this moment, in order."""
        return list(self.local.segments)

    @property
    def active_segment(self) -> LogSegment:
        return self.local.segments.active

    @property
    def size(self) -> int:
        """Bytes of all `.log` files."""
        return self.local.segments.size_in_bytes

    @property
    def start(self) -> Start:
        return self.start_owner.value

    @property
    def log_start_offset(self) -> int:
        """The first offset that is served."""
        return self.start_owner.value.offset

    @property
    def recorded_start(self) -> int:
        """Records below this offset are never served again."""
        return self.start_owner.value.recorded

    @property
    def deleted_below(self) -> int:
        """Retention or DeleteRecords has removed the records below this offset."""
        return self.start_owner.value.deleted_below

    @property
    def local_log_start_offset(self) -> int:
        """The first offset that can be read from this broker's disk."""
        return self.start_owner.local_offset

    @property
    def last_stable_offset(self) -> int:
        return self.offsets.last_stable_offset

    @property
    def high_watermark(self) -> int:
        return self.offsets.high_watermark

    @property
    def log_end_offset(self) -> int:
        return self.local.end.message_offset

    @property
    def recovery_point(self) -> int:
        return self.local.recovery_point

    @property
    def latest_epoch(self) -> int | None:
        return self.leader_epoch_cache.latest_epoch

    @property
    def is_future(self) -> bool:
        """Whether this is a copy for a move between log directories."""
        return self._kind is DirectoryKind.FUTURE

    @property
    def is_deleting(self) -> bool:
        return self._kind is DirectoryKind.DELETE

    def __repr__(self) -> str:
        return f"PartitionLog({self.directory!r}, {self.offsets!r})"
