"""Connects the reserves of the log directories with the replicas, the metrics and the health checks."""

from __future__ import annotations

from functools import partial

from odradek.broker.http.health import Health
from odradek.broker.requests.context import BrokerContext
from odradek.log._directory.log_dir import LogDir
from odradek.log._directory.reserves import Reserves


def keep_reserves(context: BrokerContext, health: Health) -> None:
    """Call before the server starts. The log manager stops the samples."""
    manager = context.replica_manager
    disks, reserves = manager.disks, manager.disks.reserves
    assert manager.full_disks is not None
    reserves.on_tight = manager.full_disks.engage
    for path in manager.log_manager.log_dirs:
        gauge = partial(context.metrics.gauge, "kafka.log", "LogManager", logDirectory=path)
        gauge("LogDirectoryFull", partial(_is_full, disks[path]))
        gauge("ReservedBytes", partial(_reserve, reserves, path))
    health.add_warning("full log directories", lambda: ", ".join(reserves.full()) or None)
    configured = context.config.get_int("odradek.disk.reserve.bytes")
    reserves.watch([disks[path] for path in manager.log_manager.live_log_dirs], configured)
    reserves.start()


def _is_full(directory: LogDir) -> float:
    return float(directory.state.is_full)


def _reserve(reserves: Reserves, path: str) -> float:
    return reserves.space(path).reserve
