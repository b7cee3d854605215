"""A topic's partitions in a Fetch request, as the rows of equal size that the request has.

A row that was seen before is recognized by its bytes, so only new ones have to be decoded.
"""

from __future__ import annotations

from collections.abc import Iterable
from itertools import chain
from struct import Struct
from typing import Final

from odradek.network.protocol.messages.fetch import FetchPartition

Rows = tuple[str | None, bytes, bytes]
"""The topic's name if it is known, its id, and its rows."""

ROW: Final = Struct(">iiqiqix")
"""Partition, leader epoch, offset, last fetched epoch, log start offset, maximum bytes, and no tagged fields."""
OLD_ROW: Final = Struct(">iiqqi")
"""Before version 12, a row lacks the last fetched epoch and the tagged fields."""
ROW_VERSION: Final = 12
_ROWS, _OLD_ROWS = (Struct(f"{each.size}s").iter_unpack for each in (ROW, OLD_ROW))


def encode(version: int, partitions: Iterable[FetchPartition]) -> bytes:
    rows = []
    for each in partitions:
        head = each.partition, each.current_leader_epoch, each.fetch_offset
        tail = each.log_start_offset, each.partition_max_bytes
        is_old = version < ROW_VERSION
        rows.append(OLD_ROW.pack(*head, *tail) if is_old else ROW.pack(*head, each.last_fetched_epoch, *tail))
    return b"".join(rows)


def unpack(rows: bytes, is_old: bool) -> Iterable[tuple[int, ...]]:
    """The fields of `ROW` for each."""
    return [(*row[:3], -1, *row[3:]) for row in OLD_ROW.iter_unpack(rows)] if is_old else ROW.iter_unpack(rows)


def split(rows: bytes, is_old: bool) -> list[bytes]:
    return list(chain.from_iterable((_OLD_ROWS if is_old else _ROWS)(rows)))
