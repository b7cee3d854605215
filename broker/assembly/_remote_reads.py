"""Builds what serves clients from the remote store. No reader thread starts before the first remote read."""

from __future__ import annotations

from odradek.broker._tiering.read_metrics import ReadMetrics
from odradek.broker._tiering.reader_pool import ReaderPool
from odradek.broker._tiering.remote_reads import RemoteReads
from odradek.broker._tiering.shared import Tiering
from odradek.broker.requests.context import BrokerContext
from odradek.broker.stopping import Started
from odradek.timer.executor import ThreadExecutor
from odradek.timer.purgatory import DelayedOperation, Purgatory
from odradek.timer.scheduler import Scheduler
from odradek.timer.timer import SystemTimer

_PURGATORY = "RemoteListOffsets"
_STOP_MS = 1_000
"""A read that hangs in the store changes nothing, so a stop does not wait for its deadline."""


def start_remote_reads(context: BrokerContext, tiering: Tiering, scheduler: Scheduler, started: Started) -> None:
    """Call it before the broker takes requests."""
    clock, manager, workers = context.clock, context.replica_manager, context.workers
    executor = ThreadExecutor("remote-log-reader", tiering.settings.reader_threads, workers)
    purgatory: Purgatory[DelayedOperation] = Purgatory(
        _PURGATORY,
        SystemTimer(_PURGATORY, clock, workers=workers),
        broker_id=context.broker_id,
        metrics=context.metrics,
        workers=workers,
    )
    metrics = ReadMetrics(context.metrics, manager.metrics, clock)
    pool = ReaderPool(tiering, clock, scheduler, executor, metrics, manager.delayed.check_readers)
    manager.remote_tier = RemoteReads(tiering, pool, purgatory)

    def stop() -> None:
        purgatory.shutdown()
        executor.shutdown(_STOP_MS)

    started.add("remote reads", stop)
