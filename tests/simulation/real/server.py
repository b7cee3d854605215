"""A broker's listener: the product's `Processor`, request channel and handler pool on simulated sockets."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import partial
from types import SimpleNamespace
from typing import Any

from odradek.log.files.file_range import LogFileRange
from odradek.network.server.reactor import loop_thread, processor, response_writer
from odradek.network.server.reactor import parts as reactor_parts
from odradek.network.server.requests.channel import RequestChannel
from odradek.network.server.requests.handler_pool import HandlerPool
from odradek.network.server.requests.inline import GroupHandler, InlineRule
from odradek.network.server.requests.request import Request
from tests.simulation.real.event_loop import EventLoop, Readable
from tests.simulation.real.network import Net, ServerEnd
from tests.simulation.real.runtime import Process
from tests.simulation.real.threads import THREADING

NETWORK_THREAD = "network-thread"
_DRAIN_S = 1


def install_event_loop(patch: Callable[[Any, str, Any], None]) -> None:
    patch(processor, "EventLoop", EventLoop)
    patch(loop_thread, "TurnSelector", lambda clock: SimpleNamespace(close=_ignore))
    patch(processor, "WakeUp", Readable)
    patch(reactor_parts, "ResponseWriter", _TappedWriter)
    patch(response_writer, "get_ident", THREADING.get_ident)
    patch(response_writer, "_this_thread", SimpleNamespace())  # or the real thread would stay a processor's
    patch(response_writer, "has_hung_up", lambda end: end.link.broken)


def _ignore(*_: object) -> None: ...


def _frame(parts: Any) -> bytes:
    """Without its size, and with zeros for records that are still in their files."""
    return b"".join(bytes(part.size) if isinstance(part, LogFileRange) else part for part in parts)[4:]


class _TappedWriter(response_writer.ResponseWriter):
    def send(self, requests: list[Request], frames: Any, error_codes: Any) -> None:
        for request, parts in zip(requests, frames, strict=True):
            link = request.link.transport.link
            for tap in link.net.taps:
                if parts and request.header.api_key in tap.response_apis:
                    # Not on the broker's thread, which would catch what the tap raises.
                    link.net.runtime.after(0, partial(tap.answered, link.server_process, request, _frame(parts)))
        super().send(requests, frames, error_codes)


class SimServer:
    """What a broker uses of `SocketServer`, with one listener and, as by default, one processor."""

    def __init__(self, net: Net, process: Process, config: Any, handler: Any, clock: Any, inline: InlineRule) -> None:
        self.process = process
        self._net = net
        self._handler = handler
        (listener,) = config.listeners
        self.address = listener.host, listener.port
        self.quotas = SimpleNamespace(update_ip_rate=_ignore, release=_ignore)
        self._channel = RequestChannel(config.queued_max_requests, clock)
        self._pool = HandlerPool(self._channel, self._handle, config.num_io_threads)
        self._processor = processor.Processor(
            0,
            replace(listener, transport=lambda end: end),
            self._channel,
            self._handle,
            name=NETWORK_THREAD,
            inline=InlineRule(inline.apis, {key: partial(self._group, each) for key, each in inline.groups.items()}),
            quotas=self.quotas,
            memory_pool=None,
            request_metrics=SimpleNamespace(record=_ignore, flush=_ignore),
            cold_reads=None,
            clock=clock,
            privileged=listener.name == config.privileged_listener_name,
            max_request_bytes=config.socket_request_max_bytes,
            max_idle_ms=config.connections_max_idle_ms,
            max_login_ms=config.sasl_login_timeout_ms,
        )

    def _handle(self, request: Request) -> None:
        net = self._net
        is_inline = net.runtime.current.name == NETWORK_THREAD
        (net.inline_requests if is_inline else net.queued_requests)[request.header.api_key] += 1
        for tap in net.taps:
            tap.asked(self.process, request)
        self._handler(request)

    def _group(self, handler: GroupHandler, requests: list[Request]) -> Sequence[Request]:
        for tap in self._net.taps:
            for request in requests:
                tap.asked(self.process, request)
        declined = handler(requests)
        taken = len(requests) - len(declined)
        self._net.inline_requests[requests[0].header.api_key] += taken
        if taken > 1:
            self._net.grouped_requests[requests[0].header.api_key] += taken
        return declined

    def accept(self, end: ServerEnd) -> None:
        if not self._processor.offer(end, "127.0.0.1"):
            end.close()

    def local_address(self, listener: str) -> tuple[str, int]:
        return self.address

    def bound_port(self, listener: str) -> int:
        return self.address[1]

    def close_negotiated(self) -> None:
        self._processor.close_negotiated()

    def close_users_of(self, credential: Any) -> None:
        self._processor.close_users_of(credential)

    def close_unanswered(self, picks: Callable[[Request], bool]) -> None:
        self._processor.close_unanswered(picks)

    def relieve(self, hold: Any) -> None:
        self._pool.relieve(hold)
        self._processor.relieve(hold)

    def release_brokers(self, *, followers: bool) -> None:
        self._processor.release_brokers(followers=followers)

    def progress(self) -> dict[str, object]:
        return {}  # `hangs.py` has a far shorter limit

    def current_work(self) -> dict[str, int]:
        """For each part that has work, a number that changes when it gets on."""
        baton = self._processor._writer.baton
        found = {"event loop": baton.absences} if baton.away else {}
        return found if self._channel.is_empty() else {**found, "handler pool": self._pool._spares.taken}

    def start(self) -> None:
        self._pool.start()
        self._processor.start()
        self._net.listeners[self.address] = self

    def shutdown(self) -> None:
        self._net.listeners.pop(self.address, None)
        self._processor.drain()
        self._processor.wait_drained(_DRAIN_S)
        self._channel.close(0)
        self._channel.clear()
        self._processor.shutdown()
        self._pool.shutdown()
