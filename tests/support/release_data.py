"""``python -m tests.support.release_data COMMIT``: write tests/golden/releases/COMMIT.tar.xz with that commit's code.

The fixture is the data directory of `odradek dev` with two brokers, plus a Spark archive and its checkpoint.
From `TIERED_RELEASE` on, it also has a tiered topic with its store, and the topic of the schema registry.
From `SEALED_RELEASE` on, it has a topic whose start DeleteRecords has moved, and whose replicas are eligible leaders.
"""

from __future__ import annotations

import os
import re
import subprocess
import sys
import tarfile
import tempfile
from pathlib import Path

from confluent_kafka import Consumer, KafkaError, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource, NewTopic

from odradek.dev.ports import free_ports
from odradek.timer.polling import wait_until
from tests.support.cluster import CLOCK, main_module
from tests.support.registry import Rest, avro
from tests.support.releases import FIXTURES, SEALED_RELEASE, TIERED_RELEASE, serving, since, source_of
from tests.support.tiering import QUICK, TIERED_TOPIC
from tests.support.workload import CODECS

TIMEOUT_S = 120
BROKERS = 2
SETTINGS = {
    "offsets.topic.num.partitions": "2",
    "transaction.state.log.num.partitions": "2",
    # Nothing expires, however old the fixture gets.
    "offsets.retention.minutes": str(2**31 - 1),
}
BROKER_CONFIG = ("log.cleaner.backoff.ms", "500")
# Partition count and configuration.
TOPICS = {
    "orders": (len(CODECS), {"retention.ms": "-1", "segment.bytes": "4096"}),
    "payments": (1, {"retention.ms": "-1"}),
    "prices": (1, {"cleanup.policy": "compact", "segment.bytes": "1024", "min.cleanable.dirty.ratio": "0.01"}),
}
ORDERS = [(offset, b"key-%d" % offset, bytes(range(offset))) for offset in range(100)]
ARCHIVED = 60  # records of each partition of "orders"
PRICES = [(offset, b"item-%d" % (offset % 7), b"%050d" % offset) for offset in range(100)]
GROUP_OFFSETS = {"billing": 42, "in-transaction": 17}
TIERED = "history"
TIERING_SETTINGS = {key: value for key, value in QUICK.items() if key.endswith(".ms")}
# Transactions of ten records and a marker. Every third one is aborted.
HISTORY_END = 110
HISTORY = [(offset, b"key-%d" % offset, b"%01000d" % offset) for offset in range(HISTORY_END) if offset % 11 < 10]
COMMITTED_HISTORY = [record for record in HISTORY if record[0] // 11 % 3 != 1]
UPLOADED = 80  # offsets of `TIERED` that are in the store only
TRIMMED, TRIMMED_START = "trimmed", 75  # has `ORDERS`, and starts inside a segment
# Subject, type, canonical schema and references, in the order of their ids.
SCHEMAS = [
    ("orders-value", "AVRO", avro("Order", "id", "note"), []),
    ("orders-value", "AVRO", avro("Order", "id"), []),
    ("money", "PROTOBUF", 'syntax = "proto3";\n\nmessage Money {\n  int64 cents = 1;\n}\n', []),
    (
        "payments-value",
        "PROTOBUF",
        'syntax = "proto3";\n\nimport "money.proto";\n\nmessage Payment {\n  .Money amount = 1;\n}\n',
        [{"name": "money.proto", "subject": "money", "version": 1}],
    ),
    ("soft-deleted", "JSON", {"type": "integer"}, []),
    ("erased", "JSON", {"type": "string"}, []),
]
# Rewritten at every start, and full of absolute paths.
_GENERATED = {"server.properties", "broker.log", "zookeeper.log", "registry.log", "zoo.cfg", "log4j2.properties"}


def read(bootstrap, topic, partition=0, isolation="read_committed", start=0):
    """Offset, key and value of the records of a partition."""
    settings = {"enable.partition.eof": True, "enable.auto.commit": False, "check.crcs": True, "fetch.wait.max.ms": 10}
    consumer = Consumer({"bootstrap.servers": bootstrap, "group.id": "-", "isolation.level": isolation, **settings})
    try:
        consumer.assign([TopicPartition(topic, partition, start)])
        records = []
        while not (message := consumer.poll(TIMEOUT_S)).error():
            records.append((message.offset(), message.key(), message.value()))
        assert message.error().code() == KafkaError._PARTITION_EOF, message.error()
        return records
    finally:
        consumer.close()


def transactional_producer(bootstrap):
    producer = Producer({"bootstrap.servers": bootstrap, "transactional.id": "payer"})
    producer.init_transactions(TIMEOUT_S)
    return producer


def _produce(bootstrap, topic, records):
    """The same records to every partition, each with another codec."""
    for partition, codec in enumerate(CODECS[: TOPICS[topic][0]]):
        settings = {"compression.type": codec, "enable.idempotence": True, "batch.num.messages": 10}
        producer = Producer({"bootstrap.servers": bootstrap, **settings})
        for _, key, value in records:
            producer.produce(topic, value, key, partition)
        assert producer.flush(TIMEOUT_S) == 0


def _create_topics(bootstrap):
    admin = AdminClient({"bootstrap.servers": bootstrap})
    topics = [NewTopic(name, count, BROKERS, config=config) for name, (count, config) in TOPICS.items()]
    for future in admin.create_topics([*topics, NewTopic("deleted", 1, BROKERS)]).values():
        future.result()
    admin.delete_topics(["deleted"])["deleted"].result()
    for number in range(BROKERS):
        entry = ConfigEntry(*BROKER_CONFIG, incremental_operation=AlterConfigOpType.SET)
        resource = ConfigResource("broker", str(number), incremental_configs=[entry])
        admin.incremental_alter_configs([resource])[resource].result()


def _write_offsets_and_transactions(bootstrap):
    """One committed, one aborted and one open transaction."""
    plain, other = (Consumer({"bootstrap.servers": bootstrap, "group.id": group}) for group in GROUP_OFFSETS)
    plain_offsets, other_offsets = ([TopicPartition("orders", 0, offset)] for offset in GROUP_OFFSETS.values())
    plain.committed(plain_offsets, TIMEOUT_S)
    plain.commit(offsets=plain_offsets, asynchronous=False)
    producer = transactional_producer(bootstrap)
    for outcome in (b"committed", b"aborted", b"open"):
        producer.begin_transaction()
        producer.produce("payments", outcome)
        assert producer.flush(TIMEOUT_S) == 0
        if outcome == b"committed":
            producer.send_offsets_to_transaction(other_offsets, other.consumer_group_metadata(), TIMEOUT_S)
            producer.commit_transaction(TIMEOUT_S)
        elif outcome == b"aborted":
            producer.abort_transaction(TIMEOUT_S)
    plain.close()
    other.close()


def is_uploaded(data, offset):
    """Whether the brokers in `data` have removed their segments of `TIERED` below the offset."""
    return all(int(path.stem) >= offset for path in data.glob(f"broker-*/data/{TIERED}-0/*.log"))


def _write_history(bootstrap, data):
    admin = AdminClient({"bootstrap.servers": bootstrap})
    admin.create_topics([NewTopic(TIERED, 1, BROKERS, config=TIERED_TOPIC | {"retention.ms": "-1"})])[TIERED].result()
    producer = Producer({"bootstrap.servers": bootstrap, "transactional.id": "historian"})
    producer.init_transactions(TIMEOUT_S)
    for first in range(0, len(HISTORY), 10):
        producer.begin_transaction()
        for _, key, value in HISTORY[first : first + 10]:
            producer.produce(TIERED, value, key)
        assert producer.flush(TIMEOUT_S) == 0
        (producer.commit_transaction if HISTORY[first] in COMMITTED_HISTORY else producer.abort_transaction)(TIMEOUT_S)
    assert wait_until(lambda: is_uploaded(data, UPLOADED), CLOCK, 120_000)


def _write_trimmed(bootstrap):
    admin = AdminClient({"bootstrap.servers": bootstrap})
    config = TOPICS["orders"][1] | {"min.insync.replicas": str(BROKERS), "segment.bytes": "2048"}
    admin.create_topics([NewTopic(TRIMMED, 1, BROKERS, config=config)])[TRIMMED].result()
    producer = Producer({"bootstrap.servers": bootstrap, "enable.idempotence": True, "batch.num.messages": 10})
    for _, key, value in ORDERS:
        producer.produce(TRIMMED, value, key)
    assert producer.flush(TIMEOUT_S) == 0
    for future in admin.delete_records([TopicPartition(TRIMMED, 0, TRIMMED_START)]).values():
        future.result()


def _write_schemas(registry):
    for subject, kind, schema, references in SCHEMAS:
        registry.register(subject, schema, schemaType=kind, references=references)
    for path in ("soft-deleted", "erased", "erased?permanent=true"):
        registry.ok("DELETE", f"/subjects/{path}")
    registry.ok("PUT", "/config/orders-value", {"compatibility": "FULL"})
    registry.ok("PUT", "/mode/money", {"mode": "READONLY"})


def _pack(data, target):
    with tarfile.open(target, "w:xz") as archive:
        for path in sorted(data.rglob("*")):
            if path.is_file() and path.name not in _GENERATED:
                assert os.fsencode(data.parent) not in path.read_bytes(), f"{path} contains an absolute path"
                entry = tarfile.TarInfo(str(path.relative_to(data)))
                entry.size, entry.mtime = path.stat().st_size, int(path.stat().st_mtime)
                with path.open("rb") as file:
                    archive.addfile(entry, file)


def main(release):
    with tempfile.TemporaryDirectory() as temporary:
        source, data = source_of(release, Path(temporary, "source")), Path(temporary, "data")
        port = free_ports(BROKERS, consecutive=True)[0]
        arguments = ["dev", f"--brokers={BROKERS}", f"--port={port}", f"--data-dir={data}"]
        arguments += [f"--override={key}={value}" for key, value in SETTINGS.items()]
        is_tiered = release in since(TIERED_RELEASE)
        if is_tiered:
            arguments += ["--tiered-storage", "--registry-port=0"]
            arguments += [f"--override={key}={value}" for key, value in TIERING_SETTINGS.items()]
        log = Path(temporary, "log")
        small_files = "-Dzookeeper.preAllocSize=16 -Dzookeeper.snapCount=60"
        with serving(source, log, *arguments, JDK_JAVA_OPTIONS=small_files) as bootstrap:
            _create_topics(bootstrap)
            _produce(bootstrap, "prices", PRICES)
            _produce(bootstrap, "orders", ORDERS[:ARCHIVED])
            job = ["spark", "archive", "--topics=orders", f"--bootstrap-server={bootstrap}", str(data / "archive")]
            environment = {**os.environ, "PYTHONPATH": str(source), "SPARK_LOCAL_IP": "127.0.0.1"}
            command = [sys.executable, "-m", main_module(source), *job]
            subprocess.run(command, cwd=source, env=environment, check=True)
            _produce(bootstrap, "orders", ORDERS[ARCHIVED:])
            assert wait_until(lambda: len(read(bootstrap, "prices")) < len(PRICES) / 2, CLOCK, 120_000, 1_000)
            if is_tiered:
                _write_history(bootstrap, data)
                _write_schemas(Rest(re.search(r"ready: .*(http://\S+)", log.read_text())[1]))
            if release in since(SEALED_RELEASE):
                _write_trimmed(bootstrap)
            _write_offsets_and_transactions(bootstrap)
        FIXTURES.mkdir(exist_ok=True)
        _pack(data, FIXTURES / f"{release}.tar.xz")


if __name__ == "__main__":
    main(sys.argv[1])
