"""A queue and a thread for each broker: requests go out in order, one at a time, again and again until answered.

The queue of a broker needs no bound of its own: a broker that does not answer loses its registration in ZooKeeper,
and with it its queue.
"""

from __future__ import annotations

import logging
import math
import threading
from collections import deque
from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING

from odradek.controller.channel.interface import BrokerConnection, ResponseCallback
from odradek.controller.channel.own_broker import Address, LocalAddress, to_own_broker
from odradek.controller.config import ControllerConfig
from odradek.controller.zk.znodes.payloads import BrokerInfo
from odradek.network.client.connection import CorrelationIds
from odradek.network.client.peer_check import PeerCheck
from odradek.network.client.peer_connection import Openings, PeerConnection
from odradek.network.protocol.errors import ErrorCode, ProtocolError
from odradek.network.protocol.message import Request, Response
from odradek.network.socket_wrappers import SocketWrapper
from odradek.reporting.metrics import NULL_METRICS
from odradek.timer.lasting import Lasting
from odradek.timer.news import AGAIN_MS, of_error
from odradek.timer.worker import Worker, Workers

if TYPE_CHECKING:
    from odradek.reporting.metrics import Metrics
    from odradek.timer.clock import Clock

logger = logging.getLogger("controller.channel.manager")

RETRY_BACKOFF_MS = 100


Connect = Callable[[BrokerInfo], BrokerConnection]


class BrokerChannel:
    """The ordered way to one broker. `step()` delivers the head of the queue."""

    def __init__(
        self,
        controller_id: int,
        broker: BrokerInfo,
        connect: Connect,
        clock: Clock,
        metrics: Metrics,
        workers: Workers | None = None,
    ) -> None:
        self.broker = broker
        self._connect = connect
        self._clock = clock
        self._queue: deque[tuple[Request, int, ResponseCallback | None, int]] = deque()
        self._lock = threading.Lock()
        self._closed = False
        self._connection: BrokerConnection | None = None
        self._failures = Lasting[int](clock.monotonic_ms, again_ms=AGAIN_MS)
        name = f"Controller-{controller_id}-to-broker-{broker.id}-send-thread"
        self._worker = Worker(name, self.step, clock, interrupt=self._interrupt, workers=workers)
        self._metrics = metrics
        self._tags = {"broker-id": str(broker.id)}
        metrics.gauge("kafka.controller", "ControllerChannelManager", "QueueSize", self.__len__, **self._tags)
        self._queue_time = metrics.histogram(
            "kafka.controller", "ControllerChannelManager", "RequestRateAndQueueTimeMs", **self._tags
        )

    def __len__(self) -> int:
        return len(self._queue)

    def start(self) -> None:
        self._worker.start()

    def put(self, request: Request, version: int, callback: ResponseCallback | None) -> None:
        with self._lock:
            if not self._closed:
                self._queue.append((request, version, callback, self._clock.monotonic_ns()))
        self._worker.wake()

    def close(self) -> None:
        """Drop the queue and let the thread end; a call in progress is woken. Does not wait."""
        with self._lock:
            self._closed = True
            self._queue.clear()
        self._worker.request_stop()
        self._metrics.remove("kafka.controller", "ControllerChannelManager", "QueueSize", **self._tags)
        self._metrics.remove("kafka.controller", "ControllerChannelManager", "RequestRateAndQueueTimeMs", **self._tags)

    def step(self) -> float | None:
        """Try to deliver the oldest request once; returns when to go on, None if there is nothing to deliver."""
        with self._lock:
            if not self._queue:
                return None
            request, version, callback, queued_ns = self._queue[0]
        try:
            response = self._connected().call(request, version)
            self._check_epoch(request, response)
        except (OSError, ProtocolError) as error:
            self._disconnect()
            # A broker is registered before it listens and after it has stopped to. No other failure is normal.
            is_absent = isinstance(error.__cause__ or error, ConnectionError)
            lasted_ms = (self._clock.monotonic_ns() - queued_ns) / 1e6 if is_absent else math.inf
            if not self._closed and self._failures.is_new(self.broker.id, of_error(error), lasted_ms):
                logger.warning(
                    "Controller's connection to broker %d failed, retrying the request: %s", self.broker.id, error
                )
            return RETRY_BACKOFF_MS
        except Exception:
            self._disconnect()
            raise
        self._failures.end(self.broker.id)
        self._queue_time.update((self._clock.monotonic_ns() - queued_ns) / 1e6)
        with self._lock:
            if self._closed:
                return None
            self._queue.popleft()
        if callback is not None:
            callback(response)
        return 0

    def _check_epoch(self, request: Request, response: Response) -> None:
        """Raise `OSError` if the peer has refused the epoch of this channel's broker, so that the request is repeated.

        The peer is then another broker, or the broker has registered again and this channel is about to be replaced.
        """
        is_refused = getattr(response, "error_code", 0) == ErrorCode.STALE_BROKER_EPOCH
        if is_refused and getattr(request, "broker_epoch", -1) == self.broker.epoch:
            raise ConnectionAbortedError(f"the peer has refused the broker epoch {self.broker.epoch}")

    def _connected(self) -> BrokerConnection:
        if self._connection is None or self._connection.closed:
            connection = self._connect(self.broker)
            with self._lock:
                self._connection = connection
            if self._closed:
                raise OSError("the channel was closed before the controller's request to the broker completed")
        return self._connection

    def _disconnect(self) -> None:
        with self._lock:
            connection, self._connection = self._connection, None
        if connection is not None:
            connection.close()

    def _interrupt(self) -> None:
        """Wake a call in progress; its step drops the connection then."""
        connection = self._connection
        if connection is not None:
            connection.close()


