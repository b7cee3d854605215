"""Serves a copy of a request, so that its response can be changed before the client gets it."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Any

from odradek.network.protocol.codec.primitives import as_buffer
from odradek.network.protocol.file_range import release_parts
from odradek.network.protocol.header import decode_response
from odradek.network.server.requests.request import CLOSE_CONNECTION, NO_OP, RESUME, SEND, START_THROTTLING, Request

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

    def respond(self, request: Request, kind: int, payload: Any) -> None:
        original = self.request
        if kind == START_THROTTLING:
            original.start_throttle(payload)
        elif kind == RESUME:
            original.resume_on_loop(payload)
        elif kind == CLOSE_CONNECTION:
            original.close_connection()
        elif kind == SEND:
            try:
                frame = b"".join(map(as_buffer, payload))
            finally:
                release_parts(payload)
            self.on_response(decode_response(original.header, frame[4:]))
        elif kind == NO_OP:
            self.on_response(None)
        elif payload is not None:
            original.close_later(payload)
        else:  # the copy is dispatched again, on the thread that the original would get
            original.handler = partial(_serve_again, request)
            original.dispatch_again()

    def respond_group(self, requests: list[Request], frames: list[bytes], error_codes: tuple[int, ...]) -> None:
        """The handler pool serves each request alone, so the group is the copy."""
        self.respond(requests[0], SEND, frames)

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
    """`amend` changes the response in place. With `later`, it may return the milliseconds that the response waits."""
    serve(copy_of(request, request.message, _Amending(request, amend, later)))
