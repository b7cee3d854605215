"""Serves a copy of a request, so that its response can be changed before the client gets it."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial
from typing import Any

from odradek.network.protocol.codec.primitives import as_buffer
from odradek.network.protocol.file_range import release_parts
from odradek.network.protocol.header import decode_response
from odradek.network.server.requests.request import Request

Serve = Callable[[Request], None]
Later = Callable[[Callable[[], None], int], object]
"""Runs a function after so many milliseconds."""


def copy_of(request: Request, message: Any, responder: Relay) -> Request:
    header, offset = request.header, len(responder.head)
    frame = responder.head + message.encode(header.api_version)
    made = Request(
        header, request.spec, frame, offset, request.connection, responder, request.link, request.received_ns
    )
    made.dequeued_ns = responder.now_ns()
    return made


def _serve_again(copy: Request, original: Request) -> None:
    assert copy.handler is not None, "only the dispatcher keeps requests waiting"
    copy.dequeued_ns, original.handler = original.dequeued_ns, None
    copy.handler(copy)


class Relay:
    """The responder of a request's copy. It answers the original with the copy's response."""

    successors = None
    """A copy joins no group."""

    def __init__(self, request: Request) -> None:
        self.request = request
        self.head = bytes(request.frame[: request.body_offset])
        self.now_ns = request.responder.now_ns

    def send(self, requests: list[Request], frames: Sequence[list[Any] | None], error_codes: Sequence[int]) -> None:
        (parts,) = frames  # the handler pool serves each request alone
        if parts is None:
            self.request.close_connection()
            return
        try:
            frame = b"".join(map(as_buffer, parts))
        finally:
            release_parts(parts)
        self.on_response(decode_response(self.request.header, frame[4:]) if frame else None)

    def close_later(self, request: Request, delay_ms: int) -> None:
        self.request.close_later(delay_ms)

    def read_on(self, request: Request, depth: int, release: Callable[[], None]) -> None:
        release()  # the original keeps its connection waiting

    def start_throttle(self, request: Request, delay_ms: int) -> None:
        self.request.start_throttle(delay_ms)

    def continue_in_turn(self, request: Request, work: Callable[[], None]) -> None:
        self.request.continue_in_turn(work)

    def dispatch_again(self, request: Request) -> None:
        """Dispatch the request again, on the thread that the original would get."""
        self.request.handler = partial(_serve_again, request)
        self.request.dispatch_again()

    def is_gone(self, request: Request) -> bool:
        return self.request.is_gone

    def on_response(self, response: Any | None) -> None:
        self.request.respond(response)


class _Amending(Relay):
    def __init__(self, request: Request, amend: Callable[[Any], int | None], later: Later | None) -> None:
        super().__init__(request)
        self._amend, self._later = amend, later

    def on_response(self, response: Any | None) -> None:
        if response is not None and (wait_ms := self._amend(response)) and self._later is not None:
            self._later(partial(self.request.respond, response), wait_ms)
        else:
            self.request.respond(response)


def serve_amended(
    request: Request, serve: Serve, amend: Callable[[Any], int | None], later: Later | None = None
) -> None:
    """Serve a request, and let `amend` change its response in place.

    With `later`, `amend` may return the milliseconds that the response waits.
    """
    serve(copy_of(request, request.message, _Amending(request, amend, later)))
