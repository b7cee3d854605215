"""Options of Apache Kafka 4.4.0's tools that need the API versions of Kafka 4."""

import json
import re
import subprocess

import pytest

from tests.reference import kafka, kraft
from tests.support import wire

pytestmark = pytest.mark.system


def run(cluster, tool, *arguments):
    """Returns the finished process."""
    main_class = f"org.apache.kafka.tools.{tool}"
    arguments = (*arguments, "--bootstrap-server", cluster.bootstrap)
    command = kafka.java_command(kafka.require(kraft.VERSION), main_class, *arguments, tool=True)
    return subprocess.run(command, capture_output=True, text=True, timeout=120, check=False)


def output(cluster, tool, *arguments):
    done = run(cluster, tool, *arguments)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def test_topics_are_described_in_pages(kafka4):
    prefix = wire.fresh_name("pages")
    topics = [wire.create_topic(kafka4, f"{prefix}-{letter}", partitions=3) for letter in "ab"]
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
    topic, plan = wire.create_topic(kafka4), tmp_path / "plan.json"
    move = {"topic": topic, "partition": 0, "replicas": [kafka4.brokers[0].broker_id]}
    plan.write_text(json.dumps({"version": 1, "partitions": [move]}))
    options = ("--execute", "--disallow-replication-factor-change", "--reassignment-json-file", str(plan))
    text = output(kafka4, "reassign.ReassignPartitionsCommand", *options)
    assert f"Successfully started partition reassignment for {topic}-0" in text


def test_no_offset_awaits_an_upload(kafka4):
    topic = wire.create_topic(kafka4)
    wire.produce(kafka4.brokers[0], topic, wire.batch([b"one"]))
    done = run(kafka4, "GetOffsetShell", "--topic", topic, "--time", "-6")
    assert (done.returncode, done.stdout, "Skip getting offsets" in done.stderr) == (0, "", False)


def test_client_metrics(kafka4):
    name = wire.fresh_name("subscription")
    output(kafka4, "ClientMetricsCommand", "--alter", "--name", name, "--metrics", "org.apache.", "--interval", "5000")
    text = output(kafka4, "ClientMetricsCommand", "--describe", "--name", name)
    assert {"interval.ms=5000", "metrics=org.apache.", "match="} <= set(text.split())


def test_log_dirs(kafka4):
    topic = wire.create_topic(kafka4)
    text = output(kafka4, "LogDirsCommand", "--describe", "--topic-list", topic)
    (directory,) = json.loads(text.splitlines()[-1])["brokers"][0]["logDirs"]
    assert [each["partition"] for each in directory["partitions"]] == [f"{topic}-0"]
