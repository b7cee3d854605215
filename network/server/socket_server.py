"""The socket server: listeners, their acceptors and processors, and the two planes' channels and handlers."""

from __future__ import annotations

import logging
import math
import socket
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field, replace
from functools import partial
from typing import TYPE_CHECKING

from odradek.network.server.config import CONTROL_PLANE_QUEUE, ListenerConfig, SocketServerConfig
from odradek.network.server.limits.connection_budget import ConnectionBudget
from odradek.network.server.limits.connection_quotas import ConnectionQuotas, QuotaWindow
from odradek.network.server.limits.memory_pool import MemoryPool
from odradek.network.server.reactor.acceptor import Acceptor, bind
from odradek.network.server.reactor.processor import Processor
from odradek.network.server.requests.channel import RequestChannel
from odradek.network.server.requests.handler_pool import Handler, HandlerPool
from odradek.network.server.requests.inline import NEVER, InlineRule
from odradek.network.server.requests.metrics import RequestLog, RequestMetrics, no_request_log

if TYPE_CHECKING:
    from odradek.network.sasl.mechanism import Credential
    from odradek.network.server.connections.traffic import Traffic
    from odradek.network.server.requests.request import Request
    from odradek.platform.disk import Block
    from odradek.reporting.metrics import Metrics
    from odradek.timer.clock import Clock

logger = logging.getLogger("network.server.socket_server")

GROUP = "kafka.network"
DATA_PLANE = "data-plane"
CONTROL_PLANE = "control-plane"
_SOCKET_METRICS = "socket-server-metrics"
_DRAIN_S = 1.0
_COLD_READ_THREADS = 32
"""Started as needed. Enough that reads which hang on one disk leave some for the others."""
_Gauge = Callable[[Processor], float]
# Attributes of `kafka.server:type=socket-server-metrics,listener=...,networkProcessor=...`.
_SOCKET_GAUGES: dict[str, _Gauge] = {
    "connection-count": lambda processor: processor.connection_count,
    "connection-creation-total": lambda processor: processor.connections_made,
    "connection-close-total": lambda processor: processor.connections_made - processor.connection_count,
    "request-total": lambda processor: processor.requests,
    "incoming-byte-total": lambda processor: processor.request_bytes,
    "expired-connections-killed-count": lambda processor: processor.expired_sessions,
    "successful-authentication-total": lambda processor: processor.authentications,
    "failed-authentication-total": lambda processor: processor.failed_authentications,
    "successful-reauthentication-total": lambda processor: processor.reauthentications,
    "failed-reauthentication-total": lambda processor: processor.failed_reauthentications,
}


@dataclass(slots=True)
class _Plane:
    """A request channel, who serves it, and the processors that feed it."""

    name: str
    channel: RequestChannel
    handlers: HandlerPool
    processors: list[Processor] = field(default_factory=list)
    acceptors: list[Acceptor] = field(default_factory=list)

    def response_queue_size(self) -> int:
        return sum(processor.response_queue_size for processor in self.processors)

    def expired_sessions(self) -> int:
        return sum(processor.expired_sessions for processor in self.processors)

    def idle_ratio(self) -> float:
        ratios = [processor.idle_ratio() for processor in self.processors]
        return sum(ratios) / len(ratios) if ratios else 1.0


