"""The expanders, on the framings that clients write and beside the readers that define validity."""

import random
import struct
import tracemalloc
from concurrent.futures import ThreadPoolExecutor

import lz4.frame
import pytest
import zstandard

from odradek.log.errors import DecompressionError
from odradek.log.records.compression import expansion
from odradek.log.records.compression.codecs import compress, decompress
from odradek.log.records.compression.expansion import EXPANDERS, QUICK_LIMIT
from odradek.log.records.compression.readers import LZ4_HEADER, MAX_PIECE, READERS, XERIAL_HEADER, OverLimit
from tests.support.compressed_payloads import FRAMINGS

framings = pytest.mark.parametrize(("codec", "write"), FRAMINGS.values(), ids=FRAMINGS)


def text(size, seed=0):
    rng = random.Random(seed)
    return b"".join(b'{"user": %d, "event": "click"}' % rng.getrandbits(20) for _ in range(size // 28 + 1))[:size]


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
                found = EXPANDERS[codec](payload, limit)
                assert type(found) is bytes
                assert found == plain
            assert EXPANDERS[codec](payload, size - 1) is None


@framings
def test_large_output_comes_in_bounded_pieces(codec, write):
    plain = text(1000) * 20_000
    packed = write(plain)
    assert EXPANDERS[codec](packed, len(plain)) == plain
    assert EXPANDERS[codec](packed, len(plain) - 1) is None
    assert max(map(len, READERS[codec](packed, len(plain)))) <= 4 * MAX_PIECE


@framings
def test_a_small_batch_needs_no_reader(codec, write, monkeypatch):
    monkeypatch.delattr(expansion, "join")
    assert EXPANDERS[codec](write(text(16_000)), 65_536) == text(16_000)


@framings
def test_damaged_payloads_are_judged_as_by_the_reader(codec, write):
    rng = random.Random(codec)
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
        expected = outcome(lambda *given: b"".join(READERS[codec](*given)), payload, limit)
        found = outcome(EXPANDERS[codec], payload, limit, True)
        # Of a payload that is both damaged and too large, either fault may be found first.
        assert found == expected or {found, expected} == {None, DecompressionError}, payload.hex()
        assert outcome(EXPANDERS[codec], payload, limit) in (found, None)


FRAGMENTED = {
    "gzip members": (1, compress(1, b"x") * 1000),
    "snappy blocks": (2, XERIAL_HEADER + b"\0\0\0\3\1\0x" * 1000),
    "snappy headers": (2, XERIAL_HEADER * 1000 + compress(2, b"x" * 1000)),
    "lz4 blocks": (3, LZ4_HEADER + b"\1\0\0\x80x" * 1000 + bytes(4)),
    "lz4 checksums": (3, lz4.frame.compress(b"x" * 1000, block_linked=False, block_checksum=True)),
    "zstd frames": (4, compress(4, b"x") * 1000),
    "zstd skippable frames": (4, struct.pack("<II", 0x184D2A50, 0) * 1000 + compress(4, b"x" * 1000)),
}


@pytest.mark.parametrize(("codec", "payload"), FRAGMENTED.values(), ids=FRAGMENTED)
def test_an_expensive_payload_is_left_to_a_caller_with_a_large_limit(codec, payload):
    assert EXPANDERS[codec](payload, QUICK_LIMIT) is None
    assert EXPANDERS[codec](payload, QUICK_LIMIT + 1) == decompress(codec, payload, 1000) == b"x" * 1000


@pytest.mark.parametrize(
    ("codec", "payload"),
    [(2, b"\xff\xff\xff\x3f" + bytes(100)), (4, b"\x28\xb5\x2f\xfd\xa0" + struct.pack("<I", 1 << 26) + b"\x09\0\0x")],
)
def test_a_declared_size_is_not_allocated(codec, payload):
    tracemalloc.start()
    try:
        assert outcome(EXPANDERS[codec], payload, 65_536) is None
        assert outcome(EXPANDERS[codec], payload, 1 << 27) is DecompressionError
        assert tracemalloc.get_traced_memory()[1] < 1 << 20
    finally:
        tracemalloc.stop()


def test_each_thread_reuses_its_own_zstd_context(monkeypatch):
    created, create = [], zstandard.ZstdDecompressor
    monkeypatch.setattr(zstandard, "ZstdDecompressor", lambda **options: created.append(1) or create(**options))
    payloads = [FRAMINGS[name][1](text(500)) for name in ("zstd-stream", "zstd-content-size")] * 5
    for threads in (1, 2):
        with ThreadPoolExecutor(1) as pool:
            assert set(pool.map(EXPANDERS[4], payloads, [500] * 10)) == {text(500)}
        assert len(created) == threads


def test_zstandard_is_not_used_if_its_library_is_older_than_the_readers(monkeypatch):
    monkeypatch.setattr(zstandard, "ZSTD_VERSION", (1, 0, 0))
    monkeypatch.delattr(zstandard, "ZstdDecompressor")
    with ThreadPoolExecutor(1) as pool:
        assert pool.submit(decompress, 4, compress(4, b"abc")).result() == b"abc"
