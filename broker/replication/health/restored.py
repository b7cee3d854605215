"""Notices at a broker's start that ZooKeeper has gone back to a backup, although no operator has said so.

The states that are older than the broker's logs are voided, and their replicas are compared. A state whose leader is
registered stays, because that leader may be serving: the log may as well be a copy from elsewhere. The replica then
compares itself with the leader (`follower/_histories.py`), or reports to the controller once there is none.
"""

from __future__ import annotations

import logging
from collections.abc import Iterable, Mapping
from contextlib import suppress

from odradek.broker.replication.replica.history import ends_after, stored_history
from odradek.controller.elections.eligibility import EPOCH_MARGIN, MAX_EPOCH, voided
from odradek.controller.zk.client import ZkClient
from odradek.controller.zk.ops import Code
from odradek.controller.zk.znodes.access import UNFENCED
from odradek.controller.zk.znodes.payloads import PartitionState
from odradek.log.errors import StorageError
from odradek.log.partition.partition_log import PartitionLog
from odradek.log.topic_partition import TopicPartition
from odradek.timer.plurals import counted

logger = logging.getLogger("broker.replication.replica_manager")


def void_older_states(
    zk: ZkClient, broker_id: int, logs: Iterable[PartitionLog], *, has_gone_back: bool, is_registered: bool
) -> list[PartitionLog]:
    """For a broker that serves no request yet. Returns the logs whose older states have stayed. Raises `ZkError`.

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
    """Each with the latest leader epoch that is known to have been used. A log without its topic id shows nothing."""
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
    """None unless the stored epoch is outdated. One that is far ahead of the log has been raised already."""
    latest = log.latest_epoch or 0
    with suppress(StorageError):  # reported: its directory goes offline
        if stored_history(log):
            return None  # it may be another topic's, or the partition has gone on without it
        if ends_after(log, stored):
            return latest
    return stored if has_gone_back and stored < latest + EPOCH_MARGIN // 2 else None
