"""Segment files of partition directories: finding them, cutting them into pieces, reading a piece.

Index files say where batches begin, so a large segment is read by several tasks and offsets or times that nobody
wants are skipped. Nothing is written and no lock is taken: a directory that a broker works on can be read.
"""

from __future__ import annotations

import contextlib
import logging
import os
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from pathlib import Path

import numpy as np
import pyarrow as pa

from odradek.frames.records import batch_table
from odradek.frames.records.columns import Int64s
from odradek.frames.records.decoder import CONTROL, TRANSACTIONAL, CorruptBatchError, Decoder, is_abort
from odradek.log.directory.processes import process_directories
from odradek.log.errors import LogError
from odradek.log.files.checkpoint import LOG_START_OFFSET_CHECKPOINT, OffsetCheckpoint
from odradek.log.files.handles import file_names
from odradek.log.files.names import DirectoryKind, offset_file, parse_dir_name, segment_bases
from odradek.log.producers.snapshot import SNAPSHOT_SUFFIX, read_snapshot
from odradek.log.records.batch import RecordBatch
from odradek.log.segments.txn_index import TransactionIndex
from odradek.log.tools.unreplayed import find_unreplayed
from odradek.log.topic_partition import TopicPartition
from odradek.spark_jobs.connector.offsets.open_transactions import warn_of
from odradek.spark_jobs.connector.reading.pushdown import Bounds
from odradek.spark_jobs.options.locations import local_path
from odradek.spark_jobs.workers.task import task

logger = logging.getLogger("spark_jobs.connector.reading.segment_files")

READ_BYTES = 16 * 1024 * 1024
MAX_OFFSET = 2**63 - 1
_TRANSACTION_COLUMNS = [batch_table.POSITION, batch_table.BASE_OFFSET, batch_table.ATTRIBUTES, batch_table.PRODUCER_ID]

Aborted = tuple[int, int, int]
"""A transaction's producer id, first offset and last offset."""


class SegmentsError(ValueError):
    """A path that holds no partition, one that holds a partition twice, or one whose journal needs a replay."""


@dataclass(frozen=True, slots=True)
class Segment:
    """One ``.log`` file; ``next_base`` is None for the last of its partition, which may still grow."""

    directory: str
    topic: str
    partition: int
    base_offset: int
    next_base: int | None
    size: int

    @property
    def path(self) -> str:
        """The ``.log`` file."""
        return offset_file(self.directory, self.base_offset, ".log")


@dataclass(frozen=True, slots=True)
class Piece:
    """Bytes ``[start, end)`` of a segment, and the offsets ``[first_offset, end_offset)`` wanted of it."""

    segment: Segment
    start: int
    end: int
    first_offset: int
    end_offset: int
    aborted: tuple[tuple[int, int], ...] = ()


def local_directory(location: str) -> Path:
    """The directory of a path or ``file:`` URI. Raises SegmentsError."""
    path = local_path(location)
    if path is None:
        raise SegmentsError(
            f"{location} is not a local path: segment files are read only from paths and file: URIs. Copy or mount "
            "the directories at the same path on the driver and every executor, and use that path"
        )
    if not path.is_dir():
        raise SegmentsError(f"{path} is not a directory, or the driver cannot read it")
    return path


def partition_directories(paths: Iterable[str]) -> dict[TopicPartition, list[Path]]:
    """Partition directories at or in the given paths, which may be partition directories, log directories or data
    directories of several brokers. Future, deleted and stray ones are left out. Raises SegmentsError."""
    found: dict[TopicPartition, list[Path]] = {}
    for text in paths:
        path = local_directory(text)
        before = sum(map(len, found.values()))
        parents = (path, *process_directories(path).values())
        for candidate in (path, *sorted(child for each in parents for child in each.iterdir() if child.is_dir())):
            try:
                tp, kind = parse_dir_name(candidate.name)
            except LogError:
                continue
            if kind is DirectoryKind.CURRENT and segment_bases(file_names(candidate)):
                found.setdefault(tp, []).append(candidate)
        if sum(map(len, found.values())) == before:
            raise SegmentsError(
                f"{path} is not a partition directory and does not contain any partition directory with segment files"
            )
    for each in find_unreplayed(directory for places in found.values() for directory in places):
        if each.is_certain:
            raise SegmentsError(f"{each.directory} {each.message}")
        logger.warning("%s %s", each.directory, each.message)
    return found


def one_each(found: dict[TopicPartition, list[Path]]) -> dict[TopicPartition, Path]:
    """Of several replicas of a partition the one whose log goes furthest."""
    return {tp: max(places, key=_extent) for tp, places in found.items()}


def _extent(directory: Path) -> tuple[int, int]:
    last = segments_of(directory)[-1]
    return last.base_offset, last.size


def segments_of(directory: Path) -> list[Segment]:
    """Segments of a partition directory, in order."""
    tp, _ = parse_dir_name(directory.name)
    bases = segment_bases(file_names(directory))
    return [
        Segment(
            str(directory),
            tp.topic,
            tp.partition,
            base,
            following,
            os.stat(offset_file(str(directory), base, ".log")).st_size,
        )
        for base, following in zip(bases, [*bases[1:], None], strict=True)
    ]


