"""Connects the watch over the log directories with the threads and requests that it protects."""

from __future__ import annotations

from functools import partial

from odradek.broker.monitoring.http.health import Health
from odradek.broker.replication.health.stalls import StalledReplicas, add_gauges, release_brokers
from odradek.broker.requests.context import BrokerContext
from odradek.broker.requests.gates.stalled_disks import StallGate
from odradek.network.server.socket_server import SocketServer
from odradek.timer.scheduler import Scheduler


def watch_disks(context: BrokerContext, scheduler: Scheduler, server: SocketServer, health: Health) -> None:
    """Call before the server starts. The log manager stops the watch."""
    manager = context.replica_manager
    disks, gate = manager.disks, StallGate(context)
    add_gauges(context.metrics, [disks[path] for path in manager.log_manager.log_dirs])
    context.metrics.gauge("kafka.log", "LogManager", "RequestsWaitingForLogDirectory", gate.__len__)
    timeout_ms = context.config.get_int("odradek.disk.stall.timeout.ms")
    if timeout_ms < 0:
        return
    assert manager.reporter is not None
    stalled = StalledReplicas(manager.partitions, context.metadata_cache, manager.delayed, scheduler, manager.reporter)
    disks.on_blocking, disks.on_change = gate.on_blocking, stalled.on_change
    disks.watch(manager.log_manager.live_log_dirs, timeout_ms, context.workers)
    disks.crews += [server.relieve, context.workers.relieve]
    disks.listeners += [stalled.on_check, gate.on_check, partial(release_brokers, disks, server)]
    health.add_warning("slow log directories", lambda: "; ".join(disks.troubles(are_stalled=False)) or None)
    disks.start()
