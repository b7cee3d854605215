"""A client that writes numbered records with acks=all, and watches the ISRs of its topic.

`writing` runs this file on the node. For each line of input, the program prints what it has seen since the last one.
At the end of the input, it reads the topic, and prints how that differs from what was acknowledged.
"""

import collections
import contextlib
import itertools
import json
import shlex
import subprocess
import sys
import threading
import time

from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient

TOPIC, PARTITIONS = "numbers", 6
_DIGITS = 12


@contextlib.contextmanager
def writing(namespace, config, records_a_second, size):
    """Creates the topic, and gives a `Writer` once the first records are acknowledged."""
    namespace.run(f"kubectl exec odradek-0 -- odradek topics create {TOPIC} --partitions {PARTITIONS}")
    line = shlex.join(["python", "-P", __file__, json.dumps(config), str(records_a_second), str(size)])
    with (
        (namespace.folder / "writer.log").open("w") as log,
        namespace.running(line, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log) as process,
    ):
        writer = Writer(process)
        writer.seen()
        yield writer


class Writer:
    def __init__(self, process):
        self._process = process

    def seen(self):
        """Waits for all that was sent. Returns `acknowledged`, `failed`, `longest_wait_s` and `fewest_in_sync`."""
        print(file=self._process.stdin, flush=True)
        return json.loads(self._process.stdout.readline())

    def finish(self):
        """Returns the numbers of records that are `missing` and `doubled`."""
        return json.loads(self._process.communicate(timeout=300)[0])


class _Load:
    def __init__(self, config):
        self.config, self.producer = config, Producer(config | {"acks": "all", "enable.idempotence": True})
        self.acknowledged, self.is_over = set(), False
        self._waits, self._failures, self._in_sync, self._sent = [], [], [], 0

    def write(self, records_a_second, size):
        began = time.monotonic()
        for number in itertools.takewhile(lambda _: not self.is_over, itertools.count()):
            value = f"{number:0{_DIGITS}}".ljust(size)
            self.producer.produce(TOPIC, value, partition=number % PARTITIONS, on_delivery=self._note)
            self._sent = number + 1
            self.producer.poll(0)
            time.sleep(max(0, began + number / records_a_second - time.monotonic()))
        self.producer.flush(120)

    def _note(self, error, record):
        if error:
            self._failures.append(error.name())
        else:
            self.acknowledged.add(int(record.value()[:_DIGITS]))
            self._waits.append(record.latency())

    def watch(self):
        admin = AdminClient(self.config)
        while not self.is_over:
            with contextlib.suppress(KafkaException):
                partitions = admin.list_topics(TOPIC, timeout=2).topics[TOPIC].partitions.values()
                self._in_sync += [len(each.isrs) for each in partitions if not each.error]
            time.sleep(0.2)

    def report(self):
        sent = range(self._sent + PARTITIONS)
        while not (self._failures or (self._in_sync and self.acknowledged.issuperset(sent))):
            time.sleep(0.1)
        waits, self._waits, in_sync, self._in_sync = self._waits, [], self._in_sync, []
        seen = {"acknowledged": len(waits), "failed": sorted(set(self._failures))}
        return seen | {"longest_wait_s": max(waits, default=0), "fewest_in_sync": min(in_sync, default=0)}

    def compare(self):
        consumer = Consumer(self.config | {"group.id": "comparison", "enable.partition.eof": True})
        consumer.assign([TopicPartition(TOPIC, number, 0) for number in range(PARTITIONS)])
        read, ended = collections.Counter(), set()
        while len(ended) < PARTITIONS:
            for record in consumer.consume(1000, 0.5):
                if not record.error():
                    read[int(record.value()[:_DIGITS])] += 1
                elif record.error().name() == "_PARTITION_EOF":
                    ended.add(record.partition())
        return {"missing": len(self.acknowledged - read.keys()), "doubled": read.total() - len(read)}


if __name__ == "__main__":
    load = _Load(json.loads(sys.argv[1]))
    sending = threading.Thread(target=load.write, args=(int(sys.argv[2]), int(sys.argv[3])))
    sending.start()
    threading.Thread(target=load.watch, daemon=True).start()
    for _ in sys.stdin:
        print(json.dumps(load.report()), flush=True)
    load.is_over = True
    sending.join()
    print(json.dumps(load.compare()))
