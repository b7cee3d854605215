"""What a clean stop leaves in ZooKeeper and in the log directories, and what the next start makes of the two.

Both get the zxid of the same write. A directory with a lower one is from an earlier run, and one with a higher one
shows that ZooKeeper has gone back.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from functools import partial
from typing import NamedTuple

from odradek.broker.replication.leader.missed_starts import MissedStarts
from odradek.broker.replication.partition import Partition
from odradek.broker.replication.replica.history import ends_after, stored_history
from odradek.controller.elections.eligibility import EPOCH_MARGIN, MAX_EPOCH, voided
from odradek.controller.zk.client import ZkClient
from odradek.controller.zk.ops import Code
from odradek.controller.zk.session import ZkError
from odradek.controller.zk.znodes.access import UNFENCED
from odradek.controller.zk.znodes.payloads import PartitionState
from odradek.controller.zk.znodes.registrations import LogEnd, read_registrations, record_stop
from odradek.log.errors import StorageError
from odradek.log.management.manager import LogManager
from odradek.log.partition.partition_log import PartitionLog
from odradek.log.recovery.last_run import forget_clean_stop, stop_zxid
from odradek.log.topic_partition import TopicPartition
from odradek.reporting.plurals import counted
from odradek.timer.clock import Clock
from odradek.timer.worker import Worker

logger = logging.getLogger("broker.replication.health.last_run")

_STOP_MS = 3_000
"""How long a stop waits for ZooKeeper."""


class Resumed(NamedTuple):
    broker_epoch: int
    last_zxid: int | None
    """That of the broker's last run; None if that was of another release."""
    newer: list[PartitionLog]
    """The logs that are newer than states which have stayed in ZooKeeper."""
    last_epoch: int | None = None
    """The broker epoch of the last run, unless that is unknown or ZooKeeper has gone back."""


def resume(zk: ZkClient, logs: LogManager, register: Callable[[], int]) -> Resumed:
    """Compare the log directories with ZooKeeper, and `register` the broker. Raises `ZkError`.

    The registrations in a backup expire together. The broker may have waited for its own, so it looks once more.
    """
    stops = {path: zxid for path in logs.live_log_dirs if (zxid := stop_zxid(path)) is not None}
    zk.sync()
    last = read_registrations(zk, [logs.broker_id]).get(logs.broker_id)
    later = [path for path, zxid in stops.items() if last is not None and zxid > last.stat.mzxid]
    void = partial(void_older_states, zk, logs.broker_id, has_gone_back=bool(later))
    newer = void(logs.all_logs(), is_registered=False)
    broker_epoch = register()
    newer = void(newer, is_registered=True)
    if newer:
        logger.warning(
            "ZooKeeper seems older than this broker's data of %s, whose leaders keep serving. If ZooKeeper was "
            "restored, stop all brokers and run `odradek cluster mark-restored`",
            counted(len(newer), "partition"),
        )
    for path in stops if last is None else later:
        with suppress(OSError):
            forget_clean_stop(path)  # or a start after a kill would take its zxid for another restore
    if last is None:
        return Resumed(broker_epoch, None, newer)
    last_zxid = last.broker_epoch if last.broker_epoch in stops.values() else last.stat.mzxid
    return Resumed(broker_epoch, last_zxid, newer, None if later else last.broker_epoch)


class Stop:
    """Records a clean stop in ZooKeeper.

    `record` is called once no request is served any more. Without ZooKeeper, the broker epoch serves as `zxid`.
    """

    def __init__(self, zk: ZkClient, broker_id: int, broker_epoch: Callable[[], int], clock: Clock) -> None:
        self._zk = zk
        self._broker_id = broker_id
        self._broker_epoch = broker_epoch
        self._clock = clock
        self._zxid: int | None = None

    @property
    def zxid(self) -> int:
        return self._broker_epoch() if self._zxid is None else self._zxid

    def record(self, partitions: Sequence[Partition], starts: MissedStarts | None) -> None:
        """Write the stop to ZooKeeper, with the ends of uncommitted records and the missed starts.

        It waits for a limited time, and takes no lock, since a disk may hang.
        """
        ends = {each.topic_partition: end for each in partitions if (end := _uncommitted(each)) is not None}

        def write() -> None:
            try:
                self._zxid = record_stop(self._zk, self._broker_id, self._broker_epoch(), ends)
                if starts is not None:
                    starts.write(partitions)
            except ZkError as error:
                logger.warning("cannot record the stop in ZooKeeper: %s", error)
            worker.request_stop()

        worker = Worker("stop-recorder", write, self._clock)
        worker.start()
        worker.join(_STOP_MS)