class ChannelManager:
    """`BrokerChannels` over threads and connections."""

    def __init__(
        self,
        controller_id: int,
        connect: Connect,
        clock: Clock,
        metrics: Metrics = NULL_METRICS,
        workers: Workers | None = None,
    ) -> None:
        self._controller_id = controller_id
        self._connect = connect
        self._clock = clock
        self._metrics = metrics
        self._workers = workers
        self._lock = threading.Lock()
        self._channels: dict[int, BrokerChannel] = {}
        metrics.gauge(
            "kafka.controller",
            "ControllerChannelManager",
            "TotalQueueSize",
            lambda: sum(len(channel) for channel in list(self._channels.values())),
        )

    def start(self, brokers: Iterable[BrokerInfo]) -> None:
        for broker in brokers:
            self.add_broker(broker)

    def add_broker(self, broker: BrokerInfo) -> None:
        with self._lock:
            if broker.id in self._channels:
                return
            channel = BrokerChannel(
                self._controller_id, broker, self._connect, self._clock, self._metrics, self._workers
            )
            self._channels[broker.id] = channel
        channel.start()

    def remove_broker(self, broker_id: int) -> None:
        with self._lock:
            channel = self._channels.pop(broker_id, None)
        if channel is not None:
            channel.close()

    def send(self, broker_id: int, request: Request, version: int, callback: ResponseCallback | None) -> None:
        channel = self._channels.get(broker_id)
        if channel is None:
            logger.warning("Not sending %s to broker %d: it has no channel", type(request).__name__, broker_id)
            return
        channel.put(request, version, callback)

    def shutdown(self) -> None:
        with self._lock:
            channels = list(self._channels.values())
            self._channels.clear()
        for channel in channels:
            channel.close()


def connector(
    config: ControllerConfig,
    clock: Clock,
    wrap: SocketWrapper | None = None,
    check: PeerCheck | None = None,
    local_address: LocalAddress = lambda listener: None,
) -> Connect:
    """How to reach a broker: its control-plane or inter-broker listener; `wrap` adds TLS or SASL.

    The client id is the controller's id. Correlation ids go on counting when a broker is connected to again.
    """
    ids: dict[int, CorrelationIds] = {}
    openings: Openings = set()

    def connect(broker: BrokerInfo) -> BrokerConnection:
        endpoint = broker.endpoint(config.control_listener)
        if endpoint is None:
            raise OSError(f"broker {broker.id} has no listener {config.control_listener}")

        def at(address: Address, connect_timeout_ms: int, secure: SocketWrapper | None) -> PeerConnection:
            return PeerConnection(
                *address,
                str(config.broker_id),
                clock,
                connect_timeout_ms,
                config.request_timeout_ms,
                correlation_ids=ids.setdefault(broker.id, CorrelationIds()),
                wrap=secure,
                check=check,
                broker_id=broker.id,
                openings=openings,
            )

        advertised, timeout_ms = (endpoint.host, endpoint.port), config.controller_socket_timeout_ms
        if broker.id != config.broker_id:
            return at(advertised, timeout_ms, wrap)
        return to_own_broker(at, advertised, local_address(config.control_listener), timeout_ms, wrap)

    return connect
