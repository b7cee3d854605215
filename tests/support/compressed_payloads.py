"""Payloads in the framings that Kafka's clients write, made by the compression libraries themselves."""

import gzip
import struct

import cramjam
import lz4.frame
import zstandard


def _snappy(data):
    return bytes(cramjam.snappy.compress_raw(data))


def _xerial(data):
    blocks = [_snappy(data[at : at + 32768]) for at in range(0, len(data), 32768)]
    return b"\x82SNAPPY\0" + struct.pack(">ii", 1, 1) + b"".join(struct.pack(">i", len(b)) + b for b in blocks)


def _lz4(**options):
    return lambda data: lz4.frame.compress(data, block_linked=False, **options)


def _lz4_stream(**options):
    """A stream keeps its block size, which `lz4.frame.compress` lowers to fit the data."""

    def write(data):
        stream = lz4.frame.LZ4FrameCompressor(block_linked=False, **options)
        return stream.begin() + stream.compress(data) + stream.flush()

    return write


def _zstd_stream(data):
    stream = zstandard.ZstdCompressor().compressobj()
    return stream.compress(data) + stream.flush(zstandard.COMPRESSOBJ_FLUSH_BLOCK) + stream.flush()


def _zstd_small_window(data):
    parameters = zstandard.ZstdCompressionParameters(window_log=10, write_checksum=True, write_content_size=True)
    return zstandard.ZstdCompressor(compression_params=parameters).compress(data)


# name: (codec number, compressor)
FRAMINGS = {
    "gzip": (1, lambda data: gzip.compress(data, 1, mtime=0)),
    "snappy-xerial": (2, _xerial),
    "snappy-raw": (2, _snappy),
    "lz4": (3, _lz4(store_size=False)),
    "lz4-content-size": (3, _lz4(store_size=True)),
    "lz4-large-blocks": (3, _lz4_stream(block_size=lz4.frame.BLOCKSIZE_MAX4MB, content_checksum=True)),
    "zstd-content-size": (4, zstandard.compress),
    "zstd-stream": (4, _zstd_stream),
    "zstd-small-window": (4, _zstd_small_window),
}
