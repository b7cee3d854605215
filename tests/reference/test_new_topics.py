"""The tests' helper returns a new topic only when Kafka in KRaft mode accepts records for it."""

from tests.reference.kraft import running_kraft
from tests.support import wire

PARTITIONS = 100  # so that creating the logs takes longer than a Metadata request


def test_the_first_produce_to_each_partition_succeeds(tmp_path):
    with running_kraft(tmp_path, {}) as cluster:
        for _ in range(3):
            topic = cluster.create_topic(partitions=PARTITIONS)
            codes = {
                wire.produce(cluster.brokers[0], topic, wire.batch([b"first"]), partition=number).error_code
                for number in range(PARTITIONS)
            }
            assert codes == {0}
