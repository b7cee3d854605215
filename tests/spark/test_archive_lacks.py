"""What an archive or its restore could lose beside the records is kept, or else reported."""

from types import SimpleNamespace
from unittest.mock import MagicMock

import pytest
from confluent_kafka import Producer

import odradek
from odradek.client.admin import origins
from odradek.client.admin.acls import DENY, PREFIXED, AclRule, create_acls
from odradek.copying import settings
from odradek.copying.topics import bring_topics
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.schemas.framing import frame_head
from odradek.schemas.registry.admin import RegistryAdmin
from odradek.spark_jobs.connector.offsets.position import Position
from odradek.spark_jobs.jobs import archive, mirror, restore
from odradek.spark_jobs.jobs.backup import restored_topics
from odradek.spark_jobs.jobs.backup.catalog import read_catalog, update_catalog
from odradek.spark_jobs.jobs.backup.tombstones import TombstoneWatch, read_checks
from odradek.spark_jobs.jobs.mirroring.lacks import Lacks, MirroredRecords
from tests.spark.tables import Record, committed_records, send
from tests.spark.test_archive_restore import invoke
from tests.spark.test_mirror import commit, committed, topic_config
from tests.spark.topics import fill, make_topic, reader
from tests.support.cluster import CLOCK
from tests.support.polling import eventually
from tests.support.secured import SETTINGS
from tests.unit.spark_jobs.made_up import MemoryFiles, read_options

NUMBER, TEXT, FLAG, OTHER = ({"schema": f'"{each}"'} for each in ("long", "string", "boolean", "bytes"))


@pytest.fixture(scope="module")
def small():
    with odradek.Cluster(schema_registry=True, config={"log.cleaner.backoff.ms": "100"}) as cluster:
        cluster.bootstrap = cluster.bootstrap_servers
        yield cluster


def test_subjects_are_restored_whole_with_the_highest_id(spark, small, tmp_path):
    registry, options = RegistryAdmin(small.schema_registry.url), ["--schema-registry", small.schema_registry.url]
    registry.set_config("orders-value", {"compatibility": "NONE"})
    schemas = [("orders-value", NUMBER), ("orders-value", TEXT), ("empty-value", FLAG), ("elsewhere-value", OTHER)]
    assert [registry.register(*each) for each in schemas] == [1, 2, 3, 4]
    for topic in ("orders", "empty"):
        small.create_topic(topic)
    producer = Producer({"bootstrap.servers": small.bootstrap})
    producer.produce("orders", frame_head(1) + b"\2")
    assert producer.flush(60) == 0
    del producer
    assert "lacks" not in invoke(archive, small, tmp_path, "--topics", "orders,empty", *options)[0]

    with odradek.Cluster(schema_registry=True) as new:
        new.bootstrap, target = new.bootstrap_servers, RegistryAdmin(new.schema_registry.url)
        said = invoke(restore, new, tmp_path, "--topics", "empty", "--to", "unchecked")[1]
        assert "warning: the subjects empty-value were not restored; add --schema-registry" in said
        invoke(restore, new, tmp_path, "--schema-registry", target.url)
        versions = [target.version(name, at)[:3] for name in target.subjects() for at in target.versions(name)]
        assert versions == [("empty-value", 1, 3), ("orders-value", 1, 1), ("orders-value", 2, 2)]
        assert target.config("orders-value") == {"compatibility": "NONE"}
        assert target.register("refunds-value", {"schema": '"float"'}) == 5

        # A conflict over a version that no record names does not keep the records back.
        new.reset()
        assert [target.register(name, each) for name, each in (("a", NUMBER), ("b", OTHER))] == [1, 2]
        result = invoke(restore, new, tmp_path, "--schema-registry", target.url, "--topics", "orders", "--to", "o")[0]
        assert (result["records"], target.versions("orders-value")) == (1, [1])
        assert "the id 2 belongs to another schema" in result["not_restored"][0]


@pytest.fixture
def unfinished(spark, cluster, tmp_path, monkeypatch):
    """A compacted topic, which a restore has created and has not written to."""

    def killed(*_):
        raise SystemExit(137)

    topic = make_topic(cluster, 1, **{"cleanup.policy": "compact", "retention.ms": "777777777"})
    send(cluster, topic, [Record(b"a", b"1")])
    invoke(archive, cluster, tmp_path, "--topics", topic)
    cluster.delete_topic(topic)
    with monkeypatch.context() as patch:
        patch.setattr(restore, "_write", killed)
        invoke(restore, cluster, tmp_path, exit_code=137)
    cluster.wait_topic(topic, 1)
    return topic


