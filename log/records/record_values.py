"""The values of a batch without the other fields, for readers that need nothing else."""

from __future__ import annotations

from odradek.log.errors import InvalidRecordError
from odradek.log.records.batch import RecordBatch
from odradek.log.records.record import record_bytes
from odradek.log.records.varint import decode_varint


def record_values(batch: RecordBatch, null: bytes) -> list[bytes]:
    """Each value in order, with `null` for a null value.

    Raises as `iter_records`, but does not look into deltas and headers. The lengths of one and two
    bytes are decoded inline: a call for each would double the time.
    """
    data = record_bytes(batch) if batch.record_count or batch.payload else b""
    values: list[bytes] = []
    end = 0
    try:
        for _ in range(batch.record_count):
            if (byte := data[end]) < 0x80 and not byte & 1:
                at, end = end + 2, end + 1 + (byte >> 1)
            elif not byte & 1 and (high := data[end + 1]) < 0x80:
                at, end = end + 3, end - 62 + (byte >> 1) + (high << 6)
            else:
                length, at = decode_varint(data, end)
                at, end = at + 1, at + max(0, length)
            while data[at] >= 0x80:  # the timestamp delta
                at += 1
            at += 1
            while data[at] >= 0x80:  # the offset delta
                at += 1
            if data[at + 1] == 1:  # a null key
                at += 2
            else:
                length, at = decode_varint(data, at + 1)
                at += max(0, length)
            if (byte := data[at]) < 0x80 and not byte & 1:
                at, length = at + 1, byte >> 1
            elif not byte & 1 and (high := data[at + 1]) < 0x80:
                at, length = at + 2, (byte >> 1) - 64 + (high << 6)
            else:
                length, at = decode_varint(data, at)
            if length < 0:
                values.append(null)
            else:
                values.append(data[at : (at := at + length)])
            if at >= end:
                raise InvalidRecordError("a value does not fit its record")
    except IndexError:
        raise InvalidRecordError("the data ends inside a record") from None
    if end != len(data):
        raise InvalidRecordError(
            f"{batch.record_count} records take {end} of {len(data)} bytes in the batch; the sizes must match"
        )
    return values
