"""The manual's typed pipeline, from the built wheel on a standalone cluster, killed and restarted."""

import contextlib
import json
import os
import re
import signal
import subprocess
import zipfile
from collections import Counter
from datetime import UTC, datetime, timedelta

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.serialization import SerializationContext

from odradek.timer.polling import wait_until
from tests.installation.environments import build
from tests.spark.standalone import standalone
from tests.spark.topics import make_topic
from tests.support.cluster import CLOCK, ROOT

TYPES = {"at": {"type": "long", "logicalType": "timestamp-millis"}, "country": "string", "amount": "long"}
ORDER = {"type": "record", "name": "Order", "fields": [{"name": name, "type": each} for name, each in TYPES.items()]}
START = datetime(2026, 1, 1, tzinfo=UTC)
MINUTES, DELAY = 20, 10
"""Of orders in each run, and of the watermark."""


@contextlib.contextmanager
def killed_afterwards(spark, job, wheel):
    environment = {**os.environ, **spark.environment(PYTHONPATH=str(wheel))}
    command = spark.command(job, options=("--conf", f"spark.executorEnv.PYTHONPATH={wheel}"))
    with (job.parent / "log").open("wb") as log:
        driver = subprocess.Popen(command, cwd=job.parent, env=environment, stdout=log, stderr=log, process_group=0)
    try:
        yield driver
    finally:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(driver.pid, signal.SIGKILL)
        driver.wait()


@pytest.mark.timeout(900)  # starts a cluster of Spark's, and the job twice
def test_the_totals_are_exact_after_a_kill(cluster, shared_registry, tmp_path):
    with zipfile.ZipFile(build(tmp_path / "dist", "wheel")) as built:
        built.extractall(wheel := tmp_path / "wheel")
    code = re.findall(r"```python\n(.*?)```", (ROOT / "docs/spark/typed-writes.md").read_text(), re.DOTALL)[1]
    (job := tmp_path / "job" / "job.py").parent.mkdir()
    job.write_text(
        code.replace("http://127.0.0.1:18081", shared_registry.url).replace("127.0.0.1:9092", cluster.bootstrap)
    )
    make_topic(cluster, 3, name="orders")
    make_topic(cluster, 1, name="totals")
    client, servers = SchemaRegistryClient({"url": shared_registry.url}), {"bootstrap.servers": cluster.bootstrap}
    serialize, deserialize = AvroSerializer(client, json.dumps(ORDER)), AvroDeserializer(client)
    producer, consumer = Producer(servers), Consumer({**servers, "group.id": "g", "isolation.level": "read_committed"})
    consumer.assign([TopicPartition("totals", 0, 0)])
    sums, found = Counter(), []

    def send(first, count):
        for n in range(first, first + count):
            order = {"at": START + timedelta(seconds=n), "country": "ABC"[n % 3], "amount": n}
            sums[order["at"].replace(second=0), order["country"]] += n
            producer.produce("orders", serialize(order, SerializationContext("orders", "value")), partition=n % 2)
        assert producer.flush(60) == 0

    def wait_for(condition, driver):
        def is_met():
            assert driver.poll() is None, (job.parent / "log").read_text()[-4000:]
            for each in consumer.consume(1000, 0.05):
                found.append(deserialize(each.value(), SerializationContext("totals", "value")))
            return condition()

        assert wait_until(is_met, CLOCK, 400_000), found

    with standalone(tmp_path / "cluster", workers=1) as spark, contextlib.closing(consumer):
        send(0, MINUTES * 60)
        with killed_afterwards(spark, job, wheel) as driver:
            wait_for(lambda: found, driver)
            send(MINUTES * 60, MINUTES * 60)
            wait_for((job.parent / "checkpoint/offsets/2").exists, driver)
        # As if the kill had come between the sink's commit and Spark's, unless it came within a batch anyway.
        planned = max((job.parent / "checkpoint/offsets").glob("[0-9]*")).name
        for name in (planned, f".{planned}.crc"):
            (job.parent / "checkpoint/commits" / name).unlink(missing_ok=True)
        send(2 * MINUTES * 60, MINUTES * 60 + 1)
        closed = {key: total for key, total in sums.items() if key[0] < START + timedelta(minutes=3 * MINUTES - DELAY)}
        with killed_afterwards(spark, job, wheel) as driver:
            wait_for(lambda: len({(each["start"], each["country"]) for each in found}) >= len(closed), driver)
    assert sorted(((each["start"], each["country"]), each["total"]) for each in found) == sorted(closed.items())
