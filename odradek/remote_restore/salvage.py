"""Reads a partition's segments for a restore, and with `--allow-gaps` what is left of damaged ones.

No gap may turn aborted records into committed ones. A consumer drops a producer's records until it sees the abort
marker, so a lost one is written again. If the index is lost too, the transactions that it may have listed are aborted.
"""

from __future__ import annotations

from collections.abc import Iterator
from copy import deepcopy
from dataclasses import dataclass, field, replace
from itertools import groupby
from operator import attrgetter
from typing import NamedTuple

from odradek.client.errors import CommandError
from odradek.log.config import MAX_INT64
from odradek.log.errors import LogError
from odradek.log.records.batch import Buffer, RecordBatch
from odradek.log.records.checksum import crc32c
from odradek.log.records.record import (
    ControlType,
    EndTxnMarker,
    build_end_txn_marker,
    iter_records,
    parse_end_txn_marker,
)
from odradek.log.remote.batches import batches_in
from odradek.log.remote.manifest import NO_ABORT, Segment
from odradek.log.remote.reader import Reader
from odradek.log.remote.segment_index import SegmentIndex
from odradek.log.remote.store.interface import Damaged, NotFound
from odradek.log.remote.store.layout import part_file
from odradek.log.segments.batch_scan import BatchScan
from odradek.log.segments.txn_index import AbortedTxn
from odradek.remote_restore.sources import GAPS_ADVICE, Gap, OpenTransaction, SourcePartition

_Piece = Buffer | range
"""Whole batches, or offsets whose records are lost."""
_NOBODY = OpenTransaction(-1, MAX_INT64, 0)


