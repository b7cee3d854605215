"""The journal's file: two copies of a head, and two halves of entries. Everything begins at a block.

| Part | Fields |
|---|---|
| Head | CRC-32C, magic, journal id, file size, first live sequence number, whether it is closed |
| Entry | CRC-32C, journal id, sequence number, size, pieces |
| Piece | Log id, term, base offset, the log's name with its size, end offset, position, anchor, size, batches |

Reused space holds old entries with valid checksums, so only those from the head's sequence number on are *live*. The id
is random, so no record's value can pass for an entry.
"""

from __future__ import annotations

import os
from collections.abc import Iterator, Sequence
from struct import Struct
from typing import Final, NamedTuple

from odradek.log.files.read_errors import pread_around
from odradek.log.files.spare_descriptors import opened_with_spare
from odradek.log.records.checksum import crc32c
from odradek.platform.disk import watched

JOURNAL_FILE: Final = ".odradek_journal"
BLOCK: Final = 4096
"""No write shares a block with an earlier one, which a loss of power could otherwise tear."""
HEADS_BYTES: Final = 2 * BLOCK
ANCHOR_BYTES: Final = 256

_CHUNK_BYTES: Final = 256 * BLOCK
_MAGIC: Final = b"odradek1"
_CRC, _HEAD, _ENTRY = Struct(">I"), Struct(">8sQQQ?"), Struct(">QQI")
_SOURCE, _PLACE = Struct(">QIqH"), Struct(">qIII")
_ENTRY_HEADER: Final = _CRC.size + _ENTRY.size

pack_place: Final = _PLACE.pack
"""Takes a piece's end offset, position, anchor and size."""


class Head(NamedTuple):
    journal_id: int
    size: int
    first_sequence: int
    is_closed: bool = False
    """After a clean stop, the file has no entries, live or old."""


class Piece(NamedTuple):
    """Consecutive batches of one segment."""

    name: str
    """That of the log's directory."""
    log_id: int
    term: int
    base_offset: int
    end_offset: int
    position: int
    anchor: int
    """The CRC-32C of the `ANCHOR_BYTES` before `position`, or of as many as the segment has."""
    data: bytes


class Content(NamedTuple):
    """What a journal holds. Without a `head`, nothing of it can be read."""

    head: Head | None
    pieces: list[Piece]
    """Those of the live entries, in the order in which they were written."""
    next_sequence: int
    is_damaged: bool
    """Whether entries are missing, or unreadable blocks may hide some. A torn last entry is no damage."""
    places: Sequence[range] = ()
    """The blocks of the live entries, as ascending positions in the file."""


def with_checksum(data: bytes) -> bytes:
    return _CRC.pack(crc32c(data)) + data


def checked_fields(data: bytes, fields: Struct) -> bytes | None:
    """Return what `with_checksum` was given, or None if `data` does not begin with that."""
    content = data[_CRC.size : _CRC.size + fields.size]
    return content if len(content) == fields.size and data.startswith(with_checksum(content)) else None


def pack_heads(head: Head) -> bytes:
    return 2 * with_checksum(_HEAD.pack(_MAGIC, *head)).ljust(BLOCK, b"\0")


def pack_source(name: str, log_id: int, term: int, base_offset: int) -> bytes:
    """Encode the part of a piece that stays the same during a term."""
    encoded = os.fsencode(name)
    return _SOURCE.pack(log_id, term, base_offset, len(encoded)) + encoded


def pack_entry(journal_id: int, sequence: int, pieces: bytes) -> bytes:
    """Encode an entry. Each of its `pieces` is a source, a place and the batches."""
    header = _ENTRY.pack(journal_id, sequence, len(pieces))
    padding = bytes(-(_ENTRY_HEADER + len(pieces)) % BLOCK)
    return b"".join((_CRC.pack(crc32c(pieces, crc32c(header))), header, pieces, padding))


def read_journal(log_dir: str, name: str = JOURNAL_FILE) -> Content | None:
    """Read a directory's journal; None if it has none. Raises `OSError`."""
    path = os.path.join(log_dir, name)
    if not watched(os.path.exists, path):
        return None
    with opened_with_spare(path, os.O_RDONLY) as fd:
        size = watched(os.fstat, fd).st_size
        head = _read_head(fd) if size >= HEADS_BYTES else None
        if head is None:
            return Content(None, [], 0, is_damaged=True)
        entries, places, is_readable = ({}, [], True) if head.is_closed else _live_entries(fd, head, size)
    end = max(entries, default=head.first_sequence - 1) + 1
    is_damaged = len(entries) < end - head.first_sequence or size != head.size or not is_readable
    pieces = [piece for sequence in sorted(entries) for piece in _pieces(entries.pop(sequence))]
    return Content(head, pieces, end, is_damaged, places)


def _read_head(fd: int) -> Head | None:
    copies = (checked_fields(pread_around(fd, BLOCK, position)[0], _HEAD) for position in (0, BLOCK))
    heads = [Head(*fields) for magic, *fields in map(_HEAD.unpack, filter(None, copies)) if magic == _MAGIC]
    return max(heads, key=lambda head: head.first_sequence, default=None)


def _live_entries(fd: int, head: Head, file_size: int) -> tuple[dict[int, bytes], list[range], bool]:
    """Return the intact live entries' pieces by sequence number, their places, and whether every block was readable.

    Every block is tried, to get past damage.
    """
    entries, places, is_readable = {}, [], True
    for chunk_start in range(HEADS_BYTES, file_size, _CHUNK_BYTES):
        chunk, unreadable = pread_around(fd, min(_CHUNK_BYTES, file_size - chunk_start), chunk_start)
        is_readable &= not unreadable
        for at in range(0, len(chunk) - _ENTRY_HEADER + 1, BLOCK):
            journal_id, sequence, size = _ENTRY.unpack_from(chunk, at + _CRC.size)
            start = chunk_start + at + _ENTRY_HEADER
            if journal_id == head.journal_id and sequence >= head.first_sequence and start + size <= file_size:
                pieces, _ = pread_around(fd, size, start)
                if _CRC.unpack_from(chunk, at)[0] == crc32c(pieces, crc32c(chunk[at + _CRC.size : at + _ENTRY_HEADER])):
                    entries[sequence] = pieces
                    places.append(range(chunk_start + at, start + size + -(start + size) % BLOCK))
    return entries, places, is_readable


def _pieces(entry: bytes) -> Iterator[Piece]:
    at = 0
    while at < len(entry):
        log_id, term, base_offset, name_size = _SOURCE.unpack_from(entry, at)
        place = at + _SOURCE.size + name_size
        end_offset, position, anchor, size = _PLACE.unpack_from(entry, place)
        name, at = os.fsdecode(entry[at + _SOURCE.size : place]), place + _PLACE.size + size
        yield Piece(name, log_id, term, base_offset, end_offset, position, anchor, entry[at - size : at])
