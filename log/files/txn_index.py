"""The `.txnindex` of a segment: the transactions that were aborted with a marker in it.

An entry has 34 bytes: version (2), producer id (8), first offset (8), last offset, which is the marker's (8), and the
last stable offset when the marker was written (8). Last offsets rise strictly. The file appears with the first entry.
"""

from __future__ import annotations

import os
import struct
from bisect import bisect_left
from collections.abc import Iterator
from threading import RLock
from typing import NamedTuple

from odradek.log.errors import CorruptIndexError, InconsistentMetadataError
from odradek.log.files.file_range import OpenFile
from odradek.log.files.handles import MovableFile, unlink_if_exists
from odradek.log.files.open_file_bound import OpenFileBound, open_within
from odradek.timer._disk import full_sync, watched

ENTRY = struct.Struct(">hqqqq")
ENTRY_SIZE = ENTRY.size
VERSION = 0
_READ_BYTES = 1024 * ENTRY_SIZE


class AbortedTxn(NamedTuple):
    """An aborted transaction; `last_offset` is the offset of its ABORT marker."""

    producer_id: int
    first_offset: int
    last_offset: int
    last_stable_offset: int


class TransactionIndex(MovableFile):
    """The index of one segment, open only during a call. Appends and truncation happen under the log's lock; reads from
    any thread. Raises OSError from file operations."""

    __slots__ = ("_bound", "_dirty", "_is_ordered", "_last_offset", "_loaded", "_seen", "base_offset")

    def __init__(
        self,
        path: str | os.PathLike[str],
        base_offset: int,
        *,
        bound: OpenFileBound | None = None,
        lock: RLock | None = None,
    ) -> None:
        self.path = os.fspath(path)
        self.base_offset = base_offset
        self._bound = bound
        self._lock = lock or RLock()
        self._dirty: object = False  # as in `IndexFile`
        self._seen = False  # whether the file is known to exist
        self._last_offset: int | None = None
        self._loaded = False
        self._is_ordered: bool | None = None  # see `_can_search`

    def append(self, txn: AbortedTxn) -> None:
        """Adds an entry. Raises ValueError when its last offset does not increase."""
        with self._lock:
            last = self._read_last()
            if last is not None and txn.last_offset <= last:
                raise ValueError(
                    f"{self.path}: last offset {txn.last_offset} does not follow {last}, the last offset of the "
                    "previous aborted transaction"
                )
            file = self._open(os.O_RDWR | os.O_CREAT)
            self._seen = self._dirty = True
            # A partial entry, left by a crash, is overwritten.
            end = watched(os.fstat, file.fd).st_size // ENTRY_SIZE * ENTRY_SIZE
            data = ENTRY.pack(VERSION, *txn)
            written = watched(os.pwrite, file.fd, data, end)
            if written < ENTRY_SIZE:
                watched(os.ftruncate, file.fd, end)
                raise OSError(f"{self.path}: only {written} of {ENTRY_SIZE} bytes could be written")
            self._last_offset = txn.last_offset
            if last is None:
                self._is_ordered = True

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
                if _ends_search(txn, upper_bound):
                    return found, True
        return found, False

    def truncate_to(self, offset: int) -> None:
        """Cuts at the first entry whose last offset is >= `offset`."""
        with self._lock:
            for position, txn in self._iterate(offset):
                if txn.last_offset >= offset:
                    self._cut(position)
                    self._last_offset = None
                    self._loaded = False
                    return

    def reset(self) -> None:
        """Drops all entries; the file stays if it is there."""
        with self._lock:
            if self._exists():
                self._cut(0)
            self._last_offset = None
            self._loaded = True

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
            self._can_search()  # now, so that the first fetch does not read the whole file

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
        """The file has been replaced."""
        with self._lock:
            self._seen = self._loaded = False
            self._last_offset = self._is_ordered = None

    def delete(self) -> None:
        """Removes the file, if there is one."""
        with self._lock:
            self._seen = self._dirty = False
            self._last_offset = None
            unlink_if_exists(self.path)

    def _iterate(self, offset: int | None = None) -> Iterator[tuple[int, AbortedTxn]]:
        """Positions and entries, read as they are used. Those that end before `offset` may be skipped."""
        if not self._exists():
            return
        file = self._open(os.O_RDONLY)
        positions = _positions(file)
        first = 0
        if offset is not None and self._can_search():
            first = bisect_left(positions, offset, key=lambda at: self._entry_at(file, at).last_offset) * ENTRY_SIZE
        for start in range(first, positions.stop, _READ_BYTES):
            data = watched(os.pread, file.fd, _READ_BYTES, start)
            for at in range(0, len(data) - ENTRY_SIZE + 1, ENTRY_SIZE):
                yield start + at, self._parse(data, at, start + at)

    def _can_search(self) -> bool:
        """Whether the entries are in order, which is checked once. A search in a damaged file could miss an abort."""
        if self._is_ordered is None:
            try:
                self._is_ordered = _are_ordered(txn for _, txn in self._iterate())
            except _FutureVersion:
                self._is_ordered = False
        return self._is_ordered

    def _entry_at(self, file: OpenFile, position: int) -> AbortedTxn:
        return self._parse(watched(os.pread, file.fd, ENTRY_SIZE, position), 0, position)

    def _parse(self, data: bytes, at: int, position: int) -> AbortedTxn:
        # Kafka's reader looks at the first byte of the version only.
        if data[at] > VERSION:
            raise _FutureVersion(f"{self.path}: entry at byte {position} has unsupported version {data[at]}")
        return AbortedTxn(*ENTRY.unpack_from(data, at)[1:])

    def _read_last(self) -> int | None:
        if not self._loaded:
            if self._exists():
                file = self._open(os.O_RDONLY)
                if positions := _positions(file):
                    self._last_offset = self._entry_at(file, positions[-1]).last_offset
            self._loaded = True
        return self._last_offset

    def _exists(self) -> bool:
        # Remembered: while its directory is being renamed a reader must fail, not hear that nothing was aborted.
        self._seen = self._seen or watched(os.path.exists, self.path)
        return self._seen

    def _open(self, flags: int) -> OpenFile:
        return OpenFile(open_within(self._bound, self, self.path, flags))

    def _cut(self, size: int) -> None:
        self._dirty = True
        watched(os.truncate, self.path, size)


def _ends_search(txn: AbortedTxn, end: int) -> bool:
    """Whether every transaction with a later marker begins at or after `end`.

    Followers of Kafka and of earlier releases may have stored a last stable offset beyond the marker. Transactions can
    begin between the two, so it counts only up to the marker.
    """
    return txn.last_stable_offset >= end and txn.last_offset + 1 >= end


def _are_ordered(entries: Iterator[AbortedTxn]) -> bool:
    previous = -1
    for txn in entries:
        if txn.last_offset <= previous:
            return False
        previous = txn.last_offset
    return True


def _positions(file: OpenFile) -> range:
    """The positions of the whole entries."""
    return range(0, watched(os.fstat, file.fd).st_size // ENTRY_SIZE * ENTRY_SIZE, ENTRY_SIZE)


class _FutureVersion(CorruptIndexError):
    pass
