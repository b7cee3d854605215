"""Uploads, retention and deletion on one broker, while its store comes and goes."""

import contextlib
import json
import re
from urllib.request import ProxyHandler, build_opener

import pytest

from odradek.dev.ports import free_ports
from tests.support import wire
from tests.support.cluster import HOST, running_cluster
from tests.support.commands import run
from tests.support.configs import TOPIC
from tests.support.polling import eventually
from tests.support.tiering import TIERED_TOPIC, folder_settings, local_start, objects_in

RECORD = b"x" * 10_000  # a segment holds one


class Deployment:
    def __init__(self, cluster, folder):
        self.cluster, self.folder = cluster, folder
        [self.broker] = cluster.brokers

    def topic(self, records, name=None):
        topic = self.cluster.create_topic(name, configs=TIERED_TOPIC | {"local.retention.ms": "1"})
        self.produce(topic, records)
        eventually(lambda: local_start(self.broker, topic) == records)
        return topic

    def produce(self, topic, records):
        for _ in range(records):
            assert wire.produce(self.broker, topic, wire.batch([RECORD])).error_code == 0

    def get(self, path):
        port = self.broker.settings["odradek.http.port"]
        with build_opener(ProxyHandler({})).open(f"http://{HOST}:{port}{path}", timeout=30) as response:
            return response.read().decode()

    def metric(self, name, topic):
        found = re.search(
            rf'^kafka_server_brokertopicmetrics_{name}{{topic="{topic}",?}} (\S+)', self.get("/metrics"), re.M
        )
        return found and float(found[1])

    def warning(self):
        return json.loads(self.get("/health/ready")).get("warnings", {}).get("tiered storage")

    def health(self, *words):
        return run("cluster", "health", "--disk-warning=101", "--disk-critical=101", "-b", self.broker.address, *words)

    def parts(self, topic):
        """The base offsets of the topic's segments in the store, listed or not."""
        keys = objects_in(self.folder)
        ids = {key.split("/")[3] for key in keys if key.split("/")[::2][:2] == ["manifests", topic]}
        return [int(key.split("/")[4][:20]) for key in keys if key.split("/")[2] in ids and key.endswith(".log")]

    @contextlib.contextmanager
    def outage(self):
        away = self.folder.rename(self.folder.with_name("away"))
        try:
            yield
        finally:
            away.rename(self.folder)


@pytest.fixture
def one(chroot, tmp_path):
    folder = tmp_path / "store"
    settings = {**folder_settings(folder), "odradek.http.port": str(free_ports(1)[0])}
    with running_cluster(["odradek"], tmp_path, chroot, settings) as cluster:
        yield Deployment(cluster, folder)


def test_an_outage_shows_as_lag_and_deletes_nothing(one):
    topic = one.topic(3)
    assert (one.metric("remotelogmetadatacount", topic), one.warning()) == (3, None)
    with one.outage():
        one.produce(topic, 4)
        eventually(lambda: one.metric("remotecopylagsegments", topic) >= 3)
        assert topic in eventually(lambda: (warning := one.warning()) and topic in warning and warning)
        assert one.broker.stop() == 0
        one.cluster.start()
        one.cluster.wait_topic(topic, 1)
        eventually(one.warning)
        assert (local_start(one.broker, topic), len(wire.records_of(wire.fetch(one.broker, topic, 3)))) == (3, 1)
    eventually(lambda: local_start(one.broker, topic) == 7 and one.warning() is None)
    assert (one.parts(topic), one.metric("remotecopylagbytes", topic)) == (list(range(7)), 0)
    assert wire.list_offset(one.broker, topic, -2).offset == 0


def test_retention_disabling_and_deletion_leave_no_objects(one):
    kept, expiring, disabled, recreated = (one.topic(4) for _ in range(4))
    one.cluster.alter_configs(TOPIC, expiring, {"retention.bytes": "20000"})
    one.cluster.alter_configs(
        TOPIC, disabled, {"remote.storage.enable": "false", "remote.log.delete.on.disable": "true"}
    )
    eventually(lambda: (one.parts(expiring), one.parts(disabled)) == ([2, 3], []))
    assert [wire.list_offset(one.broker, each, -2).offset for each in (kept, expiring, disabled)] == [0, 2, 4]
    with one.outage():
        for topic in (expiring, disabled, recreated):
            one.cluster.delete_topic(topic)
        assert one.broker.stop() == 0
    one.cluster.start()
    one.topic(2, recreated)
    eventually(lambda: len(objects_in(one.folder)) == 2 + 3 * (4 + 2))
    assert (one.parts(kept), one.parts(recreated)) == ([0, 1, 2, 3], [0, 1])


def test_a_quiet_topic_shows_its_age_and_is_uploaded_after_segment_ms(one):
    topic = one.cluster.create_topic(configs={"remote.storage.enable": "true"})
    one.produce(topic, 1)
    eventually(lambda: (one.metric("remotecopylagms", topic) or 0) > 500)
    assert (one.parts(topic), one.metric("remotecopylagbytes", topic)) == ([], 0)
    one.cluster.alter_configs(TOPIC, topic, {"segment.ms": "500"})
    eventually(lambda: one.metric("remotecopylagms", topic) == 0)
    assert one.parts(topic) == [0]


def test_health_shows_a_failed_store_although_nothing_waits_for_it(one):
    assert one.health().code == 0
    with one.outage():
        failed = eventually(lambda: (done := one.health()).code and done)
        assert (failed.code, "WARNING: tiered storage on broker 0: the check of" in failed.out) == (1, True)
        assert list(one.health("--json").json["tiering_problems"]) == ["0"]
        assert one.health("--ignore-tiering").code == 0
    eventually(lambda: one.health().code == 0)
