"""How far a read goes beyond the end of a time range, since timestamps need not rise with the offsets."""

from __future__ import annotations

from dataclasses import dataclass

from odradek.cli.records.lines import Walker
from odradek.client.batches import Batch, Fetched, reading
from odradek.log.records.batch import LOG_APPEND_TIME, RecordBatch
from odradek.log.records.record import reader_of

OVERRUN_BYTES = 16 * 1024 * 1024
OVERRUN_RECORDS = 1_000
"""A partition's range has ended after this many bytes and records in a row that are all too late."""


@dataclass(slots=True)
class Overrun:
    """Follows the records of one partition that are not earlier than `until`, which are called late."""

    until: int
    first_late: int | None = None
    """The offset that a group must not pass."""
    first_straggler: int | None = None
    """The first offset after `first_late` whose record is not late."""
    run_start: int | None = None
    """The offset from which all records have been late."""
    _run_bytes: int = 0
    _run_records: int = 0

    @property
    def has_ended(self) -> bool:
        return self._run_bytes >= OVERRUN_BYTES and self._run_records >= OVERRUN_RECORDS

    def add(self, fetched: Fetched) -> None:
        """Take the partition's next records. Raises CommandError for a corrupt batch."""
        for batch in fetched.batches:
            if batch.max_timestamp < self.until and self.run_start is None:
                continue
            if self.run_start is not None and (count := self._count_if_late(fetched, batch)):
                self._run_records += count
            else:
                self._add_records(fetched, batch)
            if self.run_start is not None:
                self._run_bytes += batch.size_in_bytes

    def _count_if_late(self, fetched: Fetched, batch: Batch) -> int:
        """The number of a batch's records if all are late, else 0. Most of an overrun takes this compiled path."""
        if not isinstance(batch, RecordBatch) or batch.max_timestamp < self.until:
            return 0
        if batch.timestamp_type == LOG_APPEND_TIME:
            return batch.record_count
        with reading(fetched.partition, batch.base_offset):
            batch.ensure_valid()
            walker = Walker()
            walker.select(None, self.until - 1, None)
            walker.begin(reader_of(batch), batch.base_offset, batch.base_timestamp, True)
            walker.walk(0, batch.last_offset - batch.base_offset + 1, 1)
        return 0 if walker.count else batch.record_count

    def _add_records(self, fetched: Fetched, batch: Batch) -> None:
        for record in fetched.records(batch):
            if record.timestamp < self.until:
                self._end_run(record.offset)
                continue
            if self.run_start is None:
                self.run_start = record.offset
                self.first_late = record.offset if self.first_late is None else self.first_late
            self._run_records += 1

    def _end_run(self, offset: int) -> None:
        if self.run_start is not None and self.first_straggler is None:
            self.first_straggler = offset
        self.run_start, self._run_bytes, self._run_records = None, 0, 0
