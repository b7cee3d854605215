"""The znodes of a topic's partitions are deleted together, also those that Kafka does not have."""

from unittest.mock import Mock

import pytest

from odradek.controller.zk.znodes import paths
from odradek.log.topic_partition import TopicPartition


@pytest.mark.parametrize("child", ["state/eligible", "log_start"])
def test_the_round_trips_do_not_grow_with_the_partitions(cluster, monkeypatch, child):
    zk = cluster.zk

    def round_trips(topic, count):
        cluster.create_topic(topic, {number: [1, 2] for number in range(count)})
        for number in range(0, count, 2):
            zk.create_recursive(f"{paths.topic_partition(TopicPartition(topic, number))}/{child}", b"{}")
        monkeypatch.setattr(zk.session, "submit", submit := Mock(wraps=zk.session.submit))
        zk.delete_topic_trees([topic], cluster.context.epoch_zk_version)
        assert not zk.exists(paths.topic(topic))
        return submit.call_count

    assert round_trips("few", 2) == round_trips("many", 12)
