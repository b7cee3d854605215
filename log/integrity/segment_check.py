"""The check of one segment's files, for the loader, the scrub and `odradek log verify` alike. It changes nothing."""

from __future__ import annotations

import os
import zlib
from collections.abc import Callable, Collection, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path

from odradek.log.errors import LogError
from odradek.log.files.damage_file import FILE_IS_GONE, Damage
from odradek.log.files.file_range import OpenFile
from odradek.log.files.names import INDEX_SUFFIX, LOG_SUFFIX, TIME_INDEX_SUFFIX, TXN_INDEX_SUFFIX, offset_file
from odradek.log.files.read_errors import read_file
from odradek.log.files.seals import UNKNOWN, Seal
from odradek.log.files.spare_descriptors import open_with_spare
from odradek.log.integrity.index_checks import MISSING, AbortCheck, OffsetIndexCheck, Remains, TimeIndexCheck
from odradek.log.partition.leader_epoch import EpochEntry
from odradek.log.records.stored_checks import shows_compaction
from odradek.log.segments.batch_scan import UNREADABLE, BatchScan, Broken, EpochAt, Intact
from odradek.log.segments.file_records import MAX_FILE_SIZE
from odradek.platform.disk import watched, watched_read
from odradek.platform.files import OPENER, fs, read_bytes

ReadAt = Callable[[int, int, int], bytes]
"""As `os.pread`."""
_INDEX_READ_BYTES = 12_288  # whole entries of both indexes: one may be written between two reads


@dataclass(frozen=True, slots=True)
class Expected:
    """What is known of a segment besides its files."""

    offsets: range
    """From its base offset to the next segment's, or to the log end offset."""
    size: int | None = None
    """Of its batches, if an open log knows it."""
    seal: Seal | None = None
    is_growing: bool = False
    """It is the active segment: its files may hold more than `offsets`, and zeros after that."""
    open_transactions: Mapping[int, int] = field(default_factory=dict)
    """The first offset of each producer's transaction that is open at the base offset."""
    has_changed_aborts: bool = False
    """An open log has found that the transaction index is not as it wrote it."""
    epoch_at: EpochAt = lambda offset: None
    index_interval_bytes: int = 4096
    cut_indexes: Collection[str] = ()
    """The suffixes of those that are shorter than an open log wrote them. Their remaining entries may be true."""
    remains: Remains = lambda producer_id, first_offset: True


