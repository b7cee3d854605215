"""Local size, remote size and upload lag in `topics describe`, in the console and on the wire."""

import pytest

from odradek.dev.ports import free_ports
from odradek.network.protocol.messages.describe_log_dirs import DescribeLogDirsRequest
from tests.console.running import console_of, running_browser
from tests.console.test_views import rows, stat
from tests.console.visit import Visit
from tests.support import wire
from tests.support.cluster import running_cluster
from tests.support.commands import run
from tests.support.tiered_records import wait_uploaded
from tests.support.tiering import TIERED_TOPIC, folder_settings

BATCH = wire.batch([bytes(10_000)])
"""A segment has room for one."""


@pytest.fixture(scope="module")
def cluster(zookeeper, tmp_path_factory):
    """`tiered` has three batches in the store, two that wait, and one in the active segment."""
    place = tmp_path_factory.mktemp("sizes")
    settings = folder_settings(place / "store") | {"odradek.http.port": str(free_ports(1)[0])}
    with running_cluster(["odradek"], place, f"{zookeeper}/sizes", settings) as cluster:
        cluster.create_topic("plain")
        cluster.create_topic("tiered", configs=TIERED_TOPIC)
        for _ in range(4):
            wire.produce(cluster.brokers[0], "tiered", BATCH)
        wait_uploaded(cluster, "tiered", 1)
        change = ["-c", "remote.log.copy.disable=true", "--delete-config", "local.retention.bytes"]
        assert run("topics", "alter", "tiered", *change, "-b", cluster.bootstrap).code == 0
        cluster.brokers[0].stop()  # after a restart, the change is certain to apply
        cluster.start()
        wire.wait_for_end(cluster.brokers[0], "tiered", 4)
        for _ in range(2):
            wire.produce(cluster.brokers[0], "tiered", BATCH)
        assert wire.records_of(wire.fetch(cluster.brokers[0], "tiered", 0, max_wait_ms=30_000))
        yield cluster


def test_topics_describe(cluster):
    size = len(BATCH)
    plain, tiered = (
        each["partitions"][0] for each in run("topics", "describe", "--json", "-b", cluster.bootstrap).json
    )
    assert tiered.pop("upload_lag_ms") > 0
    assert tiered == plain | {"local_size": 3 * size, "remote_size": 3 * size, "upload_lag": 2 * size}
    assert "local_size" not in plain
    lines = run("topics", "describe", "-b", cluster.bootstrap).out.splitlines()
    assert lines[1].endswith("Isr: 0")
    sizes, age = lines[3].split("\tUploadLagMs: ")
    assert sizes.endswith(f"Isr: 0\tLocalSize: {3 * size}\tRemoteSize: {3 * size}\tUploadLag: {2 * size}")
    assert int(age) > 0


def test_a_client_of_kafka_gets_no_extra_field(cluster):
    response = wire.call(cluster.brokers[0], DescribeLogDirsRequest(topics=None), 4)
    assert response.remote_store == ""
    (result,) = response.results
    assert {(each.remote_size, each.upload_lag) for topic in result.topics for each in topic.partitions} == {(-1, -1)}


def test_the_console(cluster):
    with running_browser() as browser, Visit.of(browser, console_of(cluster)) as visit:
        page, expected = visit.open("/topics/tiered?tab=partitions"), ["29.5 KiB", "29.5 KiB", "19.7 KiB"]
        assert rows(page, "Partitions")[0][6:9] == expected
        assert rows(page, "Partitions")[0][9].endswith("s")
        assert [stat(page, label) for label in ("Local size", "Remote size", "Upload lag")] == expected
        page = visit.open("/topics/plain?tab=partitions")
        assert stat(page, "Size") == "0 B"
        assert len(rows(page, "Partitions")[0]) == 8
