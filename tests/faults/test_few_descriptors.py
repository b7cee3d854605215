"""A broker with more partitions than it may have descriptors; ten seconds."""

from __future__ import annotations

from collections.abc import Callable

from tests.support import wire
from tests.support.cluster import Cluster

DESCRIPTORS, PARTITIONS = 128, 200
VALUE = bytes(5000)
"""More than `index.interval.bytes`, so that indexes are written and mapped."""


def test_every_partition_is_written_and_read_after_a_restart(make_cluster: Callable[..., Cluster]) -> None:
    cluster = make_cluster(["odradek"])
    broker = cluster.brokers[0]
    broker.prefix = ["sh", "-c", f'ulimit -n {DESCRIPTORS} && exec "$@"', "sh"]

    def restart() -> None:
        assert broker.stop() == 0
        broker.start()
        cluster.wait_ready()

    restart()
    topic = cluster.create_topic(partitions=PARTITIONS)
    for offset in range(3):
        for partition in range(PARTITIONS):
            answer = wire.produce(broker, topic, wire.batch([VALUE]), partition=partition)
            assert (answer.error_code, answer.base_offset) == (0, offset)
    restart()
    cluster.wait_topic(topic, PARTITIONS)
    for partition in range(PARTITIONS):
        records = wire.records_of(wire.fetch(broker, topic, 1, partition=partition))
        assert [(each.offset, each.value) for each in records] == [(1, VALUE), (2, VALUE)]
