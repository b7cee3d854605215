"""The default retention counts from a record's arrival, and a cluster for tests does not apply it at all."""

from __future__ import annotations

import os
import time
from datetime import UTC, datetime

import pytest
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource

from odradek import Cluster
from odradek.testing import KafkaContainer
from tests.support.polling import eventually

OLD = datetime(2020, 1, 1, tzinfo=UTC)
WEEK_MS = "604800000"
# The cleaner applies retention to such a topic after each round, so no setting of retention is needed to hurry it.
BY_THE_CLEANER = {"cleanup.policy": "compact,delete"}
QUICK = {"log.cleaner.backoff.ms": 20}


def write_old(cluster, topic, config=BY_THE_CLEANER):
    cluster.create_topic(topic, 2, config=config)
    for partition in range(2):
        cluster.produce(topic, "old", key="key", partition=partition, timestamp=OLD)


def notes(cluster, topic):
    return cluster.logs(0).count(f"keeping records of topic {topic} that Kafka would delete")


def wait_kept(cluster, topic):
    eventually(lambda: notes(cluster, topic) or not cluster.consume(topic), "a retention check")
    assert len(cluster.consume(topic)) == 2


def wait_deleted(cluster, topic):
    eventually(lambda: not cluster.consume(topic), f"the deletion of the records of {topic}")


def set_config(cluster, kind, name, key, value):
    entry = ConfigEntry(key, value, incremental_operation=AlterConfigOpType.SET)
    admin = AdminClient(cluster.client_config)
    (done,) = admin.incremental_alter_configs([ConfigResource(kind, name, incremental_configs=[entry])]).values()
    done.result(30)


@pytest.fixture(scope="module")
def cluster():
    with Cluster(config=QUICK) as cluster:
        yield cluster


def test_old_records_are_kept_and_that_is_logged_once(cluster):
    write_old(cluster, "kept")
    wait_kept(cluster, "kept")
    write_old(cluster, "chosen", BY_THE_CLEANER | {"retention.ms": WEEK_MS})
    wait_deleted(cluster, "chosen")
    assert len(cluster.consume("kept")) == 2
    assert (notes(cluster, "kept"), notes(cluster, "chosen")) == (1, 0)


def test_the_default_is_described_and_applied_on_request(cluster):
    write_old(cluster, "asked")
    wait_kept(cluster, "asked")
    admin = AdminClient(cluster.client_config)
    (described,) = admin.describe_configs([ConfigResource("topic", "asked")]).values()
    entry = described.result(30)["retention.ms"]
    assert (entry.value, entry.is_default) == (WEEK_MS, True)
    cluster.apply_retention("asked")
    assert cluster.consume("asked") == []
    assert not list(cluster.directory.glob(f"broker-0/data/asked-*/{0:020}.log"))


@pytest.mark.parametrize("setting", [f"retention.ms={WEEK_MS}", "retention.bytes=1000000"])
def test_a_topic_chooses_later(cluster, setting):
    key, value = setting.split("=")
    write_old(cluster, key)
    wait_kept(cluster, key)
    set_config(cluster, "topic", key, key, value)
    wait_deleted(cluster, key)


@pytest.mark.parametrize(
    "setting",
    [
        "log.retention.hours=168",
        "log.retention.check.interval.ms=300000",
        "log.initial.task.delay.ms=30000",
    ],
)
def test_a_broker_setting_chooses_even_with_its_default_value(setting):
    with Cluster(config=QUICK | dict([setting.split("=")])) as cluster:
        write_old(cluster, "old")
        wait_deleted(cluster, "old")


def test_a_restart_keeps_them_and_a_dynamic_setting_chooses():
    with Cluster(config=QUICK) as cluster:
        write_old(cluster, "old")
        wait_kept(cluster, "old")
        cluster.restart(0)
        assert len(cluster.consume("old")) == 2
        set_config(cluster, "broker", "0", "log.retention.bytes", "-1")
        wait_deleted(cluster, "old")


def pass_a_check(cluster, name):
    """Returns after each broker has applied retention to the topics that exist."""
    for topic in (f"{name}-1", f"{name}-2"):
        write_old(cluster, topic, {"retention.ms": WEEK_MS})
        first_segments = f"broker-*/data/{topic}-*/{0:020}.log"
        eventually(lambda found=first_segments: not list(cluster.directory.glob(found)), "a retention check")


@pytest.fixture
def persistent(tmp_path):
    """It has a server's retention, and two replicas."""
    config = {"log.retention.check.interval.ms": 50, "log.initial.task.delay.ms": 0}
    with Cluster(2, config=config, data_dir=tmp_path) as cluster:
        write_old(cluster, "old", {})
        pass_a_check(cluster, "first")
        yield cluster


def test_imported_records_stay_for_a_week_after_their_arrival(persistent):
    segments = list(persistent.directory.glob(f"broker-*/data/old-*/{0:020}.log"))
    assert (len(persistent.consume("old")), len(segments)) == (2, 4)
    for segment in segments:
        os.utime(segment, (0, time.time() - int(WEEK_MS) / 1000 - 1))
    wait_deleted(persistent, "old")


@pytest.mark.parametrize(
    ("kind", "name", "key"), [("topic", "old", "retention.ms"), ("broker", "", "log.retention.ms")]
)
def test_a_retention_time_that_is_set_goes_by_timestamps(persistent, kind, name, key):
    assert len(persistent.consume("old")) == 2
    for each in [name] if name else "01":
        set_config(persistent, kind, each, key, WEEK_MS)
    wait_deleted(persistent, "old")


def test_apply_retention_goes_by_timestamps(persistent):
    assert len(persistent.consume("old")) == 2
    persistent.apply_retention("old")
    assert persistent.consume("old") == []


def test_a_container_keeps_them():
    with KafkaContainer().with_env("KAFKA_LOG_CLEANER_BACKOFF_MS", 20) as container:
        write_old(container.cluster, "old")
        wait_kept(container.cluster, "old")


def test_a_tiered_topic_keeps_them():
    with Cluster(tiered_storage=True) as cluster:
        tiered = {"remote.storage.enable": True, "segment.bytes": 100}
        write_old(cluster, "old", tiered)
        for partition in range(2):
            cluster.produce("old", "rolls the segment", partition=partition)
        eventually(lambda: notes(cluster, "old") or len(cluster.consume("old")) < 4, "a retention check")
        assert len(cluster.consume("old")) == 4


def test_the_first_retention_check_of_the_fixture_keeps_them(kafka_cluster):
    write_old(kafka_cluster, "old", {})
    time.sleep(30)  # the default of log.initial.task.delay.ms, which would be a choice if it were set
    wait_kept(kafka_cluster, "old")
