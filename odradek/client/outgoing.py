"""A record batch on its way to a broker."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Self

from odradek.log.records.batch import HEADER_SIZE, MAX_INT32, Buffer, RecordBatch, write_header
from odradek.log.records.compression.codecs import Codec, compress
from odradek.log.records.core import Reader, Writer
from odradek.log.records.record import batch_attributes, reader_of

NewRecord = tuple[int, Buffer | None, Buffer | None, Sequence[tuple[str, Buffer | None]]]
"""Timestamp, key, value and headers."""


@dataclass(slots=True)
class Batch:
    """A record batch whose header is written when its producer id and sequence are known."""

    data: memoryview
    count: int
    codec: int
    base_timestamp: int
    max_timestamp: int

    @classmethod
    def of(cls, records: Sequence[NewRecord], codec: int = Codec.NONE) -> Self:
        """A batch of one or more records."""
        base, writer = records[0][0], Writer()
        for index, (timestamp, key, value, headers) in enumerate(records):
            writer.put_record(timestamp - base, index, key, value, headers)
        return cls(packed(writer.view(), codec), len(records), codec, base, max(each[0] for each in records))

    def stamp(self, producer_id: int, producer_epoch: int, base_sequence: int, *, transactional: bool = False) -> None:
        """Write the header; may be repeated with another producer id."""
        write_header(
            self.data,
            0,
            base_offset=0,
            size=len(self.data),
            partition_leader_epoch=-1,
            attributes=batch_attributes(self.codec, transactional=transactional, control=False),
            last_offset_delta=self.count - 1,
            base_timestamp=self.base_timestamp,
            max_timestamp=self.max_timestamp,
            producer_id=producer_id,
            producer_epoch=producer_epoch,
            base_sequence=base_sequence,
            record_count=self.count,
        )

    def split(self) -> tuple[Batch, Batch]:
        """Two batches of half the records each, with this one's producer id and sequences (KIP-126).

        This one must be stamped and hold two records at least.
        """
        whole = RecordBatch(self.data)
        reader, middle = reader_of(whole), self.count // 2
        parts = self._next(reader, middle), self._next(reader, self.count - middle)
        for part, first in zip(parts, (0, middle), strict=True):
            sequence = whole.base_sequence if whole.base_sequence < 0 else (whole.base_sequence + first) & MAX_INT32
            part.stamp(whole.producer_id, whole.producer_epoch, sequence, transactional=whole.is_transactional)
        return parts

    def _next(self, reader: Reader, count: int) -> Batch:
        """A batch of the reader's next records. Their bytes are copied, so a header name need not be UTF-8."""
        writer = Writer()
        deltas: list[int] = []
        while len(deltas) < count and reader.next():
            deltas.append(reader.timestamp_delta)
            writer.copy_record(reader, deltas[-1] - deltas[0], len(deltas) - 1)
        times = self.base_timestamp + deltas[0], self.base_timestamp + max(deltas)
        return Batch(packed(writer.view(), self.codec), count, self.codec, *times)


def packed(records: Buffer, codec: int) -> memoryview:
    """Encoded records as the `data` of a batch: compressed, and after room for the header."""
    return memoryview(bytearray(HEADER_SIZE) + (records if codec == Codec.NONE else compress(codec, records)))
