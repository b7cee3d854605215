"""`odradek backup` on real clusters."""

import contextlib
import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
from confluent_kafka import Consumer
from confluent_kafka.schema_registry import Schema, SchemaRegistryClient

import odradek
from odradek.cluster_file.export import read_cluster
from odradek.copying.groups import Group, read_groups, set_positions
from odradek.copying.settings import settings_of
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.protocol.messages.metadata import MetadataRequest
from odradek.timer.clock import SystemClock
from tests.operations.pages import blocks_in, fenced, page_text
from tests.support import commands, wire
from tests.support.backups import DAY_MS, SECURED, backup, content, earlier_by, transact
from tests.support.cluster import python_environment
from tests.support.polling import eventually

PAGE = "backup-and-restore.md"


@pytest.fixture(scope="module")
def shared():
    with odradek.Cluster() as cluster:
        yield cluster


@pytest.fixture
def cluster(shared):
    shared.reset()
    return shared


@pytest.fixture
def client(cluster):
    with ClusterClient(cluster.bootstrap_servers, "test", SystemClock()) as opened:
        yield opened


@pytest.fixture
def run(cluster, tmp_path):
    """Runs a subcommand on the test's place."""

    def run(action, *arguments, code=0):
        servers = cluster.bootstrap_servers if action in ("create", "restore") else None
        return backup(servers, action, tmp_path / "my backup", *arguments, code=code)

    return run


def settled(cluster, topic, end):
    """The topic's content, once the markers have reached its first partition."""
    eventually(lambda: all(each[1] == end for each in content(cluster.client_config, topic)))
    return content(cluster.client_config, topic)


def test_runs_are_restored_with_their_offsets_and_positions(cluster, client, run, tmp_path):
    cluster.create_topic("orders", 2, config={"segment.ms": 3_600_000})
    transact(cluster.client_config, "orders", "cacaa", 2)
    first = settled(cluster, "orders", 15)
    run("create")
    transact(cluster.client_config, "orders", "ac", 2)
    settled(cluster, "orders", 21)
    (offsets := tmp_path / "offsets.json").write_text(
        '{"version": 1, "partitions": [{"topic": "orders", "partition": 0, "offset": 7}]}'
    )
    assert not commands.run("delete-records", "--offset-json-file", str(offsets), "-b", cluster.bootstrap_servers).code
    positions = {Group("billing", False): {("orders", 1): (8, "note")}, Group("jobs", True): {("orders", 0): (9, "")}}
    for group, each in positions.items():
        set_positions(client, group, each)
    second = content(cluster.client_config, "orders")
    assert run("create").err == ""
    cluster.reset()
    run("restore")
    assert content(cluster.client_config, "orders") == second
    assert {
        group: {at: it for at, it in each.items() if it[0] >= 0}
        for group, each in read_groups(client)[0].items()
        if each
    } == positions
    assert settings_of(client, "orders").own == {"segment.ms": "3600000"}
    assert [each.offset for each in cluster.produce("orders", "new", partition=0)] == [21]
    set_positions(client, Group("billing", False), {("orders", 1): (20, "")})
    assert "topic orders was restored from this run before, and stays as it is" in run("restore").err
    assert cluster.committed("billing", "orders") == {1: 20}
    refused = run("restore", "--run", 1, code=1)
    assert ("has been opened" in refused.err, refused.out) == (True, "")
    run("restore", "--run", 1, "--topic", "orders", "--as", "earlier")
    assert content(cluster.client_config, "earlier") == first
    assert cluster.committed("billing", "earlier") == {}


def test_the_files_are_private_and_readable_by_the_log_commands(cluster, run, tmp_path):
    cluster.create_topic("orders")
    cluster.produce("orders", "apple")
    run("create")
    place = tmp_path / "my backup"
    assert {each.stat().st_mode & 0o077 for each in [place, *place.rglob("*")]} == {0}
    (file,) = place.rglob("*.log")
    assert "apple" in commands.run("log", "dump", "--print-data-log", str(file)).out
    assert "1 record" in commands.run("log", "verify", str(file.parents[1])).out
    assert run("check", "--output", "json").json == [{"runs": 1, "files": 1, "size": file.stat().st_size}]
    file.write_bytes(file.read_bytes() + b"x")
    assert file.name in run("check", code=1).out
    assert "is damaged" in run("restore", "--topic", "orders", "--as", "copy", code=1).err


