"""The network between simulated processes: sockets for the product's clients and for its processors.

Bytes are those of the real codec. On one connection they keep their order, as with TCP; on different ones each has a
delay of its own. A way that is cut (one direction at a time) holds them back until it heals, or until somebody gives
up; a connection may break at any time, with what is under way on it.
"""

from __future__ import annotations

import socket
from collections import Counter, deque
from types import SimpleNamespace
from typing import Any, Protocol

from odradek.network.server.requests.request import Request
from tests.simulation.real.event_loop import Readable
from tests.simulation.real.runtime import Process, Runtime, Task, runtime

RETRANSMIT_MS = 50
REFUSED_AFTER_MS = 1


class Tap(Protocol):
    """Sees each request that a broker takes, and the responses of `response_apis` as frames without the size.

    A request that a group handler declines is seen twice.
    """

    response_apis: tuple[int, ...]

    def asked(self, broker: Process, request: Request) -> None: ...

    def answered(self, broker: Process, request: Request, frame: bytes) -> None: ...


class Listener(Protocol):
    process: Process

    def accept(self, end: ServerEnd) -> None: ...


class Net:
    """Who listens where, and what is broken."""

    def __init__(self, owner: Runtime) -> None:
        self.runtime = owner
        self.listeners: dict[tuple[str, int], Listener] = {}
        self.cut: set[tuple[str, str]] = set()
        """(from, to) by the names of processes."""
        self.crossed: dict[str, str] = {}
        """The host that brokers reach in place of another, since their DNS is stale."""
        self.links: list[Link] = []
        self.watch_delay_ms: dict[str, float] = {}
        """How much later than others a process hears what it watches in ZooKeeper: its thread for that is slow."""
        self.break_probability = 0.0
        self.slowest_ms = 4.0
        self.frames = 0
        self.inline_requests: Counter[int] = Counter()
        self.queued_requests: Counter[int] = Counter()
        """By API key: run by a processor, and by the handler pool."""
        self.grouped_requests: Counter[int] = Counter()
        """By API key: those of the inline requests that shared a group with another."""
        self.taps: list[Tap] = []

    def delay(self) -> float:
        rng = self.runtime.rng
        return 0.05 + rng.random() ** 3 * self.slowest_ms

    def is_cut(self, source: str, target: str) -> bool:
        return (source, target) in self.cut

    def process_died(self, process: Process) -> None:
        for address, server in list(self.listeners.items()):
            if server.process is process:
                del self.listeners[address]
        for link in list(self.links):
            if process in (link.client, link.server_process):
                self.runtime.after(self.delay(), link.reset)

    def break_something(self) -> None:
        if self.links:
            self.runtime.rng.choice(self.links).reset()


class _Way:
    """One direction of a connection."""

    def __init__(self, link: Link, source: Process, target: Process, arrived: Any) -> None:
        self.link = link
        self._source = source
        self._target = target
        self._arrived = arrived
        self._under_way: deque[bytes] = deque()
        self._moving = False

    def send(self, data: bytes) -> None:
        self._under_way.append(data)
        if not self._moving:
            self._moving = True
            self.link.net.runtime.after(self.link.net.delay(), self._arrive)

    def _arrive(self) -> None:
        net = self.link.net
        if self.link.broken or not self._target.alive:
            return
        if net.is_cut(self._source.name, self._target.name) or self._target.paused:
            net.runtime.after(RETRANSMIT_MS, self._arrive)
            return
        data = self._under_way.popleft()
        if self._under_way:
            net.runtime.after(net.delay(), self._arrive)
        else:
            self._moving = False
        net.frames += 1
        if net.break_probability and net.runtime.rng.random() < net.break_probability:
            self.link.reset()
        else:
            self._arrived(data)


class Link:
    """One connection, seen from both ends."""

    def __init__(self, net: Net, client: Process, server: Listener) -> None:
        self.net = net
        self.client = client
        self.server_process = server.process
        self.broken = False
        self.received = bytearray()
        self.reader: tuple[Task, object] | None = None
        self.end = ServerEnd(self)
        self.to_server = _Way(self, client, server.process, self.end.arrived)
        self.to_client = _Way(self, server.process, client, self._answer)
        net.links.append(self)
        server.accept(self.end)

    def _answer(self, data: bytes) -> None:
        self.received += data
        self.wake_reader()

    def wake_reader(self) -> None:
        if self.reader is not None:
            self.net.runtime.wake(*self.reader)
            self.reader = None

    def reset(self) -> None:
        """Both ends find the connection broken; what is under way is lost."""
        if not self.broken:
            self.broken = True
            if self in self.net.links:
                self.net.links.remove(self)
            self.wake_reader()
            self.end.wake()


