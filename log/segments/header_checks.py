"""A walk over stored batches that checks the header fields outside their checksums, and on request the checksums."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, NamedTuple

from odradek.log.errors import CorruptRecordError
from odradek.log.files.file_range import OpenFile
from odradek.log.files.read_errors import read_at
from odradek.log.records.scan.stored import Chunk, Order
from odradek.platform.disk import path_of

_FIELDS_BYTES: Final = 27
"""Up to the last offset delta."""
_HEADERS_BYTES, _BATCHES_BYTES = 1 << 13, 1 << 20


class Walked(NamedTuple):
    position: int
    has_gap: bool
    """True if offsets are missing after the first batch."""
    whole_position: int
    """Where the batches end that lie wholly before `until`."""
    whole_offset: int


def check_batches(
    file: OpenFile,
    positions: range,
    offsets: range,
    stop: int,
    epoch_at: Callable[[int], int | None] | None,
    until: int,
    *,
    checksums: bool,
) -> Walked:
    """Check batch headers as `FileRecords.check_order` describes.

    With `checksums`, all bytes before `until` are read.
    """
    order = Order(positions.start, positions.stop, until, -1, offsets.start, offsets.stop, stop)
    needed = order.follow(Chunk(b""), 0, checksums, epoch_at)
    while needed:
        start = order.position
        ahead = min(_BATCHES_BYTES if checksums else _HEADERS_BYTES, until - start + _FIELDS_BYTES)
        data = read_at(file.fd, max(needed, ahead), start, needed)
        if needed > max(len(data), _FIELDS_BYTES):
            raise CorruptRecordError(f"{path_of(file.fd)} ends inside the batch at position {start}")
        chunk = Chunk(data.ljust(_FIELDS_BYTES, b"\0"))  # a message can be shorter
        needed = order.follow(chunk, 0, checksums, epoch_at)
        if checksums and (wrong := start + chunk.intact(order.whole_position - start)) < order.whole_position:
            raise CorruptRecordError(f"{path_of(file.fd)} has a wrong checksum at position {wrong}")
    if order.fault:
        raise CorruptRecordError(f"{path_of(file.fd)} {order.fault} at position {order.position}")
    return Walked(order.position, order.has_gap, order.whole_position, order.whole_offset)
