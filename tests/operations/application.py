"""A transactional application, which runs beside the hosts with the librdkafka settings in its argument.

Each line of its input names a method of `Application`, and is echoed when that has succeeded.
"""

import json
import sys
import threading
from contextlib import closing

import pytest
from confluent_kafka import Consumer, KafkaException, Producer

from tests.cluster.eos_worker import persist
from tests.support.polling import eventually

TOPIC, PARTITIONS = "shop-orders", 6


class Application:
    """Each transaction writes its number to every partition. Every fifth is aborted."""

    def __init__(self, settings):
        self.settings = settings | {"log_level": 0}
        self._committed, self._number, self._stopping = [], 0, threading.Event()

    def start(self):
        self._stopping.clear()
        self._writer = threading.Thread(target=self._write, daemon=True)
        self._writer.start()
        self.advance()

    def _write(self):
        # A request to a machine that is cut off is repeated only after the socket's timeout.
        # A transaction must outlast the restore of ZooKeeper, for which all brokers stop.
        timeouts = {"socket.timeout.ms": 15_000, "transaction.timeout.ms": 600_000}
        producer = Producer(self.settings | timeouts | {"transactional.id": "shop-writer"})
        persist(lambda: producer.init_transactions(30))
        while not self._stopping.wait(0.5):
            number = self._number = self._number + 1
            producer.begin_transaction()
            try:
                for partition in range(PARTITIONS):
                    producer.produce(TOPIC, str(number), partition=partition)
                producer.flush()
                if number % 5:
                    persist(lambda: producer.commit_transaction(30))
                    self._committed.append(number)
                    continue
            except KafkaException as raised:
                if not raised.args[0].txn_requires_abort():
                    raise
            persist(lambda: producer.abort_transaction(30))

    def advance(self):
        wanted = len(self._committed) + 2
        eventually(lambda: len(self._committed) >= wanted or not self._writer.is_alive(), "commits")
        assert self._writer.is_alive()

    def verify(self):
        """Stops writing, and reads each committed transaction exactly once."""
        self.advance()
        self._stopping.set()
        self._writer.join()
        read, ended = {each: [] for each in range(PARTITIONS)}, set()
        options = {"group.id": "shop-check", "auto.offset.reset": "earliest", "enable.partition.eof": True}

        def has_all():
            for each in consumer.consume(10_000, 0.2):
                if not each.error():
                    read[each.partition()].append(int(each.value()))
                elif each.error().name() == "_PARTITION_EOF" and self._committed[-1] in read[each.partition()]:
                    ended.add(each.partition())
            return len(ended) == PARTITIONS

        with closing(Consumer(self.settings | options | {"enable.auto.commit": False})) as consumer:
            consumer.subscribe([TOPIC])
            eventually(has_all, lambda: read)
        assert list(read.values()) == [self._committed] * PARTITIONS, (read, self._committed)

    def exceed_acls(self):
        with pytest.raises(KafkaException, match="TRANSACTIONAL_ID_AUTHORIZATION_FAILED"):
            Producer(self.settings | {"transactional.id": "another"}).init_transactions(60)


if __name__ == "__main__":
    application = Application(json.loads(sys.argv[1]))
    for line in sys.stdin:
        getattr(application, line.strip())()
        print(line, end="", flush=True)
