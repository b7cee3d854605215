"""A hint names a leader or is left out: librdkafka reads uninitialized memory after one with an epoch and no leader."""

from types import SimpleNamespace

import pytest

from odradek.broker.requests.checks.leader_hints import current_leader
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.messages.fetch import LeaderIdAndEpoch

TP = TopicPartition("t", 0)


@pytest.mark.parametrize("has_replica", [True, False])
@pytest.mark.parametrize(("leader", "expected"), [(0, (0, 7)), (-1, (-1, -1)), (-2, (-1, -1))])
def test_a_partition_without_a_leader_gets_the_default(has_replica, leader, expected):
    known = SimpleNamespace(leader=leader, leader_id=leader, leader_epoch=7)
    broker = SimpleNamespace(
        replica_manager=SimpleNamespace(partitions={TP: known} if has_replica else {}),
        metadata_cache=SimpleNamespace(partition_state=lambda *_: known),
    )
    hint = current_leader(SimpleNamespace(broker=broker), TP, LeaderIdAndEpoch)
    assert (hint.leader_id, hint.leader_epoch) == expected