class SocketServer:
    """Serves `handler` on every listener of `config`.

    Life: construct (listeners with port 0 are bound, so that their real port can be advertised), `start`,
    `stop_accepting`, `shutdown`. `inline` names the requests that a processor may run itself; `request_log` is told
    of finished ones; `budget` bounds connections by the descriptors available; `traffic` keeps their bytes.
    """

    def __init__(
        self,
        config: SocketServerConfig,
        handler: Handler,
        clock: Clock,
        metrics: Metrics,
        *,
        inline: InlineRule = NEVER,
        request_log: RequestLog = no_request_log,
        budget: ConnectionBudget | None = None,
        traffic: Traffic | None = None,
    ) -> None:
        names = [listener.name for listener in config.listeners]
        if not names or len(set(names)) != len(names):
            raise ValueError("a socket server requires at least one listener, and listener names must be unique")
        if config.control_plane_listener_name is not None and config.control_plane_listener_name not in names:
            raise ValueError(
                f"the control plane listener {config.control_plane_listener_name} is not a listener of this server; "
                "add it to listeners"
            )
        self._config = config
        self._handler = handler
        self._clock = clock
        self._metrics = metrics
        self._inline = inline
        self._request_log = request_log
        self._budget = budget
        self._traffic = traffic
        self._next_processor = 0
        self._started = False
        self._stopped_accepting = False
        self.quotas = ConnectionQuotas(
            clock,
            listeners={
                each.name: (each.max_connections, each.max_connection_creation_rate) for each in config.listeners
            },
            protected_listener=config.inter_broker_listener_name,
            max_connections=config.max_connections,
            max_connections_per_ip=config.max_connections_per_ip,
            max_connections_per_ip_overrides=config.max_connections_per_ip_overrides,
            max_connection_creation_rate=config.max_connection_creation_rate,
            window=QuotaWindow(config.quota_window_num, config.quota_window_size_seconds * 1000),
        )
        self.memory_pool = MemoryPool(config.queued_max_request_bytes) if config.queued_max_request_bytes > 0 else None
        self._cold_reads = ThreadPoolExecutor(_COLD_READ_THREADS, "data-plane-kafka-cold-read")
        self._data = self._make_plane(DATA_PLANE, config.queued_max_requests, config.num_io_threads)
        self._control = (
            self._make_plane(CONTROL_PLANE, CONTROL_PLANE_QUEUE, 1) if config.control_plane_listener_name else None
        )
        self._planes = [self._data] if self._control is None else [self._control, self._data]
        self._sockets: dict[str, socket.socket] = {}
        self._bind_all(each for each in config.listeners if each.port == 0)
        self._register_metrics()

    @property
    def request_channel(self) -> RequestChannel:
        """The data plane's channel."""
        return self._data.channel

    @property
    def handler_pool(self) -> HandlerPool:
        """The data plane's handlers."""
        return self._data.handlers

    def processors(self) -> list[Processor]:
        """The processors of all listeners."""
        return [processor for plane in self._planes for processor in plane.processors]

    def bound_port(self, listener: str) -> int:
        """The port that a listener has, or, not bound yet, is configured to have. Raises KeyError."""
        sock = self._sockets.get(listener)
        if sock is not None:
            return int(sock.getsockname()[1])
        return {each.name: each.port for each in self._config.listeners}[listener]

    def local_address(self, listener: str) -> tuple[str, int] | None:
        """Where this machine reaches a listener; None unless it is bound."""
        try:
            sock = self._sockets[listener]
            host, port = sock.getsockname()[:2]
            is_ipv6_only = host == "::" and sock.getsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY)
        except (KeyError, OSError):
            return None
        return "::1" if is_ipv6_only else "127.0.0.1" if host in ("0.0.0.0", "::") else host, port

    def connection_count(self) -> int:
        return self.quotas.total

    def start(self) -> None:
        """Bind what is not bound, and serve. Raises OSError, with nothing left running, when a port cannot be had."""
        self._bind_all(each for each in self._config.listeners if each.name not in self._sockets)
        self._started = True
        for listener in sorted(self._config.listeners, key=lambda each: not self._is_control(each)):
            self._add_listener(listener)
        for plane in self._planes:
            plane.handlers.start()
            for processor in plane.processors:
                processor.start()
        for plane in self._planes:
            for acceptor in plane.acceptors:
                acceptor.start()

    def resize_network_threads(self, count: int, listener: str | None = None) -> None:
        """Change the number of processors of a data-plane listener, or of all that have no number of their own.

        Removed ones are the last; their connections are closed. Raises ValueError for less than one.
        """
        if count < 1:
            raise ValueError("a listener requires at least one network thread")
        for acceptor in self._data.acceptors:
            own = acceptor.listener.num_network_threads is not None
            if acceptor.listener.name == listener or (listener is None and not own):
                self._resize(acceptor, count)

    def add_listener(self, listener: ListenerConfig) -> None:
        """Begin to serve one more listener, on the data plane. Raises OSError when its port cannot be had."""
        self._bind(listener)
        self._config = replace(self._config, listeners=[*self._config.listeners, listener])
        self.quotas.add_listener(listener.name, listener.max_connections, listener.max_connection_creation_rate)
        self._add_listener(listener)
        acceptor = self._data.acceptors[-1]
        for processor in acceptor.processors:
            processor.start()
        acceptor.start()

    def remove_listener(self, name: str) -> None:
        """Close a listener of the data plane and its connections. Requests of theirs that are being handled run on, and
        their answers are dropped. Raises KeyError."""
        found = [each for each in self._data.acceptors if each.listener.name == name]
        if not found:
            raise KeyError(name)
        acceptor = found[0]
        acceptor.stop()
        self._data.acceptors.remove(acceptor)
        for processor in acceptor.processors:
            self._remove_processor(processor)
        self._sockets.pop(name).close()
        self._config = replace(self._config, listeners=[each for each in self._config.listeners if each.name != name])

    @property
    def listener_names(self) -> list[str]:
        return [each.name for each in self._config.listeners]

    def close_negotiated(self) -> None:
        """Close the connections of clients that have named their software, so that they ask for versions again."""
        for processor in self.processors():
            processor.close_negotiated()

    def close_users_of(self, credential: Credential) -> None:
        """Close the connections that have logged in with this credential, or are doing so."""
        for processor in self.processors():
            processor.close_users_of(credential)

    def close_unanswered(self, picks: Callable[[Request], bool]) -> None:
        """Call `Processor.close_unanswered` on every processor. `picks` runs on the event loops."""
        for processor in self.processors():
            processor.close_unanswered(picks)

    def relieve(self, hold: Block | None) -> None:
        """Replace the threads of its event loops and handler pools that a disk has stopped."""
        for plane in self._planes:
            plane.handlers.relieve(hold)
            for processor in plane.processors[:]:
                processor.relieve(hold)

    def release_brokers(self, *, followers: bool) -> None:
        """Call `Processor.release_brokers` on every processor."""
        for processor in self.processors():
            processor.release_brokers(followers=followers)

    def progress(self) -> dict[str, object]:
        """For each network thread, a value that changes from one call to the next unless it has stopped serving."""
        return {f"network thread {each.id} of {each.listener.name}": each.probe() for each in self.processors()}

    def stop_accepting(self) -> None:
        """Accept no more connections and read no more requests; what has been read is still answered."""
        if self._stopped_accepting:
            return
        self._stopped_accepting = True
        for plane in self._planes:
            for acceptor in plane.acceptors:
                acceptor.stop()
            for processor in plane.processors:
                processor.drain()

    def shutdown(self) -> None:
        """Give requests in flight a second to be answered, then close every connection and end every thread.

        Of the requests in a purgatory, only writes that await their replicas are waited for.
        """
        if not self._started:
            self._close_sockets()
            self._cold_reads.shutdown()
            return
        self.stop_accepting()
        deadline_ms = self._clock.monotonic_ms() + int(_DRAIN_S * 1000)
        for processor in self.processors():
            processor.wait_drained(max(0, deadline_ms - self._clock.monotonic_ms()) / 1000)
        for plane in self._planes:
            plane.channel.close(0)  # lets go of a processor that waits for room
            dropped = plane.channel.clear()
            if dropped:
                logger.warning("%d requests were still waiting for a handler at shutdown", dropped)
            for processor in plane.processors:
                processor.shutdown()
            if not plane.handlers.shutdown():
                logger.warning("a %s handler is still busy", plane.name)
        self._cold_reads.shutdown()
        self._close_sockets()

    def _resize(self, acceptor: Acceptor, count: int) -> None:
        processors = acceptor.processors
        while len(processors) < count:
            processor = self._make_processor(self._data, acceptor.listener)
            self._data.processors.append(processor)
            processor.start()
            processors.append(processor)
        while len(processors) > count:
            self._remove_processor(processors.pop())

    # -- parts ---------------------------------------------------------------------------------------------------

    def _is_control(self, listener: ListenerConfig) -> bool:
        return listener.name == self._config.control_plane_listener_name

    def _make_plane(self, name: str, capacity: int, threads: int) -> _Plane:
        channel = RequestChannel(capacity, self._clock)
        meter = (
            self._metrics.meter("kafka.server", "KafkaRequestHandlerPool", "RequestHandlerAvgIdlePercent")
            if name == DATA_PLANE
            else None
        )
        return _Plane(name, channel, HandlerPool(channel, self._handler, threads, plane=name, idle_meter=meter))

    def _bind(self, listener: ListenerConfig) -> None:
        config = self._config
        self._sockets[listener.name] = bind(
            listener, config.socket_listen_backlog_size, config.socket_receive_buffer_bytes
        )

    def _bind_all(self, listeners: Iterable[ListenerConfig]) -> None:
        """Bind the listeners. If one cannot be bound, no socket stays open."""
        try:
            for listener in listeners:
                self._bind(listener)
        except BaseException:
            self._close_sockets()
            raise

    def _close_sockets(self) -> None:
        for sock in self._sockets.values():
            sock.close()
        self._sockets.clear()

    def _add_listener(self, listener: ListenerConfig) -> None:
        control = self._is_control(listener)
        plane = self._control if control and self._control is not None else self._data
        count = 1 if control else listener.num_network_threads or self._config.num_network_threads
        processors = [self._make_processor(plane, listener) for _ in range(count)]
        plane.processors.extend(processors)
        plane.acceptors.append(
            Acceptor(
                listener,
                self._sockets[listener.name],
                processors,
                self.quotas,
                self._clock,
                plane=plane.name,
                send_buffer_bytes=self._config.socket_send_buffer_bytes,
                blocked_meter=self._metrics.meter(GROUP, "Acceptor", "AcceptorBlockedPercent", listener=listener.name),
                on_over_limit=self._close_excess,
                budget=self._budget,
                on_reserve_full=self._close_provisional,
            )
        )

    def _make_processor(self, plane: _Plane, listener: ListenerConfig) -> Processor:
        config = self._config
        number = self._next_processor
        self._next_processor += 1
        thread = f"{plane.name}-kafka-network-thread-{config.broker_id}-{listener.name}"
        processor = Processor(
            number,
            listener,
            plane.channel,
            self._handler,
            name=f"{thread}-{listener.security_protocol}-{number}",
            inline=self._inline if plane is self._data else NEVER,
            quotas=self.quotas,
            memory_pool=self.memory_pool,
            request_metrics=RequestMetrics(self._metrics, self._request_log),
            cold_reads=self._cold_reads,
            clock=self._clock,
            privileged=listener.name == config.privileged_listener_name,
            max_request_bytes=config.socket_request_max_bytes,
            max_idle_ms=config.connections_max_idle_ms,
            max_login_ms=config.sasl_login_timeout_ms,
            budget=self._budget,
            traffic=self._traffic,
        )
        for name, tags, value in _gauges_of(processor):
            self._metrics.gauge(*name, partial(value, processor), **tags)
        return processor

    def _remove_processor(self, processor: Processor) -> None:
        self._data.processors.remove(processor)
        processor.shutdown()
        for name, tags, _ in _gauges_of(processor):
            self._metrics.remove(*name, **tags)

    def _close_excess(self) -> None:
        """Have one connection closed of a listener that is not protected."""
        for processor in self.processors():
            if not self.quotas.is_protected(processor.listener.name):
                processor.close_excess()

    def _close_provisional(self) -> None:
        for processor in self.processors():
            processor.close_provisional()

    def _register_metrics(self) -> None:
        gauge = partial(self._metrics.gauge, GROUP)
        for prefix, plane in (("", self._data), ("ControlPlane", self._control)):
            if plane is not None:
                gauge("RequestChannel", f"{prefix}RequestQueueSize", partial(len, plane.channel))
                gauge("RequestChannel", f"{prefix}ResponseQueueSize", plane.response_queue_size)
            idle, expired = (plane.idle_ratio, plane.expired_sessions) if plane else (lambda: math.nan, lambda: 0)
            gauge("SocketServer", f"{prefix}NetworkProcessorAvgIdlePercent", idle)
            gauge("SocketServer", f"{prefix}ExpiredConnectionsKilledCount", expired)
        pool = self.memory_pool
        gauge("SocketServer", "MemoryPoolAvailable", lambda: pool.available if pool else 2**63 - 1)
        gauge("SocketServer", "MemoryPoolUsed", lambda: pool.used if pool else 0)


def _gauges_of(processor: Processor) -> Iterator[tuple[tuple[str, str, str], dict[str, str], _Gauge]]:
    """The gauges of a processor: for each its group, type and name, its tags, and the function that reads it."""
    number = str(processor.id)
    yield (GROUP, "Processor", "IdlePercent"), {"networkProcessor": number}, Processor.idle_ratio
    yield (GROUP, "RequestChannel", "ResponseQueueSize"), {"processor": number}, lambda each: each.response_queue_size
    tags = {"listener": processor.listener.name, "networkProcessor": number}
    for name, value in _SOCKET_GAUGES.items():
        yield ("kafka.server", _SOCKET_METRICS, name), tags, value
