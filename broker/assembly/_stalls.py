"""Connects the watch over the log directories with the threads and requests that it protects."""

from __future__ import annotations

from functools import partial

from odradek.broker.http.health import Health
from odradek.broker.replication._health.stalls import StalledReplicas
from odradek.broker.requests._stall_gate import StallGate
from odradek.broker.requests.context import BrokerContext
from odradek.broker.requests.dispatcher import Dispatcher
from odradek.log._directory import HUNG_MS, Directory
from odradek.log._watch import DiskWatch
from odradek.network.server.socket_server import SocketServer
from odradek.timer.scheduler import Scheduler


def watch_disks(
    context: BrokerContext, scheduler: Scheduler, dispatcher: Dispatcher, server: SocketServer, health: Health
) -> None:
    """Call before the server starts. The log manager stops the watch."""
    manager, gauge = context.replica_manager, partial(context.metrics.gauge, "kafka.log", "LogManager")
    disks, gate = manager.disks, StallGate(context)
    gauge("StalledLogDirectoryCount", lambda: sum(each.state.is_stalled for each in disks.directories))
    gauge("RequestsWaitingForLogDirectory", gate.__len__)
    for path in manager.log_manager.log_dirs:
        gauge("SlowestCallMs", partial(_slow_ms, disks[path]), logDirectory=path)
    timeout_ms = context.config.get_int("odradek.disk.stall.timeout.ms")
    if timeout_ms < 0:
        return
    assert manager.reporter is not None
    stalled = StalledReplicas(manager.partitions, context.metadata_cache, manager.delayed, scheduler, manager.reporter)
    disks.watch(manager.log_manager.live_log_dirs, timeout_ms, context.workers)
    disks.crews += [server.relieve, context.workers.relieve]
    disks.listeners += [stalled.on_check, gate.on_check, partial(_release_brokers, disks, server)]
    dispatcher.stall_gate = gate
    health.add_warning("slow log directories", lambda: "; ".join(disks.troubles(are_stalled=False)) or None)
    disks.start()


def _release_brokers(disks: DiskWatch, server: SocketServer) -> None:
    """Before a stall, a broker loses its connection only for the sake of other directories; a follower, for a read."""
    states = [each.state for each in disks.directories]
    if any(each.is_stalled or (disks.has_several and each.hung_reads) for each in states):
        server.release_brokers(followers=True)
    elif disks.has_several and any(each.waited_ms >= HUNG_MS for each in states):
        server.release_brokers(followers=False)


def _slow_ms(directory: Directory) -> float:
    return directory.state.slow_ms