@pytest.mark.parametrize("has_written", [False, True])
def test_a_repeated_restore_finishes_the_topics_that_it_has_created(cluster, tmp_path, unfinished, has_written):
    if has_written:
        invoke(restore, cluster, tmp_path, "--records-only")
    options = ["--to", unfinished] if has_written else []
    assert invoke(restore, cluster, tmp_path, *options)[0] == {"records": 1, "mismatches": []}
    names, wanted = ("cleanup.policy", "retention.ms", "retention.bytes"), ["compact", "777777777", "-1"]
    eventually(lambda: [topic_config(cluster, unfinished, each) for each in names] == wanted, "the settings")


def test_an_unfinished_topic_that_is_in_use_keeps_its_settings(cluster, tmp_path, unfinished):
    """Compaction or the archived retention could delete records that the archive does not have."""
    send(cluster, unfinished, [Record(b"a", b"2")])
    assert "gets neither the archived settings nor the groups" in invoke(restore, cluster, tmp_path)[1]
    assert topic_config(cluster, unfinished, "cleanup.policy") == "delete"


def test_a_plain_topic_is_restored_without_the_right_to_configs(spark, cluster, tmp_path, monkeypatch):
    def denied(*_):
        raise ApiError(ErrorCode.TOPIC_AUTHORIZATION_FAILED, "denied")

    topic = make_topic(cluster, 1)
    fill(cluster, topic, 1, 1)
    invoke(archive, cluster, tmp_path, "--topics", topic)
    cluster.delete_topic(topic)
    monkeypatch.setattr(settings, "alter_configs", denied)
    monkeypatch.setattr(restored_topics, "default_settings", lambda *_: settings.Defaults({}, False))
    assert invoke(restore, cluster, tmp_path)[0] == {"records": 1, "mismatches": []}
    assert topic_config(cluster, topic, "retention.bytes") == "-1"


@pytest.mark.parametrize(("job", "topic"), [(archive, "prices"), (mirror, "rates")], ids=["archive", "mirror"])
def test_a_tombstone_that_was_cleaned_between_two_runs(spark, small, tmp_path, job, topic):
    eager = {"delete.retention.ms": "0", "segment.ms": "1", "min.cleanable.dirty.ratio": "0"}
    small.create_topic(topic, config={"cleanup.policy": "compact", **eager})
    times = iter(range(1_700_000_000_000, 1_800_000_000_000, 1000))

    def write(*pairs):
        for key, value in pairs:
            send(small, topic, [Record(key, value, 0, next(times))])

    def cleaned_to(*wanted):
        write((b"roll", b""))
        left = [(each.key(), each.value()) for each in committed_records(small, topic)]
        return [each for each in left if each[0] != b"roll"] == list(wanted)

    def lacks():
        more = [tmp_path] if job is archive else ["--state", tmp_path, "--to", small.bootstrap, "--prefix", "copy."]
        return invoke(job, small, *more, "--topics", topic)[0].get("lacks")

    write((b"a", b"1"), (b"b", b"1"))
    assert lacks() is None
    write((b"a", b"2"), (b"a", b"3"), (b"unseen", b"1"), (b"unseen", None))
    eventually(lambda: cleaned_to((b"b", b"1"), (b"a", b"3")), "the compaction")
    assert lacks() is None

    write((b"b", None))
    eventually(lambda: cleaned_to((b"a", b"3")), "the cleaning of the tombstone")
    for _ in range(2):
        (lack,) = lacks()
        assert lack.startswith(f"the tombstones of 1 key of topic {topic}")
    if job is archive:
        assert f"warning: the archive lacks {lack}" in invoke(restore, small, tmp_path, "--to", "prices-again")[1]


def test_a_mirror_that_may_not_read_its_target_says_so_once(monkeypatch, capsys):
    """No query starts, so it needs no session."""
    config = {"authorizer.class.name": SETTINGS["authorizer.class.name"], "allow.everyone.if.no.acl.found": "true"}
    topics, rule = ["closed-1", "closed-2", "open"], AclRule("User:ANONYMOUS", "topic", "copy.closed", "all", PREFIXED)
    with odradek.Cluster(config=config) as guarded:
        guarded.bootstrap, server = guarded.bootstrap_servers, {"kafka.bootstrap.servers": guarded.bootstrap_servers}
        with ClusterClient(guarded.bootstrap, "test", CLOCK) as client:
            create_acls(client, [rule, rule._replace(operation="read", permission=DENY)])
        for topic in topics:
            guarded.create_topic(topic, config={"cleanup.policy": "compact", "delete.retention.ms": "0"})
            send(guarded, topic, [Record(b"a", b"1")])
        table = SimpleNamespace(position=Position({(topic, 0): 1 for topic in topics}), stretches={})
        copy, files = MirroredRecords(MagicMock(), table, server, "copy."), MemoryFiles()
        monkeypatch.setattr(TombstoneWatch, "_revived_keys", lambda _, __, topic, ___: len(copy.records(topic)))
        lacks = Lacks(files, {**server, "subscribe": ",".join(topics)}, table, copy)
        for _ in range(2):
            lacks.check()
    (lack,) = lacks.found
    assert lack.startswith("a check of topics closed-1, closed-2 for tombstones")
    assert (capsys.readouterr().err.count("needs Read on"), list(read_checks(files))) == (1, ["open"])


