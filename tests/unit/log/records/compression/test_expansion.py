"""Decompression in both forms, on the framings that clients write and beside other readers."""

import gzip
import random
import struct
import tracemalloc

import cramjam
import lz4.frame
import pytest
import zstandard

from odradek.log.errors import DecompressionError
from odradek.log.records import core
from odradek.log.records.compression import expansion
from odradek.log.records.compression.codecs import compress, decompress, pieces_of
from odradek.log.records.compression.expansion import MAGIC_0, QUICK_LIMIT
from odradek.log.records.compression.readers import LZ4_HEADER, MAX_PIECE, XERIAL_HEADER, OverLimit
from tests.support.compressed_payloads import FRAMINGS
from tests.support.loops import interpreted

framings = pytest.mark.parametrize(("codec", "write"), FRAMINGS.values(), ids=FRAMINGS)


def text(size, seed=0):
    rng = random.Random(seed)
    return b"".join(b'{"user": %d, "event": "click"}' % rng.getrandbits(20) for _ in range(size // 28 + 1))[:size]


def expanded(codec, payload, limit, thorough=False, forms=(core, expansion)):
    return forms[1].expand(forms[0].Reader(payload), codec, limit, MAGIC_0, limit <= QUICK_LIMIT and not thorough)


def unframed_snappy(payload):
    if not payload.startswith(XERIAL_HEADER[:8]):
        return cramjam.snappy.decompress_raw(payload)
    at, plain = 0, b""
    while at < len(payload):
        size = 12 if payload.startswith(XERIAL_HEADER[:4], at) else int.from_bytes(payload[at : at + 4])
        if not payload.startswith(XERIAL_HEADER[:4], at):
            plain += bytes(cramjam.snappy.decompress_raw(payload[at + 4 : at + 4 + size]))
        at += 4 + size
    return plain


OTHER_READERS = {1: gzip.decompress, 2: unframed_snappy, 3: lz4.frame.decompress, 4: cramjam.zstd.decompress}


def outcome(function, *arguments):
    try:
        return function(*arguments)
    except OverLimit:
        return None
    except DecompressionError:
        return DecompressionError


@framings
@pytest.mark.parametrize("size", [1, 200, 32_768, 65_536, 65_537, QUICK_LIMIT - 1])
def test_the_limit_is_exact(codec, write, size):
    for plain in (text(size), random.Random(size).randbytes(size)):
        packed = write(plain)
        for payload in (packed, memoryview(bytearray(b"head" + packed))[4:]):
            for limit in (size, QUICK_LIMIT, 1 << 27):
                found = expanded(codec, payload, limit)
                assert type(found) is bytes
                assert found == plain
            assert expanded(codec, payload, size - 1) is None


@framings
def test_large_output_comes_in_bounded_pieces(codec, write):
    plain = text(1000) * 20_000
    packed = write(plain)
    assert expanded(codec, packed, len(plain)) == plain
    assert expanded(codec, packed, len(plain) - 1) is None
    assert max(map(len, pieces_of(codec, packed, len(plain)))) <= 4 * MAX_PIECE


@framings
def test_damaged_payloads_are_judged_alike(codec, write):
    rng, source, compared = random.Random(codec), (interpreted(core), interpreted(expansion)), 0
    good = [write(text(size)) for size in (5, 300, 5000, 70_000)]
    for _ in range(1500):
        payload = bytearray(rng.choices(good, (5, 10, 5, 1))[0])
        at = rng.randrange(rng.choice((len(payload), min(24, len(payload)))))
        match rng.randrange(5):
            case 0:
                del payload[at:]
            case 1:
                payload += rng.choice((b"\0", good[0], good[0][:7]))
            case 2:
                payload[at] = rng.getrandbits(8)
            case _:
                payload[at] ^= 1 << rng.randrange(8)
        limit = rng.choice((0, 299, 300, 65_536, 1 << 27))
        found = outcome(expanded, codec, payload, limit, True)
        assert found == outcome(expanded, codec, payload, limit, True, source), payload.hex()
        assert outcome(expanded, codec, payload, limit) in (found, None)
        try:
            expected = bytes(OTHER_READERS[codec](bytes(payload)))
        except Exception:  # as in Java, gzip and lz4 ignore what follows them, and lz4 the checksum of its content
            assert codec in (1, 3) or type(found) is not bytes, payload.hex()
        else:
            assert type(found) is not bytes or found == expected, payload.hex()
            compared += found == expected
    assert compared or write is FRAMINGS["zstd-small-window"][1]


FRAGMENTED = {
    "gzip members": (1, compress(1, b"x") * 1000),
    "snappy blocks": (2, XERIAL_HEADER + b"\0\0\0\3\1\0x" * 1000),
    "snappy headers": (2, XERIAL_HEADER * 1000 + compress(2, b"x" * 1000)),
    "lz4 blocks": (3, LZ4_HEADER + b"\1\0\0\x80x" * 1000 + bytes(4)),
    "zstd frames": (4, compress(4, b"x") * 1000),
    "zstd skippable frames": (4, struct.pack("<II", 0x184D2A50, 0) * 1000 + compress(4, b"x" * 1000)),
}


@pytest.mark.parametrize(("codec", "payload"), FRAGMENTED.values(), ids=FRAGMENTED)
def test_an_expensive_payload_is_left_to_a_caller_with_a_large_limit(codec, payload):
    assert expanded(codec, payload, QUICK_LIMIT) is None
    assert expanded(codec, payload, QUICK_LIMIT + 1) == decompress(codec, payload, 1000) == b"x" * 1000


@pytest.mark.parametrize(
    ("codec", "payload"),
    [(2, b"\xff\xff\xff\x3f" + bytes(100)), (4, b"\x28\xb5\x2f\xfd\xa0" + struct.pack("<I", 1 << 26) + b"\x09\0\0x")],
)
def test_a_declared_size_is_not_allocated(codec, payload):
    tracemalloc.start()
    try:
        assert outcome(expanded, codec, payload, 65_536) is None
        assert outcome(expanded, codec, payload, 1 << 27) is DecompressionError
        assert tracemalloc.get_traced_memory()[1] < 1 << 20
    finally:
        tracemalloc.stop()


def test_a_zstd_context_is_reused_but_never_shared(monkeypatch):
    created, create = [], zstandard.ZstdDecompressor
    monkeypatch.setattr(zstandard, "ZstdDecompressor", lambda: created.append(1) or create())
    monkeypatch.setattr(expansion, "_idle_contexts", [])
    payloads = [FRAMINGS[name][1](text(500)) for name in ("zstd-stream", "zstd-content-size")] * 5
    assert {decompress(4, payload) for payload in payloads} == {text(500)}
    assert len(created) == 1
    large = text(1000) * 10_000
    pieces = pieces_of(4, compress(4, large), len(large))
    first = bytes(next(pieces))
    assert decompress(4, payloads[0]) == text(500)
    assert first + b"".join(pieces) == large
    assert (len(created), len(expansion._idle_contexts)) == (2, 1)


def test_lz4_blocks_with_checksums_are_read():
    assert decompress(3, lz4.frame.compress(text(200_000), block_linked=False, block_checksum=True)) == text(200_000)
