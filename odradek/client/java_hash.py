"""The hashes by which Kafka spreads groups and keys over partitions, and partitions over fetchers."""

from __future__ import annotations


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


def murmur2(data: bytes) -> int:
    """The hash by which Kafka's clients place keys (MurmurHash2, seed 0x9747b28c), as an unsigned int32."""
    m = 0x5BD1E995
    h = (0x9747B28C ^ len(data)) & 0xFFFFFFFF
    whole = len(data) & ~3
    for i in range(0, whole, 4):
        k = int.from_bytes(data[i : i + 4], "little") * m & 0xFFFFFFFF
        k = (k ^ k >> 24) * m & 0xFFFFFFFF
        h = (h * m & 0xFFFFFFFF) ^ k
    rest = data[whole:]
    if rest:
        h = (h ^ int.from_bytes(rest, "little")) * m & 0xFFFFFFFF
    h = (h ^ h >> 13) * m & 0xFFFFFFFF
    return h ^ h >> 15


def partition_of_key(key: bytes, partitions: int) -> int:
    """The partition that the Java client chooses for a key."""
    return (murmur2(key) & 0x7FFFFFFF) % partitions