class SimSocket:
    """What `network.client.connection` uses of a socket."""

    def __init__(self, net: Net, process: Process) -> None:
        self._net = net
        self._process = process
        self._timeout_ms: float | None = None
        self._link: Link | None = None
        self._is_shut_down = False

    def settimeout(self, seconds: float | None) -> None:
        self._timeout_ms = None if seconds is None else seconds * 1000

    def setsockopt(self, *_: Any) -> None: ...

    def dup(self) -> Any:
        return SimpleNamespace(shutdown=self.shutdown, close=lambda: None)

    def connect(self, address: tuple[str, int]) -> None:
        net, owner = self._net, self._net.runtime
        began = owner.now_ns
        owner.sleep(net.delay())
        while True:
            if self._is_shut_down:
                raise ConnectionResetError("connection reset")
            server = net.listeners.get(address)
            if server is None:
                raise ConnectionRefusedError(f"nobody listens at {address}")
            here, there = self._process.name, server.process.name
            if not (net.is_cut(here, there) or net.is_cut(there, here) or server.process.paused):
                break
            if self._timeout_ms is not None and owner.now_ns - began >= self._timeout_ms * 1e6:
                raise TimeoutError("timed out")
            owner.sleep(RETRANSMIT_MS)
        self._link = Link(net, self._process, server)

    def send(self, data: Any) -> int:
        return self.sendmsg([data])

    def sendmsg(self, parts: list[Any]) -> int:
        link = self._link
        if link is None or link.broken:
            raise ConnectionResetError("connection reset")
        data = b"".join(bytes(part) for part in parts)
        link.to_server.send(data)
        return len(data)

    def recv_into(self, buffer: memoryview) -> int:
        link = self._link
        assert link is not None
        while not link.received:
            if link.broken:
                raise ConnectionResetError("connection reset")
            owner = self._net.runtime
            token = object()
            assert owner.current is not None
            link.reader = (owner.current, token)
            if not owner.block(self._timeout_ms, token):
                raise TimeoutError("timed out")
        return _move(link.received, buffer)

    def shutdown(self, how: int) -> None:
        self._is_shut_down = True
        if self._link is not None:
            self._link.reset()

    def close(self) -> None:
        self.shutdown(0)


def socket_module(net: Net) -> Any:
    """`socket` as the module of connections knows it."""

    def make(*_: Any) -> SimSocket:
        current = runtime().current
        assert current is not None
        return SimSocket(net, current.process)

    def getaddrinfo(host: str, port: int, **_: Any) -> list[Any]:
        is_broker = hasattr(runtime().current.process, "broker")
        return [(socket.AF_INET, socket.SOCK_STREAM, 0, "", (net.crossed.get(host, host) if is_broker else host, port))]

    names = ("SOCK_STREAM", "SOL_SOCKET", "SO_RCVBUF", "IPPROTO_TCP", "TCP_NODELAY", "SO_KEEPALIVE", "SHUT_RDWR")
    constants = {name: getattr(socket, name) for name in names}
    return SimpleNamespace(socket=make, getaddrinfo=getaddrinfo, **constants)


class ServerEnd(Readable):
    """The broker's end of a connection: the accepted socket and its `Transport` in one."""

    handshake_done = True
    buffers_input = False
    supports_sendfile = False

    def __init__(self, link: Link) -> None:
        self.link = link
        self._received = bytearray()

    def getsockname(self) -> tuple[str, int]:
        return self.link.server_process.name, 0

    def getpeername(self) -> tuple[str, int]:
        return self.link.client.name, 0

    def arrived(self, data: bytes) -> None:
        self._received += data
        self.wake()

    def pending(self) -> bool:
        return False

    def recv_into(self, buffer: memoryview) -> int:
        if not self.is_readable:
            raise BlockingIOError
        count = _move(self._received, buffer)
        self.is_readable = bool(self._received) or self.link.broken
        return count

    def send(self, data: Any) -> int:
        if self.link.broken:
            raise ConnectionResetError("connection reset")
        self.link.to_client.send(bytes(data))
        return len(data)

    def sendmsg(self, parts: list[Any], more: bool) -> int:
        return self.send(b"".join(parts))

    def close(self) -> None:
        self.link.reset()


def _move(received: bytearray, buffer: memoryview) -> int:
    count = min(len(buffer), len(received))
    buffer[:count] = received[:count]
    del received[:count]
    return count
