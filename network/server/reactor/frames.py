"""From the bytes of a connection to frames, each an int32 size and as many bytes, and from a frame to a request."""

from __future__ import annotations

from struct import Struct
from typing import Final

from odradek.network.protocol.api import API, ApiKey
from odradek.network.protocol.errors import ProtocolError
from odradek.network.protocol.header import RequestHeader, decode_request_header
from odradek.network.server.connections.state import Frame, KnownHeader
from odradek.network.server.requests.request import Request, Responder, ServerConnection

_INT: Final = Struct(">i").unpack_from
_KNOWN_HEADER_BYTES: Final = 1 << 10
_FRAMES_AT_ONCE: Final = 64
"""A read may hold thousands of tiny frames, whose objects would take many times the memory of their bytes. So many
are also a connection's share of a turn."""


class UnservedError(ProtocolError):
    """The header names an API or a version that no broker serves."""

    def __init__(self, header: RequestHeader) -> None:
        super().__init__(repr(header))
        self.header = header


def cut_frames(data: memoryview, small: int) -> tuple[list[Frame], bytes]:
    """Copies of the first frames that begin in `data`, and of the rest, which must be put before the next bytes.

    An incomplete frame of up to `small` bytes stays in the rest. Any other is the last frame, and is shorter than its
    size, which may also be negative.
    """
    frames: list[Frame] = []
    at, end = 0, len(data)
    while at + 4 <= end and len(frames) < _FRAMES_AT_ONCE:
        (size,) = _INT(data, at)
        start, at = at + 4, at + 4 + size
        if not start <= at <= end:
            if 0 <= size <= small:
                return frames, data[start - 4 :].tobytes()
            frames.append((size, data[start:].tobytes()))
            return frames, b""
        frames.append((size, data[start:at].tobytes()))
        if at == end:
            return frames, b""
    return frames, data[at:].tobytes()


def request_in(frame: bytes | memoryview, connection: ServerConnection, responder: Responder, now_ns: int) -> Request:
    """Decode the header of a frame, and return the frame as a request.

    Raises ProtocolError. A connection's headers differ in little but the correlation id, so the last one is kept.
    """
    known = connection.last_header
    if known is None or frame[:4] != known.start or frame[8 : known.body_offset] != known.tail:
        known = _decode_header(frame)
        connection.client_id = known.client_id
        connection.apis |= 1 << known.api_key
        connection.last_header = known if 0 < len(known.tail) < _KNOWN_HEADER_BYTES else None
    header = RequestHeader(known.api_key, known.api_version, _INT(frame, 4)[0], known.client_id, known.unknown_tags)
    return Request(header, known.spec, frame, known.body_offset, connection.info, responder, connection, now_ns)


def _decode_header(frame: bytes | memoryview) -> KnownHeader:
    header, offset = decode_request_header(frame)
    spec = API.get(header.api_key)
    if spec is None or not (spec.serves(header.api_version) or header.api_key == ApiKey.API_VERSIONS):
        raise UnservedError(header)
    start, tail = bytes(frame[:4]), bytes(frame[8 : min(offset, 8 + _KNOWN_HEADER_BYTES)])
    return KnownHeader(
        start, tail, offset, spec, header.api_key, header.api_version, header.client_id, header.unknown_tags
    )