def log_start_offset(directory: Path) -> int:
    """Read a partition's log start offset from the checkpoint beside its directory; 0 if there is none."""
    tp, _ = parse_dir_name(directory.name)
    try:
        return OffsetCheckpoint(directory.parent / LOG_START_OFFSET_CHECKPOINT).read().get(tp, 0)
    except (OSError, LogError) as error:
        logger.warning("%s: %s; reading from the first segment", directory, error)
        return 0


def plan_partition(directory: Path, bounds: Bounds, piece_bytes: int, *, read_committed: bool) -> list[Piece]:
    """Pieces that may hold rows within the bounds."""
    tp, _ = parse_dir_name(directory.name)
    if not bounds.wants(tp.topic, tp.partition) or bounds.timestamp_ms[0] > bounds.timestamp_ms[1]:
        return []
    first = max(bounds.offset[0], log_start_offset(directory))
    end = min(bounds.offset[1], MAX_OFFSET - 1) + 1
    segments = segments_of(directory)
    aborted: list[Aborted] = []
    if read_committed:
        open_at, aborted = _transactions(segments)
        if open_at < end:
            warn_of({tp: open_at})
            end = open_at
    pieces: list[Piece] = []
    for segment in segments:
        if segment.base_offset >= end or (segment.next_base is not None and segment.next_base <= first):
            continue
        if segment.next_base is not None and _newest(segment) < bounds.timestamp_ms[0]:
            continue
        pieces += _cut(segment, first, end, piece_bytes, aborted)
    return pieces


def _cut(segment: Segment, first: int, end: int, piece_bytes: int, aborted: list[Aborted]) -> Iterator[Piece]:
    """Cut the offsets ``[first, end)`` of a segment into pieces of about ``piece_bytes``.

    The cuts are at positions of the offset index. A last segment that may grow stays whole.
    """
    offsets, positions = _offset_index(segment)
    start = 0
    if len(offsets):
        at = int(np.searchsorted(offsets, first, side="right")) - 1
        start = int(positions[at]) if at >= 0 else 0
    stop = segment.size
    if len(offsets):
        # An entry has the last offset of what was appended at its position, so the one after the first that reaches
        # the end begins behind it.
        beyond = int(np.searchsorted(offsets, end - 1, side="left")) + 1
        stop = int(positions[beyond]) if beyond < len(positions) else stop
    if stop <= start:
        return
    edges = [start]
    for position in positions.tolist():
        if start < position < stop and position - edges[-1] >= piece_bytes:
            edges.append(position)
    for here, there in zip(edges, [*edges[1:], stop], strict=True):
        # A piece does not see the marker of a transaction that ended before it, and would drop that producer's commits.
        base = _base_offset_at(segment, here) if aborted else segment.base_offset
        mine = tuple((first_offset, producer) for producer, first_offset, last in aborted if last >= base)
        yield Piece(segment, here, there, first, end, mine)


def _base_offset_at(segment: Segment, position: int) -> int:
    """Read the base offset of the batch at a position.

    The index cannot tell: its entry has the last offset of an append, which may span several batches.
    """
    with open(segment.path, "rb", buffering=0) as file:
        return max(segment.base_offset, int.from_bytes(os.pread(file.fileno(), 8, position), "big", signed=True))


