"""Applies a scenario's changes to real topics, and waits until every broker shows them."""

from confluent_kafka import KafkaError, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, OffsetSpec

from odradek.timer.polling import wait_until
from tests.spark.differential.scenarios import FIRST_TIMESTAMP
from tests.spark.topics import delete_records, make_topic
from tests.support.cluster import CLOCK


class Topics:
    """The topics of one run of a scenario, whose names begin with the prefix."""

    def __init__(self, cluster, prefix):
        self._cluster = cluster
        self._prefix = prefix
        self._existing = set()
        self._open = []

    def apply(self, changes):
        for change in changes:
            name = self._prefix + change.topic
            if change.kind == "delete":
                self._cluster.delete_topic(name)
                self._existing.remove(name)
            elif change.kind == "trim":
                delete_records(self._cluster, name, change.partition, change.number)
            elif change.kind == "create":
                self._existing.add(make_topic(self._cluster, change.number, name=name))
            elif change.kind == "grow":
                self._cluster.add_partitions(name, change.number)
            else:
                self._write(name, change)

    def close(self):
        for producer in self._open:
            producer.abort_transaction(60)
        for name in self._existing:
            self._cluster.delete_topic(name)

    def _write(self, name, change):
        settings = {"bootstrap.servers": self._cluster.bootstrap, "batch.num.messages": 5, "max.in.flight": 1}
        settings["allow.auto.create.topics"] = False
        if change.kind != "produce":
            settings["transactional.id"] = f"{self._prefix}{change.first}"
        producer = Producer(settings)
        producer.list_topics(name, 60)
        if change.kind != "produce":
            producer.init_transactions(60)
            producer.begin_transaction()
        for n in range(change.first, change.first + change.number):
            key, value = (b"k%d" % n if n % 3 else None), (b"v%d" % n if n % 7 else None)
            headers = [("h", b"%d" % n), ("empty", None)][: n % 3]
            producer.produce(name, value, key, change.partition, timestamp=FIRST_TIMESTAMP + n, headers=headers)
        assert producer.flush(60) == 0
        if change.kind == "open":
            self._open.append(producer)
        elif change.kind != "produce":
            (producer.commit_transaction if change.kind == "commit" else producer.abort_transaction)(60)
        admin = AdminClient({"bootstrap.servers": self._cluster.bootstrap})
        partition = TopicPartition(name, change.partition)

        def is_visible():
            (future,) = admin.list_offsets({partition: OffsetSpec.latest()}, request_timeout=60).values()
            if (error := future.exception()) and error.args[0].code() == KafkaError.NOT_LEADER_FOR_PARTITION:
                return False  # a disk drags, and this client does not retry
            return future.result().offset == change.ends[change.partition]

        assert wait_until(is_visible, CLOCK, 60_000), change
