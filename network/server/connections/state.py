"""The state of one accepted connection, owned by its processor's thread."""

from __future__ import annotations

from contextlib import suppress
from dataclasses import dataclass
from io import BytesIO
from typing import TYPE_CHECKING, Final, Generic

from odradek.network.protocol.api import ApiKey
from odradek.network.server.connections.flow import Flow, R
from odradek.network.server.connections.outbox import Outbox

if TYPE_CHECKING:
    from odradek.network.protocol.api import ApiSpec
    from odradek.network.protocol.file_range import FileRange
    from odradek.network.server.connections.authenticator import Authenticator
    from odradek.network.server.connections.connection_info import ConnectionInfo
    from odradek.network.server.connections.transport import Transport
    from odradek.network.server.event_loop import Timer

_ARRIVED_BYTES: Final = 8 << 20
"""More than a socket's receive buffer holds by default. It ends the reading of a peer that keeps sending."""

Frame = tuple[int, bytes | memoryview]
"""The size that a frame announces, and those of its bytes that have arrived."""


@dataclass(slots=True)
class KnownHeader:
    """A request header without its correlation id. `start` and `tail` are the bytes before and after that."""

    start: bytes
    tail: bytes
    body_offset: int
    spec: ApiSpec
    api_key: int
    api_version: int
    client_id: str
    unknown_tags: dict[int, bytes] | None


class ConnectionState(Generic[R]):
    """Buffers, progress and pending output of a connection with requests of type `R`. Only its processor touches it."""

    __slots__ = (
        "address",
        "ahead",
        "apis",
        "authenticator",
        "body",
        "buffers_input",
        "bytes_in",
        "bytes_out",
        "client_id",
        "closed",
        "fd",
        "filled",
        "flow",
        "has_input",
        "info",
        "is_lent",
        "last_active_ns",
        "last_header",
        "outbox",
        "pooled",
        "reading",
        "recv_into",
        "rest",
        "send",
        "throttle",
        "transport",
        "warming",
        "writing",
    )

    def __init__(self, info: ConnectionInfo, transport: Transport, address: str, now_ns: int) -> None:
        self.info = info
        self.transport = transport
        self.buffers_input = transport.buffers_input
        self.has_input = transport.pending
        self.recv_into = transport.recv_into
        self.send = transport.send
        self.fd = transport.fileno()
        self.address = address
        self.authenticator: Authenticator | None = None
        self.flow: Flow[R] = Flow()
        self.last_active_ns = info.opened_ns = now_ns
        # Input: the next frames that have not started, the bytes behind them, or a part of a large one.
        self.ahead: list[Frame] = []
        self.rest = b""
        self.body: memoryview | None = None
        self.pooled = 0  # what the frame that it has begun occupies in the memory pool
        self.filled = 0
        self.apis = 0  # the keys of all its requests, as a bit field
        self.last_header: KnownHeader | None = None
        # Output.
        self.outbox = Outbox()
        self.warming: FileRange | None = None
        self.is_lent = False  # a thread that has lost the baton still uses the outbox and the socket
        # For `traffic`, which other threads read. What goes through the outbox is counted there.
        self.bytes_in = self.bytes_out = 0
        self.client_id: str | None = None  # of its last request
        # Service.
        self.throttle: Timer | None = None
        self.reading = False  # registered with the loop
        self.writing = False
        self.closed = False

    @property
    def is_of_follower(self) -> bool:
        return self.info.patience_ms is not None and self.info.api_key == ApiKey.FETCH

    def end_input(self) -> None:
        """The broker ends the input after the bytes that have arrived. `info.is_closing` tells that from a hang-up."""
        arrived, piece = BytesIO(), memoryview(bytearray(64 << 10))
        with suppress(OSError):
            while arrived.tell() < _ARRIVED_BYTES and (count := self.recv_into(piece)):
                arrived.write(piece[:count])
        arrived.seek(0)
        self.recv_into, self.buffers_input, self.has_input = arrived.readinto, True, lambda: True
