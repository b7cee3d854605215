"""Which strays may hold the only copy of a partition."""

import contextlib

import pytest

from odradek.broker.assembly.deletion_checks import find_assignment
from odradek.controller.zk.client import ZkClient
from odradek.controller.zk.kazoo.session import KazooSession
from odradek.controller.zk.znodes import paths
from odradek.controller.zk.znodes.payloads import PartitionState, encode_partition_state
from odradek.log.recovery.strays import Assignment
from odradek.log.topic_partition import TopicPartition


@pytest.mark.parametrize(
    ("leader", "isr", "needed"), [(1, (1,), True), (2, (1, 2), True), (-1, (2,), True), (2, (2,), False)]
)
def test_a_stray_is_not_needed_where_another_broker_leads_without_this_one(chroot, leader, isr, needed):
    partition, topic_id = TopicPartition("t", 0), b"i" * 16
    with contextlib.closing(KazooSession(chroot)) as session:
        session.start()
        zk = ZkClient(session)
        zk.create_topic("t", topic_id, {0: [1, 2]})
        zk.create_recursive(paths.partition_state(partition), encode_partition_state(PartitionState(leader, 1, isr, 1)))
        assert find_assignment(zk, 1, ["t"], partition, topic_id) == (Assignment(partition, 2) if needed else None)
