"""The hashes by which Kafka spreads groups and keys over partitions, and partitions over fetchers."""

from __future__ import annotations

_MIX = 0x5BD1E995
_SEED = 0x9747B28C
_MASK = 0xFFFFFFFF


def string_hash(text: str) -> int:
    """`String.hashCode`, over the units of UTF-16, as an unsigned number of 32 bits."""
    value = 0
    encoded = text.encode("utf-16-be", "surrogatepass")
    for high, low in zip(encoded[::2], encoded[1::2], strict=True):
        value = (31 * value + (high << 8 | low)) & 0xFFFFFFFF
    return value


def absolute(value: int) -> int:
    """`Utils.abs` of a signed number that is given as an unsigned one of 32 bits: the least of all becomes 0."""
    if value == 0x80000000:
        return 0
    return value if value < 0x80000000 else 0x100000000 - value


def murmur2(data: bytes | bytearray | memoryview, start: int, size: int) -> int:
    """The hash by which Kafka's clients place keys (MurmurHash2), of a part of a buffer, as an unsigned int32."""
    if start < 0 or not 0 <= size <= len(data) - start:
        raise ValueError("the key lies outside its buffer")
    at, end = start, start + size
    h = (_SEED ^ size) & _MASK
    while end - at >= 4:
        k = data[at + 3]
        k = (k << 24 | data[at + 2] << 16 | data[at + 1] << 8 | data[at]) * _MIX & _MASK
        h = (h * _MIX ^ (k ^ k >> 24) * _MIX) & _MASK
        at += 4
    if at < end:
        k = 0
        while end > at:
            end -= 1
            k = k << 8 | data[end]
        h = (h ^ k) * _MIX & _MASK
    h = (h ^ h >> 13) * _MIX & _MASK
    return h ^ h >> 15


def partition_of_key(key: bytes, partitions: int) -> int:
    """The partition that the Java client chooses for a key."""
    return (murmur2(key, 0, len(key)) & 0x7FFFFFFF) % partitions
