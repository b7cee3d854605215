"""A request as the network layer hands it to handlers, and how it is answered."""

from __future__ import annotations

import logging
from collections.abc import Callable, Hashable, Iterable, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Final, Protocol

from odradek.network.protocol.api import ApiKey
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.file_range import release_message
from odradek.network.protocol.header import RequestHeader, encode_response_parts
from odradek.network.server.connections.state import ConnectionState

if TYPE_CHECKING:
    from odradek.network.protocol.api import ApiSpec
    from odradek.network.server.connections.connection_info import ConnectionInfo
    from odradek.network.server.limits.memory_pool import MemoryPool

logger = logging.getLogger("network.server.requests.request")

_API_VERSIONS: Final = int(ApiKey.API_VERSIONS)


class ConversionCost(Protocol):
    """Work on the records of a partition that their format or codec asked for; the log has such figures."""

    @property
    def time_ns(self) -> int: ...

    @property
    def memory_bytes(self) -> int: ...


class ParsedRequest:
    """What a handler has decoded and checked of a request, for its next dispatch. Each API has its own subclass."""

    __slots__ = ()

    def grown_bytes(self) -> int:
        """How much more it keeps than was sent."""
        return 0


class WrittenPartition(Protocol):
    """A partition that a request has written to."""

    @property
    def tp(self) -> tuple[str, int]: ...


@dataclass(slots=True)
class HoldState:
    """What a request that has been held keeps from one dispatch to the next."""

    deadline_ms: int
    holds_left: int
    memo: object = None
    """Its handler notes here what it must not do twice."""
    goes_stale: bool = False
    """It must not take effect once its connection has closed, since its client may have sent newer requests."""
    sender: Hashable = None


class ServerConnection(ConnectionState["Request"]):
    """An accepted connection, with the requests that it has started."""

    __slots__ = ()


class Responder(Protocol):
    """Takes the answers to requests of some connections, from any thread; `ResponseWriter` is one."""

    now_ns: Callable[[], int]
    """The monotonic clock."""
    successors: Any
    """See `reactor.successors`."""

    def send(self, requests: list[Request], frames: Sequence[list[Any] | None], error_codes: Sequence[int]) -> None:
        """End each request with its frame, which is a list of buffers and file ranges. All carry `error_codes`.

        An empty list puts nothing on the wire, and None closes the connection.
        """
        ...

    # `Request` describes these.
    def close_later(self, request: Request, delay_ms: int) -> None: ...

    def read_on(self, request: Request, depth: int, release: Callable[[], None]) -> None: ...

    def start_throttle(self, request: Request, delay_ms: int) -> None: ...

    def continue_in_turn(self, request: Request, work: Callable[[], None]) -> None: ...

    def dispatch_again(self, request: Request) -> None: ...

    def is_gone(self, request: Request) -> bool:
        """Whether its connection is closed, by the peer too, so that an answer would reach nobody. One that has only
        ended its half, and still reads, counts as gone: nobody can tell."""
        ...


