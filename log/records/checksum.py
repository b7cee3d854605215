"""CRC-32C, as `crc32c(data, value=0)`, where `value` is the checksum of what came before."""

from crc32c import crc32c

__all__ = ["crc32c"]
