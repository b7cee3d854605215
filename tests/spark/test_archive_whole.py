"""An archive continues by its offsets, and a restore brings back more than records."""

import json
import shutil
import uuid

import pytest
from click.testing import CliRunner
from confluent_kafka import Consumer, Producer

import odradek
from odradek.schemas.framing import frame_head
from odradek.schemas.identity import HEADER_NAMES
from odradek.schemas.registry.admin import RegistryAdmin
from odradek.spark_jobs.driver import batches
from odradek.spark_jobs.driver.session import Files
from odradek.spark_jobs.jobs import archive, restore
from odradek.spark_jobs.jobs.backup import keeper
from odradek.spark_jobs.jobs.backup.catalog import read_catalog
from odradek.spark_jobs.jobs.backup.levels import read_levels
from odradek.spark_jobs.jobs.backup.schema_ids import named_in
from tests.spark.test_archive import archived, source
from tests.spark.test_archive_restore import invoke
from tests.spark.test_mirror import commit, committed, topic_config
from tests.spark.topics import delete_records, fill, make_topic, reader


def test_an_archive_continues_by_offsets(spark, cluster, tmp_path, monkeypatch):
    topic, path, saved = make_topic(cluster, 1), tmp_path / "archive", tmp_path / "saved"
    state, steps = path / "_odradek", iter(range(0, 100, 5))

    def more():
        fill(cluster, topic, 5, 1, first=next(steps))
        archive.run(spark, str(path), source(cluster, topic), None, compact=False)

    def crash(*_):
        raise OSError("killed")

    more()
    shutil.copytree(state / "checkpoint", saved)
    shutil.rmtree(state / "checkpoint")
    more()
    assert len(archived(spark, path)) == 10
    shutil.rmtree(state / "checkpoint")
    shutil.copytree(saved, state / "checkpoint")
    with monkeypatch.context() as patch:  # after its batch, and before it notes that
        patch.setattr(archive, "note_position", crash)
        with pytest.raises(Exception, match="killed"):
            more()
    shutil.rmtree(state / "checkpoint")
    more()
    shutil.rmtree(state)
    more()
    assert archived(spark, path) == [(0, offset) for offset in range(25)]
    # The offsets of a topic's successor are not taken for its own.
    cluster.delete_topic(topic)
    make_topic(cluster, 1, name=topic)
    fill(cluster, topic, 30, 1)
    shutil.rmtree(state / "checkpoint")
    error = invoke(archive, cluster, path, "--topics", topic, exit_code=1)[1]
    assert "deleted and created again" in error
    assert "restored" in error
    assert "Traceback" not in error


def test_settings_and_groups_of_a_deleted_topic(spark, cluster, tmp_path):
    settings = {"max.message.bytes": "3000000", "message.timestamp.type": "LogAppendTime", "retention.bytes": "2000000"}
    topic, existing = make_topic(cluster, 1, **settings, **{"retention.ms": "86400000"}), make_topic(cluster, 1)
    producer = Producer({"bootstrap.servers": cluster.bootstrap, "message.max.bytes": 3_000_000})
    for value in [*[b"small"] * 9, b"x" * 2_000_000]:
        producer.produce(topic, value)
    assert producer.flush(60) == 0
    delete_records(cluster, topic, 0, 3)
    positions = {f"{topic}-behind": 1, f"{topic}-within": 5, f"{topic}-ahead": 99}
    for group, offset in positions.items():
        commit(cluster, group, topic, {0: offset})
    invoke(archive, cluster, tmp_path, "--topics", topic)
    cluster.delete_topic(topic)
    invoke(archive, cluster, tmp_path, "--topics", topic, "--option", "failOnDataLoss=false")

    assert "the largest record needs 2000100" in invoke(restore, cluster, tmp_path, "--to", existing, exit_code=1)[1]
    fill(cluster, existing, 1, 1)
    said = invoke(restore, cluster, tmp_path, "--to", existing, "--where", "offset < 9")[1]
    assert f"warning: topic {existing} has had records, so it gets neither the archived settings nor the groups" in said
    invoke(restore, cluster, tmp_path, "--to", f"{topic}-alone", "--records-only")
    assert topic_config(cluster, existing, "message.timestamp.type") == "CreateTime"
    assert topic_config(cluster, f"{topic}-alone", "retention.ms") == "-1"
    assert committed(cluster, f"{topic}-within") == {}

    member = Consumer({"bootstrap.servers": cluster.bootstrap, "group.id": f"{topic}-behind"})
    member.subscribe([existing])
    while not member.assignment():
        member.poll(0.1)
    done = CliRunner().invoke(restore.main, [str(tmp_path), "-b", cluster.bootstrap, "--json"])
    member.close()
    refused = [f"group {topic}-behind ({topic}-0 at 0): it has members"]
    assert (done.exit_code, json.loads(done.stdout)) == (1, {"records": 7, "mismatches": [], "not_restored": refused})
    assert [committed(cluster, f"{topic}-{name}") for name in ("within", "ahead")] == [{(topic, 0): 2}, {(topic, 0): 7}]
    assert "left out retention.bytes=2000000, because it would delete restored records" in done.stderr
    found = [topic_config(cluster, topic, name) for name in (*settings, "retention.ms")]
    assert found == ["3000000", "LogAppendTime", "-1", "86400000"]