@dataclass
class Salvage:
    """Takes the segments in order, each through `parts` or `follow`. Raises CommandError and StoreError."""

    reader: Reader
    source: SourcePartition
    allows_gaps: bool
    aborted: list[AbortedTxn] = field(default_factory=list)
    """Those with a marker in the last segment that `parts` has read."""
    _gaps: list[Gap] = field(default_factory=list)
    _faults: list[str] = field(default_factory=list)
    _open: dict[int, OpenTransaction] = field(default_factory=dict)
    """After a gap, which may have held a commit marker, an entry may begin with records of an earlier transaction."""
    _latest_starts: dict[int, int] = field(default_factory=dict)
    """Where each of them begins at the latest."""
    _gap_end: int = 0
    _stable: int = 0
    """No transaction that begins below it is open."""
    _doubtful: dict[int, OpenTransaction] = field(default_factory=dict)
    """Open transactions that must be aborted, and wait for a free offset for their marker."""
    _given_up_at: dict[int, int] = field(default_factory=dict)
    """By producer: the offset of a marker that the source did not have there."""
    _timestamp: int = -1

    def fork(self) -> Salvage:
        """One that reads the next segment independently."""
        return deepcopy(self, {id(each): each for each in (self.reader, self.source)})

    @property
    def is_faithful(self) -> bool:
        """Whether the transactions so far are those of the source."""
        return not (self._doubtful or self._given_up_at)

    def stable_offset(self, segment: Segment) -> int:
        """Of the copy of the segment that `parts` has just read."""
        if segment.end_offset == self.source.manifest.end_offset and not self.result().open_transactions:
            return segment.end_offset  # all records of the open ones are lost
        return min([segment.stable_offset, *(each.first_offset for each in self._doubtful.values())])

    def result(self) -> SourcePartition:
        """After the last segment: the source, with what has been found."""
        source, opened = self.source, {key: self._from(each) for key, each in self._open.items()}
        if source.has_snapshot:
            opened = {
                each.producer_id: each._replace(first_offset=self._first(each.producer_id, each.first_offset))
                for each in source.open_transactions
            }
        return replace(
            source,
            open_transactions=sorted((opened | self._doubtful).values()),
            gaps=[*source.gaps, *self._gaps],
            faults=[*source.faults, *self._faults],
        )

    def follow(self, segment: Segment, parts: Iterator[memoryview]) -> None:
        """Note the transactions of a segment that is not read here. Only a gap needs them."""
        for part in parts if self.allows_gaps else ():
            self._note(part, segment)
        self._close(segment)

    def parts(self, segment: Segment) -> Iterator[bytearray]:
        """The batches of the segment's copy."""
        try:
            index = self.reader.index(self.source.place, segment)
        except (NotFound, Damaged) as error:
            self._fault(error)
            index = None
        self.aborted = []
        if self._doubtful or (index is None and segment.first_aborted != NO_ABORT and self._has_lost(segment)):
            yield self._given_up(segment)
        else:
            known = [] if index is None else list(map(self._adjusted, index.aborted))
            for pieces in self._listed(segment) if index is None else self._indexed(segment, index):
                part = bytearray()
                for piece in filter(None, pieces):
                    data = self._in_place_of(piece, segment, known) if isinstance(piece, range) else piece
                    if self.allows_gaps:
                        self._note(data, segment)
                    part += data
                yield part
            if index is not None:
                self.aborted = known
        self._close(segment)

    def _indexed(self, segment: Segment, index: SegmentIndex) -> Iterator[list[_Piece]]:
        place, start = self.source.place, segment.base_offset
        for number, of_part in groupby(index.chunks, attrgetter("part")):
            chunks = list(of_part)
            try:
                pieces: list[_Piece] = [self.reader.read(place, segment, chunks)]
            except (NotFound, Damaged) as error:
                self._fault(error)
                data, pieces = self._whatever_is(place.key(segment.name, part_file(number))), []
                for chunk in chunks:
                    found, offsets = (
                        data[chunk.position : chunk.position + chunk.size],
                        range(start, chunk.last_offset + 1),
                    )
                    pieces += [found] if crc32c(found) == chunk.checksum else _pieces(found, offsets)
                    start = offsets.stop
            start = chunks[-1].last_offset + 1
            yield pieces

    def _listed(self, segment: Segment) -> Iterator[list[_Piece]]:
        """Without the index."""
        left = range(segment.base_offset, segment.last_offset + 1)
        for key in sorted(self.reader.store.keys(self.source.place.key(segment.name))):
            if key.endswith(".log"):
                *pieces, rest = _pieces(self._whatever_is(key), left)
                assert isinstance(rest, range)
                left = rest
                yield pieces
        yield [left]

    def _has_lost(self, segment: Segment) -> bool:
        return any(isinstance(piece, range) and piece for pieces in self._listed(segment) for piece in pieces)

    def _whatever_is(self, key: str) -> bytes:
        try:
            return self.reader.store.get(key).data
        except NotFound:
            return b""

    def _in_place_of(self, lost: range, segment: Segment, aborted: list[AbortedTxn]) -> bytearray:
        markers = {
            txn.last_offset: self._open.get(txn.producer_id, _NOBODY)._replace(producer_id=txn.producer_id)
            for txn in aborted
            if txn.last_offset in lost
        }
        return self._filled(lost, segment, markers)

    def _given_up(self, segment: Segment) -> bytearray:
        """Nothing tells which of its records were aborted. The manifest tells where the first of them lies."""
        for each in self._open.values():
            goes_on = each.first_offset == segment.stable_offset
            if NO_ABORT != segment.first_aborted <= self._latest_starts[each.producer_id] and not goes_on:
                self._doubtful.setdefault(each.producer_id, self._from(each))
        lost = range(segment.base_offset, segment.end_offset)
        markers = dict(zip(lost, sorted(self._doubtful.values()), strict=False))
        for offset, (first, producer_id, *_) in markers.items():
            del self._doubtful[producer_id]
            self._open.pop(producer_id, None)
            self._given_up_at[producer_id] = offset
            self.aborted.append(AbortedTxn(producer_id, first, offset, 0))
            self._faults.append(f"the transaction from offset {first} on is aborted, since its outcome is lost")
        return self._filled(lost, segment, markers)

    def _filled(self, lost: range, segment: Segment, aborts: dict[int, OpenTransaction]) -> bytearray:
        """Record a gap, and return its markers. A consumer reaches the end of a log only if a batch lies there."""
        manifest, data, self._gap_end = self.source.manifest, bytearray(), lost.stop
        if lost.stop > manifest.log_start_offset:
            self._gaps.append(Gap(max(lost.start, manifest.log_start_offset), lost.stop - 1))
        if lost.stop == manifest.end_offset:
            aborts.setdefault(lost.stop - 1, _NOBODY)
        # No search by time finds the markers before a record.
        timestamp = self._timestamp if self._timestamp >= 0 else max(segment.max_timestamp, 0)
        for offset, each in aborts.items():
            marker = EndTxnMarker(ControlType.COMMIT if each is _NOBODY else ControlType.ABORT, 0)
            data += build_end_txn_marker(each.producer_id, each.producer_epoch, marker, timestamp, base_offset=offset)
        return data

    def _note(self, data: Buffer, segment: Segment) -> None:
        for _, batch in batches_in(data):
            self._timestamp = batch.max_timestamp
            if not (isinstance(batch, RecordBatch) and batch.is_transactional):
                continue
            producer_id, offset = batch.producer_id, batch.base_offset
            if not batch.is_control:
                if producer_id not in self._open or self._latest_starts[producer_id] < self._gap_end:
                    self._latest_starts[producer_id] = offset
                self._open.setdefault(producer_id, OpenTransaction(offset, producer_id, batch.producer_epoch))
            elif marker := next(map(parse_end_txn_marker, iter_records(batch)), None):
                ended = self._open.pop(producer_id, None)
                if ended is not None and marker.control_type is ControlType.ABORT:
                    first = self._from(ended, segment.first_aborted).first_offset
                    self.aborted.append(AbortedTxn(producer_id, first, offset, 0))

    def _close(self, segment: Segment) -> None:
        """Forget the transactions whose commit markers are lost."""
        stable = (min(txn.last_stable_offset, txn.last_offset) for txn in self.aborted)
        self._stable = max(self._stable, segment.stable_offset, *stable)
        self._open = {key: each for key, each in self._open.items() if self._latest_starts[key] >= self._stable}
        self._latest_starts = {key: self._latest_starts[key] for key in self._open}

    def _from(self, opened: OpenTransaction, offset: int = 0) -> OpenTransaction:
        """Without the records below `offset`, and those that are known to be of an earlier transaction."""
        return opened._replace(first_offset=max(opened.first_offset, offset, self._stable))

    def _first(self, producer_id: int, offset: int) -> int:
        """What is left of a transaction that went on after it was given up begins behind that marker."""
        return max(offset, self._given_up_at.get(producer_id, -1) + 1)

    def _adjusted(self, txn: AbortedTxn) -> AbortedTxn:
        return txn._replace(first_offset=self._first(txn.producer_id, txn.first_offset))

    def _fault(self, error: Exception) -> None:
        if not self.allows_gaps:
            expired = "if retention has removed it, run the command again; " if isinstance(error, NotFound) else ""
            raise CommandError(f"{self.source.place}: {error}; {expired}{GAPS_ADVICE}") from None
        self._faults.append(str(error))


