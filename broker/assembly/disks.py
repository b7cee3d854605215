"""Connects the reserves of the log directories with the replicas, the cleaner, ZooKeeper, the metrics and health."""

from __future__ import annotations

from functools import partial

from odradek.broker.cluster.fullness import Fullness
from odradek.broker.coordinators.groups.records import keys
from odradek.broker.coordinators.transactions import records
from odradek.broker.coordinators.transactions.state import TransactionState
from odradek.broker.internal_topic_names import INTERNAL_TOPICS, OFFSETS_TOPIC, TRANSACTION_TOPIC
from odradek.broker.monitoring.http.health import Health
from odradek.broker.requests.context import BrokerContext
from odradek.log.cleaner.early import EarlyCompaction
from odradek.log.directory.log_dir import LogDir
from odradek.log.directory.reserves import Reserves
from odradek.log.management.manager import LogManager
from odradek.log.management.preallocations import Preallocations
from odradek.log.records.batch import RecordBatch
from odradek.log.records.record import iter_records
from odradek.timer.scheduler import Scheduler


def keep_reserves(context: BrokerContext, scheduler: Scheduler, health: Health) -> None:
    """Call before the server starts. The log manager stops the samples."""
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
