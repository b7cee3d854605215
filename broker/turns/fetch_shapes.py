"""What a consumer of one partition repeats from one Fetch request to the next: all but session epoch and offset."""

from __future__ import annotations

from struct import Struct
from typing import Final

from odradek.network.protocol.messages.fetch import FetchRequest
from odradek.network.server.request import Request

FIRST_VERSION: Final = 11  # from which records need no conversion and a consumer may read from any replica
_EPOCH_MARKER: Final = 0x7FFEFDFC  # as bytes neither marker is UTF-8, so no string contains it
_OFFSET_MARKER: Final = 0x7FFBFAF9F8F7F6F5


class FetchShape:
    """A request's constant bytes. It depends on those bytes alone, so it never gets stale.

    `message` is the request but for session and offset. Fetches with equal `key` and offset ask for the same.
    """

    __slots__ = ("_constants", "_layout", "key", "message", "version")

    def __init__(self, request: Request) -> None:
        """Of a request for which `is_simple` holds."""
        version = self.version = request.header.api_version
        message = self.message = FetchRequest.decode_from(request.frame, request.body_offset, version)[0]
        message.session_id = message.session_epoch = _EPOCH_MARKER
        message.topics[0].partitions[0].fetch_offset = _OFFSET_MARKER
        encoded = message.encode(version)
        head, _, rest = encoded.partition(_EPOCH_MARKER.to_bytes(4) * 2)
        middle, _, tail = rest.rpartition(_OFFSET_MARKER.to_bytes(8))
        # Another field may hold a marker's value; then no request matches.
        is_clear = encoded.count(_EPOCH_MARKER.to_bytes(4)) == 2 and encoded.count(_OFFSET_MARKER.to_bytes(8)) == 1
        self._constants = (head, middle, tail) if is_clear else None
        self._layout = Struct(f">{len(head)}sii{len(middle)}sq{len(tail)}s")
        self.key = bytes((version,)) + encoded

    def position_in(self, request: Request) -> tuple[int, int, int] | None:
        """Session id, session epoch and fetch offset; None if the request differs in more than these."""
        at = request.body_offset
        if request.size - at != self._layout.size or request.header.api_version != self.version:
            return None
        head, session_id, epoch, middle, offset, tail = self._layout.unpack_from(request.frame, at)
        return (session_id, epoch, offset) if (head, middle, tail) == self._constants else None


def is_simple(message: FetchRequest) -> bool:
    """Whether a consumer names exactly one partition and forgets none."""
    is_consumer = message.replica_id == message.replica_state.replica_id == -1
    topics = message.topics
    return is_consumer and len(topics) == 1 and len(topics[0].partitions) == 1 and not message.forgotten_topics_data
