"""Conditional writes of partition states that tolerate a lost ZooKeeper response.

After a connection loss the session repeats a write. If the first attempt was applied, the second fails with
BAD_VERSION. Apache Kafka then elects again, which delays the failover and every event queued behind it.
"""

from __future__ import annotations

from collections.abc import Mapping

from odradek.controller.context import ControllerContext
from odradek.controller.zk.client import ZkClient
from odradek.controller.zk.ops import Code
from odradek.controller.zk.znodes.eligible import once_written
from odradek.controller.zk.znodes.payloads import PartitionState
from odradek.log.topic_partition import TopicPartition


def write_states(
    context: ControllerContext, zk: ZkClient, states: Mapping[TopicPartition, PartitionState]
) -> dict[TopicPartition, PartitionState | Code]:
    """Like `ZkClient.set_partition_states`, but BAD_VERSION always means that a different write came first."""
    results = zk.set_partition_states(states, context.epoch_zk_version)
    conflicts = [partition for partition, result in results.items() if result is Code.BAD_VERSION]
    if conflicts:
        for partition, found in zk.partition_states(conflicts).items():
            if is_applied(states[partition], found):
                results[partition] = found
    return results


def is_applied(write: PartitionState, found: PartitionState) -> bool:
    """Whether `found` is the result of `write`, whose partition epoch is the expected znode version."""
    return found == once_written(write)
