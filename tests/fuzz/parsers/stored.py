"""What a log directory holds: record batches, legacy messages, producer snapshots and checkpoints."""

import gzip
import struct
import tempfile
import zlib

from odradek.log.files.checkpoint import OffsetCheckpoint
from odradek.log.producers.snapshot import decode_snapshot
from odradek.log.records.batch import RecordBatch
from odradek.log.records.checksum import crc32c
from odradek.log.records.core import Reader
from odradek.log.records.old_formats import iter_entries
from odradek.log.records.record import iter_keys, iter_records, record_bytes

NOW = 1_700_000_000_000


def int64(number):
    """Wrapped, as sums are in Java and in compiled loops."""
    return (number + 2**63) % 2**64 - 2**63


def _record(draw, index, delta, key, value, headers):
    body = b"\0" + draw.zigzag(delta) + draw.zigzag(index) + draw.zigzag_sized(key) + draw.zigzag_sized(value)
    body += draw.zigzag(len(headers)) + b"".join(draw.zigzag_sized(part) for header in headers for part in header)
    return draw.zigzag_sized(body)


def batch(draw, control=False):
    """Long batches of equal and of unequal records reach the two fast paths of the leader's validation."""
    count = draw.pick(0, 1, 1, 1, 2, 3, 5, draw.pick(20, 40, 300))
    rate = draw.rate
    draw.rate /= max(1, count // 3)
    keys = [bytes(4), b"\0\0\0\1"] if control else [draw.pick(None, draw.blob()) for _ in range(draw.pick(1, 1, 3))]
    values = [draw.pick(None, draw.blob(), draw.blob()) for _ in range(draw.pick(1, 5))]
    headers = draw.several(lambda: (draw.text(), draw.pick(None, draw.blob())), draw.pick(0, 2))
    step = draw.pick(0, 1, -1, 1000)
    records = [_record(draw, n, n * step, draw.choice(keys), draw.choice(values), headers) for n in range(count)]
    draw.rate = rate
    payload = draw.damaged(b"".join(records))
    attributes = 0x30 if control else draw.pick(0, 0, 0, 1, 8, 0x10)
    return batch_of(payload, draw.fixed(count, 4), attributes)


def batch_of(payload, count_field, attributes):
    """Offsets 1000 to 1300 of producer 7, with a correct size and checksum whatever the payload is."""
    body = struct.pack(">hiqqqhi", attributes, 300, NOW, NOW + 5, 7, 0, 0) + count_field
    body += gzip.compress(payload, mtime=0) if attributes & 1 else payload
    return struct.pack(">qiibI", 1000, len(body) + 9, 0, 2, crc32c(body)) + body


def _message(draw, magic, offset, attributes, value):
    body = bytes([magic, attributes]) + (draw.fixed(NOW, 8) if magic else b"")
    body += draw.sized(None if attributes & 7 else draw.pick(None, draw.blob())) + draw.sized(value)
    return offset.to_bytes(8) + draw.sized(zlib.crc32(body).to_bytes(4) + body)


def legacy(draw):
    magic = draw.pick(0, 1)
    append_time = draw.pick(0, 8 * magic)
    if draw.pick(True, False):
        return _message(draw, magic, 10, append_time, draw.pick(None, draw.blob()))
    inner = b"".join(_message(draw, magic, offset, 0, draw.blob()) for offset in range(draw.randint(1, 4)))
    return _message(draw, magic, 10, append_time | 1, gzip.compress(inner, mtime=0))


def read_records(data):
    found = []
    for entry in iter_entries(data, strict_magic=True):
        entry.ensure_valid()
        records = list(iter_records(entry))
        assert list(iter_keys(entry)) == [(each.offset, each.key, each.value is not None) for each in records]
        found += [(each.offset, int64(each.timestamp), each.key, each.value, each.headers) for each in records]
    return found


def validate(data):
    entry = RecordBatch(data)
    reader, deltas, in_sequence, null_keys = Reader(record_bytes(entry)), [], True, False
    reader.begin(0, reader.end, entry.record_count)
    while reader.next():
        deltas.append(reader.timestamp_delta)
        in_sequence &= reader.offset_delta == reader.index
        null_keys |= reader.key_size < 0
    return max(deltas, default=0), min(deltas, default=0), in_sequence, null_keys


def snapshot(draw):
    entries = draw.several(lambda: b"".join(draw.fixed(draw.randrange(99), size) for size in (8, 2, 4, 8, 4, 8, 4, 8)))
    body = draw.damaged(draw.fixed(len(entries), 4) + b"".join(entries))
    return draw.fixed(1, 2) + draw.fixed(crc32c(body), 4) + body


def read_snapshot(data):
    return [
        (e.producer_id, e.producer_epoch, e.last_sequence, e.last_data_offset, e.current_txn_first_offset)
        for e in decode_snapshot(data)
    ]


def checkpoint(draw):
    count = draw.randrange(4)
    tokens = ["0", "\n", str(draw.number(count)), "\n"]
    for partition in range(count):
        tokens += ["a.b", " ", str(draw.number(partition)), " ", str(draw.number(500)), "\n"]
    return draw.sentence(tokens, ["\r\n", "\t", " ", "-", "+", "_", "\0", "9" * 30])


def read_checkpoint(data):
    with tempfile.NamedTemporaryFile(buffering=0) as file:
        file.write(data)
        return {f"{topic}-{number}": offset for (topic, number), offset in OffsetCheckpoint(file.name).read().items()}
