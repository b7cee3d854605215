"""The `.txnindex` of a segment: the transactions that were aborted with a marker in it.

An entry has 34 bytes: version (2), producer id (8), first offset (8), last offset, which is the marker's (8), and the
last stable offset when the marker was written (8). Last offsets rise strictly. The file appears with the first entry.

The format has no checksum. The file's checksums are therefore kept in memory, and a read of changed bytes raises
`CorruptIndexError`.
"""

from __future__ import annotations

import os
import struct
import zlib
from bisect import bisect_left
from collections.abc import Iterable, Iterator
from typing import ClassVar, NamedTuple

from odradek.log.errors import CorruptIndexError, InconsistentMetadataError
from odradek.log.files.file_range import OpenFile
from odradek.log.files.handles import MovableFile, unlink_if_exists
from odradek.log.files.open_file_bound import OpenFileBound, open_within
from odradek.log.files.read_errors import read_at
from odradek.platform.disk import full_sync, watched
from odradek.platform.files import fs
from odradek.platform.traced_lock import TracedLock

ENTRY = struct.Struct(">hqqqq")
ENTRY_SIZE = ENTRY.size
VERSION = 0
_BLOCK_BYTES = 128 * ENTRY_SIZE


class AbortedTxn(NamedTuple):
    """An aborted transaction; `last_offset` is the offset of its ABORT marker."""

    producer_id: int
    first_offset: int
    last_offset: int
    last_stable_offset: int