class SegmentCheck:
    """Checks one segment's batches, indexes and seal.

    Call `run`, or exhaust `steps`; the attributes then hold the result. Both raise `OSError`.
    """

    def __init__(self, directory: str, expected: Expected, read_at: ReadAt | None = None) -> None:
        self.expected = expected
        self.base_offset = expected.offsets.start
        self.damage: list[Damage] = []
        self.intact: list[tuple[range, range]] = []
        """The positions and offsets of each run of intact batches."""
        self.broken: list[range] = []
        """The positions of the damage."""
        self.faults: dict[str, str] = {}
        """What is wrong with an index, or with a `.log` file that had no records, by its suffix."""
        self.unreadable: dict[str, frozenset[int]] = {}
        """The files with read errors, by their suffixes. For the `.log` file, the numbers of the pages."""
        self.rebuilt: dict[str, bytes] = {}
        """The content that an index should get: one with a fault, or one that must lead a reader past damage."""
        self.epochs: list[EpochEntry] = []
        """Where each leader epoch first appears."""
        self.has_wrong_epochs = False
        """Whether intact batches contradict `expected.epoch_at`."""
        self.open_transactions: dict[int, int] = {}
        """At the end of the segment."""
        self.seal = Seal(0, expected.offsets.stop, 0, -1)
        """Of the files as they are once `rebuilt` is stored."""
        self._directory = directory
        self._read_at = read_at or partial(watched_read, fs.pread)

    @property
    def has_wrong_aborts(self) -> bool:
        """Whether the transaction index is not what was written. A rebuilt one lacks the markers in the damage."""
        return TXN_INDEX_SUFFIX in self.faults or self.expected.has_changed_aborts

    def run(self) -> SegmentCheck:
        for _ in self.steps():
            pass
        return self

    def steps(self) -> Iterator[Intact | Broken]:
        """Run the check step by step, and yield each intact batch or broken part."""
        expected, seal = self.expected, self.expected.seal
        stored = {suffix: self._content(suffix) for suffix in (INDEX_SUFFIX, TIME_INDEX_SUFFIX, TXN_INDEX_SUFFIX)}
        offsets = OffsetIndexCheck(stored[INDEX_SUFFIX], expected.offsets, expected.is_growing)
        times = TimeIndexCheck(stored[TIME_INDEX_SUFFIX], expected.offsets, expected.is_growing)
        aborts = AbortCheck(
            stored[TXN_INDEX_SUFFIX],
            expected.offsets,
            expected.is_growing,
            expected.open_transactions,
            lambda *txn: seal is not None or bool(self.damage) or expected.remains(*txn),  # a seal decides by itself
        )
        file, size = self._open()
        scan = BatchScan(lambda n, at: self._read_at(file.fd, n, at), size, expected.offsets, expected.epoch_at)
        indexed, undecided, following = 0, [], self.base_offset
        is_compacted = seal is not None and seal.compacted == 1
        for found in scan:
            if isinstance(found, Broken):
                self._note_damage(found.offsets, found.reason)
                is_last = found.positions.stop == size  # an open log may think the file longer
                self.broken.append(range(found.positions.start, MAX_FILE_SIZE) if is_last else found.positions)
                undecided.append(aborts.first_open)
                indexed, following = -expected.index_interval_bytes - 1, found.offsets.stop
            else:
                is_due = found.position - indexed > expected.index_interval_bytes
                indexed = found.position if is_due else indexed
                offsets.add(found, is_due)
                times.add(found, is_due)
                with suppress(LogError):  # a marker that does not parse ends no transaction
                    is_compacted = is_compacted or shows_compaction(found.batch, following)
                    aborts.add(found)
                following = found.batch.last_offset + 1
                self._note_intact(found)
            yield found
        if scan.unreadable:
            self.unreadable[LOG_SUFFIX] = frozenset(scan.unreadable)
        self._compare(size, scan.headers)
        if file.fd < 0 and not self.damage:
            self.faults[LOG_SUFFIX] = MISSING
        undecided += [aborts.first_open] * (len(self.damage) - len(undecided))
        self.open_transactions = aborts.open
        aborts_sum = zlib.crc32(stored[TXN_INDEX_SUFFIX] or b"")
        is_vouched = seal is not None and seal.aborts == aborts_sum
        for suffix, index in ((INDEX_SUFFIX, offsets), (TIME_INDEX_SUFFIX, times), (TXN_INDEX_SUFFIX, aborts)):
            content, fault = index.finish(is_complete=not self.damage)
            if index is aborts and (seal is not None or expected.has_changed_aborts):
                is_right = is_vouched or content == (stored[suffix] or b"")
                fault = "" if is_right else fault or "has changed since it was written"
            if suffix in expected.cut_indexes:
                fault = fault or "is shorter than it was written"
            fault = UNREADABLE if suffix in self.unreadable else fault
            if fault:
                self.faults[suffix] = fault
            if fault or (self.damage and index is offsets):
                self.rebuilt[suffix] = content
        if not is_vouched:
            self.damage = [d._replace(undecided_from=at) for d, at in zip(self.damage, undecided, strict=True)]
        if TXN_INDEX_SUFFIX in self.rebuilt:
            aborts_sum = zlib.crc32(self.rebuilt[TXN_INDEX_SUFFIX])
        self.seal = Seal(size, expected.offsets.stop, aborts_sum, times.largest, scan.headers, int(is_compacted))

    def _content(self, suffix: str) -> bytes | None:
        read = _used_part if self.expected.is_growing and suffix != TXN_INDEX_SUFFIX else read_bytes
        try:
            content = read_file(offset_file(self._directory, self.base_offset, suffix), read)
        except (FileNotFoundError, IsADirectoryError):
            return None
        if content is None:
            self.unreadable[suffix] = frozenset()
        return content

    def _open(self) -> tuple[OpenFile, int]:
        """Open the `.log` file, and return it with the size to check.

        A descriptor of its own shows what the name leads to now.
        """
        try:
            file = OpenFile(open_with_spare(offset_file(self._directory, self.base_offset, LOG_SUFFIX), os.O_RDONLY))
        except FileNotFoundError:
            return OpenFile(-1), 0
        size, known = watched(os.fstat, file.fd).st_size, self.expected.size
        return file, min(size, known) if known is not None and self.expected.is_growing else size

    def _note_intact(self, found: Intact) -> None:
        start, first = found.position, found.first_offset
        if self.intact and self.intact[-1][0].stop == start:
            positions, offsets = self.intact.pop()
            start, first = positions.start, offsets.start
        self.intact.append((range(start, found.end), range(first, found.batch.last_offset + 1)))
        epoch = found.batch.partition_leader_epoch
        if epoch >= 0:
            if not self.epochs or self.epochs[-1].epoch != epoch:
                self.epochs.append(EpochEntry(epoch, found.first_offset))
            self.has_wrong_epochs |= self.expected.epoch_at(found.first_offset) not in (None, epoch)

    def _note_damage(self, offsets: range, reason: str) -> None:
        """Record the offsets as damaged.

        Bytes that can have held no offset count against a neighbour, so that a repair removes them.
        """
        last = max(offsets.stop - 1, self.base_offset)
        self.damage.append(Damage(self.base_offset, min(offsets.start, last), last, reason))

    def _compare(self, size: int, headers: int) -> None:
        """Compare the file's size and headers with what was written, and record a difference as damage.

        The intact batches may not be all, or not the right ones.
        """
        seal, offsets = self.expected.seal, self.expected.offsets
        written = self.expected.size if seal is None else seal.size
        following = self.intact[-1][1].stop if self.intact else offsets.start
        had = "more" if written == UNKNOWN else written
        reason = f"the file has {size} bytes, but had {had}" if size else FILE_IS_GONE
        is_short = written is not None and (written == UNKNOWN or size < written) and following < offsets.stop
        if is_short and not any(size in positions for positions in self.broken):
            self._note_damage(range(following, offsets.stop), reason)
            self.broken.append(range(size, MAX_FILE_SIZE))
        if self.damage:
            return
        if written in (None, UNKNOWN, size):
            if seal is None or seal.headers in (UNKNOWN, headers):
                return
            reason = "an offset or leader epoch has changed since the segment was closed"
        self._note_damage(offsets, reason)
        self.intact, self.broken, self.has_wrong_epochs = [], [range(MAX_FILE_SIZE)], False


def _used_part(index: Path) -> bytes:
    """Read an index file up to its preallocated zeros, which would take 20 MB of the page cache for each partition."""
    parts = []
    with open(index, "rb", buffering=0, opener=OPENER) as file:
        while part := file.read(_INDEX_READ_BYTES):
            parts.append(part)
            if not any(part):
                break
    return b"".join(parts)
