"""How far a read goes beyond the end of a time range, since timestamps need not rise with the offsets."""

from __future__ import annotations

from dataclasses import dataclass

from odradek.client.batches import Fetched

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
            for record in fetched.records(batch):
                if record.timestamp < self.until:
                    self._end_run(record.offset)
                    continue
                if self.run_start is None:
                    self.run_start = record.offset
                    self.first_late = record.offset if self.first_late is None else self.first_late
                self._run_records += 1
            if self.run_start is not None:
                self._run_bytes += batch.size_in_bytes

    def _end_run(self, offset: int) -> None:
        if self.run_start is not None and self.first_straggler is None:
            self.first_straggler = offset
        self.run_start, self._run_bytes, self._run_records = None, 0, 0
