"""Confluent's frame around an encoded value: a byte 0, the schema's id in four bytes, and for Protobuf the path of the
message in its file as a list of zigzag numbers (a single 0 stands for the first message)."""

from __future__ import annotations

from odradek.schemas.errors import RecordError

HEAD = 5
MAX_DEPTH = 64
MAX_SCHEMA_ID = 2**32 - 1
NOT_FRAMED = "the data does not start with a zero byte and a schema id"


class FrameError(RecordError):
    """A value that is not framed."""


def is_framed(data: bytes) -> bool:
    """Whether the data starts with the magic byte and is long enough for a schema id."""
    return len(data) >= HEAD and data[0] == 0


def schema_id(data: bytes) -> int:
    """The id in the frame. Raises FrameError."""
    if not is_framed(data):
        raise FrameError(NOT_FRAMED)
    return int.from_bytes(data[1:HEAD])


def frame_head(number: int) -> bytes:
    """The bytes before a payload of the schema with this id."""
    return b"\0" + number.to_bytes(HEAD - 1)


def path_bytes(path: tuple[int, ...]) -> bytes:
    """The inverse of `message_path`."""
    if path == (0,):
        return b"\0"
    out = bytearray()
    for number in (len(path), *path):
        rest = number << 1
        while rest >= 0x80:
            out.append(rest & 0x7F | 0x80)
            rest >>= 7
        out.append(rest)
    return bytes(out)


def message_path(payload: bytes) -> tuple[tuple[int, ...], int]:
    """Which message of its file a Protobuf payload is, from the outermost inwards, and where the message begins.

    Raises FrameError.
    """
    count, at = _zigzag(payload, 0)
    if count == 0:
        return (0,), at
    if not 0 < count <= MAX_DEPTH:
        raise FrameError(f"the Protobuf message path has an invalid length: {count}")
    path = []
    for _ in range(count):
        number, at = _zigzag(payload, at)
        path.append(number)
    return tuple(path), at


def _zigzag(payload: bytes, at: int) -> tuple[int, int]:
    value = 0
    for shift in range(0, 35, 7):
        if at >= len(payload):
            break
        byte = payload[at]
        at += 1
        value |= (byte & 0x7F) << shift
        if byte < 0x80:
            return (value >> 1) ^ -(value & 1), at
    raise FrameError("the Protobuf message path is truncated")
