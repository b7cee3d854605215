"""Every codec and level against independent implementations, in both directions."""

import contextlib
import itertools
import random

import lz4.frame
import pyarrow as pa
import pytest

from odradek.log.errors import DecompressionError, RecordTooLargeError
from odradek.log.records.compression.codecs import Codec, GrowingRoom, compress, decompress, decompress_into
from tests.support.codec_cases import (
    CODEC_LEVELS,
    CODECS,
    binary,
    independent_compress,
    independent_decompress,
    payloads,
)


def assert_reads(codec, packed, plain):
    assert decompress(codec, packed, len(plain)) == plain
    room = GrowingRoom(3)
    end = decompress_into(codec, memoryview(packed), room, 3, len(plain))
    assert room.data[3:end] == plain
    with pytest.raises(RecordTooLargeError):
        decompress(codec, packed, len(plain) - 1)


@pytest.mark.parametrize(("codec", "level"), CODEC_LEVELS)
def test_others_read_what_we_write(codec, level):
    for plain in (b"", *payloads(level)):
        assert independent_decompress(codec, compress(codec, memoryview(plain), level)) == plain


@pytest.mark.parametrize(("codec", "level"), CODEC_LEVELS)
def test_we_read_what_others_write(codec, level):
    for plain in payloads(level):
        assert_reads(codec, independent_compress(codec, plain, level), plain)


@pytest.mark.parametrize("codec", CODECS)
def test_the_first_bytes_of_a_block_are_never_taken_for_a_header(codec):
    for start, zeros in itertools.product(itertools.product(b"\0\1\x10\xff", repeat=4), (12, 13, 20, 300)):
        plain = bytes(start) + bytes(zeros)
        assert_reads(codec, independent_compress(codec, plain), plain)


@pytest.mark.parametrize("size_code", [4, 5, 6, 7])
@pytest.mark.parametrize("option", ["store_size", "content_checksum"])
def test_lz4_frames_of_every_block_size(size_code, option):
    plain = binary(random.Random(size_code), (256 << 2 * size_code) + 20)
    options = {"store_size": False, option: True, "block_checksum": size_code == 4}
    assert_reads(Codec.LZ4, lz4.frame.compress(plain, block_size=size_code, block_linked=False, **options), plain)


def test_snappy_without_framing():
    for plain in payloads("bare"):
        assert_reads(Codec.SNAPPY, pa.compress(plain, "snappy", asbytes=True), plain)


@pytest.mark.parametrize("codec", [Codec.GZIP, Codec.SNAPPY, Codec.ZSTD])
def test_a_second_frame_at_every_position_around_32_kib_of_input(codec):
    noise = random.Random(1).randbytes(32768)
    for size in range(len(noise) - 60, len(noise)):
        packed = independent_compress(codec, noise[:size]) + independent_compress(codec, bytes(200_000))
        assert_reads(codec, packed, noise[:size] + bytes(200_000))


@pytest.mark.parametrize("codec", [Codec.GZIP, Codec.LZ4, Codec.ZSTD])
def test_every_truncation_is_rejected(codec):
    packed = independent_compress(codec, bytes(range(256)) * 600)
    for size in range(len(packed)):
        with pytest.raises(DecompressionError):
            decompress(codec, packed[:size])


@pytest.mark.parametrize("codec", CODECS)
def test_damage_raises_only_our_errors_and_respects_the_limit(codec):
    draw = random.Random(int(codec))
    packed = independent_compress(codec, bytes(range(64)) * 1100)
    for _ in range(1000):
        damaged = bytearray(packed)
        damaged[draw.randrange(len(packed))] = draw.randrange(256)
        with contextlib.suppress(DecompressionError, RecordTooLargeError):
            assert len(decompress(codec, damaged, 70_400)) <= 70_400
