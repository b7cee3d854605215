"""Asks the other copies about first segments whose files are gone. `log/partition/start` decides on the answers."""

from __future__ import annotations

import logging

from odradek.broker.replication.partition import Partition
from odradek.broker.replication.repair.copies import Copies
from odradek.broker.replication.repair.peers import NO_ANSWER, Peers
from odradek.broker.replication.replica.remote_tier import remote_tier_of
from odradek.log.partition.damage import damage_of, stored_from
from odradek.log.partition.partition_log import PartitionLog
from odradek.log.partition.start import events
from odradek.log.partition.start.machine import Effect
from odradek.log.partition.start.value import Front

logger = logging.getLogger("broker.replication.repair")


def _front(partition: Partition, log: PartitionLog) -> Front:
    """Call this before reading the start, or a deletion between the two would look like missing files."""
    is_damaged, replicas = bool(log.missing and damage_of(log)), len(partition.assignment)
    return Front(stored_from(log), log.local_log_start_offset, is_damaged, partition.is_leader, replicas)


def lacks_front(partition: Partition, log: PartitionLog) -> bool:
    """Does not block."""
    front = _front(partition, log)
    return log.start.asks_copies(front)


def pass_lost_front(partition: Partition, log: PartitionLog, copies: Copies) -> None:
    """For a log that `lacks_front`. Raises `ApiError` if the store does not answer."""
    is_tiered, old = log.config.remote_storage_enable, log.recorded_start
    if copies.unreached or not (is_tiered or log.env.may_expire(log.topic_partition)):
        return  # as for retention, the store may know the topic as tiered
    own, committed, others = stored_from(log), log.high_watermark, tuple(each.stored_from for each in copies.replicas)
    answers = events.CopiesAnswered(own, others, committed, is_in_store=False)
    if is_tiered and answers.gone_below > old:  # an outage of the store must not hold up any other repair
        answers = answers._replace(is_in_store=remote_tier_of(partition.environment.remote_tier).has_records(log))
    with partition.lock:
        if log.high_watermark < committed or log.recorded_start != old:
            return  # the answers are out of date
        effects = log.change_start(answers, "no copy has the earlier segments")
        if (start := log.recorded_start) == old:
            return
        partition.changes.announce()
    log.store_start()
    if Effect.WARN_OF_LOSS in effects:
        logger.warning(
            "%s: the files of the offsets %d to %d are gone on every replica, so the log now starts at %d",
            log.topic_partition, old, start - 1, start,
        )  # fmt: skip


def awaits_start(partition: Partition, log: PartitionLog) -> bool:
    """Does not block."""
    if partition.is_leader or partition.leader_id not in partition.assignment:
        return False
    front = _front(partition, log)
    return log.start.asks_leader(front)


def follow_start(partition: Partition, log: PartitionLog, peers: Peers) -> None:
    """For a log that `awaits_start`. Fetches carry only deletions, so a follower asks what its leader has passed."""
    leader = partition.leader_id
    log.change_start(events.LeaderAsked(_front(partition, log)))
    try:
        summary = None if leader is None else peers.summary(partition, leader)
    except NO_ANSWER:
        return
    with partition.lock:
        for each in () if summary is None else summary.passed:
            passed = events.LeaderPassed(range(each.start, each.end), log.high_watermark)
            if Effect.ASK_AGAIN in log.change_start(passed, "the leader has found no copy of the earlier segments"):
                return
        log.change_start(events.LeaderAnswered(_front(partition, log)))
    log.store_start()
