"""Reports the size and the free space of each log directory's file system as metrics."""

from __future__ import annotations

from collections.abc import Iterable
from functools import partial

from odradek.broker.assembly.bounded_reads import BoundedReads
from odradek.broker.assembly.stopping import Started
from odradek.broker.monitoring.gauge_family import NO_VALUE
from odradek.broker.requests.context import BrokerContext
from odradek.platform.disk import watched
from odradek.platform.files import os
from odradek.timer.executor import ThreadExecutor

_WAIT_MS = 500
_FIELDS = {"TotalBytes": "f_blocks", "UsableBytes": "f_bavail"}


def report_space(context: BrokerContext, started: Started, log_dirs: Iterable[str]) -> None:
    """`LogDir.space` would count the scrape as a waiting client, for whose sake a directory can be stalled."""
    for path in log_dirs:
        reads = BoundedReads(ThreadExecutor("log-dir-space"), context.clock, _WAIT_MS)
        started.add("space gauges", reads.shutdown)
        for name, field in _FIELDS.items():
            context.metrics.gauge(
                "kafka.log", "LogManager", name, partial(_bytes, reads, path, field), logDirectory=path
            )


def _bytes(reads: BoundedReads, path: str, field: str) -> float:
    space = reads.result_of(partial(_space, path))
    return NO_VALUE if space is None else float(getattr(space, field) * space.f_frsize)


def _space(path: str) -> os.statvfs_result | None:
    try:
        return watched(os.statvfs, path)
    except OSError:
        return None
