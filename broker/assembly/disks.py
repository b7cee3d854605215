"""Connects the reserves, the free space and the stalls of the log directories with the rest of the broker."""

from __future__ import annotations

from collections.abc import Iterable
from functools import partial

from odradek.broker.assembly.bounded_reads import BoundedReads
from odradek.broker.assembly.stopping import Started
from odradek.broker.cluster.fullness import Fullness
from odradek.broker.coordinators.groups.records import keys
from odradek.broker.coordinators.transactions import records
from odradek.broker.coordinators.transactions.state import TransactionState
from odradek.broker.monitoring.gauge_family import NO_VALUE
from odradek.broker.monitoring.http.health import Health
from odradek.broker.replication.health.stalls import StalledReplicas, add_gauges, release_brokers
from odradek.broker.replication.late_logs import await_room
from odradek.broker.requests.context import BrokerContext
from odradek.broker.requests.gates.stalled_disks import on_blocking
from odradek.broker.requests.parking import Cause
from odradek.controller.topic_names import INTERNAL_TOPICS, OFFSETS_TOPIC, TRANSACTION_TOPIC
from odradek.log.cleaner.early import EarlyCompaction
from odradek.log.directory.log_dir import LogDir
from odradek.log.directory.reserves import Reserves
from odradek.log.management.manager import LogManager
from odradek.log.management.preallocations import Preallocations
from odradek.log.records.batch import RecordBatch
from odradek.log.records.record import iter_records
from odradek.network.server.socket_server import SocketServer
from odradek.platform.disk import watched
from odradek.platform.files import fs
from odradek.timer.executor import ThreadExecutor
from odradek.timer.scheduler import Scheduler

_WAIT_MS = 500
_FIELDS = {"TotalBytes": "f_blocks", "UsableBytes": "f_bavail"}


def keep_reserves(context: BrokerContext, scheduler: Scheduler, health: Health) -> None:
    """Start keeping a reserve of free space in each log directory, with its gauges and health warning.

    Call before the server starts. The log manager stops the samples.
    """
    manager, config = context.replica_manager, context.config
    logs, disks, reserves = manager.log_manager, manager.disks, manager.disks.reserves
    for path in logs.log_dirs:
        gauge = partial(context.metrics.gauge, "kafka.log", "LogManager", logDirectory=path)
        gauge("LogDirectoryFull", partial(_is_full, disks[path]))
        gauge("ReservedBytes", partial(_reserve, reserves, path))
    health.add_warning("full log directories", lambda: ", ".join(reserves.full()) or None)

    assert manager.full_disks is not None
    fullness = Fullness(context.zk, config.broker_id, scheduler, partial(_are_all_full, logs))
    listeners = [manager.full_disks.engage, fullness.update]
    disks.coordinators_topics = INTERNAL_TOPICS
    if logs.cleaner is not None:
        listeners.append(EarlyCompaction(logs.all_logs, logs.env, logs.cleaner).look_soon)

    def on_tight() -> None:
        for listener in listeners:
            listener()

    reserves.watch(
        [disks[path] for path in logs.live_log_dirs],
        config.get_int("odradek.disk.reserve.bytes"),
        on_tight=on_tight,
        preallocated=partial(Preallocations, logs.all_logs),
        counts_reserved_blocks=config.get_bool("odradek.disk.use.root.blocks"),
    )
    reserves.start()
    await_room(manager, partial(context.zk.propagate_log_dir_failure, config.broker_id))


def is_essential(topic: str, batch: RecordBatch) -> bool:
    """Whether a coordinator's batch may use the last part of a reserve.

    Transactions must be able to end, deletions free space, and a consumer can read only if its group can rebalance.
    """
    if batch.is_control:
        return True
    record = next(iter_records(batch))
    if record.key is None or record.value is None:
        return True
    key, value = bytes(record.key), bytes(record.value)
    if topic == TRANSACTION_TOPIC:
        stored = records.decode(key, value).metadata
        return stored is None or stored.state not in (TransactionState.EMPTY, TransactionState.ONGOING)
    return topic == OFFSETS_TOPIC and keys.version_of(key) not in keys.OFFSET_VERSIONS


def _are_all_full(logs: LogManager) -> bool:
    return {logs.env.disks[path].state.is_full for path in logs.live_log_dirs} == {True}


def _is_full(directory: LogDir) -> float:
    return float(directory.state.is_full)


def _reserve(reserves: Reserves, path: str) -> float:
    return reserves.space(path).reserve


def report_space(context: BrokerContext, started: Started, log_dirs: Iterable[str]) -> None:
    """Register the gauges of each log directory's space, which read the disk on threads of their own.

    `LogDir.space` would count the scrape as a waiting client, for whose sake a directory can be stalled.
    """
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


def _space(path: str) -> fs.statvfs_result | None:
    try:
        return watched(fs.statvfs, path)
    except OSError:
        return None


def watch_disks(context: BrokerContext, scheduler: Scheduler, server: SocketServer, health: Health) -> None:
    """Register the gauges of the log directories, and start watching them for stalls if that is enabled.

    Call before the server starts. The log manager stops the watch.
    """
    manager = context.replica_manager
    disks, parking = manager.disks, context.parking
    add_gauges(context.metrics, [disks[path] for path in manager.log_manager.log_dirs])
    context.metrics.gauge(
        "kafka.log", "LogManager", "RequestsWaitingForLogDirectory", lambda: parking.counts[Cause.DISK]
    )
    timeout_ms = context.config.get_int("odradek.disk.stall.timeout.ms")
    if timeout_ms < 0:
        return
    assert manager.reporter is not None
    stalled = StalledReplicas(manager.partitions, context.metadata_cache, manager.delayed, scheduler, manager.reporter)
    disks.on_blocking, disks.on_change = partial(on_blocking, context), stalled.on_change
    disks.watch(manager.log_manager.live_log_dirs, timeout_ms, context.workers)
    disks.crews += [server.relieve, context.workers.relieve]
    disks.listeners += [stalled.on_check, partial(parking.wake, Cause.DISK), partial(release_brokers, disks, server)]
    health.add_warning("slow log directories", lambda: "; ".join(disks.troubles(are_stalled=False)) or None)
    disks.start()
