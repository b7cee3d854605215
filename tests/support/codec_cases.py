"""Seeded binary data for the codecs, and implementations from libraries that the product does not compress with."""

from __future__ import annotations

import io
import random
import struct

import pyarrow as pa
import zstandard

from odradek.log.records.checksum import crc32c
from odradek.log.records.compression.codecs import Codec
from odradek.log.records.record import iter_records
from tests import sized
from tests.support.batches import iter_batches

LEVELS = {
    Codec.GZIP: [-1, *range(1, 10)],
    Codec.SNAPPY: [None],
    Codec.LZ4: list(range(1, 18)),
    # The negative levels differ only in an acceleration factor, so they are sampled.
    Codec.ZSTD: [-131072, -1000, -7, -1, *range(23)],
}
CODECS = list(LEVELS)
CODEC_LEVELS = [(codec, level) for codec, levels in LEVELS.items() for level in sized.points(levels)]
# A common I/O buffer, then the blocks of snappy, lz4 and zstd.
BOUNDARIES = (8192, 32768, 65536, 131072)
# Alone in a batch, its second lz4 block starts with four bytes that also read as a plausible size prefix.
SIZE_PREFIX_LOOKALIKE = b"a" * 65526 + b"\0\0\0\x10" + bytes(12)

_XERIAL_HEADER = b"\x82SNAPPY\0" + struct.pack(">ii", 1, 1)
_MAGICS = (_XERIAL_HEADER, b"\x1f\x8b", b"\x04\x22\x4d\x18", b"\x28\xb5\x2f\xfd")
_BATCH_HEADER = 61


def binary(draw, size):
    """A mix of noise, runs, repeats, small integers and the codecs' magic numbers."""
    data = bytearray()
    while len(data) < size:
        length = draw.choice((1, 4, 13, 300, 3000))
        start = draw.randrange(len(data) + 1)
        data += draw.choice(
            (
                draw.randbytes(length),
                bytes(length),
                data[start : start + length],
                length.to_bytes(4, draw.choice(("big", "little"))),
                draw.choice(_MAGICS),
            )
        )
    return bytes(data[:size])


def payloads(seed):
    """Data that ends just before, at and just after each block boundary."""
    draw = random.Random(str(seed))
    found = [b"\0", SIZE_PREFIX_LOOKALIKE, draw.randbytes(65537)]
    for boundary in BOUNDARIES:
        data = binary(draw, boundary + 1)
        found += [data[:-2], data[:-1], data, data[:-1] + b"\x10" + bytes(draw.randrange(12, 40))]
    return found


def record_values(seed):
    """Values whose record, alone in a batch, ends within a few bytes of a block boundary."""
    draw = random.Random(str(seed))
    sizes = [boundary - draw.randrange(8, 15) for boundary in BOUNDARIES]
    return [SIZE_PREFIX_LOOKALIKE, draw.randbytes(70_000), *(binary(draw, size) for size in sizes)]


def independent_compress(codec, data, level=None):
    """By Arrow, or by zstandard without a content size. Arrow lacks Kafka's framing of snappy and lz4."""
    if codec == Codec.GZIP:
        return pa.Codec("gzip", None if level == -1 else level).compress(data, asbytes=True)
    if codec == Codec.ZSTD:
        return zstandard.ZstdCompressor(level or 3, write_content_size=False, write_checksum=True).compress(data)
    if codec == Codec.SNAPPY:
        blocks = (pa.compress(data[at : at + 32768], "snappy", asbytes=True) for at in range(0, len(data), 32768))
        return _XERIAL_HEADER + b"".join(struct.pack(">i", len(block)) + block for block in blocks)
    frame = bytes.fromhex("04224d18604082")
    for at in range(0, len(data), 65536):
        raw = data[at : at + 65536]
        block = pa.Codec("lz4_raw", min(level or 1, 12)).compress(raw, asbytes=True)
        word, body = (len(block), block) if len(block) < len(raw) else (len(raw) | 1 << 31, raw)
        frame += struct.pack("<I", word) + body
    return frame + bytes(4)


def independent_decompress(codec, data):
    """By Arrow."""
    if codec != Codec.SNAPPY:
        return pa.CompressedInputStream(pa.BufferReader(bytes(data)), Codec(codec).config_name).read()
    stream, plain = io.BytesIO(data), b""
    assert stream.read(len(_XERIAL_HEADER)) == _XERIAL_HEADER
    while block := stream.read(int.from_bytes(stream.read(4))):
        width = next(at for at, byte in enumerate(block, 1) if byte < 0x80)
        size = sum((byte & 0x7F) << 7 * at for at, byte in enumerate(block[:width]))
        plain += pa.decompress(block, size, "snappy", asbytes=True)
    return plain


def compressed_batch(batch, codec, level=None):
    """An uncompressed batch, compressed independently."""
    return _with_payload(batch, codec, independent_compress(codec, bytes(batch[_BATCH_HEADER:]), level))


def _decompressed_batch(batch, codec):
    """A batch that must be of this codec, decompressed independently."""
    assert batch[22] & 7 == codec
    return _with_payload(batch, Codec.NONE, independent_decompress(codec, bytes(batch[_BATCH_HEADER:])))


def _with_payload(batch, codec, payload):
    changed = bytearray(batch[:_BATCH_HEADER]) + payload
    changed[22] = changed[22] & ~7 | codec
    struct.pack_into(">i", changed, 8, len(changed) - 12)
    struct.pack_into(">I", changed, 17, crc32c(changed[21:]))
    return changed


def independent_values(batches, codec):
    """The record values in batches of this codec, decompressed independently."""
    plain = b"".join(_decompressed_batch(batch.view, codec) for batch in iter_batches(bytes(batches)))
    return [record.value for batch in iter_batches(plain) for record in iter_records(batch)]
