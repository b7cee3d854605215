"""What a clean stop leaves in ZooKeeper and in the log directories, and what the next start makes of the two.

Both get the zxid of the same write. A directory with a lower one is from an earlier run, and one with a higher one
shows that ZooKeeper has gone back.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import partial
from typing import NamedTuple

from odradek.broker.replication.health.restored import void_older_states
from odradek.broker.replication.leader.missed_starts import MissedStarts
from odradek.broker.replication.partition import Partition
from odradek.controller.zk.client import ZkClient
from odradek.controller.zk.session import ZkError
from odradek.controller.zk.znodes.registrations import LogEnd, read_registrations, record_stop
from odradek.log.management.manager import LogManager
from odradek.log.partition.partition_log import PartitionLog
from odradek.log.recovery.last_run import forget_clean_stop, stop_zxid
from odradek.timer.clock import Clock
from odradek.timer.plurals import counted
from odradek.timer.worker import Worker

logger = logging.getLogger("broker.replication.replica_manager")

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
    """`record` is called once no request is served any more. Without ZooKeeper, the broker epoch serves as `zxid`."""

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
        """Takes no lock, since a disk may hang."""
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
