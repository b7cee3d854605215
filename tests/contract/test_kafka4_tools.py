"""Options of Apache Kafka 4.4.0's tools that need the API versions of Kafka 4."""

import json
import re
import subprocess

import pytest

from tests.reference import kafka, kraft
from tests.support import wire
from tests.support.share_member import ACCEPT

pytestmark = pytest.mark.system


def run(cluster, tool, *arguments):
    """Returns the finished process."""
    main_class = f"org.apache.kafka.tools.{tool}"
    server = ("--bootstrap-server", cluster.bootstrap)
    # FeatureCommand takes the option before its subcommand, and the others after theirs.
    arguments = (*server, *arguments) if tool == "FeatureCommand" else (*arguments, *server)
    command = kafka.java_command(kafka.require(kraft.VERSION), main_class, *arguments, tool=True)
    return subprocess.run(command, capture_output=True, text=True, timeout=120, check=False)


def output(cluster, tool, *arguments):
    done = run(cluster, tool, *arguments)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def test_topics_are_described_in_pages(kafka4):
    prefix = wire.fresh_name("pages")
    topics = [kafka4.create_topic(f"{prefix}-{letter}", partitions=3) for letter in "ab"]
    text = output(
        kafka4, "TopicCommand", "--describe", "--topic", f"{prefix}.*", "--partition-size-limit-per-response", "2"
    )
    described = re.findall(r"Topic: (\S+)\tPartition: (\d)\t.*\tElr: \t", text)
    assert sorted(described) == [(topic, index) for topic in topics for index in "012"]


def test_endpoints_with_fenced_brokers(kafka4):
    broker = kafka4.brokers[0]
    text = output(kafka4, "ClusterTool", "list-endpoints", "--include-fenced-brokers")
    row = [str(broker.broker_id), broker.host, str(broker.port), "null", "unfenced", "broker"]
    assert text.splitlines()[-1].split() == row


def test_a_reassignment_that_must_keep_the_replication_factor(kafka4, tmp_path):
    topic, plan = kafka4.create_topic(), tmp_path / "plan.json"
    move = {"topic": topic, "partition": 0, "replicas": [kafka4.brokers[0].broker_id]}
    plan.write_text(json.dumps({"version": 1, "partitions": [move]}))
    options = ("--execute", "--disallow-replication-factor-change", "--reassignment-json-file", str(plan))
    text = output(kafka4, "reassign.ReassignPartitionsCommand", *options)
    assert f"Successfully started partition reassignment for {topic}-0" in text


def test_no_offset_awaits_an_upload(kafka4):
    topic = kafka4.create_topic()
    wire.produce(kafka4.brokers[0], topic, wire.batch([b"one"]))
    done = run(kafka4, "GetOffsetShell", "--topic", topic, "--time", "-6")
    assert (done.returncode, done.stdout, "Skip getting offsets" in done.stderr) == (0, "", False)


def test_client_metrics(kafka4):
    name = wire.fresh_name("subscription")
    output(kafka4, "ClientMetricsCommand", "--alter", "--name", name, "--metrics", "org.apache.", "--interval", "5000")
    text = output(kafka4, "ClientMetricsCommand", "--describe", "--name", name)
    assert {"interval.ms=5000", "metrics=org.apache.", "match="} <= set(text.split())


def test_log_dirs(kafka4):
    topic = kafka4.create_topic()
    text = output(kafka4, "LogDirsCommand", "--describe", "--topic-list", topic)
    (directory,) = json.loads(text.splitlines()[-1])["brokers"][0]["logDirs"]
    assert [each["partition"] for each in directory["partitions"]] == [f"{topic}-0"]


def table(text):
    """The rows of a tool's table, each by its headings."""
    headings, *rows = (line.split() for line in text.splitlines() if line.strip())
    return [dict(zip(headings, row, strict=True)) for row in rows]


def share_groups(cluster, *arguments):
    return output(cluster, "consumer.group.ShareGroupCommand", *arguments)


def console_share_consumer(cluster, queue, count, *options):
    options = ("--topic", queue.topic, "--group", queue.group, "--max-messages", str(count), *options)
    text = output(cluster, "consumer.ConsoleShareConsumer", *options, "--formatter-property", "print.offset=true")
    return text.splitlines()


def test_a_share_group_with_a_member(kafka4, new_queue):
    queue = new_queue(share_record_lock_duration_ms=60_000)
    queue.append(5)
    member = queue.member()
    member.acquire()
    assert member.acknowledge((0, 1, ACCEPT), (3, 3, ACCEPT)) == 0
    group = ("--group", queue.group)

    assert {"GROUP": queue.group, "STATE": "Stable"} in table(share_groups(kafka4, "--list", "--state"))
    member.beat()  # each tool starts a JVM, and four of those can outlast the session
    (row,) = table(share_groups(kafka4, "--describe", "--members", *group))
    assert (row["CONSUMER-ID"], row["CLIENT-ID"], row["ASSIGNMENT"]) == (member.id, "share", f"{queue.topic}:0")
    member.beat()
    (row,) = table(share_groups(kafka4, "--describe", *group))
    assert (row["TOPIC"], row["PARTITION"], row["LAG"]) == (queue.topic, "0", "2")
    member.beat()
    refused = run(kafka4, "consumer.group.ShareGroupCommand", "--delete", *group)
    assert "not EMPTY" in refused.stdout + refused.stderr


def test_an_empty_share_group_is_reset_and_deleted(kafka4, new_queue):
    queue = new_queue()
    queue.append(3)
    group, topic = ("--group", queue.group), ("--topic", queue.topic)
    assert console_share_consumer(kafka4, queue, 3) == [f"Offset:{offset}\tjob" for offset in range(3)]

    (row,) = table(share_groups(kafka4, "--reset-offsets", "--to-offset", "2", "--execute", *group, *topic))
    assert row["NEW-OFFSET"] == "2"
    assert console_share_consumer(kafka4, queue, 1, "--reject") == ["Offset:2\tjob"]

    (row,) = table(share_groups(kafka4, "--delete-offsets", *group, *topic))
    assert row == {"TOPIC": queue.topic, "STATUS": "Successful"}
    assert "was successful" in share_groups(kafka4, "--delete", *group)
    assert queue.group not in share_groups(kafka4, "--list")


def test_group_configs(kafka4):
    group = ("--entity-type", "groups", "--entity-name", wire.fresh_name("group"))
    output(kafka4, "ConfigCommand", *group, "--alter", "--add-config", "share.isolation.level=read_committed")
    text = output(kafka4, "ConfigCommand", *group, "--describe")
    assert re.findall(r"^  (\S+) sensitive=false", text, re.MULTILINE) == ["share.isolation.level=read_committed"]
    refused = run(kafka4, "ConfigCommand", *group, "--alter", "--add-config", "share.record.lock.duration.ms=1")
    assert (refused.returncode, "share.record.lock.duration.ms" in refused.stderr) == (1, True)


def test_features(kafka4):
    text = output(kafka4, "FeatureCommand", "describe")
    levels = dict(re.findall(r"Feature: (\S+).*FinalizedVersionLevel: (\S+)", text))
    assert levels.items() >= {"group.version": "1", "share.version": "2", "transaction.version": "2"}.items()
    assert "share.version was upgraded to 2" in output(
        kafka4, "FeatureCommand", "upgrade", "--feature", "share.version=2"
    )
    refused = run(kafka4, "FeatureCommand", "upgrade", "--feature", "share.version=9")
    assert (refused.returncode, "Could not upgrade share.version to 9" in refused.stdout) == (1, True)
