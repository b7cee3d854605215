"""What copies of topics share: settings, whole subjects and Spark's markers, between two real clusters."""

import json

import pytest

import odradek
from odradek.copying.groups import groups_in, survey_groups
from odradek.copying.markers import commit_write_markers, read_write_markers
from odradek.copying.settings import settings_of
from odradek.copying.subjects import Subjects, import_subjects, read_subjects
from odradek.copying.topics import bring_topics
from odradek.network.client.group_offsets import commit_offsets, fetch_offsets
from odradek.schemas.registry.admin import RegistryAdmin
from odradek.spark_jobs.connector.writing.markers import Marker, as_offsets
from odradek.spark_jobs.connector.writing.tally import Tally
from odradek.spark_jobs.options.connection import open_cluster
from tests.support.polling import eventually

MONEY = {"schema": '{"type":"record","name":"Money","fields":[{"name":"cents","type":"long"}]}'}
ORDER = {
    "schema": '{"type":"record","name":"Order","fields":[{"name":"total","type":"Money"}]}',
    "references": [{"name": "Money", "subject": "money", "version": 1}],
}


@pytest.fixture(scope="module")
def old():
    with odradek.Cluster(schema_registry=True, config={"log.retention.hours": "-1"}) as cluster:
        yield cluster


@pytest.fixture(scope="module")
def new():
    config = {
        "log.cleanup.policy": "compact",
        "log.message.timestamp.type": "LogAppendTime",
        "log.retention.hours": "1",
    }
    with odradek.Cluster(schema_registry=True, config=config) as cluster:
        yield cluster


@pytest.fixture
def clients(old, new):
    with (
        open_cluster({"kafka.bootstrap.servers": old.bootstrap_servers}) as source,
        open_cluster({"kafka.bootstrap.servers": new.bootstrap_servers}) as target,
    ):
        yield source, target


def test_a_mirror_keeps_the_brokers_defaults_that_were_in_effect(old, new, clients):
    source, target = clients
    for name in ("fresh", "earlier"):
        old.create_topic(name)
    new.create_topic("earlier")
    bring_topics(source, target, {"fresh": "fresh", "earlier": "earlier"})
    eventually(lambda: settings_of(target, "earlier").own == {"retention.ms": "-1"}, "the longer retention")
    expected = {"retention.ms": "-1", "cleanup.policy": "delete", "message.timestamp.type": "CreateTime"}
    assert settings_of(target, "fresh").own == expected
    assert bring_topics(source, target, {"fresh": "fresh", "earlier": "earlier"}) == []


def test_kafkas_default_week_does_not_shorten_a_new_mirror(clients):
    unlimited = clients[0]
    with odradek.Cluster() as plain, open_cluster({"kafka.bootstrap.servers": plain.bootstrap_servers}) as source:
        plain.create_topic("weekly")
        bring_topics(source, unlimited, {"weekly": "weekly"})
    assert settings_of(unlimited, "weekly").in_effect["retention.ms"] == "-1"


@pytest.mark.parametrize("context", ["", ":.eu:"])
def test_a_topics_subjects_are_whole_and_no_id_is_assigned_again(old, new, context):
    source, target = (RegistryAdmin(each.schema_registry.url, subject=context or None) for each in (old, new))
    source.set_config("orders-value", {"compatibility": "NONE"})
    for subject, content in [("money", MONEY), ("orders-value", ORDER), ("orders-value", {"schema": '"int"'})]:
        source.register(subject, content)
    source.register("orders-eu-value", {"schema": '"long"'})
    highest = source.register("gone", {"schema": '"bytes"'})
    source.delete("gone", None, permanent=True)
    source.delete("orders-value", 1)
    stored = Subjects.from_json(json.loads(json.dumps(read_subjects(source).to_json())))

    assert [import_subjects(target, stored.of_topics(["orders"])) for _ in range(2)] == [3, 0]
    assert target.subjects(deleted=True) == [f"{context}money", f"{context}orders-value"]
    assert (target.versions("orders-value"), target.config("orders-value")) == ([2], {"compatibility": "NONE"})
    assert target.register("next", {"schema": '"string"'}) == highest + 1
    assert import_subjects(target, stored.of_topics(["orders-eu"])) == 1


def test_sparks_markers_name_the_copy(old, new, clients):
    source, target = clients
    for cluster in (old, new):
        cluster.create_topic("written")
    origin, copy = (each.topic("written").topic_id for each in clients)

    def marker(batch, topic_id):
        return as_offsets([Marker(batch, "written", Tally(3, 4, 5), 0, "written", topic_id)])

    of_driver = as_offsets([Marker(7, "written", Tally(3, 4, None), 3)])
    committed = {
        "odradek-w": of_driver,
        "odradek-w-0": marker(7, origin),
        "odradek-w-1": marker(7, origin),
        "odradek-w-2": marker(7, b"of a deleted one"),
        "odradek-w-0:claim": {("written", 0): (0, '{"token": "t", "producer": [1, 2]}')},
    }
    for group, offsets in committed.items():
        commit_offsets(source, group, offsets)
    commit_offsets(target, "odradek-w-1", marker(8, copy))
    markers, lacks = read_write_markers(source, groups_in(survey_groups(source)[0]), {"written": origin})
    assert (lacks, commit_write_markers(target, markers, {"written": copy})) == ([], [])
    found = [{place: each[1:] for place, each in fetch_offsets(target, group).items()} for group in committed]
    assert found == [of_driver, marker(7, copy), marker(8, copy), {}, {}]
