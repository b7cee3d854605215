"""Notices at a broker's start that ZooKeeper has gone back to a backup, and voids the partition states that are behind.

Such a state names a leader and an ISR that may lack committed records, and its next leader epochs have been used
before. It is replaced by one without a leader, in an epoch past all of those, and the replicas are compared.
"""

from __future__ import annotations

import logging
from collections.abc import Iterable, Mapping
from contextlib import suppress
from dataclasses import replace

from odradek.controller.zk.access import UNFENCED
from odradek.controller.zk.client import ZkClient
from odradek.controller.zk.ops import Code
from odradek.controller.zk.payloads import NO_LEADER, PartitionState
from odradek.log.errors import StorageError
from odradek.log.partition._inspection import EPOCH_MARGIN, proves_epoch_above
from odradek.log.partition.partition_log import PartitionLog
from odradek.log.topic_partition import TopicPartition
from odradek.timer.plurals import counted

logger = logging.getLogger("broker.replication.replica_manager")

_MAX_EPOCH = 2**31 - 2**20


def void_older_states(zk: ZkClient, broker_id: int, logs: Iterable[PartitionLog], *, has_gone_back: bool) -> None:
    """For a broker that has not registered yet. Raises `ZkError`.

    If ZooKeeper `has_gone_back` for certain, that also holds for partitions of which this broker has missed the rest.
    """
    current = {log.topic_partition: log for log in logs if not log.is_future}
    voided = behind = _voided(zk, broker_id, current, has_gone_back)
    while behind:
        results = zk.set_partition_states(behind, UNFENCED)
        again = {tp: current[tp] for tp, result in results.items() if result is Code.BAD_VERSION}
        behind = _voided(zk, broker_id, again, has_gone_back)
    if voided:
        logger.warning(
            "ZooKeeper is older than this broker's data; %s will get a leader by a comparison of the replicas",
            counted(len(voided), "partition"),
        )
        zk.delete_controller(UNFENCED)  # the next one reads the states again, and tells the replicas


def _voided(
    zk: ZkClient, broker_id: int, logs: Mapping[TopicPartition, PartitionLog], has_gone_back: bool
) -> dict[TopicPartition, PartitionState]:
    states = zk.partition_states(sorted(logs))
    epochs = {tp: _next_epoch(logs[tp], state.leader_epoch, has_gone_back) for tp, state in states.items()}
    behind = {tp: epoch for tp, epoch in epochs.items() if epoch is not None and epoch < _MAX_EPOCH}
    topics, voided = zk.topics(sorted({tp.topic for tp in behind})), {}
    for tp, epoch in behind.items():
        topic, state = topics.get(tp.topic), states[tp]
        if topic is None or topic.topic_id != logs[tp].topic_id or tp.partition not in topic.assignment:
            continue
        if broker_id in topic.assignment[tp.partition].replicas:
            eligibility = replace(state.eligibility, replicas=(), is_restored=True)
            voided[tp] = replace(state, leader=NO_LEADER, leader_epoch=epoch, _eligibility=eligibility)
    return voided


def _next_epoch(log: PartitionLog, stored: int, has_gone_back: bool) -> int | None:
    """None unless the stored epoch is outdated. One that is far ahead of the log has been raised by another broker."""
    latest = log.latest_epoch or 0
    if latest > stored:
        with suppress(StorageError):  # reported: its directory goes offline
            segments, end = log.local.segments, log.log_end_offset
            if log.reading(lambda: proves_epoch_above(segments, log.leader_epoch_cache, end, stored)):
                return latest + EPOCH_MARGIN
    return stored + EPOCH_MARGIN if has_gone_back and stored < latest + EPOCH_MARGIN // 2 else None