def test_a_recreated_topic_leaves_earlier_runs_until_keep_deletes_them(cluster, run, tmp_path):
    for value in ("old", "new"):
        cluster.reset()
        cluster.create_topic("orders")
        cluster.produce("orders", value)
        run("create")
    for number, value in [(1, b"old"), (2, b"new")]:
        run("restore", "--run", number, "--topic", "orders", "--as", f"copy{number}")
        assert [each.value for each in cluster.consume(f"copy{number}")] == [value]
    assert "lacks topic missing" in run("create", "--topic", "orders", "--topic", "missing", "--keep", 1, code=1).err
    assert [(each["run"], each["whole"]) for each in run("list", "--output", "json").json] == [
        (1, True),
        (2, True),
        (3, False),
    ]
    run("create", "--exclude", "copy1", "--exclude", "copy2", "--keep", 1, "--hold-days", 0)
    assert [(each["run"], each["added"]) for each in run("list", "--output", "json").json] == [(4, 0)]
    assert len(list(tmp_path.rglob("*.log"))) == 1
    run("check")


def test_a_topic_with_other_records_fails_alone_and_a_group_with_members_is_not_moved(cluster, client, run):
    for name in ("used", "orders"):
        cluster.create_topic(name)
        cluster.produce(name, "a", "b")
    set_positions(client, Group("billing", False), {("orders", 0): (2, "")})
    run("create")
    cluster.reset()
    cluster.create_topic("used")
    cluster.produce("used", "other")
    member = Consumer(
        {**cluster.client_config, "group.id": "billing", "enable.auto.commit": False, "auto.offset.reset": "earliest"}
    )
    member.subscribe(["used"])
    eventually(lambda: member.poll(0.1))
    with contextlib.closing(member):
        done = run("restore", code=1)
    assert "topic used is not restored: it has other records" in done.err
    assert "group billing has members" in done.err
    assert cluster.committed("billing", "orders") == {}
    assert [[each.value for each in cluster.consume(name)] for name in ("used", "orders")] == [[b"other"], [b"a", b"b"]]


