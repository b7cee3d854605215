"""Builds the three parts that serve a processor's connections, and passes the calls between them."""

from __future__ import annotations

from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import TYPE_CHECKING

from odradek.network.server.connections.traffic import Traffic
from odradek.network.server.event_loop import EventLoop
from odradek.network.server.limits.connection_budget import ConnectionBudget
from odradek.network.server.reactor.connection_table import ConnectionTable
from odradek.network.server.reactor.request_reader import RequestReader
from odradek.network.server.reactor.response_writer import ResponseWriter
from odradek.network.server.requests.channel import RequestChannel
from odradek.network.server.requests.handler_pool import Handler
from odradek.network.server.requests.inline import InlineRule
from odradek.network.server.requests.metrics import RequestMetrics
from odradek.network.server.requests.request import ServerConnection

if TYPE_CHECKING:
    from odradek.network.server.limits.connection_quotas import ConnectionQuotas
    from odradek.network.server.limits.memory_pool import MemoryPool
    from odradek.network.server.requests.request import Request
    from odradek.timer.clock import Clock


class Parts:
    """The table, the writer and the reader of one processor. It is used from the loop only.

    The reader calls the writer, and both call the table. Calls in the other direction go through this object, which
    is the table's `ConnectionEvents` and the writer's `Reading`.
    """

    def __init__(
        self,
        loop: EventLoop,
        listener_name: str,
        channel: RequestChannel,
        handler: Handler,
        *,
        inline: InlineRule,
        quotas: ConnectionQuotas,
        memory_pool: MemoryPool | None,
        request_metrics: RequestMetrics,
        cold_reads: ThreadPoolExecutor,
        traffic: Traffic,
        clock: Clock,
        wake: Callable[[], None],
        max_request_bytes: int,
        max_idle_ms: int,
        max_login_ms: int,
        budget: ConnectionBudget | None = None,
    ) -> None:
        self._traffic = traffic
        self.table = ConnectionTable(loop, self, listener_name, quotas, clock, max_idle_ms, max_login_ms, budget)
        self.writer = ResponseWriter(self.table, self, request_metrics, cold_reads, clock, wake)
        self.reader = RequestReader(
            self.table,
            self.writer,
            channel,
            handler,
            inline=inline,
            memory_pool=memory_pool,
            clock=clock,
            max_request_bytes=max_request_bytes,
        )

    def on_readable(self, connection: ServerConnection) -> None:
        self.reader.on_readable(connection)

    def on_writable(self, connection: ServerConnection) -> None:
        self.writer.on_writable(connection)

    def on_closed(self, connection: ServerConnection) -> None:
        self.writer.forget(connection)
        self.reader.forget(connection)
        self._traffic.on_close(connection)
        for kept in list(connection.info.repeated.values()):
            kept.close()
        if connection.info.on_close is not None:
            connection.info.on_close(connection.info.id)

    def resume(self, connection: ServerConnection) -> None:
        self.reader.resume(connection)

    def dispatch(self, request: Request) -> None:
        self.reader.dispatch(request)
