"""Keeps leader epochs from going back when ZooKeeper is restored from a backup.

A leader in an earlier epoch would drop the later ones from its log's history. It would then take the remote segments of
those epochs for another history, and cut them off.
"""

from __future__ import annotations

import logging
from collections.abc import Iterable, Mapping
from dataclasses import replace

from odradek.controller.zk.access import UNFENCED
from odradek.controller.zk.client import ZkClient
from odradek.controller.zk.ops import Code
from odradek.controller.zk.payloads import PartitionState
from odradek.log.partition.partition_log import PartitionLog
from odradek.log.topic_partition import TopicPartition

logger = logging.getLogger("broker.tiering")

MARGIN = 1_000
"""Other replicas may have seen later epochs, which must not be used again."""


def raise_leader_epochs(zk: ZkClient, logs: Iterable[PartitionLog]) -> None:
    """Put the partitions' states ahead of their logs. For a broker that has not registered yet. Raises `ZkError`."""
    current = {log.topic_partition: log for log in logs if not log.is_future}
    raised = behind = _raised_states(zk, current)
    while behind:
        results = zk.set_partition_states(behind, UNFENCED)
        behind = _raised_states(zk, {tp: current[tp] for tp, result in results.items() if result is Code.BAD_VERSION})
    if raised:
        logger.warning("ZooKeeper is older than the logs of %d partitions; raising their leader epochs", len(raised))
        zk.delete_controller(UNFENCED)  # the next one reads the states again, and tells the replicas


def _raised_states(zk: ZkClient, logs: Mapping[TopicPartition, PartitionLog]) -> dict[TopicPartition, PartitionState]:
    raised = {
        tp: replace(state, leader_epoch=latest + MARGIN)
        for tp, state in zk.partition_states(sorted(logs)).items()
        if (latest := logs[tp].latest_epoch) is not None and latest > state.leader_epoch
    }
    ids = {name: znode.topic_id for name, znode in zk.topics(sorted({tp.topic for tp in raised})).items()}
    return {tp: state for tp, state in raised.items() if ids.get(tp.topic) == logs[tp].topic_id}
