"""The producers of one partition: last batches, open transactions, snapshots, verifications.

Everything here happens under the log's lock. Methods that are given the lock take it for one producer at a time.
"""

from __future__ import annotations

import contextlib
import logging
import os
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import AbstractContextManager
from dataclasses import dataclass
from operator import attrgetter, itemgetter
from typing import NamedTuple, TypeVar

from odradek.log.errors import CorruptSnapshotError, LogError
from odradek.log.files.handles import rename_if_exists, unlink_if_exists
from odradek.log.files.names import DELETED_SUFFIX
from odradek.log.files.spare_descriptors import opened_with_spare
from odradek.log.producers.entry import (
    CompletedTxn,
    ProducerAppendInfo,
    ProducerStateEntry,
    VerificationGuard,
    VerificationState,
)
from odradek.log.producers.snapshot import (
    decode_snapshot,
    list_snapshots,
    read_snapshot,
    snapshot_name,
    write_encoded,
    write_snapshot,
)
from odradek.log.producers.unstable_transactions import UnstableTransactions
from odradek.log.records.append_types import AppendOrigin
from odradek.log.records.batch import RecordBatch
from odradek.log.topic_partition import TopicPartition
from odradek.platform.disk import full_sync, watched
from odradek.timer.clock import Clock
from odradek.timer.pacing import paced

logger = logging.getLogger("log.producers.state")

LATE_TRANSACTION_BUFFER_MS = 300_000
_MAX_SORTED = 10_000
"""No reader needs a snapshot in the order of ids, and a roll holds the log's lock."""
_ENCODED = attrgetter("encoded")


@dataclass(slots=True)
class ProducerStateConfig:
    """Broker settings (`producer.id.expiration.ms`, `transaction.partition.verification.enable`, and
    `transaction.max.timeout.ms`). One object may be shared by all logs; changes hold from the next use on."""

    producer_id_expiration_ms: int = 86_400_000
    transaction_verification_enable: bool = True
    transaction_max_timeout_ms: int = 900_000


_T = TypeVar("_T")
_NO_LOCK = contextlib.nullcontext()


class ActiveProducer(NamedTuple):
    """What DescribeProducers answers about one producer."""

    producer_id: int
    producer_epoch: int
    last_sequence: int
    last_timestamp: int
    coordinator_epoch: int
    current_txn_start_offset: int


def _as_active(entry: ProducerStateEntry) -> ActiveProducer:
    return ActiveProducer(
        entry.producer_id,
        entry.producer_epoch,
        entry.last_sequence,
        entry.last_timestamp,
        entry.coordinator_epoch,
        -1 if entry.current_txn_first_offset is None else entry.current_txn_first_offset,
    )


_NO_ENTRIES: dict[int, ProducerStateEntry] = {}
"""It is shared, and stays empty."""


