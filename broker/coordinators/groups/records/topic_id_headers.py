"""The topic id of an offset whose value has no field for it, in a header of its record.

Kafka and earlier releases ignore the header, and compaction keeps it.
"""

from __future__ import annotations

from bisect import bisect_right
from typing import Final

from odradek.broker.coordinators.groups.group_offsets import OffsetAndMetadata
from odradek.broker.coordinators.groups.records.values import TOPIC_ID_VERSION, decode_offset_value
from odradek.log.records.batch import CODEC_MASK, HEADER_SIZE, RecordBatch
from odradek.log.records.compression.codecs import STORED_DECOMPRESSION_LIMIT
from odradek.log.records.core import Reader
from odradek.log.records.record import reader_of
from odradek.log.records.scan.bulk import Scan
from odradek.network.protocol.uuids import ZERO_UUID

_NAME: Final = "id"
_JOINED: Final = b"\xff\xfe"
"""In memory only, this and the id precede a value. No value has a negative version."""
_WITH_FIELD: Final = TOPIC_ID_VERSION.to_bytes(2, "big")


def headers_of(encoded: bytes, topic_id: bytes) -> tuple[tuple[str, bytes], ...]:
    """The headers of the record with this value."""
    return () if topic_id == ZERO_UUID or encoded.startswith(_WITH_FIELD) else ((_NAME, topic_id),)


def encoded_headers_of(encoded: bytes, topic_id: bytes) -> bytes:
    """`headers_of` as the end of a record: the count, and the name and the id behind their sizes, as zigzag varints."""
    return b"\0" if topic_id == ZERO_UUID or encoded.startswith(_WITH_FIELD) else b"\2\4id\x20" + topic_id


def decode_joined(value: bytes) -> OffsetAndMetadata:
    """`decode_offset_value` for a result of `RecentHeaders.joined`."""
    if not value.startswith(_JOINED):
        return decode_offset_value(value)
    return OffsetAndMetadata._make((*decode_offset_value(value[18:])[:-1], value[2:18]))


class _Batches:
    """Reads the records of the batches of one scan.

    Batches that are not compressed share a reader, since opening one costs more than a record.
    """

    def __init__(self, found: Scan) -> None:
        self._data, self._reader = found.data, Reader(found.data)
        self._columns = found.first_offsets, found.positions, found.starts, found.attributes

    def records_at(self, batch_offset: int) -> Reader:
        firsts, positions, starts, attributes = self._columns
        at = bisect_right(firsts, batch_offset) - 1
        if attributes[at] & CODEC_MASK:
            return reader_of(RecordBatch(self._data, positions[at]), STORED_DECOMPRESSION_LIMIT)
        self._reader.begin(positions[at] + HEADER_SIZE, positions[at + 1], starts[at + 1] - starts[at])
        return self._reader


class RecentHeaders:
    """Keeps the batches of some scans, which skip headers, so that only those of the last commits are read."""

    def __init__(self) -> None:
        self.scans = 0
        self._firsts: list[int] = []
        self._batches: list[_Batches] = []
        self._ids: dict[int, dict[bytes | None, bytes]] = {}

    def add(self, found: Scan) -> None:
        self.scans += 1
        if not found.is_legacy:
            self._firsts.append(found.first_offsets[0])
            self._batches.append(_Batches(found))

    def joined(self, batch_offset: int, key: bytes, value: bytes | None) -> bytes | None:
        """The value, with the id from its record's header if that is in these scans."""
        if value is None or value.startswith(_WITH_FIELD) or not (index := bisect_right(self._firsts, batch_offset)):
            return value
        if (ids := self._ids.get(batch_offset)) is None:
            ids, reader = {}, self._batches[index - 1].records_at(batch_offset)
            while reader.next():
                for name, content in reader.headers():
                    if name == _NAME and content is not None and len(content) == len(ZERO_UUID):
                        ids[reader.key()] = _JOINED + content
            if reader.count > 1:
                self._ids[batch_offset] = ids
        return ids.get(key, b"") + value
