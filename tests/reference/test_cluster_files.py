"""`odradek apply` and `export` on Apache Kafka 3.9 and 4."""

from tests.cluster.test_apply import OnEveryBroker, root, sent, site  # noqa: F401


class TestOnKafka3(OnEveryBroker):
    KIND = "kafka"


class TestOnKafka4(OnEveryBroker):
    KIND = "kraft"
