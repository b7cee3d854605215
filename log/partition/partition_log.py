"""The log of one partition: what `UnifiedLog` is in Kafka.

It joins the files (`LocalLog`), the leader epochs, the producers and the offsets that bound what readers may see.
This module appends and reads; `offsets.py`, `durability.py`, `journaling.py` and `state.py` have the rest.

Changes happen under `lock`; reads do not take it. An `OSError` anywhere takes the log directory offline (through
`LogEnvironment.on_io_error`) and is raised as `StorageError`; a read for which there is no descriptor is only raised.
"""

from __future__ import annotations

import logging
from collections.abc import Sequence
from contextlib import suppress
from typing import TYPE_CHECKING

from odradek.log.config import MAX_INT64, LogConfig
from odradek.log.errors import (
    OffsetMovedError,
    OffsetOutOfRangeError,
    StorageError,
)
from odradek.log.files.checkpoint import CheckpointFile, remove_start
from odradek.log.partition.damage import readable_until, seal_segment
from odradek.log.partition.durability import LogDurability
from odradek.log.partition.leader_epoch import EpochEntry, LeaderEpochCache
from odradek.log.partition.local.fetch_data import FetchDataInfo, FetchIsolation
from odradek.log.partition.local.local_log import LocalLog
from odradek.log.partition.local.offset_metadata import LogOffsetMetadata
from odradek.log.partition.offsets import LogOffsets
from odradek.log.producers.entry import CompletedTxn, ProducerAppendInfo, VerificationGuard
from odradek.log.producers.state import ActiveProducer, ProducerStateManager
from odradek.log.segments.txn_index import AbortedTxn

if TYPE_CHECKING:
    from odradek.log.segments.segment import LogSegment

logger = logging.getLogger("log.partition.partition_log")

_LOG_END, _TXN_COMMITTED = FetchIsolation.LOG_END, FetchIsolation.TXN_COMMITTED


class PartitionLog(LogOffsets, LogDurability):
    """The log of one partition. `open_log` of `log/recovery/loader.py` makes it, and reads or creates the directory."""

    __slots__ = ()

    def __init__(
        self,
        local: LocalLog,
        log_start_offset: int,
        epochs: LeaderEpochCache,
        epoch_checkpoint: CheckpointFile[EpochEntry],
        producers: ProducerStateManager,
        topic_id: bytes | None,
    ) -> None:
        super().__init__(local, log_start_offset, epochs, epoch_checkpoint, producers, topic_id)
        epochs.defer = self._on_leader_epochs_changed
        self.update_first_unstable_offset()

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
            if self.config.remote_storage_enable and not config.remote_storage_enable and not self.offline:
                # A failing disk is reported, and must not keep the topic's other logs from their settings.
                with suppress(StorageError), self.io("disabling tiered storage"), self.files_lock:
                    self.local.truncations += 1  # local retention, if it is under way, relies on the file
                    remove_start(self.directory)
            super().update_config(config)

    # ---- appending

    def after_append(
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
            self.update_first_unstable_offset()
        producers.map_end_offset = end
        assert self.start.offset <= self._high_watermark.message_offset <= end, f"inconsistent log offsets: {self!r}"
        assert self._first_unstable is None or self.start.offset <= self._first_unstable.message_offset, (
            f"{self!r}: a transaction is open at {self._first_unstable}"
        )

    def roll(self, expected_next_offset: int = 0) -> LogSegment:
        """Seal the active segment and start a new one. The old one is flushed in the background."""
        with self.lock, self.io("rolling a segment"):
            closed = self.active_segment
            segment = self.local.roll(expected_next_offset)
            producers = self.producers
            producers.map_end_offset = segment.base_offset
            snapshot = producers.take_snapshot(sync=False)
            if self._high_watermark.message_offset >= self.log_end_offset:
                self._set_high_watermark(self.local.end)
            base = segment.base_offset

        def flush() -> None:
            with self.io("flushing a sealed segment"):
                if snapshot is not None:
                    producers.sync_snapshot(snapshot)
                recovered = self.local.segments.between(self.recovery_point, closed.base_offset)
                self.flush_up_to(base)
                for each in (*recovered, closed):
                    seal_segment(self, each)

        self.env.schedule_in(self.parent_dir, "flush-log", flush)
        return segment

    # ---- reading

    def read_limit(self, isolation: FetchIsolation) -> LogOffsetMetadata:
        """The offset below which a reader with this isolation may read, with its place."""
        if isolation == _LOG_END:
            return self.local.end
        return self.last_stable_offset_metadata if isolation == _TXN_COMMITTED else self.high_watermark_metadata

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
        if self.offline:
            raise self.offline_error()
        if start_offset < self.start.offset:
            raise OffsetOutOfRangeError(
                f"{self.topic_partition}: offset {start_offset} is below the log start offset {self.log_start_offset}"
            )
        committed = isolation == _TXN_COMMITTED
        stop = readable_until(self, start_offset, is_committed=committed) if self.missing else MAX_INT64
        try:
            return self.reading(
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

    def __repr__(self) -> str:
        return (
            f"PartitionLog({self.topic_partition}, directory={self.directory!r}, start={self.log_start_offset}, "
            f"high_watermark={self.high_watermark}, end={self.log_end_offset})"
        )