def test_an_empty_topic_keeps_its_settings_and_gets_the_groups(spark, cluster, tmp_path):
    """So it is after ZooKeeper has been restored beside empty disks."""
    topic = make_topic(cluster, 1, **{"max.message.bytes": "3000000"})
    fill(cluster, topic, 5, 1)
    commit(cluster, f"{topic}-group", topic, {0: 3})
    invoke(archive, cluster, tmp_path, "--topics", topic)
    cluster.delete_topic(topic)
    make_topic(cluster, 1, name=topic, **{"max.message.bytes": "2000000"})
    result, said = invoke(restore, cluster, tmp_path)
    assert result == {"records": 5, "mismatches": []}
    assert committed(cluster, f"{topic}-group") == {(topic, 0): 3}
    assert topic_config(cluster, topic, "max.message.bytes") == "2000000"
    assert f"topic {topic} exists, and keeps its own settings" in said


def test_a_repeated_restore_doubles_nothing(spark, cluster, tmp_path):
    topic = make_topic(cluster, 1)
    fill(cluster, topic, 5, 1)
    invoke(archive, cluster, tmp_path, "--topics", topic)
    cluster.delete_topic(topic)
    make_topic(cluster, 1, name=topic)
    fill(cluster, topic, 2, 1, first=5)  # a producer that went on is no obstacle
    assert invoke(restore, cluster, tmp_path)[0] == {"records": 5, "mismatches": []}
    assert f"archived records are in {topic} already" in invoke(restore, cluster, tmp_path, exit_code=1)[1]
    assert reader(spark, cluster, topic).count() == 7
    assert invoke(restore, cluster, tmp_path, "--records-only")[0] == {"records": 5, "mismatches": []}


def test_a_running_job_follows_groups_without_new_records(spark, cluster, tmp_path, monkeypatch):
    topic, keep_up = make_topic(cluster, 1), keeper.Keeper.__call__

    def until_it_is_seen(self):
        keep_up(self)
        if [each.offset for each in read_catalog(Files(spark, str(tmp_path)))[topic].commits] == [7]:
            raise KeyboardInterrupt
        if (tmp_path / "_odradek" / "checkpoint" / "commits" / "0").exists():
            commit(cluster, topic, topic, {0: 7})

    monkeypatch.setattr(batches, "_MEANWHILE_SECONDS", 1)
    monkeypatch.setattr(keeper.Keeper, "__call__", until_it_is_seen)
    with pytest.raises(KeyboardInterrupt):
        archive.run(spark, str(tmp_path), source(cluster, topic), "1 second", compact=False)


def test_the_ids_of_keys_values_and_headers(spark):
    guid = b"\1" + uuid.UUID(int=9).bytes
    rows = [
        ("framed", frame_head(1) + b"k", frame_head(2) + b"v", None),
        ("framed", None, frame_head(9) + b"v", [(HEADER_NAMES["value"], guid)]),
        ("framed", None, b"a poison pill", None),
        ("numbers", (7).to_bytes(8), (2**40).to_bytes(8), None),
    ]
    columns = "topic string, key binary, value binary, headers array<struct<key:string,value:binary>>"
    assert named_in(spark.createDataFrame(rows, columns)) == {
        "framed": {"0000000001": True, "0000000002": True, guid.hex().upper(): True},
        "numbers": {"0000010000": False},
    }


def test_a_restore_stops_before_an_id_changes_its_meaning(spark, cluster, tmp_path):
    topic = make_topic(cluster, 1)
    producer = Producer({"bootstrap.servers": cluster.bootstrap})
    producer.produce(topic, frame_head(1) + b"\2")
    assert producer.flush(60) == 0
    with odradek.Cluster(schema_registry=True) as new:
        new.bootstrap, url = new.bootstrap_servers, new.schema_registry.url
        registry = RegistryAdmin(url)
        result, said = invoke(archive, cluster, tmp_path, "--topics", topic)
        assert result["lacks"] == [f"the schemas of topic {topic} (id 1): no registry is known; add --schema-registry"]
        assert f"warning: the archive lacks {result['lacks'][0]}" in said
        assert "the archive lacks the schemas" in invoke(restore, new, tmp_path, exit_code=1)[1]
        # A context stands for the old registry.
        assert registry.register(f":.old:{topic}-value", {"schema": '"long"'}) == 1
        options = ["--topics", topic, "--schema-registry", url, "--registry-context", "old"]
        registry.set_config(":.old:", {"compatibility": "FULL"})
        assert "lacks" not in invoke(archive, cluster, tmp_path, *options)[0]
        assert read_levels(Files(spark, str(tmp_path)))[f":.old:{topic}-value"] == "FULL"
        assert "add --schema-registry" in invoke(restore, new, tmp_path, exit_code=1)[1]
        registry.delete(f":.old:{topic}-value", None, permanent=True)
        registry.set_mode(":.old:refunds-value", "IMPORT")
        registry.register(":.old:refunds-value", {"schema": '"int"', "id": 1})
        said = invoke(restore, new, tmp_path, "--schema-registry", url, exit_code=1)[1]
        assert "the id 1 belongs to another schema" in said
        result, said = invoke(restore, new, tmp_path, "--no-schemas")
        assert (result["records"], f"created topic {topic}" in said, len(new.consume(topic))) == (1, True, 1)
