"""Connects a broker's isolation with its ZooKeeper session and its listeners."""

from __future__ import annotations

from functools import partial

from odradek.broker.assembly.http import zookeeper_check
from odradek.broker.assembly.stopping import Started
from odradek.broker.monitoring.http.health import Health
from odradek.broker.replication.leader.isolation import PROBLEM, Surroundings
from odradek.broker.requests.context import BrokerContext
from odradek.broker.requests.gates.isolation import end_waits
from odradek.controller.zk.kazoo.session import KazooSession
from odradek.controller.zk.session import SessionHandler
from odradek.controller.zk.znodes import paths
from odradek.network.server.socket_server import SocketServer


def watch_isolation(
    context: BrokerContext, session: KazooSession, server: SocketServer, health: Health, started: Started
) -> None:
    """Call it before the server starts."""
    manager, isolation = context.replica_manager, context.isolation
    context.metrics.gauge("kafka.server", "ReplicaManager", "Isolated", lambda: float(isolation.is_isolated))
    if not context.config.get_bool("odradek.isolation.detection.enable"):
        return
    session.register_session_handler(SessionHandler("isolation", lambda: isolation.note_expiry(context.broker_epoch)))
    registration, is_connected = paths.broker_id(context.broker_id), zookeeper_check(session)
    isolation.open(
        Surroundings(
            partitions=manager.partitions,
            metadata=context.metadata_cache,
            machine=[context.broker_id] if context.machine is None else context.machine.brokers,
            probe=lambda confirm: session.probe(registration, confirm),
            session_ms=lambda: session.timeout_ms,
            heard_ns=lambda: session.heard_ns,
            end_waits=partial(end_waits, context, lambda picks: server.close_unanswered(picks)),
            timer=manager.delayed.fetch.timer,
            clock=context.clock,
        )
    )
    started.add("isolation", isolation.close)
    health.add("ZooKeeper", lambda: PROBLEM if isolation.is_isolated else is_connected())
