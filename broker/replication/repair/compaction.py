"""Compaction waits for the other replicas: a tombstone or marker stays until each of them has compacted past it.

Merely having it is not enough. A replica that still held the deleted value could hand it to another, in a repair or as
the leader of a new replica, and the tombstone would not follow. Apache Kafka and earlier releases do not tell how far
they have compacted, so they count as far as they are in sync.
"""

from __future__ import annotations

from collections.abc import Iterator

from odradek.broker.replication.availability import admit
from odradek.broker.replication.partition import Partition
from odradek.broker.replication.partitions import Partitions
from odradek.broker.replication.repair.peers import NO_ANSWER, Peers
from odradek.log.cleaner.compacted import removals_of
from odradek.log.config import MAX_INT64
from odradek.log.directory.admission import GO, REFUSE, Use
from odradek.log.errors import StorageError
from odradek.log.management.manager import LogManager
from odradek.log.partition.damage import damage_of, stored_from
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.replica_tags import HeldPartition, LogSummary, Offsets


def summary_of(logs: LogManager, partitions: Partitions, tp: TopicPartition) -> LogSummary:
    """What this broker tells another replica.

    A damaged log counts as not compacted, since its repair may bring older values back.
    """
    log = logs.get_log(tp)
    if log is None or log.notes.has_history_mark or admit(Use.BACKGROUND, log) is REFUSE:
        return LogSummary(is_readable=False)
    damage = [Offsets(start=each.first_offset, end=each.last_offset + 1) for each in damage_of(log)]
    summary = LogSummary(
        clean_offset=-1 if logs.cleaner is None else log.log_start_offset, damage=damage, size=log.size
    )
    try:
        cleaned = logs.first_dirty_offset(log)
        removals = removals_of(log, cleaned)
    except StorageError:
        return LogSummary(is_readable=False)
    is_admitted = partitions.availability.admit(Use.READ, tp) is GO
    if logs.cleaner is not None and log.config.compact and not damage and is_admitted:
        summary.clean_offset = max(summary.clean_offset, cleaned)
    summary.removed_below = max(removals.removed_below, removals.cleaning_below)
    summary.unknown_below, summary.settled_below = removals.unknown_below, max(cleaned, *removals)
    summary.stored_from = first if (first := stored_from(log)) < log.log_end_offset else MAX_INT64
    if passed := log.start.passed:
        summary.passed = [Offsets(start=passed.start, end=passed.stop)]
    return summary


def removable_below(partitions: Partitions, peers: Peers, tp: TopicPartition) -> int:
    """The offset below which the cleaner may remove tombstones and markers. It asks the other replicas, and blocks.

    The last batch stays too: a repair can close its segment, and readers need it.
    """
    partition = partitions.get(tp)
    log = None if partition is None else partition.log
    if partition is None or log is None or not partition.assignment:
        return 0
    limit, committed = log.log_end_offset - 1, log.high_watermark
    for broker in peers.others(partition):
        if limit:
            limit = min(limit, _clean_offset(partition, peers, broker, committed))
    return limit


def _clean_offset(partition: Partition, peers: Peers, broker: int, committed: int) -> int:
    if broker not in peers.isr(partition):
        return 0
    try:
        summary = peers.summary(partition, broker)
    except NO_ANSWER:
        return 0
    return committed if summary is None or summary.clean_offset < 0 else summary.clean_offset


def held_back(logs: LogManager, partitions: Partitions, peers: Peers) -> Iterator[HeldPartition]:
    """The partitions whose last cleaning kept tombstones or markers for other replicas, if some are still absent."""
    for tp in () if logs.cleaner is None else sorted(logs.cleaner.held_back.copy()):
        partition = partitions.get(tp)
        if partition is None or partition.log is None or not partition.log.config.compact:
            continue
        if absent := sorted(set(peers.others(partition)).difference(peers.isr(partition))):
            yield HeldPartition(topic=tp.topic, partition=tp.partition, absent=absent)
