"""What a consumer of one partition repeats from one Fetch request to the next: all but session epoch and offset.

The broker does not use this module any more; it remains for programs that import it.
"""

from __future__ import annotations

from typing import Final

from odradek.network.protocol.errors import ProtocolError
from odradek.network.protocol.messages.fetch import FetchRequest
from odradek.network.server.request import Request

FIRST_VERSION: Final = 11


class FetchShape:
    """`message` is the request but for session and offset. Fetches with equal `key` and offset ask for the same."""

    __slots__ = ("key", "message", "version")

    def __init__(self, request: Request) -> None:
        """Of a request for which `is_simple` holds."""
        version = self.version = request.header.api_version
        message = self.message = FetchRequest.decode_from(request.frame, request.body_offset, version)[0]
        message.session_id = message.session_epoch = message.topics[0].partitions[0].fetch_offset = 0
        self.key = bytes((version,)) + message.encode(version)

    def position_in(self, request: Request) -> tuple[int, int, int] | None:
        """Session id, session epoch and fetch offset; None if the request differs in more than these."""
        try:
            message: FetchRequest = request.message
        except ProtocolError:
            return None
        if not is_simple(message) or FetchShape(request).key != self.key:
            return None
        return message.session_id, message.session_epoch, message.topics[0].partitions[0].fetch_offset


def is_simple(message: FetchRequest) -> bool:
    """Whether a consumer names exactly one partition and forgets none."""
    is_consumer = message.replica_id == message.replica_state.replica_id == -1
    topics = message.topics
    return is_consumer and len(topics) == 1 and len(topics[0].partitions) == 1 and not message.forgotten_topics_data
