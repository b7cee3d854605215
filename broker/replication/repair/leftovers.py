"""Deletes the replicas that a reassignment has removed while their broker was away.

The controller sends StopReplica once, and only to a live broker. That the assignment lacks this broker is no reason to
delete, since ZooKeeper may have gone back to a backup. The leader must also have the same records, unless it has
deleted those offsets. A log that has once shown signs of a restore gets a history mark, so it stays even then.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable
from functools import partial
from typing import Final

from odradek.broker.cluster.metadata_cache import MetadataCache, PartitionMetadata
from odradek.broker.replication.partitions import Partitions
from odradek.broker.replication.repair.comparison import is_copy
from odradek.broker.replication.repair.peers import NO_ANSWER, FormerReplica, Peers
from odradek.broker.replication.repair.repairs import RepairSchedule
from odradek.broker.replication.replica.history import store_history
from odradek.controller.elections.eligibility import is_restore_between
from odradek.log.directory.log_dir import Lane
from odradek.log.errors import LogError
from odradek.log.management.manager import LogManager
from odradek.log.partition.partition_log import PartitionLog
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.replica_tags import History, LogSummary, carried
from odradek.network.protocol.uuids import ZERO_UUID
from odradek.timer.news import News
from odradek.timer.scheduler import Scheduler
from odradek.timer.worker import Workers

logger = logging.getLogger("broker.replication.repair.leftovers")

GRACE_MS: Final = 10_000
"""The StopReplica of an ordinary reassignment follows the new assignment, and gets this long to arrive."""

Delete = Callable[[TopicPartition, int], None]
"""Deletes a replica as a StopReplica with this leader epoch does."""


class Leftovers:
    """Deletes the logs of partitions that are no longer assigned to this broker.

    Thread-safe. A log that has to stay is looked at again when the controller next describes its partition.
    """

    def __init__(
        self,
        logs: LogManager,
        partitions: Partitions,
        cache: MetadataCache,
        peers: Peers,
        scheduler: Scheduler,
        workers: Workers | None,
    ) -> None:
        self._logs = logs
        self._partitions = partitions
        self._cache = cache
        self._peers = peers
        self._scheduler = scheduler
        self._news = News(logs.env.clock)
        self._rounds = RepairSchedule("leftover-replicas", self._attend, logs.env.clock, workers)
        self._delete: Delete = lambda tp, leader_epoch: None

    def look_at(self, described: Iterable[TopicPartition], delete: Delete) -> None:
        """Schedule the deletion of those described partitions that are left over here.

        Call this after UpdateMetadata. Does not block.
        """
        self._delete = delete
        if found := [tp for tp in described if self._unassigned(tp)]:
            self._scheduler.schedule_once("leftover-replicas", partial(self._begin, found), GRACE_MS)

    def shutdown(self) -> None:
        self._rounds.shutdown()

    def _begin(self, found: list[TopicPartition]) -> None:
        for tp in filter(self._unassigned, found):
            self._rounds.add(tp)

    def _unassigned(self, tp: TopicPartition) -> tuple[PartitionLog, PartitionMetadata] | None:
        """The log and its partition, if that has a leader and is in sync on other brokers."""
        logs, cache = self._logs, self._cache
        known = cache.partition_state(*tp)
        if known is None or logs.broker_id in known.replicas or (log := logs.get_log(tp)) is None:
            return None
        is_same_topic = log.topic_id is not None and log.topic_id == cache.snapshot.topic_ids.get(tp.topic)
        is_in_sync = cache.is_alive(known.leader) and set(known.isr) == set(known.replicas)
        return (log, known) if is_same_topic and is_in_sync else None

    def _attend(self, tp: TopicPartition) -> bool:
        if (found := self._unassigned(tp)) is None:
            return True
        log, known = found
        try:
            objection = self._objection(log, known)
        except LogError as error:
            objection = f"its records cannot be compared with the leader's ({error})"
        except NO_ANSWER:
            return False
        if objection:
            if self._news.is_new(tp, objection):
                logger.warning("%s is not assigned to this broker, but %s stays: %s", tp, log.directory, objection)
            return True
        with self._partitions.state_change_lock:
            if self._unassigned(tp) == found:
                logger.info("%s: deleting this replica, which was reassigned while the broker was away", tp)
                log.env.disks[log.parent_dir].submit(Lane.DELETE, partial(self._delete, tp, known.leader_epoch), [tp])
        return True

    def _objection(self, log: PartitionLog, known: PartitionMetadata) -> str | None:
        """Why this may be the last copy of committed records. Raises `NO_ANSWER`.

        Records above the high watermark count too: it lags after a crash, and the election may have been unclean.
        """
        tp, epoch, end = log.topic_partition, log.latest_epoch, log.log_end_offset
        if not log.size or log.log_start_offset == end:
            return None
        if epoch is None or log.notes.has_history_mark:
            return "its history cannot be compared with the leader's"
        if epoch >= known.leader_epoch or is_restore_between(epoch, known.leader_epoch):
            return _marked(log, "ZooKeeper may have gone back to a backup")
        theirs = self._peers.epoch_end(tp, known.leader, known.leader_epoch, epoch)
        own_epoch, own_end = log.leader_epoch_cache.end_offset_for(theirs.leader_epoch, end)
        if own_epoch != theirs.leader_epoch or min(own_end, theirs.end_offset) < end:
            return "the leader lacks some of its records"
        summary = carried(theirs, LogSummary) or LogSummary()
        if summary.damage or summary.passed or not summary.is_readable:
            return "the leader's log is damaged"
        former = FormerReplica(tp, log.topic_id or ZERO_UUID, known.leader)
        leader_end = self._peers.epoch_end(tp, known.leader, known.leader_epoch, known.leader_epoch).end_offset
        if not is_copy(log, partial(self._peers.batches, former, known.leader, to_log_end=True), leader_end):
            return _marked(log, "the leader has other records at its offsets")
        return None


def _marked(log: PartitionLog, objection: str) -> str:
    """Stores that the log's epochs prove nothing, and returns the `objection`."""
    store_history(log, History.ADOPTED)
    return objection
