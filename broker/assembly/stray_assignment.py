"""Looks up in ZooKeeper whether a stray partition directory belongs to a replica of this broker."""

from __future__ import annotations

from collections.abc import Iterable

from odradek.controller.zk.client import ZkClient
from odradek.log.recovery.strays import Assignment
from odradek.log.topic_partition import TopicPartition


def find_assignment(
    zk: ZkClient, broker_id: int, topics: Iterable[str], tp: TopicPartition, topic_id: bytes | None
) -> Assignment | None:
    """None if the topic was deleted or recreated, or the partition was reassigned or will be replicated again from
    another leader. `tp.topic` may be cut short."""
    names = [name for name in topics if name == tp.topic or (topic_id is not None and name.startswith(tp.topic))]
    for name in sorted(names):
        znode = zk.topic(name)
        if znode is not None and topic_id in (None, znode.topic_id):
            assigned = znode.assignment.get(tp.partition)
            if assigned is not None and broker_id in assigned.replicas:
                partition = TopicPartition(name, tp.partition)
                state = zk.partition_states([partition]).get(partition)
                if state is None or state.leader < 0 or broker_id in state.isr:
                    return Assignment(partition, len(assigned.replicas))
    return None