def _offset_index(segment: Segment) -> tuple[np.ndarray, np.ndarray]:
    """(absolute offsets, positions) of the entries that make sense; zeros behind the last are preallocated."""
    empty = np.empty(0, np.int64)
    try:
        data = Path(offset_file(segment.directory, segment.base_offset, ".index")).read_bytes()
    except OSError:
        return empty, empty
    entries = np.frombuffer(data, ">i4", count=len(data) // 8 * 2).reshape(-1, 2).astype(np.int64)
    good = np.ones(len(entries), bool)
    good[1:] = (np.diff(entries[:, 0]) > 0) & (np.diff(entries[:, 1]) > 0)
    good &= (entries[:, 1] < segment.size) & (entries[:, 0] >= 0) & (entries[:, 1] >= 0)
    count = len(entries) if good.all() else int(good.argmin())
    if count == 1 and not entries[0].any():
        count = 0
    return entries[:count, 0] + segment.base_offset, entries[:count, 1]


def _newest(segment: Segment) -> int:
    """The largest timestamp of a sealed segment, by its time index; the largest number when that does not tell."""
    try:
        data = Path(offset_file(segment.directory, segment.base_offset, ".timeindex")).read_bytes()
    except OSError:
        return MAX_OFFSET
    if len(data) < 12 or len(data) % 12:
        return MAX_OFFSET
    newest = int.from_bytes(data[-12:-4], "big", signed=True)
    return newest if newest > 0 else MAX_OFFSET


def _transactions(segments: list[Segment]) -> tuple[int, list[Aborted]]:
    """The first offset of the oldest open transaction, or MAX_OFFSET, and the aborted ones.

    As in a broker's recovery, the batches after the newest producer snapshot are replayed.
    """
    start, open_since = _snapshot(segments)
    aborted = _indexed_aborts(segments)
    for segment in segments[start:]:
        try:
            for _, data, table in _chunks(segment, 0, segment.size):
                rows = table[(table[:, batch_table.ATTRIBUTES] & TRANSACTIONAL > 0) & (table[:, batch_table.COUNT] > 0)]
                for at, offset, attributes, producer in rows[:, _TRANSACTION_COLUMNS].tolist():
                    if not attributes & CONTROL:
                        open_since.setdefault(producer, offset)
                    elif (first := open_since.pop(producer, None)) is not None and is_abort(data, at):
                        aborted.append((producer, first, offset))
        except (CorruptBatchError, LogError) as error:
            if open_since:  # otherwise only a task that reads the damaged part fails
                raise CorruptBatchError(f"{error}; the outcome of a transaction in {segment.path} is unknown") from None
    return min(open_since.values(), default=MAX_OFFSET), sorted(set(aborted))


def _snapshot(segments: list[Segment]) -> tuple[int, dict[int, int]]:
    """The last segment at whose start the open transactions are known, and their first offsets by producer id."""
    for index, segment in reversed(list(enumerate(segments))):
        with contextlib.suppress(OSError, LogError):
            entries = read_snapshot(offset_file(segment.directory, segment.base_offset, SNAPSHOT_SUFFIX))
            firsts = {each.producer_id: each.current_txn_first_offset for each in entries}
            return index, {producer: first for producer, first in firsts.items() if first is not None}
    return 0, {}


def _indexed_aborts(segments: list[Segment]) -> list[Aborted]:
    found = []
    for segment in segments:
        path = offset_file(segment.directory, segment.base_offset, ".txnindex")
        if os.path.exists(path):
            index = TransactionIndex(path, segment.base_offset)
            found += [(txn.producer_id, txn.first_offset, txn.last_offset) for txn in index.entries()]
    return found


def read_piece(
    piece: Piece, columns: tuple[str, ...], *, read_committed: bool, verify: bool
) -> Iterator[pa.RecordBatch]:
    """Rows of a piece, in memory of about two reads. Raises CorruptBatchError, naming file and position."""
    segment = piece.segment
    decoder = Decoder(segment.topic, segment.partition, piece.first_offset, piece.end_offset, columns)
    decoder.aborted.begin(piece.aborted)
    following = segment.base_offset
    with task():
        for position, data, table in _chunks(segment, piece.start, piece.end):
            if verify:
                _verify(segment, data, position, table, following)
                following = max(
                    following,
                    int((table[:, batch_table.BASE_OFFSET] + table[:, batch_table.LAST_OFFSET_DELTA]).max()) + 1,
                )
            yield from decoder.decode(data, read_committed=read_committed)
            if decoder.next_offset >= piece.end_offset:
                return


def _chunks(segment: Segment, position: int, end: int) -> Iterator[tuple[int, memoryview, Int64s]]:
    """The position, the bytes and the batch table of each run of whole batches. Raises CorruptBatchError."""
    step = READ_BYTES
    with open(segment.path, "rb", buffering=0) as file:
        while position < end:
            data = memoryview(os.pread(file.fileno(), min(step, end - position), position))
            table = batch_table.scan_batches(data)
            if len(table) and table[-1, batch_table.SIZE] < 0:
                torn = int(table[-1, batch_table.POSITION])
                if torn:
                    yield position, data[:torn], table[:-1]
                if segment.next_base is None and not any(data[torn : torn + 1024]):
                    return  # Preallocated space behind the last batch.
                raise CorruptBatchError(f"{segment.path} at position {position + torn}: no valid batch header")
            if len(table):
                whole = int(table[-1, batch_table.POSITION] + table[-1, batch_table.SIZE])
                yield position, data[:whole], table
                position += whole
            elif position + step < end:
                step *= 2
            elif segment.next_base is None:
                return  # The last batch is being written, or was when the broker died.
            else:
                raise CorruptBatchError(f"{segment.path} at position {position}: the batch is truncated")


def _verify(segment: Segment, data: memoryview, position: int, table: Int64s, next_offset: int) -> None:
    """Raise CorruptBatchError for a wrong checksum, or for offsets that do not ascend within the segment.

    No checksum covers the offsets.
    """
    end = MAX_OFFSET if segment.next_base is None else segment.next_base
    for row in table:
        at = int(row[batch_table.POSITION])
        if row[batch_table.MAGIC] < 2:
            continue
        base = int(row[batch_table.BASE_OFFSET])
        where = f"{segment.path} at position {position + at}: the batch at offset {base}"
        if not RecordBatch(data, at).is_valid():
            raise CorruptBatchError(f"{where} has a wrong checksum")
        if not next_offset <= base < end:
            raise CorruptBatchError(f"{where} is out of order: expected offsets from {next_offset} to {end - 1}")
        next_offset = base + int(row[batch_table.LAST_OFFSET_DELTA]) + 1