@pytest.mark.parametrize("is_odradek", [False, True])
def test_the_settings_of_another_broker_are_taken_by_their_meaning(cluster, monkeypatch, is_odradek):
    """Elsewhere, this `flush.messages` spells out the default. On Odradek, it turns the syncs off."""
    topic, files = make_topic(cluster, 1, **{"flush.messages": str(2**63 - 1), "segment.ms": "7777777"}), MemoryFiles()
    if not is_odradek:
        monkeypatch.setattr(origins, "_ask", lambda *_: None)
    options = read_options(streaming=True, subscribe=topic, **{"kafka.bootstrap.servers": cluster.bootstrap})
    assert update_catalog(files, options, {}, CLOCK) == []
    with cluster.client() as client:
        bring_topics(client, client, {topic: f"copy.{topic}"})
        cluster.wait_topic(f"copy.{topic}", 1)
        mirrored = settings.settings_of(client, f"copy.{topic}")
    for each in (mirrored, restored_topics.restored_settings(read_catalog(files)[topic])):
        assert ("flush.messages" in each.own, each.own["segment.ms"]) == (is_odradek, "7777777")


def test_the_lives_of_a_recreated_topic_are_restored_in_turn(spark, cluster, tmp_path, monkeypatch):
    compacted = {"cleanup.policy": "compact"}
    topic = make_topic(cluster, 2, **compacted)
    command = [tmp_path, "--topics", topic, "--option", "failOnDataLoss=false"]

    def restored(name, *options):
        invoke(restore, cluster, tmp_path, "--to", make_topic(cluster, 2, name=name), *options)
        rows = reader(spark, cluster, name).orderBy("partition", "offset").collect()
        return [(bytes(row.key), bytes(row.value)) for row in rows]

    def crash_after_the_batch(files, position, before):
        if sum(position.offsets.values()):
            raise OSError("killed")
        note_position(files, position, before)

    old = [Record(key, b"old") for key in (b"x", b"b", b"a")] + [Record(b"moved", b"old", 1)]
    new = [Record(key, b"new") for key in (b"a", b"b", b"moved")]
    send(cluster, topic, old)
    invoke(archive, cluster, *command)
    cluster.delete_topic(topic)
    send(cluster, make_topic(cluster, 2, name=topic, **compacted), new[:2])
    with monkeypatch.context() as patch:
        note_position = archive.note_position
        patch.setattr(archive, "note_position", crash_after_the_batch)
        invoke(archive, cluster, *command, exit_code=1)
    send(cluster, topic, new[2:])
    commit(cluster, topic, topic, {0: 1})
    summary = invoke(archive, cluster, *command)[0]["partitions"]

    assert restored(f"{topic}-whole") == [each[:2] for each in (*old[:3], *new, old[3])]
    assert committed(cluster, topic)[f"{topic}-whole", 0] == 4
    assert dict(restored(f"{topic}-by-key", "--by-key")) == {each.key: each.value for each in (*old, *new)}
    assert restored(f"{topic}-last", "--where", "life = 1") == [each[:2] for each in new]
    assert [(each["partition"], each["life"], each["missing"]) for each in summary] == [(0, 0, 0), (0, 1, 0), (1, 0, 0)]


def test_a_deleted_topic_of_a_pattern_stops_no_other(spark, cluster, tmp_path):
    kept = make_topic(cluster, 1)
    gone, command = (
        make_topic(cluster, 1, name=f"{kept}-gone"),
        [tmp_path / "archive", "--topics", f"{kept}.*", "--pattern"],
    )
    for topic in (kept, gone):
        fill(cluster, topic, 3, 1)
    copy = [*command[1:], "--to", cluster.bootstrap, "--prefix", "copy.", "--state", tmp_path / "mirror"]
    invoke(archive, cluster, *command)
    invoke(mirror, cluster, *copy)
    cluster.delete_topic(gone)
    fill(cluster, kept, 2, 1)
    assert invoke(mirror, cluster, *copy)[0]["records"] == 2
    result = invoke(archive, cluster, *command)[0]
    assert {each["topic"]: each["records"] for each in result["partitions"]} == {kept: 5, gone: 3}
    assert result["lacks"] == [f"any records that topic {gone} got between the last batch and its deletion"]
    assert "lacks" not in invoke(archive, cluster, *command)[0]
    make_topic(cluster, 1, name=gone)
    assert f"topic {gone} was deleted and created again" in invoke(archive, cluster, *command, exit_code=1)[1]
