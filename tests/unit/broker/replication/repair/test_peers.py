"""Questions to another replica."""

from types import SimpleNamespace

import pytest

from odradek.broker.replication.repair.peers import Peers
from odradek.log.topic_partition import TopicPartition
from odradek.network.socket_wrappers import ConnectionFailed
from odradek.timer.clock import ManualClock


class Line:
    is_closed = is_broken = False

    def call(self, request, version):
        if self.is_broken:
            raise ConnectionFailed("reset")
        return SimpleNamespace(topics=[SimpleNamespace(partitions=[SimpleNamespace(unknown_tags=None)])])

    def close(self):
        self.is_closed = True


def test_questions_in_a_row_share_a_connection_that_has_not_failed():
    lines, clock = [], ManualClock()
    config = SimpleNamespace(broker_id=1, inter_broker_listener_name="A")
    cache = SimpleNamespace(broker_node=lambda broker, listener: broker)
    peers = Peers(config, cache, lambda node: lines.append(Line()) or lines[-1], clock)

    def ask(number=0):
        peers.summary(SimpleNamespace(topic_partition=TopicPartition("t", number)), 2)

    for number in range(100):
        ask(number)
    clock.advance(1_000)
    ask()
    lines[-1].is_broken = True
    with pytest.raises(ConnectionFailed):
        ask()
    ask()
    assert [line.is_closed for line in lines] == [True, True, False]
    peers.close()
    assert lines[-1].is_closed
