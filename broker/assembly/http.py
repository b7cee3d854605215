"""The HTTP server of one broker, and the checks of its health."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING

from odradek.broker.cluster.metadata_cache import MetadataCache
from odradek.broker.config.kafka_config import KafkaConfig
from odradek.broker.config.keys.definition import ConfigError, UnavailableError
from odradek.broker.monitoring.http.exposition import Exposition
from odradek.broker.monitoring.http.health import OUTSIDE_ISRS, Check, Health
from odradek.broker.monitoring.http.inherited import inherited_listener
from odradek.broker.monitoring.http.messages import Handler
from odradek.broker.monitoring.metrics import MetricsRegistry
from odradek.broker.replication.health.rejoining import Rejoining
from odradek.broker.requests.context import BrokerContext
from odradek.timer.scheduler import Scheduler
from odradek.timer.worker import OnError, Workers

if TYPE_CHECKING:
    from odradek.broker.coordinators.groups.lag.exposition import GroupLag
    from odradek.broker.monitoring.http.server import HttpServer
    from odradek.controller.zk.kazoo.session import KazooSession
    from odradek.log.management.manager import LogManager


FAILURES_IN_A_ROW = 3
"""So often may a background thread fail, in well under a second, before the broker is not ready."""


def start_http(
    config: KafkaConfig,
    metrics: MetricsRegistry,
    health: Health,
    room: Handler | None = None,
    more: Callable[[], Iterator[str]] | None = None,
    max_connections: int | None = None,
    group_lag: GroupLag | None = None,
) -> HttpServer | None:
    """Serve metrics with `more` lines, health and the console where the configuration says so; None where it
    doesn't. Raises `ConfigError`."""
    port = config["odradek.http.port"]
    if port is None:
        return None
    # Only a broker that serves HTTP loads its parser.
    from odradek.broker.monitoring.http.login import KEY, Login
    from odradek.broker.monitoring.http.server import HttpServer

    host, login = config.get_str("odradek.http.host"), Login(config[KEY])
    exposition = Exposition(
        metrics,
        partitions=config.get_bool("odradek.metrics.partitions"),
        as_exporter=config.get_str("odradek.metrics.format") == "jmx-exporter",
        more=more,
        group_lag=None if group_lag is None else group_lag.lines,
    )
    server = HttpServer(host, port, login.routes(exposition.handle, health), room, max_connections)
    try:
        server.start(inherited_listener())
    except OSError as error:
        kind = ConfigError if isinstance(error, PermissionError) else UnavailableError
        raise kind(f"odradek.http.port: cannot listen on {host}:{port}: {error}") from None
    return server


def await_rejoining(context: BrokerContext, scheduler: Scheduler, health: Health) -> None:
    """Have `/health/ready` wait until the broker's replicas are in their ISRs. Call it before the broker runs."""
    if context.config["odradek.http.port"] is not None:
        partitions, lag = context.replica_manager.partitions, context.replica_manager.fetchers.largest_lag
        rejoining = Rejoining(partitions, lag, context.metadata_cache, scheduler, context.clock)
        health.catching_up = rejoining.problem
        health.add_warning(OUTSIDE_ISRS, rejoining.warning)
        rejoining.review()


def zookeeper_check(session: KazooSession) -> Check:
    """Whether the session is connected."""
    return lambda: None if session.is_connected else "not connected"


def metadata_check(cache: MetadataCache) -> Check:
    """Whether the controller has told this broker of the live brokers, itself among them."""

    def check() -> str | None:
        if not cache.is_told:
            return "no metadata received from the controller yet"
        return None if cache.broker_id in cache.snapshot.brokers else "the controller does not list this broker as live"

    return check


def workers_check(workers: Workers) -> Check:
    """Whether the loops of the broker get on; one that may end, as Kafka's log cleaner may, does not count as dead."""

    def check() -> str | None:
        dead = [f"{worker.name} is dead" for worker in workers.dead() if worker.on_error is OnError.GO_ON]
        failing = [
            f"{worker.name} has failed {worker.failures_in_a_row} times in a row: {worker.last_error}"
            for worker in workers.failing()
            if worker.failures_in_a_row >= FAILURES_IN_A_ROW and not worker.is_dead
        ]
        return "; ".join(dead + failing) or None

    return check


def log_dirs_check(manager: LogManager) -> Check:
    """Whether all log directories are online, and none is stalled."""

    def check() -> str | None:
        offline, disks = manager.offline_log_dirs, manager.env.disks
        problems = [f"offline: {', '.join(offline)}"] if offline else []
        problems += [f"stalled: {each}" for each in disks.troubles(are_stalled=True)]
        return "; ".join(problems) or None

    return check