class TransactionIndex(MovableFile):
    """The index of one segment, open only during a call. Appends and truncation happen under the log's lock; reads from
    any thread. Raises OSError from file operations."""

    __slots__ = ("_bound", "_dirty", "_is_ordered", "_last_offset", "_size", "_sums", "base_offset")

    revision: ClassVar[object] = object()
    """Replaced after `may_have_entries` of any index has changed. Lock-free: one assignment."""

    def __init__(
        self,
        path: str | os.PathLike[str],
        base_offset: int,
        *,
        bound: OpenFileBound | None = None,
        lock: TracedLock | None = None,
    ) -> None:
        self.path = os.fspath(path)
        self.base_offset = base_offset
        self._bound = bound
        self._lock = lock or TracedLock()
        self._dirty: object = False  # as in `IndexFile`
        self._size = 0
        self._sums: list[int] | None = None  # the CRC-32 of the file up to the end of each block; see `_load`
        self._last_offset: int | None = None
        self._is_ordered = True  # a search in a damaged file could miss an abort

    def append(self, txn: AbortedTxn) -> None:
        """Adds an entry. Raises ValueError when its last offset does not increase."""
        self.extend((txn,))

    def extend(self, txns: Iterable[AbortedTxn]) -> None:
        """`append` for many entries, with one write. After an error none is added."""
        with self._lock:
            sums, last, data = self._load(), self._last_offset, bytearray()
            for txn in txns:
                if last is not None and txn.last_offset <= last:
                    raise ValueError(
                        f"{self.path}: last offset {txn.last_offset} does not follow {last}, the last offset of the "
                        "previous aborted transaction"
                    )
                last = txn.last_offset
                data += ENTRY.pack(VERSION, *txn)
            file = self._open(os.O_RDWR | os.O_CREAT)
            self._dirty = True
            # A partial entry, left by a crash, is overwritten.
            end = self._size
            written = watched(fs.pwrite, file.fd, bytes(data), end)
            if written < len(data):
                watched(fs.ftruncate, file.fd, end)
                raise OSError(f"{self.path}: only {written} of {len(data)} bytes could be written")
            self._last_offset = last
            self._size += len(data)
            for start in range(-(end % _BLOCK_BYTES), len(data), _BLOCK_BYTES):  # the first block may have begun
                before = sums.pop() if start < 0 else _last(sums)
                sums.append(zlib.crc32(data[max(0, start) : start + _BLOCK_BYTES], before))
            if not end:
                TransactionIndex.revision = object()

    @property
    def may_have_entries(self) -> bool:
        """Whether the index has entries, or has not been read yet. This reads no file. Lock-free: see `revision`."""
        return self._sums is None or self._size > 0

    @property
    def checksum(self) -> int:
        """The CRC-32 of the entries, as they were first read or written."""
        with self._lock:
            return _last(self._load())

    @property
    def is_unchanged(self) -> bool:
        """Whether the file still has these entries."""
        with self._lock:
            try:
                return all(True for _ in self._blocks(0))
            except (CorruptIndexError, FileNotFoundError):
                return False

    def entries(self) -> list[AbortedTxn]:
        """All entries; a trailing partial one is ignored. Raises CorruptIndexError on a version of the future."""
        with self._lock:
            return [txn for _, txn in self._iterate()]

    def __iter__(self) -> Iterator[AbortedTxn]:
        return iter(self.entries())

    def collect(self, fetch_offset: int, upper_bound: int) -> tuple[list[AbortedTxn], bool]:
        """The transactions that overlap [fetch_offset, upper_bound), and whether later segments cannot have more."""
        found = []
        with self._lock:
            for _, txn in self._iterate(fetch_offset if fetch_offset < upper_bound else None):
                if txn.last_offset >= fetch_offset and txn.first_offset < upper_bound:
                    found.append(txn)
                if ends_search(txn, upper_bound):
                    return found, True
        return found, False

    def truncate_to(self, offset: int) -> None:
        """Cuts at the first entry whose last offset is >= `offset`."""
        with self._lock:
            for position, txn in self._iterate(offset):
                if txn.last_offset >= offset:
                    self._cut(position)
                    return

    def reset(self) -> None:
        """Drops all entries; the file stays if it is there."""
        with self._lock:
            if watched(os.path.exists, self.path):
                self._cut(0)
            self.reopen()

    def check(self) -> None:
        """Raises CorruptIndexError when an entry lies before the segment (the segment is then recovered) and
        InconsistentMetadataError when an entry has a version of the future (loading the log then fails)."""
        with self._lock:
            try:
                for _, txn in self._iterate():
                    if txn.last_offset < self.base_offset:
                        raise CorruptIndexError(
                            f"{self.path}: last offset {txn.last_offset} is below the base offset {self.base_offset}"
                        )
            except _FutureVersion as error:
                raise InconsistentMetadataError(str(error)) from None

    def flush(self) -> None:
        """Makes the entries durable. The fsync runs without the lock that readers and appends need."""
        with self._lock:
            if not self._dirty:
                return
            file = self._open(os.O_RDWR)
            token = self._dirty = object()
        full_sync(file.fd)
        with self._lock:
            if self._dirty is token:
                self._dirty = False

    def reopen(self) -> None:
        """Forget what was read of the file, which has been replaced or cut."""
        with self._lock:
            self._sums = None
            TransactionIndex.revision = object()

    def delete(self) -> None:
        """Removes the file, if there is one."""
        with self._lock:
            self._sums, self._dirty = None, False
            unlink_if_exists(self.path)

    def _iterate(self, offset: int | None = None) -> Iterator[tuple[int, AbortedTxn]]:
        """Positions and entries, read as they are used. Those that end before `offset` may be skipped."""
        self._load()
        first = 0
        if offset is not None and self._is_ordered and self._size > _BLOCK_BYTES:
            file, positions = self._open(os.O_RDONLY), range(0, self._size, ENTRY_SIZE)
            # From the entry before: if a changed one has misled the search, it is that.
            first = max(0, bisect_left(positions, offset, key=lambda at: _last_offset_at(file, at)) - 1) * ENTRY_SIZE
        for start, data in self._blocks(first // _BLOCK_BYTES):
            for at in range(max(0, first - start), len(data), ENTRY_SIZE):
                yield start + at, self._parse(data, at, start + at)

    def _blocks(self, first: int) -> Iterator[tuple[int, bytes]]:
        sums = self._load()
        if not sums:
            return
        file = self._open(os.O_RDONLY)
        for number in range(first, len(sums)):
            start = number * _BLOCK_BYTES
            data = read_at(file.fd, min(_BLOCK_BYTES, self._size - start), start)
            if zlib.crc32(data, sums[number - 1] if number else 0) != sums[number]:
                raise CorruptIndexError(f"{self.path} has changed at or after byte {start}")
            yield start, data

    def _load(self) -> list[int]:
        """Read the file once. From then on, a reader that finds none fails, and does not hear that nothing aborted."""
        if self._sums is None:
            sums: list[int] = []
            size, last, is_ordered = 0, None, True
            if watched(os.path.exists, self.path):
                file = self._open(os.O_RDONLY)
                size = watched(os.fstat, file.fd).st_size // ENTRY_SIZE * ENTRY_SIZE
                for start in range(0, size, _BLOCK_BYTES):
                    data = read_at(file.fd, min(_BLOCK_BYTES, size - start), start)
                    sums.append(zlib.crc32(data, _last(sums)))
                    for version, _, _, offset, _ in ENTRY.iter_unpack(data):
                        is_ordered &= version >> 8 == VERSION and (last is None or last < offset)
                        last = offset
            self._size, self._last_offset, self._is_ordered, self._sums = size, last, is_ordered, sums
            TransactionIndex.revision = object()
        return self._sums

    def _parse(self, data: bytes, at: int, position: int) -> AbortedTxn:
        # Kafka's reader looks at the first byte of the version only.
        if data[at] > VERSION:
            raise _FutureVersion(f"{self.path}: entry at byte {position} has unsupported version {data[at]}")
        return AbortedTxn(*ENTRY.unpack_from(data, at)[1:])

    def _open(self, flags: int) -> OpenFile:
        return OpenFile(open_within(self._bound, self, self.path, flags))

    def _cut(self, size: int) -> None:
        self._dirty = True
        watched(fs.truncate, self.path, size)
        self.reopen()


def ends_search(txn: AbortedTxn, end: int) -> bool:
    """Whether every transaction with a later marker begins at or after `end`.

    Followers of Kafka and of earlier releases may have stored a last stable offset beyond the marker. Transactions can
    begin between the two, so it counts only up to the marker.
    """
    return txn.last_stable_offset >= end and txn.last_offset + 1 >= end


def _last(sums: list[int]) -> int:
    return sums[-1] if sums else 0


def _last_offset_at(file: OpenFile, position: int) -> int:
    offset: int = ENTRY.unpack(read_at(file.fd, ENTRY_SIZE, position).ljust(ENTRY_SIZE, b"\0"))[3]
    return offset


class _FutureVersion(CorruptIndexError):
    pass