class ProducerStateManager:
    """The producer state of the log in `directory`.

    `map_end_offset` is the offset up to which the state is known. Snapshots lie beside the segments. File operations
    raise OSError.
    """

    __slots__ = (
        "_clock",
        "_entries",
        "_last_snapshot_offset",
        "_snapshots",
        "_unstable",
        "_verifications",
        "config",
        "directory",
        "is_durable",
        "map_end_offset",
        "topic_partition",
    )

    def __init__(
        self,
        topic_partition: TopicPartition,
        directory: str | os.PathLike[str],
        clock: Clock,
        config: ProducerStateConfig | None = None,
    ) -> None:
        self.topic_partition = topic_partition
        self.directory = os.fspath(directory)
        self.config = config if config is not None else ProducerStateConfig()
        self.map_end_offset = 0
        self._clock = clock
        self._last_snapshot_offset = 0
        # These three are made for their first member: thousands of logs never have any.
        self._entries = _NO_ENTRIES
        self._unstable: UnstableTransactions | None = None
        self._verifications: dict[int, VerificationState] | None = None
        self._snapshots = tuple(list_snapshots(directory)) if watched(os.path.isdir, directory) else ()
        self.is_durable = False
        """Whether the newest snapshot and its name are known to be on the disk."""

    # ---- facts

    @property
    def is_empty(self) -> bool:
        """Whether no producer is known, and no transaction that has ended and is not replicated yet."""
        unstable = self._unstable
        return not self._entries and (unstable is None or not unstable.has_unreplicated)

    @property
    def producer_count(self) -> int:
        """Producers that are known."""
        return len(self._entries)

    def last_entry(self, producer_id: int) -> ProducerStateEntry | None:
        """What is known about a producer."""
        return self._entries.get(producer_id)

    def entries(self) -> list[ProducerStateEntry]:
        """All producers, by id."""
        return [self._entries[producer_id] for producer_id in sorted(self._entries)]

    def scan(self, visit: Callable[[ProducerStateEntry], _T], lock: AbstractContextManager[object]) -> list[_T]:
        """The results of `visit` for all producers. A client decides their number, so `lock` is not held throughout."""
        with lock:
            producer_ids = list(self._entries)
        found = []
        for producer_id in paced(producer_ids):
            with lock:
                if (entry := self._entries.get(producer_id)) is not None:
                    found.append(visit(entry))
        return found

    def active_producers(self, lock: AbstractContextManager[object] = _NO_LOCK) -> list[ActiveProducer]:
        """What DescribeProducers answers."""
        return sorted(self.scan(_as_active, lock), key=itemgetter(0))

    @property
    def has_unstable(self) -> bool:
        """Whether `first_unstable_offset` has a value."""
        return bool(self._unstable)

    @property
    def has_open_transaction(self) -> bool:
        return self._unstable is not None and self._unstable.oldest_producer is not None

    @property
    def first_unstable_offset(self) -> int | None:
        """The first offset of the oldest transaction that is open, or ended at or above the high watermark."""
        return None if self._unstable is None else self._unstable.first_offset

    def last_stable_offset(self, completed: CompletedTxn) -> int:
        """The last stable offset once `completed` has ended: the oldest open transaction of another producer, or the
        offset behind the marker if that is lower. A follower knows of transactions that began later in the same append.
        """
        unstable = self._unstable
        first = None if unstable is None else unstable.first_offset_of_others(completed.producer_id)
        return completed.last_offset + 1 if first is None else min(first, completed.last_offset + 1)

    def has_late_transaction(self, now_ms: int) -> bool:
        """Whether the oldest open transaction was last written longer ago than any timeout allows."""
        oldest = None if self._unstable is None else self._unstable.oldest_producer
        if oldest is None:
            return False
        timestamp = self._entries[oldest].last_timestamp
        limit = self.config.transaction_max_timeout_ms + LATE_TRANSACTION_BUFFER_MS
        return timestamp > 0 and now_ms - timestamp > limit

    # ---- appending

    def continued_entry(
        self, producer_id: int, epoch: int, sequence: int, is_transactional: bool = False
    ) -> ProducerStateEntry | None:
        """The producer's entry if a data batch with this first sequence is its next one and changes nothing else: no
        epoch, transaction or verification begins or ends with it."""
        entry = self._entries.get(producer_id)
        if (
            entry is not None
            and entry.producer_epoch == epoch
            and entry.last_sequence + 1 == sequence > 0
            and (entry.current_txn_first_offset is not None) == is_transactional
            and not (self._verifications and producer_id in self._verifications)
        ):
            return entry
        return None

    def opening_entry(self, producer_id: int, epoch: int, sequence: int, guard: object) -> ProducerStateEntry | None:
        """`continued_entry` for a batch that also begins the transaction that `guard` has verified."""
        entry = self._entries.get(producer_id)
        state = self._verifications.get(producer_id) if self._verifications else None
        if entry is None or state is None or state.guard is not guard or entry.current_txn_first_offset is not None:
            return None
        is_next = entry.producer_epoch == epoch >= 0 and entry.last_sequence + 1 == sequence <= state.lowest_sequence
        return entry if is_next else None

    def open_transaction(self, entry: ProducerStateEntry, first_offset: int) -> None:
        """Begin the transaction of an `opening_entry`, once its batch is written and noted with `add_next`."""
        entry.current_txn_first_offset = first_offset
        entry.encode()
        self.begin_transaction(first_offset, entry.producer_id)
        (self._verifications or {}).pop(entry.producer_id, None)

    def prepare_update(self, producer_id: int, origin: AppendOrigin) -> ProducerAppendInfo:
        """A collector for one append of a producer."""
        verification = self._verifications.get(producer_id) if self._verifications else None
        return ProducerAppendInfo(
            self.topic_partition, producer_id, self._entries.get(producer_id), origin, verification
        )

    def update(self, info: ProducerAppendInfo) -> None:
        """Takes over what an append has changed, once its bytes are written."""
        updated = info.updated
        current = self._entries.get(updated.producer_id)
        if current is None:
            self._add(updated)
            updated.encode()
        else:
            current.update(updated)
        for first_offset in info.started:
            self.begin_transaction(first_offset, updated.producer_id)
        if self._verifications and info.ends_verification:
            self._verifications.pop(updated.producer_id, None)

    def begin_transaction(self, first_offset: int, producer_id: int) -> None:
        if self._unstable is None:
            self._unstable = UnstableTransactions()
        self._unstable.begin(first_offset, producer_id)

    def complete_txn(self, completed: CompletedTxn) -> None:
        """End a transaction whose marker has been written. It stays unstable until the marker is replicated.

        Raises LogError when no such transaction is open.
        """
        if self._unstable is None or not self._unstable.end(completed.first_offset, completed.last_offset):
            raise LogError(
                f"{self.topic_partition}: no transaction of producer {completed.producer_id} is open from offset "
                f"{completed.first_offset}"
            )

    def on_high_watermark_updated(self, high_watermark: int) -> None:
        """Count the transactions whose marker is below the high watermark as stable."""
        if self._unstable is not None:
            self._unstable.remove_unreplicated(high_watermark)

    def on_log_start_offset_incremented(self, log_start_offset: int) -> None:
        """Transactions that ended below the new log start are forgotten."""
        if self._unstable is not None:
            self._unstable.remove_unreplicated(log_start_offset)
        self.map_end_offset = max(self.map_end_offset, log_start_offset)
        latest = self.latest_snapshot_offset
        self._last_snapshot_offset = log_start_offset if latest is None else latest

    # ---- expiry

    def is_expired(self, entry: ProducerStateEntry, now_ms: int) -> bool:
        """Whether a producer without an open transaction has been silent for too long."""
        return (
            entry.current_txn_first_offset is None
            and now_ms - entry.last_timestamp >= self.config.producer_id_expiration_ms
        )

    def remove_expired(self, now_ms: int, lock: AbstractContextManager[object] = _NO_LOCK) -> int:
        """Forgets expired producers and verifications; returns how many producers went."""

        def expire(entry: ProducerStateEntry) -> bool:
            return self.is_expired(entry, now_ms) and self._entries.pop(entry.producer_id) is entry

        expired = sum(self.scan(expire, lock))
        verifications, limit = self._verifications or {}, self.config.producer_id_expiration_ms
        for producer_id in list(verifications):  # lock-free: one call
            with lock:
                if producer_id in verifications and now_ms - verifications[producer_id].timestamp >= limit:
                    del verifications[producer_id]
        return expired

    # ---- verification

    def has_ended(self, producer_id: int, epoch: int) -> bool:
        """Whether a write with this epoch is known to be late for its transaction of version 2."""
        entry = self._entries.get(producer_id)
        return entry is not None and entry.has_ended(epoch)

    def start_verification(
        self, producer_id: int, sequence: int, epoch: int, adds_partition: bool = False
    ) -> VerificationGuard:
        """The guard of a verification: a new one, or the one under way for this producer."""
        if self._verifications is None:
            self._verifications = {}
        state = self._verifications.get(producer_id)
        if state is None:
            now = self._clock.wall_ms()
            state = self._verifications[producer_id] = VerificationState(
                producer_id, VerificationGuard(self), now, sequence, epoch
            )
        else:
            state.update(sequence, epoch)
        if epoch == state.epoch:
            state.adds_partition = adds_partition
        return state.guard

    def is_verified(self, batch: RecordBatch, guard: object | None) -> bool:
        """Whether a transactional batch may be written: its transaction is open here, or was verified with `guard`."""
        if not self.config.transaction_verification_enable or batch.is_control:
            return True
        entry = self._entries.get(batch.producer_id)
        if (
            entry is not None
            and entry.current_txn_first_offset is not None
            and entry.producer_epoch == batch.producer_epoch
        ):
            return True
        state = self._verifications.get(batch.producer_id) if self._verifications else None
        return state is not None and guard is state.guard

    # ---- snapshots

    @property
    def latest_snapshot_offset(self) -> int | None:
        return self._snapshots[-1] if self._snapshots else None

    def snapshot_path(self, offset: int) -> str:
        """Where the snapshot at `offset` lies."""
        return os.path.join(self.directory, snapshot_name(offset))

    def take_snapshot(self, sync: bool = True) -> int | None:
        """Writes a snapshot at `map_end_offset` unless the last one is as new; returns its offset, or None.

        With `sync=False` the caller makes it durable later by `sync_snapshot`.
        """
        offset = self.map_end_offset
        if offset <= self._last_snapshot_offset:
            return None
        self.is_durable = False
        count = len(self._entries)
        entries = self.entries() if count <= _MAX_SORTED else self._entries.values()
        write_encoded(self.snapshot_path(offset), count, map(_ENCODED, entries), sync=sync)
        self._note_snapshot(offset)
        self._last_snapshot_offset = offset
        return offset

    def keep_snapshot(self, offset: int, data: bytes) -> None:
        """Has the snapshot at an earlier `offset` hold `data`; `sync_snapshot` makes it durable."""
        path = self.snapshot_path(offset)
        with contextlib.suppress(FileNotFoundError, CorruptSnapshotError):
            if offset in self._snapshots:
                read_snapshot(path)
                return
        write_snapshot(path, decode_snapshot(data), sync=False)
        self._note_snapshot(offset)

    def _note_snapshot(self, offset: int) -> None:
        self._snapshots = tuple(sorted({*self._snapshots, offset}))

    def replace_snapshots(self, snapshots: Mapping[int, bytes]) -> None:
        """Replace all snapshots from the first of these on, and forget the state. The first is written last."""
        self.delete_snapshots([each for each in self._snapshots if each >= min(snapshots)])
        for offset in sorted(snapshots, reverse=True):
            self.keep_snapshot(offset, snapshots[offset])
            self.sync_snapshot(offset)
        self._clear()
        self.map_end_offset = self._last_snapshot_offset = 0

    def sync_snapshot(self, offset: int) -> None:
        """Makes a snapshot durable; one that has been removed meanwhile needs it no more. Needs no lock."""
        with contextlib.suppress(FileNotFoundError), opened_with_spare(self.snapshot_path(offset), os.O_RDONLY) as fd:
            full_sync(fd)

    def truncate_and_reload(self, log_start_offset: int, log_end_offset: int, now_ms: int) -> None:
        """Brings the state to the newest usable snapshot at or below `log_end_offset`.

        Snapshots above it, or at or below the log start, are deleted. `map_end_offset` tells where the caller must go
        on with the batches of the log.
        """
        self.delete_snapshots([each for each in self._snapshots if not log_start_offset < each <= log_end_offset])
        if log_end_offset == self.map_end_offset:
            self.on_log_start_offset_incremented(log_start_offset)
            return
        self._clear()
        self._load(log_start_offset, now_ms)

    def _load(self, log_start_offset: int, now_ms: int) -> None:
        while self._snapshots:
            offset = self._snapshots[-1]
            try:
                found = read_snapshot(self.snapshot_path(offset))
            except CorruptSnapshotError as error:
                logger.warning("deleting the corrupt producer snapshot %s: %s", self.snapshot_path(offset), error)
                self.delete_snapshots([offset])
                continue
            logger.info("%s: loading producer state from the snapshot at offset %d", self.topic_partition, offset)
            for entry in found:
                if not self.is_expired(entry, now_ms):
                    self.load_entry(entry)
            self._last_snapshot_offset = self.map_end_offset = offset
            return
        self._last_snapshot_offset = self.map_end_offset = log_start_offset

    def _add(self, entry: ProducerStateEntry) -> None:
        if self._entries is _NO_ENTRIES:
            self._entries = {}
        self._entries[entry.producer_id] = entry

    def load_entry(self, entry: ProducerStateEntry) -> None:
        """Takes over a stored producer with its open transaction."""
        self._add(entry)
        entry.encode()
        if entry.current_txn_first_offset is not None:
            self.begin_transaction(entry.current_txn_first_offset, entry.producer_id)

    def truncate_fully_and_start_at(self, offset: int) -> None:
        """Forgets everything and deletes all snapshots; the state begins at `offset`."""
        self._clear()
        self.delete_snapshots(self._snapshots)
        self._last_snapshot_offset = 0
        self.map_end_offset = offset

    def _clear(self) -> None:
        self._entries = _NO_ENTRIES
        # What is truncated lies above the high watermark, or the whole log goes.
        self._unstable = None

    def remove_stray_snapshots(self, base_offsets: Iterable[int]) -> None:
        """Deletes snapshots that belong to no segment, except the newest if none of a segment is newer.

        That one was taken at the log's end by a clean shutdown.
        """
        bases = set(base_offsets)
        self._snapshots = tuple(list_snapshots(self.directory))
        strays = [offset for offset in self._snapshots if offset not in bases]
        if strays and strays[-1] >= max(bases, default=0):
            strays.pop()
        self.delete_snapshots(strays)

    def delete_snapshots(self, offsets: Sequence[int]) -> None:
        """Deletes the snapshots that there are at these offsets."""
        self.forget_snapshots(offsets)
        for offset in offsets:
            unlink_if_exists(self.snapshot_path(offset))

    def forget_snapshots(self, offsets: Iterable[int]) -> list[int]:
        """Stop using these snapshots, and return the offsets that had one. `set_snapshot_aside` renames their files."""
        forgotten = set(offsets).intersection(self._snapshots)
        if forgotten:
            self.is_durable = False
            self._snapshots = tuple(offset for offset in self._snapshots if offset not in forgotten)
        return sorted(forgotten)

    def set_snapshot_aside(self, offset: int) -> str | None:
        """Rename a forgotten snapshot to end in `.deleted`, and return the new path. It needs only `files_lock`."""
        path = self.snapshot_path(offset)
        return path + DELETED_SUFFIX if rename_if_exists(path, path + DELETED_SUFFIX) else None

    def delete_marked_snapshot(self, path: str) -> None:
        """Removes what `set_snapshot_aside` has renamed; needs no lock."""
        # The partition directory may have another name by now.
        unlink_if_exists(os.path.join(self.directory, os.path.basename(path)))

    def update_directory(self, directory: str | os.PathLike[str]) -> None:
        """Use the new path of a partition directory that has been renamed."""
        self.directory = os.fspath(directory)
