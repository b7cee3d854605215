"""Keeps leader epochs from going back when ZooKeeper is restored from a backup, and shows that its settings have.

A leader in an earlier epoch would drop the later ones from its log's history. It would then take the remote segments of
those epochs for another history, and cut them off.
"""

from __future__ import annotations

import logging
from collections.abc import Iterable, Mapping
from dataclasses import replace

from odradek.controller.zk import paths
from odradek.controller.zk.access import UNFENCED, expect
from odradek.controller.zk.client import ZkClient
from odradek.controller.zk.ops import Code, Create
from odradek.controller.zk.payloads import PartitionState
from odradek.controller.zk.session import ZkError
from odradek.log._remote.takeover import EPOCH_MARGIN
from odradek.log.partition.partition_log import PartitionLog
from odradek.log.topic_partition import TopicPartition

logger = logging.getLogger("broker.tiering")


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
        tp: replace(state, leader_epoch=latest + EPOCH_MARGIN)
        for tp, state in zk.partition_states(sorted(logs)).items()
        if (latest := logs[tp].latest_epoch) is not None and latest > state.leader_epoch
    }
    ids = {name: znode.topic_id for name, znode in zk.topics(sorted({tp.topic for tp in raised})).items()}
    return {tp: state for tp, state in raised.items() if ids.get(tp.topic) == logs[tp].topic_id}


def raise_generation(zk: ZkClient, tp: TopicPartition, lowest: int) -> int | None:
    """See `Leadership.generation`. A missing or unreadable one counts as 0. Blocks while ZooKeeper is down."""
    path = f"{paths.topic_partition(tp)}/settings_generation"  # every controller deletes it with the topic

    def number(data: bytes | None) -> int:
        return int(data) if data and data.isdigit() else 0

    try:
        zk.sync()
        found = zk.read(path)
        if (present := number(None if found is None else found[0])) >= lowest:
            return present
        if found is None:
            expect(zk.fenced([Create(path, b"%d" % lowest)], UNFENCED)[0], path)
        else:
            zk.update(path, lambda data: b"%d" % max(number(data), lowest))
    except ZkError:
        return None
    return lowest
