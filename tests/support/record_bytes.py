"""Seeded record bytes in every legal encoding, damaged ones, and an independent reader to judge them."""

from io import BytesIO

from odradek.log.errors import InvalidRecordError, LogError
from odradek.log.records.batch import ATTRIBUTES_OFFSET, HEADER
from odradek.log.records.budget import Budget
from odradek.log.records.checksum import crc32c
from odradek.log.records.compression.codecs import compress
from odradek.log.records.core import Writer

_EDGES = [0, 1, -1, 63, 64, -65, 8191, 8192, 2**31 - 1, -(2**31)]
_LONG_EDGES = [*_EDGES, 2**31, 2**34, 2**63 - 1, -(2**63)]


def encode_varlong(value):
    writer = Writer()
    writer.put_number(value)
    return writer.take()


def _varint(rng, odd, value, bits=32):
    """With probability `odd` the number is padded, and a last possible byte gets bits that readers drop."""
    zigzag = (value << 1 ^ value >> 63) & (1 << bits) - 1
    width, most = max(1, -(-zigzag.bit_length() // 7)), -(-bits // 7)
    if rng.random() < odd:
        width = rng.randint(width, most)
        if width == most:
            zigzag |= rng.getrandbits(7 * most - bits) << bits
    return bytes(zigzag >> 7 * at & 0x7F | (at < width - 1) << 7 for at in range(width))


def _field(rng, odd, size):
    if size is None:
        return _varint(rng, odd, rng.choice((-2, -(2**31))) if rng.random() < odd else -1)
    return _varint(rng, odd, size) + rng.randbytes(size)


def valid_records(rng):
    """A list of encoded records, of one shape or of many."""
    count = rng.choice((0, 1, 1, 2, 3, 5, 10, 30, 70, 150))
    odd = rng.choice((0, 0, 0.01, 0.3))
    keys, values = (rng.sample((None, 0, 1, 7, 63, 64, 200), rng.choice((1, 1, 3))) for _ in range(2))
    if count < 10 and rng.random() < 0.1:
        values = [8100, 8185, 8192]
    headers = rng.choice(((0,), (0,), (1,), (0, 1), (0, 2, 6)))
    records = []
    for index in range(count):
        body = rng.randbytes(1)
        body += _varint(rng, odd, rng.choice(_LONG_EDGES) if rng.random() < odd else index // 3, 64)
        body += _varint(rng, odd, rng.choice(_EDGES) if rng.random() < odd else index)
        body += _field(rng, odd, rng.choice(keys)) + _field(rng, odd, rng.choice(values))
        body += _varint(rng, odd, header_count := rng.choice(headers))
        for _ in range(header_count):
            body += _field(rng, odd, rng.choice(keys) or 0) + _field(rng, odd, rng.choice(values))
        records.append(_varint(rng, odd, len(body)) + body)
    return records


def damaged(rng, records):
    """(bytes, count) with one change, mostly among the lengths at either end of a record."""
    data, count = bytearray(b"".join(records)), len(records)
    border = sum(map(len, records[: rng.randint(0, count)]))
    at = max(0, min(len(data) - 1, border + rng.randint(-4, 9) if rng.random() < 0.8 else rng.randint(0, len(data))))
    match rng.randrange(7) if data else 0:
        case 0:
            count += rng.choice((-1, 1, 2**31))
        case 1:
            del data[at:]
        case 2:
            data[at:at] = rng.choice((b"\0", b"\x80", b"\xff" * 5))
        case 3:
            data[at] = rng.choice((0, 1, 2, 0x7F, 0x80, 0xFE, 0xFF))
        case _:
            data[at] ^= 1 << rng.randrange(8)
    return bytes(data), count


def _exactly(stream, size):
    content = stream.read(max(size, 0))
    if len(content) != size:
        raise InvalidRecordError("cut off")
    return content


def _read_number(stream, bits=32):
    groups = [_exactly(stream, 1)[0]]
    while groups[-1] > 127:
        groups += _exactly(stream, 1)
    if 7 * (len(groups) - 1) > bits:
        raise InvalidRecordError("too long")
    half, is_negative = divmod(sum(group % 128 * 128**place for place, group in enumerate(groups)) % 2**bits, 2)
    return -half - 1 if is_negative else half


def _read_field(stream):
    size = _read_number(stream)
    return None if size < 0 else _exactly(stream, size)


def read_independently(data, count):
    """(timestamp delta, offset delta, key, value, headers) of each record, with none of the product's code."""
    stream, found = BytesIO(data), []
    for _ in range(count):
        body = BytesIO(_exactly(stream, _read_number(stream)))
        _exactly(body, 1)
        fields = _read_number(body, 64), _read_number(body), _read_field(body), _read_field(body)
        header_count = _read_number(body)
        headers = [(_read_field(body), _read_field(body)) for _ in range(header_count)]
        if header_count < 0 or body.read() or any(name is None for name, _ in headers):
            raise InvalidRecordError("malformed")
        found.append((*fields, tuple((name.decode(errors="replace"), content) for name, content in headers)))
    if count < 0 or stream.read():
        raise InvalidRecordError("miscounted")
    return found


def read_with(core, data, count, start, end):
    """The same by one form of `log/records/core.py`."""
    reader, found = core.Reader(data), []
    reader.begin(start, end, count)
    while reader.next():
        found.append((reader.timestamp_delta, reader.offset_delta, reader.key(), reader.value(), reader.headers()))
    return found


def verdict(read, *arguments):
    """The records, or None if they are refused."""
    try:
        return read(*arguments)
    except InvalidRecordError:
        return None


def drawn_batch(rng, now_ms):
    """A batch that is mostly valid, and whose every field is sometimes unusual or wrong."""

    def mostly(usual, *others):
        return rng.choice(others) if rng.random() < 0.07 else usual

    records = valid_records(rng)[:30]
    data, count = damaged(rng, records) if rng.random() < 0.1 else (b"".join(records), len(records))
    count, codec = min(count, 2**31 - 1), mostly(rng.choice((0, 0, 1, 2, 3, 4)), 5, 6, 7)
    payload = bytes(compress(codec, data)) if 0 < codec < 5 else data
    at = rng.randrange(min(len(payload), 25) or 1)
    payload = mostly(payload, payload[:-1], payload[:at] + rng.randbytes(1) + payload[at + 1 :], payload + b"?")
    attributes = codec | mostly(0, 0x08) | mostly(0, 0x10) | mostly(0, 0x20) | mostly(0, 0x40, -0x8000)
    earliest = mostly(now_ms, *_LONG_EDGES)
    latest = mostly(min(earliest + max(count - 1, 0) // 3, 2**63 - 1), *_LONG_EDGES)
    producer = rng.choice(((-1, -1, -1), (7, 0, mostly(5, -1))))
    fields = attributes, mostly(count - 1, -1, 0), earliest, latest, *producer, count
    checked = HEADER.pack(0, 0, 0, 0, 0, *fields)[ATTRIBUTES_OFFSET:] + payload
    start = mostly(0, 5), len(checked) + mostly(9, 8, 10, -100), -1, mostly(2, 1, 3), crc32c(checked) ^ mostly(0, 1)
    batch = HEADER.pack(*start, *fields) + payload
    return mostly(batch, batch[: rng.randrange(len(batch))], batch, batch)


def reusing(core, produced):
    """`scan` as a Produce request has it: one reader takes all batches, and its room keeps earlier bytes."""
    reader = core.Reader(b"", 400)

    def scan(records, *arguments):
        reader.open(records)
        return produced.scan_opened(reader, *arguments)

    return scan


def scanned(scan, records, max_size, stop):
    """What a scan has found, or the type of its error."""
    try:
        found = scan(records, max_size, stop, Budget(0, batch_bytes=1 << 20, decompression_limit=1 << 20))
    except LogError as error:
        return type(error)
    assert found.data is records
    return [
        *(found.traits, found.last_offset_delta, found.max_timestamp, found.producer_id, found.producer_epoch),
        *(found.base_sequence, found.memory_bytes, found.min_timestamp, found.detail),
    ]
