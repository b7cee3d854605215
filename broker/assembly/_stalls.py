"""Connects the watch over the log directories with the threads and requests that it protects."""

from __future__ import annotations

from functools import partial

from odradek.broker.http.health import Health
from odradek.broker.requests._stall_gate import StallGate
from odradek.broker.requests.context import BrokerContext
from odradek.broker.requests.dispatcher import Dispatcher
from odradek.log._stalls import DiskWatch
from odradek.network.server.socket_server import SocketServer


def watch_disks(context: BrokerContext, dispatcher: Dispatcher, server: SocketServer, health: Health) -> None:
    """Call before the server starts. The log manager stops the watch."""
    logs, metrics = context.replica_manager.log_manager, context.metrics
    disks, gate = logs.env.disks, StallGate(context)
    metrics.gauge("kafka.log", "LogManager", "StalledLogDirectoryCount", lambda: len(disks.stalled))
    metrics.gauge("kafka.log", "LogManager", "RequestsWaitingForLogDirectory", gate.__len__)
    for path in logs.log_dirs:
        metrics.gauge("kafka.log", "LogManager", "SlowestCallMs", partial(_slow_ms, disks, path), logDirectory=path)
    timeout_ms = context.config.get_int("odradek.disk.stall.timeout.ms")
    if timeout_ms < 0:
        return
    disks.watch(logs.live_log_dirs, timeout_ms)
    disks.crews += [server.relieve, context.workers.relieve]
    disks.listeners += [context.replica_manager._stalled.on_check, gate.on_check]
    dispatcher._disks, dispatcher._stall_gate = disks, gate
    health.add_warning("slow log directories", partial(_held, disks))
    disks.start()


def _slow_ms(disks: DiskWatch, path: str) -> float:
    return disks.slow.get(path, 0)


def _held(disks: DiskWatch) -> str | None:
    return "; ".join(f"{path}: {disks.describe(path)}" for path in sorted(disks.held - disks.stalled)) or None
