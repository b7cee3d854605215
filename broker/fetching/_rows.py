"""A topic's partitions in a Fetch request, as the rows of equal size that the request has.

A row that was seen before is recognized by its bytes, so only new ones have to be decoded.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from struct import Struct
from typing import Final

from odradek.broker.fetching.fetch_session import PartitionKey, Wanted
from odradek.broker.replication.results import FetchPartitionData
from odradek.network.protocol.messages.fetch import FetchPartition

Rows = tuple[str | None, bytes, bytes]
"""The topic's name if it is known, its id, and its rows."""

ROW: Final = Struct(">iiqiqix")
"""Partition, leader epoch, offset, last fetched epoch, log start offset, maximum bytes, and no tagged fields."""
OLD_ROW: Final = Struct(">iiqqi")
"""Before version 12, a row lacks the last fetched epoch and the tagged fields."""
_ROW_VERSION: Final = 12
_ROWS, _OLD_ROWS = (Struct(f"{each.size}s").iter_unpack for each in (ROW, OLD_ROW))
_new: Final = tuple.__new__  # a third of the time of a named tuple's constructor


def encode(version: int, partitions: Iterable[FetchPartition]) -> bytes:
    rows = []
    for each in partitions:
        head = each.partition, each.current_leader_epoch, each.fetch_offset
        tail = each.log_start_offset, each.partition_max_bytes
        is_old = version < _ROW_VERSION
        rows.append(OLD_ROW.pack(*head, *tail) if is_old else ROW.pack(*head, each.last_fetched_epoch, *tail))
    return b"".join(rows)


def decode(version: int, topics: Iterable[Rows]) -> list[Wanted]:
    wanted = []
    for name, topic_id, rows in topics:
        if version < _ROW_VERSION:
            for number, epoch, offset, start, max_bytes in OLD_ROW.iter_unpack(rows):
                data = topic_id, offset, start, max_bytes, epoch, -1
                wanted.append((_new(PartitionKey, (name, topic_id, number)), _new(FetchPartitionData, data)))
        else:
            for number, epoch, offset, last_epoch, start, max_bytes in ROW.iter_unpack(rows):
                data = topic_id, offset, start, max_bytes, epoch, last_epoch
                wanted.append((_new(PartitionKey, (name, topic_id, number)), _new(FetchPartitionData, data)))
    return wanted


def split(version: int, rows: bytes) -> list[bytes]:
    return [row for (row,) in (_OLD_ROWS if version < _ROW_VERSION else _ROWS)(rows)]


def max_bytes_of(version: int, topics: Sequence[Rows]) -> bytes:
    """One partition's limit, undecoded. A consumer has the same for all."""
    rows = topics[0][2] if topics else b""
    return rows[-4:] if version < _ROW_VERSION else rows[-5:-1]
