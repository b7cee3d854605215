"""How a record names the schema of its key or value: by id or GUID, in a prefix or in a header.

A header holds exactly the bytes that the prefix would: the byte 0 and an id or the byte 1 and a GUID, then a Protobuf
message path. `framed` therefore puts it in front of the data, and decoders handle only prefixes.
"""

from __future__ import annotations

import uuid
from collections.abc import Iterable
from typing import Self

from odradek.schemas.framing import HEAD, NOT_FRAMED, FrameError

Headers = Iterable[tuple[str, bytes | None]]

HEADER_NAMES = {"key": "__key_schema_id", "value": "__value_schema_id"}
HEAD_SIZES = {0: HEAD, 1: 17}
"""The length of a prefix, by its first byte."""
MAX_REGISTRY_ID = 2**31 - 1
"""Registries store ids as signed 32-bit numbers."""


class Guid(int):
    """A schema's GUID, usable wherever an id is: a number above every id that prints as the GUID."""

    @classmethod
    def of(cls, data: bytes) -> Self:
        """The GUID with these 16 bytes."""
        return cls.from_bytes(b"\1" + data)

    def __repr__(self) -> str:
        return str(uuid.UUID(int=self - 2**128))


def head(data: bytes) -> bytes:
    """The prefix up to the end of the id or GUID; empty if the data has none."""
    size = HEAD_SIZES.get(data[0], 0) if data else 0
    return bytes(data[:size]) if len(data) >= size else b""


def split(data: bytes) -> tuple[int, bytes]:
    """The id or `Guid` in the prefix, and the payload. Raises FrameError."""
    prefix = head(data)
    if not prefix:
        raise FrameError(NOT_FRAMED)
    return Guid.of(prefix[1:]) if prefix[0] else int.from_bytes(prefix[1:]), bytes(data[len(prefix) :])


def schema_header(headers: Headers, part: str) -> bytes | None:
    """The last header that names the schema of `part`, which is "key" or "value"."""
    return dict(headers).get(HEADER_NAMES[part])


def framed(data: bytes, headers: Headers, part: str) -> bytes:
    """The key or value with its schema header, if it has one, as the prefix. Raises FrameError."""
    header = schema_header(headers, part)
    if header is None:
        return data
    if not head(header):
        raise FrameError(invalid_header(part))
    return bytes(header) + data


def invalid_header(part: str) -> str:
    """The error message for a schema header that is no prefix."""
    return f"the header {HEADER_NAMES[part]} holds neither a schema GUID nor a schema id"
