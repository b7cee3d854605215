"""The MirrorMaker 2 recipe of docs/kafka/migration.md, from a KRaft cluster and to one."""

import json
import re
import shlex

import pytest
from confluent_kafka import Consumer, KafkaException, TopicPartition
from confluent_kafka.admin import AdminClient, ConfigResource

from odradek.dev.cluster.brokers import small_cluster_settings
from tests.applications.packages import java
from tests.applications.records import PARTITIONS, amounts
from tests.reference.kraft import running_kraft
from tests.support import commands
from tests.support.paths import ROOT
from tests.support.replication import QUIET

PAGE = (ROOT / "docs" / "kafka" / "migration.md").read_text(encoding="utf-8")
RETENTION_MS = "123456789"
BEHIND = 50
"""The number of records in each partition that the group `audit` has not read."""


def start_mirror_maker(job, old, new):
    (recipe,) = re.findall(r"```properties\n(.*?)```", PAGE, re.DOTALL)
    recipe = recipe.replace("odradek:9092", old.bootstrap).replace("kafka:9092", new.bootstrap)
    recipe = recipe.replace("replication.factor = 3", f"replication.factor = {len(new.brokers)}")
    (file_name,) = re.findall(r"`connect-mirror-maker\.sh (\S+)`", PAGE)
    (job.directory / file_name).write_text(recipe)
    main_class = "org.apache.kafka.connect.mirror.MirrorMaker"
    job.start("mirror-maker", java("connect-3", job.directory, main_class, file_name))


def run_from_page(beginning, new, *options):
    (command,) = re.findall(rf"`odradek ({beginning} [^`]*kafka:9092)`", PAGE)
    return commands.run(*shlex.split(command.replace("kafka:9092", new.bootstrap)), *options)


def copied_offsets(new):
    """Step 3: the offset in the old cluster of each partition's last copied record."""
    done = run_from_page("consume", new)
    assert done.code == 0, done
    positions = (map(json.loads, line.split("\t")) for line in done.out.splitlines())
    return {
        source["partition"]: value["offset"]
        for (connector, source), value in positions
        if connector == "MirrorSourceConnector" and source["topic"] == "orders"
    }


def has_its_offsets(new):
    """Step 4."""
    done = run_from_page("groups describe", new, "--json")
    rows = done.json if done.code == 0 else []
    return {row["partition"] for row in rows if row["lag"] <= 1} == set(PARTITIONS)


def consumer_of(job, cluster, group):
    settings = {"group.id": group, "enable.auto.commit": False, "auto.offset.reset": "error"}
    consumer = Consumer({"bootstrap.servers": cluster.bootstrap, **settings, **QUIET})
    job.cleanup.callback(consumer.close)
    return consumer


def commit(job, consumer, offsets):
    places = [TopicPartition("orders", partition, offset) for partition, offset in offsets.items()]
    # A synchronous commit fails while the coordinator loads or moves.
    job.wait(lambda: consumer.commit(offsets=places, asynchronous=False), "a commit", ignoring=(KafkaException,))
    assert committed(consumer) == offsets


def committed(consumer):
    places = consumer.committed([TopicPartition("orders", partition) for partition in PARTITIONS], timeout=60)
    return {place.partition: place.offset for place in places if place.offset >= 0}


def contents(messages):
    return {
        partition: [(each.key(), each.value(), each.headers(), each.timestamp()) for each in found]
        for partition, found in messages.items()
    }


def topics_of(cluster):
    with cluster.client() as client:
        return {name for name, topic in client.metadata().topics.items() if not topic.internal}


@pytest.mark.parametrize("direction", ["from-kraft", "to-kraft"])
def test_the_recipe(job, direction):
    kraft = job.cleanup.enter_context(running_kraft(job.directory / "kraft", small_cluster_settings(1)))
    old, new = (kraft, job.cluster) if direction == "from-kraft" else (job.cluster, kraft)
    ids = [broker.broker_id for broker in old.brokers]
    assignment = [ids[partition:] + ids[:partition] for partition in PARTITIONS]
    old.create_topic("orders", assignment, min_isr=1, configs={"retention.ms": RETENTION_MS})
    groups = {group: consumer_of(job, old, group) for group in ("billing", "audit")}
    for consumer in groups.values():
        commit(job, consumer, dict.fromkeys(PARTITIONS, 0))

    start_mirror_maker(job, old, new)
    orders, copy = job.orders(old), job.results("orders", new)
    job.run_through_a_kill(orders.write, copy, job.controller)
    originals = job.results("orders", old).messages()
    ends = {partition: messages[-1].offset() + 1 for partition, messages in originals.items()}
    commit(job, groups["audit"], {partition: end - BEHIND for partition, end in ends.items()})
    commit(job, groups["billing"], ends)
    last = {partition: end - 1 for partition, end in ends.items()}
    job.wait(lambda: copied_offsets(new) == last, "the copy is complete")
    job.wait(lambda: has_its_offsets(new), "the group billing has its offsets")
    audit = consumer_of(job, new, "audit")
    job.wait(lambda: sum(offset > 0 for offset in committed(audit).values()) == len(PARTITIONS), "audit's offsets")
    job.stop()

    copies = copy.messages()
    assert copy.by_key() == amounts(job.written)
    assert contents(copies) == contents(originals)
    assert topics_of(old) == {"orders"}
    admin = AdminClient({"bootstrap.servers": new.bootstrap, **QUIET})
    (described,) = admin.describe_configs([ConfigResource("topic", "orders")]).values()
    assert described.result(60)["retention.ms"].value == RETENTION_MS

    billing = consumer_of(job, new, "billing")
    for partition, offset in committed(audit).items():
        assert offset <= copies[partition][-BEHIND].offset()
    # Commit markers have shifted the offsets, so untranslated ones would repeat records.
    assert all(offset > ends[partition] for partition, offset in committed(billing).items())
    later = range(job.written + 1, job.written + 31)
    job.orders(new).write(later)
    billing.subscribe(["orders"])
    read = []
    job.wait(lambda: read.extend(billing.consume(1000, 0)) or len(read) >= len(later), "billing continues")
    assert sorted(int(message.value()) for message in read) == list(later)
