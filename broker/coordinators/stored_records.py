"""Reads a partition of an internal topic for the coordinator that loads it."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from itertools import chain

from odradek.broker.coordinators.coordinator_log import Batch
from odradek.log.config import MAX_INT64
from odradek.log.errors import CorruptRecordError
from odradek.log.partition.damage import damage_of, suspect
from odradek.log.partition.partition_log import PartitionLog
from odradek.log.records.scan.bulk import HEADERS, VALUES, Scan, scans
from odradek.platform.disk import awaited
from odradek.timer.pacing import give_way


class StoredBatches(Iterator[Batch]):
    """All batches between log start and log end offset, read `chunk_bytes` at a time.

    Raises CorruptRecordError, and EOFError when the log gives nothing before its end: the load is not complete then.
    """

    def __init__(self, log: PartitionLog, chunk_bytes: int) -> None:
        self._log = log
        self._chunk_bytes = chunk_bytes
        self._batches = chain.from_iterable(self.scans(HEADERS))

    def __next__(self) -> Batch:
        return next(self._batches)

    def scans(self, depth: int) -> Iterator[Scan]:
        log = self._log
        position, end = log.log_start_offset, log.log_end_offset
        if damage := damage_of(log):
            raise CorruptRecordError(f"{log.topic_partition} is damaged at {damage[0]}")
        while position < end:
            following = position
            for found in self._read(position, depth):
                yield found
                give_way()
                following = found.last_offsets[-1] + 1
            if following <= position:
                raise EOFError(
                    f"the records of {log.topic_partition} end at offset {position}, before its log end offset {end}"
                )
            position = following

    def _read(self, position: int, depth: int) -> Iterator[Scan]:
        log = self._log
        with awaited():  # the coordinator's clients wait for its load
            found = log.read(position, self._chunk_bytes, min_one_message=True)
        base = found.fetch_offset_metadata.segment_base_offset
        later = log.local.segments.higher(base)
        offsets = range(base, later.base_offset if later else log.log_end_offset)
        try:
            held, is_first = None, True
            for each in scans(awaited()(found.records.read)(), offsets, depth):
                if held is not None:
                    yield held
                held, is_first = each, held is None
            # The last of several is read again, so that the batch behind it can show whether its offset is right.
            if held is not None:
                size = held.positions[-1 if is_first and len(held) == 1 else -2]
                yield from scans(held.data[:size], offsets, depth)
        except CorruptRecordError:
            suspect(log, base)
            raise
        finally:
            found.records.release()


def scans_of(batches: Iterable[Batch]) -> Iterator[Scan]:
    """The keys and values of what a `CoordinatorLog` has read."""
    if isinstance(batches, StoredBatches):
        return batches.scans(VALUES)
    return chain.from_iterable(scans(batch.view, range(MAX_INT64), VALUES) for batch in batches)
