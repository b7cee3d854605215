"""`.snapshot` files: the producer state just before the offset that names them.

Version (2), CRC-32C of everything behind it (4), entry count (4), then 46 bytes an entry, of which only the newest
batch is kept.
"""

from __future__ import annotations

import os
import struct
from collections.abc import Iterable, Iterator
from itertools import islice

from odradek.log.errors import CorruptSnapshotError
from odradek.log.files.handles import file_names, pwrite_fully, write_fully
from odradek.log.files.names import offset_in
from odradek.log.files.read_errors import read_file
from odradek.log.files.spare_descriptors import opened_with_spare
from odradek.log.producers.entry import SNAPSHOT_ENTRY, ProducerStateEntry
from odradek.log.records.checksum import crc32c
from odradek.platform.disk import full_sync

SNAPSHOT_SUFFIX = ".snapshot"
VERSION = 1

_HEAD = struct.Struct(">hIi")
_CRC_END = 6
_PART_ENTRIES = 4096


def snapshot_name(offset: int) -> str:
    """The file name of the snapshot at `offset`."""
    return f"{offset:020d}{SNAPSHOT_SUFFIX}"


def snapshot_offset(name: str) -> int | None:
    """The offset in a file name, or None when it is not the name of a snapshot."""
    stem = name.removesuffix(SNAPSHOT_SUFFIX)
    return offset_in(stem) if stem != name else None


def encode_snapshot(entries: Iterable[ProducerStateEntry]) -> bytes:
    """The content of a snapshot file."""
    encoded = [entry.encode() for entry in entries]
    body = b"".join(encoded)
    return _HEAD.pack(VERSION, crc32c(body, crc32c(len(encoded).to_bytes(4))), len(encoded)) + body


def decode_snapshot(data: bytes) -> list[ProducerStateEntry]:
    """The entries. Raises CorruptSnapshotError on another version, a wrong checksum or a wrong length."""
    if len(data) < _HEAD.size:
        raise CorruptSnapshotError(f"the producer snapshot is too short ({len(data)} bytes)")
    version, crc, count = _HEAD.unpack_from(data)
    if version != VERSION:
        raise CorruptSnapshotError(f"producer snapshot version {version} is not supported, only {VERSION}")
    if crc32c(data[_CRC_END:]) != crc:
        raise CorruptSnapshotError("the producer snapshot's checksum is wrong")
    if count < 0 or len(data) != _HEAD.size + count * SNAPSHOT_ENTRY.size:
        raise CorruptSnapshotError(
            f"the producer snapshot's entry count {count} does not match its size of {len(data)} bytes"
        )
    entries = []
    for fields in SNAPSHOT_ENTRY.iter_unpack(data[_HEAD.size :]):
        producer_id, epoch, sequence, offset, delta, timestamp, coordinator_epoch, txn_first = fields
        entry = ProducerStateEntry(
            producer_id, epoch, coordinator_epoch, timestamp, txn_first if txn_first >= 0 else None
        )
        if offset >= 0:
            entry.add(sequence, offset, delta, timestamp)
            entry.is_cut = True
        entries.append(entry)
    return entries


def write_snapshot(path: str | os.PathLike[str], entries: Iterable[ProducerStateEntry], *, sync: bool) -> None:
    """Writes a snapshot file. Raises OSError.

    The file is written in place, as Kafka does: one that a crash has cut off fails its checksum and is ignored.
    """
    encoded = [entry.encode() for entry in entries]
    write_encoded(path, len(encoded), iter(encoded), sync=sync)


def write_encoded(path: str | os.PathLike[str], count: int, encoded: Iterator[bytes], *, sync: bool) -> None:
    """Write a snapshot file from entries that are encoded already.

    It is written in parts, since new memory for all would take longer than the writes. The first part has the checksum,
    and is written last.
    """
    first = b"".join(islice(encoded, _PART_ENTRIES))
    crc, position = crc32c(first, crc32c(count.to_bytes(4))), _HEAD.size + len(first)
    with opened_with_spare(path, os.O_WRONLY | os.O_CREAT | os.O_TRUNC) as fd:
        while part := b"".join(islice(encoded, _PART_ENTRIES)):
            pwrite_fully(fd, part, position)
            crc, position = crc32c(part, crc), position + len(part)
        write_fully(fd, _HEAD.pack(VERSION, crc, count) + first)
        if sync:
            full_sync(fd)


def read_snapshot(path: str | os.PathLike[str]) -> list[ProducerStateEntry]:
    """The entries of a file. Raises CorruptSnapshotError and OSError."""
    return decode_snapshot(read_file(path) or b"")


def list_snapshots(directory: str | os.PathLike[str]) -> list[int]:
    """The offsets of the snapshots in a partition directory, ascending."""
    found = map(snapshot_offset, file_names(directory))
    return sorted(offset for offset in found if offset is not None)