@pytest.mark.parametrize("exists", [False, True])
def test_a_retention_that_would_delete_the_records_is_lengthened(cluster, client, run, exists):
    cluster.create_topic("orders", config={"retention.ms": DAY_MS, "segment.ms": DAY_MS})
    cluster.produce("orders", "old", timestamp=wire.now_ms() - 3 * DAY_MS - DAY_MS // 2)
    with earlier_by(3 * DAY_MS - 60_000):
        run("create")
    cluster.reset()
    if exists:
        cluster.create_topic("orders", config={"retention.ms": 2 * DAY_MS, "segment.ms": 2 * DAY_MS})
    days = DAY_MS * (1 + exists)
    assert f"`odradek configs set --topic orders retention.ms={days}`" in run("restore").err
    assert settings_of(client, "orders").own == {"retention.ms": str(4 * DAY_MS), "segment.ms": str(days)}
    cluster.apply_retention("orders")
    assert [each.value for each in cluster.consume("orders")] == [b"old"]


def test_a_key_whose_tombstone_was_cleaned_does_not_return(cluster, run):
    cluster.create_topic("prices", config={"cleanup.policy": "compact", "delete.retention.ms": 1})
    cluster.produce("prices", "1", key="tea")
    run("create")
    cluster.produce("prices", None, key="tea")
    cluster.produce("prices", "2", key="milk")
    eventually(lambda: cluster.compact("prices") or len(cluster.consume("prices")) == 1)
    assert "prices-0 may have lost a tombstone" in run("create").err
    for number, keys in [(1, [b"tea"]), (2, [b"milk"])]:
        run("restore", "--run", number, "--topic", "prices", "--as", f"copy{number}")
        assert [each.key for each in cluster.consume(f"copy{number}")] == keys


def test_an_open_transaction_is_named_and_left_out(cluster, run):
    cluster.create_topic("orders")
    producer = transact(cluster.client_config, "orders", "c")
    producer.begin_transaction()
    producer.produce("orders", b"open")
    assert not producer.flush(30)
    assert "holds back orders-0 at offset 3" in run("create", "--transaction-wait-ms", 0, code=1).err
    producer.abort_transaction(30)
    assert [each["end_offset"] for each in run("list", "--run", 1, "--output", "json").json] == [3]


@pytest.mark.parametrize(
    ("arguments", "code", "message"),
    [
        (["list", "{place}"], 1, "holds no backup"),
        (["check", "{place}/absent"], 1, "does not exist"),
        (["create", "{place}/absent/below"], 1, "its parent must exist"),
        (["create", ""], 2, "must not be empty"),
        (["create", "ftp://host/x"], 2, "must be s3://"),
        (["restore", "{place}", "--as", "x"], 2, "--as needs exactly one --topic"),
    ],
)
def test_mistakes(cluster, tmp_path, arguments, code, message):
    servers = cluster.bootstrap_servers if arguments[0] in ("create", "restore") else None
    assert message in backup(servers, *(each.format(place=tmp_path) for each in arguments), code=code).err
    assert list(tmp_path.iterdir()) == []


def test_the_metadata_of_kafkas_tiered_storage_is_not_backed_up(cluster, run):
    for name in ("orders", "__remote_log_metadata"):
        cluster.create_topic(name)
    run("create")
    assert [each["topic"] for each in run("list", "--run", 1, "--output", "json").json] == ["orders"]


@pytest.fixture
def secured(make_cluster):
    """A cluster with an authorizer and the topic shop.orders, on which all is allowed that has no ACL."""
    cluster = make_cluster(["odradek"], settings=SECURED)
    cluster.create_topic("shop.orders")
    return cluster


def change_acls(cluster, words):
    done = commands.run("acls", *words.split(), "-b", cluster.bootstrap)
    assert done.code == 0, done


def test_a_partial_restore_narrows_the_wider_acls_that_the_cluster_lacks(secured, tmp_path):
    lost = "--principal User:eve --deny --operation read --topic shop. --pattern prefixed"
    for each in (lost, "--principal User:* --operation all --topic *"):
        change_acls(secured, f"add {each}")
    backup(secured.bootstrap, "create", tmp_path / "place")
    change_acls(secured, "remove --principal User:eve --topic shop. --pattern prefixed --force")
    secured.delete_topic("shop.orders")
    backup(secured.bootstrap, "restore", tmp_path / "place", "--topic", "shop.orders")
    with secured.client() as client:
        acls = read_cluster(client, (), warn=pytest.fail).acls
    assert sorted((it.principal, it.name, it.pattern) for own in acls.values() for it in own) == [
        ("User:*", "*", "literal"),
        ("User:eve", "shop.orders", "literal"),
    ]


def test_a_run_of_the_cluster_without_its_acls_is_not_whole(secured, tmp_path):
    place = tmp_path / "place"
    backup(secured.bootstrap, "create", place)
    change_acls(secured, "add --principal User:other --operation all --cluster")
    assert "lacks the ACLs: the login needs" in backup(secured.bootstrap, "create", place, "--keep", 1, code=1).err
    assert [each["whole"] for each in backup(None, "list", place, "--output", "json").json] == [True, False]
    assert "ACLs are left out" in backup(secured.bootstrap, "create", tmp_path / "own", "--topic", "shop.orders").err


def test_a_run_is_not_whole_while_groups_have_no_coordinator(make_cluster, tmp_path):
    settings = {"offsets.topic.replication.factor": "1", "offsets.topic.num.partitions": "2"}
    cluster = make_cluster(["odradek"] * 2, settings=settings)
    topic = cluster.create_topic(assignment=[[0]])
    with cluster.client() as client:
        set_positions(client, Group("billing", False), {(topic, 0): (0, "")})
    cluster.brokers[1].stop()
    eventually(lambda: len(wire.call(cluster.brokers[0], MetadataRequest(topics=[]), 9).brokers) == 1)
    assert "__consumer_offsets has no leader" in backup(cluster.bootstrap, "create", tmp_path / "place", code=1).err


class Operator:
    """Runs commands as a user of a secured cluster, with only `odradek` on the PATH."""

    def __init__(self, cluster, folder, user="admin"):
        settings = cluster.client_config_of(user)
        registry = cluster.schema_registry.client_config
        settings |= {
            "schema.registry.url": registry["url"],
            "schema.registry.ssl.ca.location": registry["ssl.ca.location"],
        }
        settings |= {
            "basic.auth.credentials.source": "USER_INFO",
            "basic.auth.user.info": registry["basic.auth.user.info"],
        }
        self.folder, file = folder, folder / f"{user}.properties"
        file.write_text("".join(f"{key}={value}\n" for key, value in settings.items()))
        self.variables = {"ODRADEK_BOOTSTRAP_SERVERS": cluster.bootstrap_servers, "ODRADEK_COMMAND_CONFIG": str(file)}

    def __call__(self, line, code=0):
        words = ["/bin/sh", "-c", line.replace("/backup/", f"{self.folder}/")]
        done = subprocess.run(
            words, env={**os.environ, **python_environment(), **self.variables}, capture_output=True, text=True
        )
        assert done.returncode == code, done.stderr
        return done


@pytest.mark.timeout(400)
def test_a_secured_cluster_is_destroyed_and_restored_without_java(tmp_path, monkeypatch):
    (tmp_path / "bin").mkdir()
    (tmp_path / "bin/odradek").symlink_to(Path(sys.executable).with_name("odradek"))
    monkeypatch.setenv("PATH", str(tmp_path / "bin"))
    monkeypatch.delenv("JAVA_HOME", raising=False)
    assert shutil.which("java") is None
    with odradek.Cluster(security="SASL_SSL", schema_registry=True) as old:
        admin, registry = Operator(old, tmp_path), SchemaRegistryClient(old.schema_registry.client_config)
        for subject, kind in [("other-value", "int"), ("orders-value", "string"), ("gone-value", "long")]:
            registry.register_schema(subject, Schema(f'"{kind}"', "AVRO"))
        registry.delete_subject("gone-value", permanent=False)
        registry.delete_subject("gone-value", permanent=True)
        for name in ("orders", "secrets"):
            old.create_topic(name, 2)
        transact(old.client_config, "orders", "cac", 2)
        records = settled(old, "orders", 9)
        admin("echo pass | odradek users set carol --password-file -")
        admin("odradek acls add --principal User:carol --operation read --topic orders")
        admin("odradek acls add --principal User:bob --deny --operation read --topic secrets")
        admin("odradek acls add --principal User:bob --operation describe-configs --topic '*'")
        admin("odradek configs set --user carol producer_byte_rate=1000")
        admin("odradek groups reset-offsets billing --topic orders --to-offset 6 --execute")
        old.produce("secrets", "x")
        acls = admin("odradek acls list").stdout
        denied = Operator(old, tmp_path, "bob")("odradek backup create /backup/bob --no-schemas", code=1)
        assert ("lacks topic secrets" in denied.stderr, "Run 1 has 1 topic" in denied.stdout) == (True, True)
        for line in next(blocks_in(page_text(PAGE, "Backing up"))).lines:
            admin(line)
    with odradek.Cluster(security="SASL_SSL", schema_registry=True) as new:
        admin, registry = Operator(new, tmp_path), SchemaRegistryClient(new.schema_registry.client_config)
        admin(next(blocks_in(page_text(PAGE, "Restoring one topic"))).lines[0])
        assert (registry.get_subjects(), "carol" in admin("odradek acls list").stdout) == (["orders-value"], False)
        assert "the SCRAM passwords of carol;" in admin(fenced(page_text(PAGE, "Recovering"), "sh")).stderr
        assert content(new.client_config, "orders") == content(new.client_config, "orders-again") == records
        assert new.committed("billing", "orders") == {0: 6, 1: 6}
        assert admin("odradek acls list").stdout == acls
        assert "producer_byte_rate" in admin("odradek configs describe --user carol").stdout
        assert [registry.get_latest_version(each).schema_id for each in ("other-value", "orders-value")] == [1, 2]
        assert registry.register_schema("refunds-value", Schema('"float"', "AVRO")) == 4
