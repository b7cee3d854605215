"""Reads a transaction log of the Java server.

Layout: file header, entries, preallocated zeros. An entry is the Adler-32 of its payload (8 bytes), the payload's
length, the payload, and the byte "B". A restarted server begins a new file, so any file may end in a torn entry.
"""

from __future__ import annotations

import os
import re
import struct
import zlib
from collections.abc import Iterator
from pathlib import Path
from typing import BinaryIO, NamedTuple

from odradek.controller.zk.embedded.protocol.jute import Reader
from odradek.controller.zk.embedded.storage.frames import StoreError

# 64 times the default jute.maxbuffer. A greater length is reported as damage.
MAX_ENTRY_BYTES = 64 << 20
_MAGIC = b"ZKLG\0\0\0\2"
_HEADER_BYTES = 16
_PREFIX = struct.Struct(">QI")
_TRANSACTION_HEADER = struct.Struct(">q4xqqi")
_END = b"B"
_CHUNK_BYTES = 1 << 20


class Entry(NamedTuple):
    """One transaction. `kind` is a request type of `codes`, and determines the format of `body`."""

    session_id: int
    zxid: int
    wall_ms: int
    kind: int
    body: Reader


def read_log(path: Path, first_zxid: int) -> Iterator[Entry]:
    """Yield a log's complete entries. A torn last one was never acknowledged, and is left out.

    Raises StoreError for other damage, and OSError.
    """
    with path.open("rb") as file:
        end = _end_of_content(file)
        file.seek(0)
        if not _MAGIC.startswith(file.read(_HEADER_BYTES)[: len(_MAGIC)]):
            raise StoreError(f"{path} is damaged: it has no header of a version 2 transaction log")
        next_zxid = first_zxid
        while (position := file.tell()) + _PREFIX.size < end:
            checksum, length = _PREFIX.unpack(file.read(_PREFIX.size).ljust(_PREFIX.size, b"\0"))
            if not _TRANSACTION_HEADER.size <= length <= MAX_ENTRY_BYTES:
                raise StoreError(
                    f"{path} is damaged at byte {position}: a transaction of {length} bytes is outside the valid size "
                    "range"
                )
            data = file.read(min(length + 1, end - file.tell()))
            is_intact = data.endswith(_END) and zlib.adler32(data[:-1]) == checksum
            if len(data) <= length:
                if is_intact or _contains_entry(data, next_zxid + 1):
                    raise StoreError(f"{path} is damaged at byte {position}: wrong transaction length {length}")
                return
            if not is_intact:
                raise StoreError(f"{path} is damaged at byte {position}: wrong checksum")
            session_id, zxid, wall_ms, kind = _TRANSACTION_HEADER.unpack_from(data)
            next_zxid = zxid + 1
            yield Entry(session_id, zxid, wall_ms, kind, Reader(data[:-1], _TRANSACTION_HEADER.size))


def _end_of_content(file: BinaryIO) -> int:
    """The position after the last byte that is not zero."""
    for start in reversed(range(0, file.seek(0, os.SEEK_END), _CHUNK_BYTES)):
        file.seek(start)
        chunk = file.read(_CHUNK_BYTES)
        if chunk != bytes(len(chunk)):
            return start + len(chunk.rstrip(b"\0"))
    return 0


def _contains_entry(data: bytes, zxid: int) -> bool:
    """Whether the entry of `zxid` begins in `data`, which distinguishes a damaged length from a torn write."""
    # After the checksum's zero half: its other half, the length, the session id and the client's xid.
    start = _END + rb"\x00{4}.{20}" + re.escape((zxid % (1 << 64)).to_bytes(8, "big"))
    return re.search(start, data, re.DOTALL) is not None
