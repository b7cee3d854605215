"""The offsets that bound what readers of a partition log may see:

log start offset <= last stable offset <= high watermark <= log end offset
log start offset <= local log start offset <= high watermark
"""

from __future__ import annotations

import logging

from odradek.log.errors import (
    LogError,
    OffsetOutOfRangeError,
)
from odradek.log.partition.leader_epoch import LeaderEpochCache
from odradek.log.partition.local.access import LogAccess
from odradek.log.partition.local.changes import WATERMARK
from odradek.log.partition.local.offset_metadata import LogOffsetMetadata
from odradek.log.partition.start import events
from odradek.log.partition.start.file import StartFile
from odradek.log.partition.start.machine import Effect
from odradek.log.partition.start.owner import StartOwner
from odradek.log.producers.state import ProducerStateManager

logger = logging.getLogger("log.partition.offsets")


class LogOffsets:
    """Keeps the log start offset, the last stable offset and the high watermark in that order."""

    __slots__ = (
        "_access",
        "_epochs",
        "_first_unstable",
        "_high_watermark",
        "_local",
        "_lock",
        "_producers",
        "_start",
        "_start_file",
    )

    def __init__(
        self,
        access: LogAccess,
        start: StartOwner,
        start_file: StartFile,
        epochs: LeaderEpochCache,
        producers: ProducerStateManager,
    ) -> None:
        self._access = access
        self._local = access.local
        self._lock = access.lock
        self._start = start
        self._start_file = start_file
        self._epochs = epochs
        self._producers = producers
        self._high_watermark = LogOffsetMetadata(start.local_offset)
        self._first_unstable: LogOffsetMetadata | None = None
        self.update_first_unstable_offset()

    # ---- high watermark and last stable offset

    @property
    def high_watermark(self) -> int:
        return self._high_watermark.message_offset

    @property
    def high_watermark_metadata(self) -> LogOffsetMetadata:
        """The high watermark with its place, which is looked up if it was not known yet."""
        mark = self._high_watermark
        if mark.segment_base_offset < 0:
            with self._lock:
                mark = self._high_watermark
                if mark.segment_base_offset < 0:
                    mark = self._high_watermark = self._metadata_of(mark.message_offset)
        return mark

    def update_high_watermark(self, offset: int | LogOffsetMetadata) -> int:
        """Set the high watermark, clamped to [local log start offset, log end offset]; returns what it is now."""
        with self._lock:
            mark = LogOffsetMetadata(offset) if isinstance(offset, int) else offset
            end = self._local.end
            if mark.message_offset >= end.message_offset:
                mark = end
            elif mark.message_offset < self._high_watermark.message_offset:
                start = self._start.local_offset
                if mark.message_offset < start:
                    mark = LogOffsetMetadata(start)
            self._set_high_watermark(mark)
            return mark.message_offset

    def is_above_high_watermark(self, mark: LogOffsetMetadata) -> bool:
        """False if `maybe_increment_high_watermark` would change nothing. It takes no lock and reads no disk."""
        return mark[:2] > self._high_watermark[:2]

    def maybe_increment_high_watermark(self, mark: LogOffsetMetadata) -> LogOffsetMetadata | None:
        """Raise the high watermark to `mark` if that is higher (or the same offset in a later segment).

        Returns the old one if it was raised. Raises `LogError` if `mark` is beyond the log end offset.
        """
        offset = mark.message_offset
        if offset > self._local.end.message_offset:
            raise LogError(
                f"{self._local.topic_partition}: high watermark {mark.message_offset} is beyond the log end offset "
                f"{self._local.log_end_offset}"
            )
        with self._lock:
            old = self._high_watermark
            if old.segment_base_offset < 0:
                old = self.high_watermark_metadata
            if old.message_offset >= offset and not (old.message_offset == offset and old.on_older_segment(mark)):
                return None
            self._set_high_watermark(mark)
            return old

    def follow_roll(self) -> None:
        """Move a high watermark at the log end offset into the new active segment. Hold the log's lock."""
        if self._high_watermark.message_offset >= self._local.log_end_offset:
            self._set_high_watermark(self._local.end)

    def _set_high_watermark(self, mark: LogOffsetMetadata) -> None:
        offset = mark.message_offset
        if offset < self._high_watermark.message_offset:
            # A new leader may begin with a lower one. Whoever cuts committed records off warns by itself.
            logger.info(
                "%s: high watermark decreased from %d to %d", self._local.topic_partition, self.high_watermark, offset
            )
        self._high_watermark = mark
        if self._first_unstable is not None or self._producers.has_unstable:
            self._producers.on_high_watermark_updated(offset)
            self.update_first_unstable_offset()
        self._local.changes.announce(WATERMARK)
        # That the last stable offset is not above it is how that is made.
        assert self._start.value.offset <= offset <= self._local.end.message_offset, (
            f"inconsistent log offsets: {self!r}"
        )

    @property
    def last_stable_offset(self) -> int:
        """The offset below which every transaction is decided; at most the high watermark."""
        unstable = self._first_unstable
        mark = self._high_watermark.message_offset
        return unstable.message_offset if unstable is not None and unstable.message_offset < mark else mark

    @property
    def last_stable_offset_metadata(self) -> LogOffsetMetadata:
        mark = self.high_watermark_metadata
        unstable = self._first_unstable
        if unstable is None or unstable.message_offset >= mark.message_offset:
            return mark
        if unstable.segment_base_offset >= 0:
            return unstable
        with self._lock:
            placed = self._metadata_of(unstable.message_offset)
            if self._first_unstable is unstable:
                self._first_unstable = placed
            return placed

    @property
    def last_stable_offset_lag(self) -> int:
        """How many offsets below the high watermark the last stable offset is."""
        return self.high_watermark - self.last_stable_offset

    def update_first_unstable_offset(self) -> None:
        """Take over the oldest undecided transaction's offset from the producer state. A reader looks up its place."""
        offset, known = self._producers.first_unstable_offset, self._first_unstable
        if offset is not None:
            offset = max(offset, self._start.value.offset)
        if offset != (None if known is None else known.message_offset):
            stable = self.last_stable_offset
            self._first_unstable = None if offset is None else LogOffsetMetadata(offset)
            if self.last_stable_offset != stable:
                self._local.changes.announce(WATERMARK)

    def forget_unstable_position(self) -> None:
        """Forget the file position of the first unstable offset, whose segment may be replaced. Hold the log's lock."""
        self._first_unstable = None
        self.update_first_unstable_offset()
        self._local.changes.announce()

    def check_order(self, end: int) -> None:
        """Assert that the offsets are in order in a log that ends at `end`."""
        assert self._start.value.offset <= self._high_watermark.message_offset <= end, (
            f"inconsistent log offsets: {self!r}"
        )
        assert self._first_unstable is None or self._start.value.offset <= self._first_unstable.message_offset, (
            f"{self!r}: a transaction is open at {self._first_unstable}"
        )

    def _metadata_of(self, offset: int) -> LogOffsetMetadata:
        return self._access.reading(lambda: self._local.offset_metadata(offset))

    # ---- log start offset

    def change_start(self, event: events.Event, reason: str = "") -> Effect:
        """Apply an event and its effects on the log. `reason` is logged if the start rises. Raises `StorageError`."""
        with self._lock:
            before = self._start.value.offset
            effects = self._start.take(event)
            offset = self._start.value.offset
            if Effect.TRIM in effects:
                logger.info("%s: log start offset increased to %d: %s", self._local.topic_partition, offset, reason)
                self._come_up_to(offset)
                with self._access.io("writing leader epochs"):
                    self._epochs.truncate_from_start(offset)
                self._producers.on_log_start_offset_incremented(offset)
                self.update_first_unstable_offset()
            if Effect.REVEAL in effects:
                logger.warning(
                    "%s: log start offset decreased from %d to %d: nothing shows that these records were deleted",
                    self._local.topic_partition, before, offset,
                )  # fmt: skip
                self.update_first_unstable_offset()
        if Effect.STORE_NOW in effects:
            self._start_file.store()
        elif Effect.STORE_SOON in effects:
            self._start_file.store_soon()
        return effects

    def maybe_increment_log_start_offset(self, offset: int, reason: str) -> bool:
        """For retention and DeleteRecords: raise the log start offset to `offset`; False if it is there already.

        Raises `OffsetOutOfRangeError` if `offset` is above the high watermark.
        """
        return self._raise_start(events.Deleted(offset), reason)

    def pass_missing_files(self, offset: int, reason: str) -> bool:
        """As `maybe_increment_log_start_offset`, but the records do not count as deleted: their files are kept."""
        return self._raise_start(events.Passed(offset), reason)

    def _raise_start(self, event: events.Deleted | events.Passed, reason: str) -> bool:
        with self._lock:
            if event.offset > self.high_watermark:
                raise OffsetOutOfRangeError(
                    f"{self._local.topic_partition}: cannot raise the log start offset to {event.offset}, above the "
                    f"high watermark {self.high_watermark}"
                )
            return Effect.TRIM in self.change_start(event, reason)

    def lower_unrecorded_start(self, offset: int) -> None:
        """Another replica starts at `offset`: serve again what the segments or the store have from there on."""
        with self._lock:
            lowest, earliest = self._local.segments.first_base_offset or 0, self._epochs.earliest_entry
            if self._local.config.remote_storage_enable and earliest is not None:
                lowest = min(lowest, earliest.start_offset)
            self.change_start(events.Found(max(offset, lowest)))

    def set_log_start_offset(self, offset: int) -> None:
        """Set the log start offset; high watermark and recovery point come up to it."""
        self.change_start(events.Placed(offset))
        self._come_up_to(offset)

    def _come_up_to(self, offset: int) -> None:
        if self.high_watermark < offset:
            self.update_high_watermark(offset)
        if self._local.recovery_point < offset:
            self._local.recovery_point = offset

    def __repr__(self) -> str:
        return (
            f"LogOffsets({self._local.topic_partition}, start={self._start.value.offset}, "
            f"high_watermark={self.high_watermark}, end={self._local.log_end_offset})"
        )