class Request:
    """One request: its header, its undecoded body, and the times at which it passed each station.

    It is ended by exactly one of `respond` and `close_connection`, from any thread; `start_throttle` may precede it.
    `link` is the responder's: the connection that waits for the answer.

    Times are monotonic nanoseconds, 0 until the station is reached: `received_ns` (read in full), `dequeued_ns`
    (taken by a handler), `local_done_ns` (handler returned), `response_ready_ns` (the handler has answered),
    `response_dequeued_ns` (taken by the processor). `throttle_time_ms` is the quota delay, for metrics.

    A request may pass through its handler several times. `dequeued_ns` is then earlier by `used_ns`, the time of the
    passes before, so that quotas and metrics count them all, and none of the waits between them.
    """

    __slots__ = (
        "_message",
        "_pool",
        "body_offset",
        "connection",
        "conversion",
        "dequeued_ns",
        "error_codes",
        "frame",
        "group",
        "handler",
        "header",
        "held",
        "is_ahead",
        "link",
        "local_done_ns",
        "metric_names",
        "parsed",
        "pooled",
        "received_ns",
        "responder",
        "response_dequeued_ns",
        "response_ready_ns",
        "shown",
        "size",
        "spec",
        "throttle_time_ms",
        "used_ns",
        "written",
    )

    shown: object
    """For the request log, once the body is dropped."""
    written: Iterable[WrittenPartition]
    """The partitions whose replicas it waits for, once the body is dropped."""
    _pool: MemoryPool | None
    """Set only with `pooled`."""

    def __init__(
        self,
        header: RequestHeader,
        spec: ApiSpec,
        frame: bytes | memoryview,
        body_offset: int,
        connection: ConnectionInfo,
        responder: Responder,
        link: ServerConnection,
        received_ns: int,
    ) -> None:
        self.header = header
        self.spec = spec
        self.frame = frame
        self.body_offset = body_offset
        self._message: Any = None
        self.connection = connection
        self.responder = responder
        self.link = link
        self.pooled = 0
        """Bytes that the body occupies in the memory pool."""
        self.size = len(frame)
        self.received_ns = received_ns
        self.dequeued_ns = 0
        self.local_done_ns = 0
        self.used_ns = 0
        self.group: tuple[int, int] | None = None
        """Since when it shares its time with others, and among how many requests. Only quotas need this."""
        self.response_ready_ns = 0
        self.response_dequeued_ns = 0
        self.throttle_time_ms = 0
        self.metric_names: tuple[str, ...] = (spec.name,)
        """What it counts as; a handler may know better than the API's name."""
        self.error_codes: Sequence[int] = ()
        """Those of the answer, NONE included; for metrics."""
        self.conversion: tuple[int, int] | None = None
        """Nanoseconds and bytes of memory that conversions of records took, if there were any; for metrics."""
        self.handler: Callable[[Request], None] | None = None
        """If it is set, `dispatch_again` leads here instead of to the server's handler."""
        self.held: HoldState | None = None
        self.parsed: ParsedRequest | None = None
        self.is_ahead = False
        """It has started while earlier requests of its connection were unanswered."""

    @property
    def body(self) -> memoryview:
        """The bytes after the header; empty once the buffer has been given back."""
        return memoryview(self.frame)[self.body_offset :]

    @property
    def message(self) -> Any:
        """The decoded request, decoded at the first call. Raises `ProtocolError`, also once the body is dropped."""
        message = self._message
        if message is None:
            # Bytes after the message are ignored, as Kafka does: librdkafka sends some after its Metadata request.
            message, _ = self.spec.request.decode_from(self.frame, self.body_offset, self.header.api_version)
            self._message = message
        return message

    def hold(self, pool: MemoryPool | None, size: int) -> None:
        """Note that the body occupies `size` bytes of `pool` until `release_buffer`."""
        self._pool, self.pooled = pool, size

    def release_buffer(self) -> None:
        """Give the body's bytes back to the memory pool. Idempotent; called when the handler has returned, so what a
        handler keeps for later must not lean on the body's bytes."""
        if (pooled := self.pooled) and (pool := self._pool) is not None:
            self.pooled = 0
            pool.release(pooled)

    def begin_pass(self, now_ns: int) -> None:
        """Start timing a pass through the handler. The first pass in a group does without this."""
        self.dequeued_ns, self.local_done_ns = now_ns - self.used_ns, 0

    def end_pass(self) -> None:
        """Keep the time used so far, after a pass that has left the request unfinished."""
        self.used_ns, self.group = self.local_ns(), None

    def local_ns(self) -> int:
        """The time of its passes so far. In its first group it has an equal share."""
        if self.dequeued_ns:
            is_done = self.local_done_ns >= self.dequeued_ns
            return (self.local_done_ns if is_done else self.responder.now_ns()) - self.dequeued_ns
        if self.group is None:
            return self.used_ns
        began_ns, count = self.group
        return self.used_ns + ((self.local_done_ns or self.responder.now_ns()) - began_ns) // count

    def drop_body(self, written: Iterable[WrittenPartition], shown: object) -> None:
        """Free the bytes of a request that has taken effect, and keep only these."""
        self.written, self.shown = written, shown  # first, since another thread turns to them when it finds no frame
        self.frame, self._message, self.parsed = b"", None, None

    def converted(self, conversion: ConversionCost | None) -> None:
        """Add what was done to the records of one partition."""
        if conversion is not None:
            time_ns, memory = self.conversion or (0, 0)
            self.conversion = time_ns + conversion.time_ns, memory + conversion.memory_bytes

    @property
    def is_gone(self) -> bool:
        """See `Responder.is_gone`. An answer is due all the same, but need not cost anything."""
        return self.responder.is_gone(self)

    # ---- answers

    def respond(self, response: Any | None) -> None:
        """Answer on the connection; None means that nothing goes on the wire (Produce with acks=0).

        The response is encoded on the calling thread. One that cannot be encoded closes the connection.
        """
        if response is None:
            self.responder.send([self], [[]], self.error_codes)
            return
        error_codes, header = self.spec.error_codes(response), self.header
        if header.api_key == _API_VERSIONS and (
            not self.spec.serves(header.api_version) or ErrorCode.UNSUPPORTED_VERSION in error_codes
        ):
            # A version that we do not serve is answered in the first one.
            header = RequestHeader(header.api_key, 0, header.correlation_id)
        self._send(encode_response_parts, header, response, error_codes)

    def respond_with_row(self, row: tuple[Any, ...], error_codes: tuple[int, ...]) -> None:
        """Like `respond`, for the flat row of a response. The metrics count the `error_codes`."""
        self._send(self.spec.response.frame_rows[self.header.api_version], self.header.correlation_id, row, error_codes)

    def _send(self, encode: Callable[[Any, Any], list[Any]], header: Any, response: Any, codes: Sequence[int]) -> None:
        try:
            frame = encode(header, response)
        except Exception:
            logger.exception("cannot encode the response to %r; closing %s", self.header, self.connection.id)
            release_message(response)
            frame = None
        self.responder.send([self], [frame], codes)

    def close_connection(self, unsent: Any | None = None) -> None:
        """End the connection instead of answering; the errors in `unsent`, the answer that is not sent, count."""
        self.responder.send([self], [None], self.error_codes if unsent is None else self.spec.error_codes(unsent))

    def close_later(self, delay_ms: int) -> None:
        """Serve what arrives within this time, and then close the connection. This must precede the response."""
        self.connection.is_closing = True
        self.responder.close_later(self, delay_ms)

    def read_on(self, depth: int, release: Callable[[], None]) -> None:
        """Let the next request of this API start once fewer than `depth` are unanswered, as this one has taken effect.

        `release` is called once, when its response has left the connection's queue or is dropped.
        """
        self.responder.read_on(self, depth, release)

    def start_throttle(self, throttle_time_ms: int) -> None:
        """Stop reading from the connection for this time, counted from now; the response itself is not delayed."""
        self.throttle_time_ms = throttle_time_ms
        self.responder.start_throttle(self, throttle_time_ms)

    def continue_in_turn(self, work: Callable[[], None]) -> None:
        """For a group handler: do `work` before the turn ends, on another thread if a disk stops this one."""
        self.responder.continue_in_turn(self, work)

    def dispatch_again(self) -> None:
        """Have the request served again: in the next group of its API, unless it has a `handler`."""
        if self.handler is not None:  # it ran alone, so `local_done_ns` says when its wait began
            self.end_pass()
        self.local_done_ns = 0
        self.responder.dispatch_again(self)

    def __repr__(self) -> str:
        return f"Request({self.header!r}, {self.size} bytes, {self.connection.id})"