def _uncommitted(partition: Partition) -> LogEnd | None:
    """The last acknowledged record, if it is uncommitted; also of a leader that has just handed over."""
    log, acknowledged = partition.log, partition.replica.acknowledged
    end = max(acknowledged.end, acknowledged.exposed_end)
    if log is None or end <= log.high_watermark:
        return None
    epoch = log.leader_epoch_cache.epoch_at(end - 1)
    return None if epoch is None else LogEnd(epoch, end)


def void_older_states(
    zk: ZkClient, broker_id: int, logs: Iterable[PartitionLog], *, has_gone_back: bool, is_registered: bool
) -> list[PartitionLog]:
    """Void the partition states that are older than the broker's logs, so that their replicas are compared.

    It is for a broker that serves no request yet. Returns the logs whose older states have stayed. Raises `ZkError`.

    A state whose leader is registered stays, because that leader may be serving: the log may as well be a copy from
    elsewhere. The replica then compares itself with the leader (`follower/truncation/histories.py`), or reports to the
    controller once there is none.

    If ZooKeeper `has_gone_back` for certain, that also holds for partitions of which this broker has missed the rest.
    Unless this process `is_registered`, a registration with its id counts like any other.
    """
    left = {log.topic_partition: log for log in logs if not log.is_future}
    spared: list[PartitionLog] = []
    written: set[TopicPartition] = set()
    while left and (older := _older_states(zk, broker_id, left, has_gone_back)):
        registered = set(zk.broker_ids()) - ({broker_id} if is_registered else set())
        spared += [left[tp] for tp, (state, _) in older.items() if state.leader in registered]
        writes = {tp: voided(state, used) for tp, (state, used) in older.items() if state.leader not in registered}
        results = zk.set_partition_states(writes, UNFENCED)
        left = {tp: left[tp] for tp, result in results.items() if result is Code.BAD_VERSION}
        written.update(writes)
    if written:
        logger.warning(
            "ZooKeeper is older than this broker's data; %s will get a leader by a comparison of the replicas",
            counted(len(written), "partition"),
        )
        zk.delete_controller(UNFENCED)  # the next one reads the states again, and tells the replicas
    return spared


def _older_states(
    zk: ZkClient, broker_id: int, logs: Mapping[TopicPartition, PartitionLog], has_gone_back: bool
) -> dict[TopicPartition, tuple[PartitionState, int]]:
    """Find the outdated partition states, each with the latest leader epoch that is known to have been used.

    A log without its topic id shows nothing.
    """
    states = zk.partition_states(sorted(logs))
    epochs = {tp: _used_epoch(logs[tp], state.leader_epoch, has_gone_back) for tp, state in states.items()}
    behind = {tp: epoch for tp, epoch in epochs.items() if epoch is not None and epoch < MAX_EPOCH}
    topics, older = zk.topics(sorted({tp.topic for tp in behind})), {}
    for tp, epoch in behind.items():
        topic = topics.get(tp.topic)
        if topic is None or topic.topic_id != logs[tp].topic_id or tp.partition not in topic.assignment:
            continue
        if broker_id in topic.assignment[tp.partition].replicas:
            older[tp] = states[tp], epoch
    return older


def _used_epoch(log: PartitionLog, stored: int, has_gone_back: bool) -> int | None:
    """The latest leader epoch known to have been used, if the `stored` one is outdated, and otherwise None.

    One that is far ahead of the log has been raised already.
    """
    latest = log.latest_epoch or 0
    with suppress(StorageError):  # reported: its directory goes offline
        if stored_history(log):
            return None  # it may be another topic's, or the partition has gone on without it
        if ends_after(log, stored):
            return latest
    return stored if has_gone_back and stored < latest + EPOCH_MARGIN // 2 else None
