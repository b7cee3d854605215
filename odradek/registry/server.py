"""Assembles one instance of the registry and runs it until a signal arrives."""

from __future__ import annotations

import asyncio
import contextlib
import gc
import logging
import signal
import socket
import ssl
from collections.abc import Callable, Sequence
from concurrent.futures import Executor, ThreadPoolExecutor
from dataclasses import dataclass
from typing import Any

from aiohttp import web

from odradek.network.client.cluster_client import ClusterClient
from odradek.platform.chance import SystemChance
from odradek.registry.access import Connect, Logins
from odradek.registry.comparisons import Comparisons
from odradek.registry.formats.pool import Pool
from odradek.registry.records import Writer
from odradek.registry.rest.api import Api
from odradek.registry.rest.metrics import Metrics
from odradek.registry.rest.peers import Peers
from odradek.registry.rest.web import Front, without_requests
from odradek.registry.rest.writes import Writes
from odradek.registry.store import Store
from odradek.registry.topic import SchemasTopic
from odradek.reporting.audit import AuditLog

logger = logging.getLogger("registry.server")

_LOGIN_THREADS = 4
_SHUTDOWN_S = 3
_IDLE_S = 120
_BACKLOG = 1024


@dataclass(frozen=True)
class Settings:
    topic: str
    replication_factor: int | None
    advertised_url: str
    server_tls: ssl.SSLContext | None
    peer_tls: ssl.SSLContext | None
    connect_as_user: Connect | None
    """None for a registry without login."""
    mechanisms: Sequence[str]
    more_listeners: Sequence[socket.socket] = ()
    hosts: frozenset[str] | None = None
    """The names that a Host header may have besides `localhost` and addresses; None for any."""
    wrap: Callable[[Any], Any] | None = None
    """Makes the handler of requests from the registry's own; for the faults of a development cluster."""


def run(client: ClusterClient, listener: socket.socket, settings: Settings, on_ready: Callable[[], None]) -> None:
    """Serve until SIGTERM or SIGINT. Raises CommandError, ApiError or OSError if the topic cannot be loaded."""

    async def until_signal() -> None:
        serving = asyncio.create_task(_serve(client, listener, settings, on_ready))
        for number in (signal.SIGTERM, signal.SIGINT):
            asyncio.get_running_loop().add_signal_handler(number, serving.cancel)
        with contextlib.suppress(asyncio.CancelledError):
            await serving

    asyncio.run(until_signal())


async def _serve(
    client: ClusterClient, listener: socket.socket, settings: Settings, on_ready: Callable[[], None]
) -> None:
    async with contextlib.AsyncExitStack() as stack:

        def threads(name: str, count: int) -> Executor:
            executor = ThreadPoolExecutor(count, f"registry-{name}")
            stack.callback(executor.shutdown, wait=False, cancel_futures=True)
            return executor

        chance = SystemChance()
        me = Writer(chance.randbytes(16).hex(), settings.advertised_url)
        topic = stack.enter_context(contextlib.closing(SchemasTopic(client, settings.topic)))
        store = Store(topic, me, threads)
        gc.disable()  # the load makes no cycles, and each full collection would walk all schemas so far
        await store.load(settings.replication_factor)
        gc.freeze()
        gc.enable()
        state = store.state
        versions = sum(map(len, state.subjects.values()))
        logger.info("loaded %s: versions %d, skipped records %d", settings.topic, versions, state.skipped)

        following = asyncio.create_task(store.follow())
        stack.callback(following.cancel)
        pool, peers = Pool(), Peers(me, settings.peer_tls)
        stack.push_async_callback(pool.close)
        stack.push_async_callback(peers.close)
        logins = None
        if settings.connect_as_user is not None:
            executor = threads("login", _LOGIN_THREADS)
            logins = Logins(settings.connect_as_user, settings.mechanisms, client.clock, executor)
        comparisons = Comparisons(state, pool)
        api = Api(state, comparisons, Writes(store, peers, chance))
        front = Front(
            api, store, logins, Metrics(store, comparisons), settings.hosts, AuditLog(client.clock.monotonic_ms)
        )

        logging.getLogger("aiohttp.server").addFilter(without_requests)
        handle = front.handle if settings.wrap is None else settings.wrap(front.handle)
        server = web.Server(handle, access_log=None, keepalive_timeout=_IDLE_S, auto_decompress=False)
        runner = web.ServerRunner(server, shutdown_timeout=_SHUTDOWN_S)
        await runner.setup()
        stack.push_async_callback(runner.cleanup)
        for each in (listener, *settings.more_listeners):
            await web.SockSite(runner, each, ssl_context=settings.server_tls, backlog=_BACKLOG).start()
        on_ready()
        await asyncio.shield(following)  # an unexpected error of the reader ends the process
        await asyncio.Event().wait()
