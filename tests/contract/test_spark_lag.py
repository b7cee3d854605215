"""The markers and claims of an effectively-once write are offsets without a lag."""

import json

import pytest
from click.testing import CliRunner

from odradek.broker.console.api.ages import RememberedAges
from odradek.broker.console.api.consumers import consumers
from odradek.broker.console.api.groups import group, lags
from odradek.broker.console.question import Question
from odradek.cli.main import odradek
from odradek.client.groups.offsets import end_offsets
from odradek.dev.ports import free_ports
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.group_offsets import commit_offsets
from tests.contract.test_spark_aborts import Driver
from tests.contract.test_spark_sink import Query
from tests.support.cluster import running_cluster
from tests.support.dashboard_load import scrape
from tests.support.polling import eventually

OURS = ["odradek-job", "odradek-job-0", "odradek-job-0:claim", "odradek-job-1", "odradek-job-1:claim", "released-0"]
READER = "odradek-job-2"
"""A consumer's group, despite its name and its metadata."""
LAG = 4
"""Two records, and the ends of their transactions."""


@pytest.fixture(scope="module")
def port():
    return free_ports(1)[0]


@pytest.fixture(scope="module")
def written(zookeeper, tmp_path_factory, port):
    directory, settings = tmp_path_factory.mktemp("spark-lag"), {"odradek.http.port": str(port)}
    with (
        running_cluster(["odradek"], directory, f"{zookeeper}/{directory.name}", settings) as cluster,
        cluster.client() as client,
    ):
        query = Query(cluster, client)
        with pytest.MonkeyPatch.context() as monkeypatch:
            Driver(query, monkeypatch, directory, is_stream=False).as_job("job").write(["a"], ["b"])
        eventually(lambda: sum(end_offsets(client, [TopicPartition(query.topic, n) for n in (0, 1)]).values()) == LAG)
        place = query.topic, 0
        commit_offsets(client, "released-0", {place: (1, '{"records": 3, "checksum": 77, "tasks": 0}')})
        commit_offsets(client, READER, {place: (0, '{"records": 3}'), (query.topic, 1): (0, "")})
        yield query


def groups_command(query, *arguments):
    done = CliRunner().invoke(odradek, ["groups", *arguments, "-b", query.cluster.bootstrap, "--json"])
    assert done.exit_code == 0, done.output
    return json.loads(done.stdout)


def test_the_command_shows_their_offsets_but_no_lag(written):
    rows = groups_command(written, "describe", *OURS, READER)
    ours = [row for row in rows if row["group"] != READER]
    assert [(row["group"], row["partition"], row["lag"]) for row in ours] == [(name, 0, None) for name in OURS]
    assert all(row["current_offset"] is not None for row in ours)
    assert sum(row["lag"] for row in rows if row["group"] == READER) == LAG


def test_the_console_shows_no_lag(written):
    found = lags(written.client, Question({"groups": [*OURS, READER]}))
    assert found == {"lags": {**{name: [0, 0] for name in OURS}, READER: [LAG, 2]}, "partial": []}
    for name in OURS:
        assert [row[-1] for row in group(RememberedAges(), written.client, Question({"id": name}))["offsets"]] == [None]
    readers = consumers(written.client, Question({"topic": written.topic}))["consumers"]
    assert [(each["id"], each["lag"]) for each in readers] == [(READER, LAG)]


def test_the_metrics_have_no_series_of_their_offsets(written, port):
    def with_offsets():
        series = [dict(labels) for _, labels in scrape(port)]
        return {labels["consumergroup"] for labels in series if {"consumergroup", "topic"} <= labels.keys()}

    assert eventually(with_offsets) == {READER}


def test_they_can_be_listed_and_deleted(written):
    assert {*OURS} <= {row["group"] for row in groups_command(written, "list")}
    commit_offsets(written.client, "old", {(written.topic, 0): (0, '{"token": "a1", "producer": [1, 0]}')})
    assert groups_command(written, "delete", "old") == [{"group": "old", "deleted": True}]