def _pieces(data: bytes, offsets: range) -> list[_Piece]:
    """What `data` has and lacks of `offsets`. Batches and ranges, which may be empty, alternate."""
    pieces: list[_Piece] = []
    for run in intact_runs(data, offsets):
        pieces += range(offsets.start, run.offsets.start), data[run.position : run.end_position]
        offsets = range(run.offsets.stop, offsets.stop)
    return [*pieces, offsets]


class _Run(NamedTuple):
    """Intact batches whose bytes and offsets follow each other without a hole."""

    offsets: range
    position: int
    end_position: int
    batches: int


def intact_runs(data: bytes, offsets: range) -> Iterator[_Run]:
    """In order, and within `offsets`.

    No checksum covers a base offset, so a batch counts only if a neighbour or an end of `offsets` confirms it.
    """
    reached = offsets.start
    for run in _runs(data, offsets):
        is_first = (run.position, run.offsets.start) == (0, offsets.start)
        is_last = (run.end_position, run.offsets.stop) == (len(data), offsets.stop)
        is_confirmed = run.batches > 1 or is_first or is_last
        # The first batch of a segment may begin before it.
        is_next = run.offsets.start >= reached or (run.position == 0 and run.batches > 1)
        if is_confirmed and is_next and reached < run.offsets.stop <= offsets.stop:
            reached = run.offsets.stop
            yield run


def _runs(data: bytes, offsets: range) -> Iterator[_Run]:
    run = None
    for found in BatchScan(lambda size, at: data[at : at + size], len(data), range(offsets.stop)).checksummed():
        if isinstance(found, str):
            continue
        try:
            batch = _Run(range(found.batch.base_offset, found.batch.last_offset + 1), found.position, found.end, 1)
        except LogError:  # an old format's wrapper has its first offset inside
            continue
        if run is not None and (run.end_position, run.offsets.stop) == (batch.position, batch.offsets.start):
            batch = _Run(range(run.offsets.start, batch.offsets.stop), run.position, found.end, run.batches + 1)
        elif run is not None:
            yield run
        run = batch
    if run is not None:
        yield run
