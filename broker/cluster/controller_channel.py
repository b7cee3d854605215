"""Requests of this broker to the active controller: AlterPartition, AllocateProducerIds.

One request is in flight at a time. The controller is the one that this broker's metadata names; an answer
NOT_CONTROLLER, or a lost connection, puts the request back to the front of the queue, and the controller is looked up
again. So does an unexpected error, after which the worker backs off: a request is never lost, for its sender may have
only that one. A change of controller closes the connection, so a silent controller does not delay its successor.
"""

from __future__ import annotations

import logging
import threading
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from odradek.broker.cluster.metadata_cache import MetadataCache, Node
from odradek.network.client.connection import Connection, CorrelationIds
from odradek.network.client.peer_check import PeerCheck
from odradek.network.client.peer_connection import Openings, PeerConnection
from odradek.network.protocol.api import API, ApiKey
from odradek.network.protocol.errors import ErrorCode, ProtocolError
from odradek.network.protocol.messages.api_versions import ApiVersionsRequest
from odradek.network.socket_wrappers import ConnectionFailed, SocketWrapper
from odradek.network.version import SOFTWARE_NAME, VERSION
from odradek.timer.clock import Clock
from odradek.timer.news import News, of_error
from odradek.timer.worker import Worker, Workers

logger = logging.getLogger("broker.cluster.controller_channel")

LOOK_UP_BACKOFF_MS = 100
RECONNECT_BACKOFF_MS = 50

Connect = Callable[[Node], Connection]
Callback = Callable[[Any], None]
Build = Callable[[int], Any]
"""Makes the request for the version that was negotiated."""


@dataclass(slots=True)
class _Item:
    api: ApiKey
    build: Build
    max_version: int
    callback: Callback


class ControllerChannel:
    """Sends this broker's requests to the active controller, one at a time.

    `send` never blocks; callbacks run on the channel's thread.

    At most `capacity` requests wait; more are a fault of this program, for each sender has at most one outstanding.
    """

    def __init__(
        self,
        name: str,
        metadata_cache: MetadataCache,
        listener_name: str,
        clock: Clock,
        connect: Connect,
        capacity: int = 100,
        workers: Workers | None = None,
    ) -> None:
        self._metadata_cache = metadata_cache
        self._listener_name = listener_name
        self._connect = connect
        self._capacity = capacity
        self._queue: deque[_Item] = deque()
        self._lock = threading.Lock()
        self._connection: Connection | None = None
        self._node: Node | None = None
        self._versions: dict[int, tuple[int, int]] = {}
        self._failures = News(clock)
        self._worker = Worker(name, self.step, clock, interrupt=self._disconnect, workers=workers)

    def start(self) -> None:
        self._worker.start()

    def send(self, api: ApiKey, build: Build, callback: Callback, max_version: int | None = None) -> None:
        """Queue a request; `callback` gets its answer. Requests that wait at shutdown are dropped."""
        limit = API[api].max_version if max_version is None else max_version
        with self._lock:
            if len(self._queue) >= self._capacity:
                raise RuntimeError(f"too many requests to the controller are waiting (the limit is {self._capacity})")
            self._queue.append(_Item(api, build, limit, callback))
        self._worker.wake()

    def shutdown(self) -> None:
        self._worker.stop()

    def step(self) -> float | None:
        """Handle the oldest request. Returns how long to wait before the next step, None if there is no request."""
        with self._lock:
            if not self._queue:
                return None
            item = self._queue[0]
        if (connection := self._connected()) is None:
            return LOOK_UP_BACKOFF_MS
        try:
            version = self._version(item)
            response = connection.call(item.build(version), version)
        except (ConnectionFailed, ProtocolError) as error:
            if not self._worker.is_stopping and self._failures.is_new(self._node, of_error(error)):
                logger.info("connection to controller %s failed: %s", self._node, error)
            self._disconnect()
            return RECONNECT_BACKOFF_MS
        except Exception:
            self._disconnect()  # whatever was sent is not answered to anybody else
            raise
        if getattr(response, "error_code", 0) == ErrorCode.NOT_CONTROLLER:
            self._disconnect()
            return RECONNECT_BACKOFF_MS
        self._failures.is_over(self._node)
        with self._lock:
            self._queue.popleft()
        item.callback(response)
        return 0

    def _version(self, item: _Item) -> int:
        low, high = self._versions.get(item.api, (0, item.max_version))
        version = min(high, item.max_version)
        if version < low:
            raise ProtocolError(f"the controller requires {item.api.name} version {low} or later")
        return version

    def _connected(self) -> Connection | None:
        """Returns a connection to the broker that the metadata calls the controller, if there can be one."""
        cache, connection = self._metadata_cache, self._connection
        node = cache.controller_node(self._listener_name)
        if node is None:
            return None
        if connection is not None and node == self._node and not connection.closed:
            return connection
        self._disconnect()
        self._node = None
        try:
            connection = self._connection = self._connect(node)
            cache.connections.add(
                connection, lambda: cache.controller_node(self._listener_name) == node and not self._worker.is_stopping
            )
            self._versions = _negotiate(connection)
        except (ConnectionFailed, ProtocolError) as error:
            if not self._worker.is_stopping and self._failures.is_new(node, of_error(error)):
                logger.info("cannot reach controller %d at %s:%d: %s", node.id, node.host, node.port, error)
            return None
        self._node = node
        return connection

    def _disconnect(self) -> None:
        connection, self._connection = self._connection, None
        if connection is not None:
            connection.close()


def _negotiate(connection: Connection) -> dict[int, tuple[int, int]]:
    """Ask for the versions that the other side serves."""
    request = ApiVersionsRequest(client_software_name=SOFTWARE_NAME, client_software_version=VERSION)
    response = connection.call(request, 4)  # the newest that a controller serves without the kafka4 feature
    if response.error_code == ErrorCode.UNSUPPORTED_VERSION:
        response = connection.call(request, 0)
    return {entry.api_key: (entry.min_version, entry.max_version) for entry in response.api_keys}


def connector(
    client_id: str, clock: Clock, timeout_ms: int, wrap: SocketWrapper | None = None, check: PeerCheck | None = None
) -> Connect:
    """Connections that go on counting correlation ids over reconnects; `wrap` adds TLS or SASL."""
    ids = CorrelationIds()
    openings: Openings = set()

    def connect(node: Node) -> Connection:
        return PeerConnection(
            node.host,
            node.port,
            client_id,
            clock,
            timeout_ms,
            timeout_ms,
            correlation_ids=ids,
            wrap=wrap,
            check=check,
            broker_id=node.id,
            openings=openings,
        )

    return connect
