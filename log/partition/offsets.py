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
from odradek.log.partition.durability import LogDurability
from odradek.log.partition.local.changes import WATERMARK
from odradek.log.partition.local.offset_metadata import LogOffsetMetadata
from odradek.log.partition.start import events
from odradek.log.partition.start.machine import Effect
from odradek.log.partition.start.owner import take

logger = logging.getLogger("log.partition.offsets")


class LogOffsets(LogDurability):
    """Keeps the log start offset, the last stable offset and the high watermark in that order."""

    __slots__ = ()

    # ---- high watermark and last stable offset

    @property
    def high_watermark(self) -> int:
        return self._high_watermark.message_offset

    @property
    def high_watermark_metadata(self) -> LogOffsetMetadata:
        """The high watermark with its place, which is looked up if it was not known yet."""
        mark = self._high_watermark
        if mark.segment_base_offset < 0:
            with self.lock:
                mark = self._high_watermark
                if mark.segment_base_offset < 0:
                    mark = self._high_watermark = self._metadata_of(mark.message_offset)
        return mark

    def update_high_watermark(self, offset: int | LogOffsetMetadata) -> int:
        """Set the high watermark, clamped to [local log start offset, log end offset]; returns what it is now."""
        with self.lock:
            mark = LogOffsetMetadata(offset) if isinstance(offset, int) else offset
            end = self.local.end
            if mark.message_offset >= end.message_offset:
                mark = end
            elif mark.message_offset < self._high_watermark.message_offset:
                start = self.local_log_start_offset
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
        if offset > self.local.end.message_offset:
            raise LogError(
                f"{self.topic_partition}: high watermark {mark.message_offset} is beyond the log end offset "
                f"{self.log_end_offset}"
            )
        with self.lock:
            old = self._high_watermark
            if old.segment_base_offset < 0:
                old = self.high_watermark_metadata
            if old.message_offset >= offset and not (old.message_offset == offset and old.on_older_segment(mark)):
                return None
            self._set_high_watermark(mark)
            return old

    def _set_high_watermark(self, mark: LogOffsetMetadata) -> None:
        offset = mark.message_offset
        if offset < self._high_watermark.message_offset:
            # A new leader may begin with a lower one. Whoever cuts committed records off warns by itself.
            logger.info("%s: high watermark decreased from %d to %d", self.topic_partition, self.high_watermark, offset)
        self._high_watermark = mark
        if self._first_unstable is not None or self.producers.has_unstable:
            self.producers.on_high_watermark_updated(offset)
            self.update_first_unstable_offset()
        self.local.changes.announce(WATERMARK)
        # That the last stable offset is not above it is how that is made.
        assert self.start.offset <= offset <= self.local.end.message_offset, f"inconsistent log offsets: {self!r}"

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
        with self.lock:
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
        offset, known = self.producers.first_unstable_offset, self._first_unstable
        if offset is not None:
            offset = max(offset, self.start.offset)
        if offset != (None if known is None else known.message_offset):
            stable = self.last_stable_offset
            self._first_unstable = None if offset is None else LogOffsetMetadata(offset)
            if self.last_stable_offset != stable:
                self.local.changes.announce(WATERMARK)

    def forget_unstable_position(self) -> None:
        """Forget the file position of the first unstable offset, whose segment may be replaced. Hold the log's lock."""
        self._first_unstable = None
        self.update_first_unstable_offset()
        self.local.changes.announce()

    def _metadata_of(self, offset: int) -> LogOffsetMetadata:
        return self.reading(lambda: self.local.offset_metadata(offset))

    # ---- log start offset

    def change_start(self, event: events.Event, reason: str = "") -> Effect:
        """Apply an event and its effects on the log. `reason` is logged if the start rises. Raises `StorageError`."""
        with self.lock:
            before = self.start.offset
            effects = take(self, event)
            offset = self.start.offset
            if Effect.TRIM in effects:
                logger.info("%s: log start offset increased to %d: %s", self.topic_partition, offset, reason)
                self._come_up_to(offset)
                with self.io("writing leader epochs"):
                    self.leader_epoch_cache.truncate_from_start(offset)
                self.producers.on_log_start_offset_incremented(offset)
                self.update_first_unstable_offset()
            if Effect.REVEAL in effects:
                logger.warning(
                    "%s: log start offset decreased from %d to %d: nothing shows that these records were deleted",
                    self.topic_partition, before, offset,
                )  # fmt: skip
                self.update_first_unstable_offset()
        if Effect.STORE_NOW in effects:
            self.store_start()
        elif Effect.STORE_SOON in effects:
            self.store_start_soon()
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
        with self.lock:
            if event.offset > self.high_watermark:
                raise OffsetOutOfRangeError(
                    f"{self.topic_partition}: cannot raise the log start offset to {event.offset}, above the high "
                    f"watermark {self.high_watermark}"
                )
            return Effect.TRIM in self.change_start(event, reason)

    def lower_unrecorded_start(self, offset: int) -> None:
        """Another replica starts at `offset`: serve again what the segments or the store have from there on."""
        with self.lock:
            lowest, earliest = self.local.segments.first_base_offset or 0, self.leader_epoch_cache.earliest_entry
            if self.config.remote_storage_enable and earliest is not None:
                lowest = min(lowest, earliest.start_offset)
            self.change_start(events.Found(max(offset, lowest)))

    def set_log_start_offset(self, offset: int) -> None:
        """Set the log start offset; high watermark and recovery point come up to it."""
        self.change_start(events.Placed(offset))
        self._come_up_to(offset)

    def _come_up_to(self, offset: int) -> None:
        if self.high_watermark < offset:
            self.update_high_watermark(offset)
        if self.local.recovery_point < offset:
            self.local.recovery_point = offset
