"""Transactions in tiered topics of real brokers, and what a consumer reads of them."""

from confluent_kafka import Consumer, TopicPartition

from odradek.client.groups.offsets import list_offsets
from odradek.log import topic_partition
from tests.support.polling import eventually
from tests.support.replication import QUIET
from tests.support.transactions import transactional_producer
from tests.support.until_end import until_end
from tests.support.wire import fresh_name

EARLIEST, LATEST, LOCAL_START, LAST_UPLOADED = -2, -1, -4, -5


def begin(producer, topic, partitions, label, records=5):
    producer.begin_transaction()
    for number in range(records * partitions):
        producer.produce(topic, f"{label}-{number}".encode().ljust(500), b"k", number % partitions, headers={"h": "v"})
    assert producer.flush(60) == 0


def transact(cluster, topic, partitions, rounds):
    """Overlapping transactions of two producers, of which every third is aborted; about 5 KB a round and partition."""
    producers = [transactional_producer(cluster.bootstrap, fresh_name()) for _ in range(2)]
    for number in range(rounds):
        for index, producer in enumerate(producers):
            begin(producer, topic, partitions, f"{number}-{index}")
        for index, producer in enumerate(producers):
            (producer.commit_transaction if (2 * number + index) % 3 else producer.abort_transaction)(60)


def offsets(cluster, topic, partitions, mark):
    wanted = [topic_partition.TopicPartition(topic, number) for number in range(partitions)]
    with cluster.client() as client:
        found = list_offsets(client, wanted, mark)
    return [found[each] for each in wanted]


def wait_uploaded(cluster, topic, partitions):
    """Until only the active segments are local. Returns the end offsets of the uploads."""

    def is_done():
        logs = [(each.replica(topic, n)) for each in cluster.running for n in range(partitions)]
        return all(len(list(folder.glob("*.log"))) == 1 for folder in logs)

    eventually(is_done, "the uploads", ignoring=(AssertionError,))
    return [last + 1 for last in offsets(cluster, topic, partitions, LAST_UPLOADED)]


def consumed(cluster, topic, partitions, read_committed):
    """(partition, offset, timestamp, value) of all records, sorted."""
    level = "read_committed" if read_committed else "read_uncommitted"
    settings = {"group.id": "unused", "enable.auto.commit": False, "enable.partition.eof": True, **QUIET}
    consumer = Consumer({"bootstrap.servers": cluster.bootstrap, "isolation.level": level, **settings})
    try:
        consumer.assign([TopicPartition(topic, number, EARLIEST) for number in range(partitions)])
        found = until_end(consumer, partitions)
        return sorted((each.partition(), each.offset(), each.timestamp()[1], each.value()) for each in found)
    finally:
        consumer.close()
