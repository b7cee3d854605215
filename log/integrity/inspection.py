"""What the segments say about a log, whatever its checkpoints do. Reads few batches, and mostly only their headers."""

from __future__ import annotations

from contextlib import suppress
from itertools import pairwise

from odradek.log.errors import CorruptRecordError
from odradek.log.files.read_errors import read_at
from odradek.log.partition.leader_epoch import EpochEntry, LeaderEpochCache
from odradek.log.records.batch import LOG_OVERHEAD, MAGIC_OFFSET, RecordBatch
from odradek.log.segments.collection import LogSegments


def stored_epoch(segments: LogSegments, offset: int) -> EpochEntry | None:
    """The leader epoch and last offset of the batch that holds `offset`, or follows it in its segment.

    None without such a batch, or if it is unreadable or has no epoch. Raises `OSError`.
    """
    segment = segments.floor(offset)
    with suppress(CorruptRecordError):
        if segment is not None and (batch := segment.translate_offset(offset)) is not None:
            file = segment.records.open()
            header = read_at(file.fd, MAGIC_OFFSET + 1, batch.position)
            epoch = int.from_bytes(header[LOG_OVERHEAD:MAGIC_OFFSET], signed=True)
            if header[MAGIC_OFFSET] >= 2 and epoch >= 0:
                return EpochEntry(epoch, batch.last_offset)
    return None


def stored_batch(segments: LogSegments, offset: int) -> RecordBatch | None:
    """The batch that holds `offset`, or follows it in its segment.

    None without such a batch, or if it is damaged or of an older format. Raises `OSError`.
    """
    segment = segments.floor(offset)
    with suppress(CorruptRecordError):
        if segment is not None and (found := segment.translate_offset(offset)) is not None:
            file = segment.records.open()
            data = read_at(file.fd, found.size, found.position)
            if data[MAGIC_OFFSET] == 2:
                batch = RecordBatch(data)
                batch.ensure_valid()
                return batch
    return None


def gaps_between(segments: LogSegments, start: int) -> list[range]:
    """The offsets from `start` on that lie between a segment's last batch and the next segment. Raises `OSError`.

    Compaction leaves such gaps, and so does a segment that is missing or has lost its end.
    """
    gaps = []
    for segment, following in pairwise(segments.from_floor(start)):
        end = segment.base_offset
        with suppress(CorruptRecordError):
            end = segment.read_next_offset() if segment.size else end
        if gap := range(max(start, end), following.base_offset):
            gaps.append(gap)
    return gaps


def proves_epoch_above(segments: LogSegments, epochs: LeaderEpochCache, end: int, epoch: int) -> bool:
    """Whether the log ends in a later epoch than `epoch`. No checksum covers one, so two places must say so.

    Raises `OSError`.
    """
    start = next((each.start_offset for each in epochs.entries if each.epoch > epoch), end)
    last = stored_epoch(segments, end - 1) if start < end else None
    if last is None or last.epoch != epochs.latest_epoch:
        return False
    first = stored_epoch(segments, max(start, segments.first_base_offset or 0))
    return last.epoch == epochs.loaded_epoch or (first is not None and first != last and first.epoch > epoch)
