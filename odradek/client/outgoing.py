"""A record batch on its way to a broker."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Self

from odradek.log.records.batch import HEADER_SIZE, MAX_INT32, Buffer, RecordBatch, write_header
from odradek.log.records.compression.codecs import Codec, compress
from odradek.log.records.core import Writer
from odradek.log.records.record import batch_attributes, iter_records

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
        records = [(each.timestamp, each.key, each.value, each.headers) for each in iter_records(whole)]
        middle = len(records) // 2
        parts = Batch.of(records[:middle], self.codec), Batch.of(records[middle:], self.codec)
        for part, first in zip(parts, (0, middle), strict=True):
            sequence = whole.base_sequence if whole.base_sequence < 0 else (whole.base_sequence + first) & MAX_INT32
            part.stamp(whole.producer_id, whole.producer_epoch, sequence, transactional=whole.is_transactional)
        return parts


def packed(records: Buffer, codec: int) -> memoryview:
    """Encoded records as the `data` of a batch: compressed, and after room for the header."""
    return memoryview(bytearray(HEADER_SIZE) + (records if codec == Codec.NONE else compress(codec, records)))
