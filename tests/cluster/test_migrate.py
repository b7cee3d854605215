"""`odradek migrate` moves topics, groups, ACLs, quotas and schemas, and keeps every offset."""

import contextlib
import json
from unittest.mock import Mock

import pytest
from confluent_kafka import TopicPartition as Position

import odradek
from odradek.client.admin.origins import read_origins
from odradek.client.groups.share_offsets import progress_of, set_start_offsets, start_offsets
from odradek.cluster_file.export import read_cluster
from odradek.copying.settings import settings_of
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.group_offsets import fetch_offsets
from tests.support import wire
from tests.support.commands import run
from tests.support.moves import Move, commit, committed, member, two_clusters
from tests.support.polling import TIMEOUT_S
from tests.support.registry import avro, running_registry
from tests.support.transactions import transactional_producer


@pytest.fixture(scope="module")
def move(zookeeper, tmp_path_factory):
    with two_clusters(zookeeper, tmp_path_factory.mktemp("migrate")) as clusters:
        yield clusters


def test_a_whole_cluster_moves(zookeeper, tmp_path):
    with (
        two_clusters(zookeeper, tmp_path) as move,
        running_registry(move.old.bootstrap, tmp_path / "old-registry") as theirs,
        running_registry(move.new.bootstrap, tmp_path / "new-registry") as ours,
    ):
        move.topic(name="orders", partitions=2, configs={"segment.ms": "3600000"})
        move.topic(name="scratch")
        theirs.register("dropped-value", avro("Dropped"))
        schema_id = theirs.register("orders-value", avro("Order"))
        for command in (
            "acls add --principal User:ann --group billing --operation read",
            "configs set --user ann producer_byte_rate=1000",
        ):
            assert run(*command.split(), "-b", move.old.bootstrap).code == 0
        (password := tmp_path / "password").write_text("secret")
        assert run("users", "set", "ann", "--password-file", str(password), "-b", move.old.bootstrap).code == 0
        assert "give --from-registry or --no-schemas" in move.run("--finish").err
        options = "--exclude", "scratch", "--from-registry", theirs.url, "--schema-registry", ours.url
        done = move.ok("--finish", *options)
        assert "the SCRAM passwords of ann" in done.out
        assert json.loads(ours.get(f"/schemas/ids/{schema_id}")["schema"])["name"] == "Order"
        with move.old.client() as old, move.new.client() as new:
            source, target = (read_cluster(each, warn=pytest.fail) for each in (old, new))
            assert (list(target.topics), target.acls, target.quotas) == (["orders"], source.acls, source.quotas)
            assert (len(source.acls), len(source.quotas)) == (1, 1)
            assert settings_of(new, "orders").in_effect == settings_of(old, "orders").in_effect
        assert (move.end("orders"), move.is_open("orders")) == (10, True)
        assert "Topic orders has moved" in move.ok("--finish", *options).out


def test_a_partial_move_names_the_spanning_groups_and_touches_only_its_topics(move):
    moving, staying = move.topic(name="shop.orders"), move.topic(name="shop.returns")
    for topic in (moving, staying):
        commit(move.old, "shop", topic, 4, "note")
    acl = "acls add --principal User:ANONYMOUS --topic shop. --pattern prefixed --operation all"
    assert run(*acl.split(), "-b", move.old.bootstrap).code == 0
    planned = move.ok("--topic", moving, "--dry-run")
    assert "group shop will span both clusters: it reads shop.orders and also shop.returns" in planned.err
    with move.new.client() as client:
        assert not {moving, staying} & client.metadata().topics.keys()
        move.ok("--topic", moving, "--finish")
        assert staying not in client.metadata().topics
        (rule,) = read_cluster(client, (), warn=pytest.fail).acls["User:ANONYMOUS"]
        assert (rule.name, rule.pattern, list(fetch_offsets(client, "shop"))) == (moving, "literal", [(moving, 0)])
    assert committed(move.new, "shop", moving) == (4, "note")
    assert "span" not in move.ok("--topic", staying, "--dry-run").err


def test_positions_follow_the_source_but_not_beyond_the_copy(move):
    topic = move.topic()
    shared = {TopicPartition(topic, 0): 3}
    with move.old.client() as client:
        set_start_offsets(client, f"{topic}-share", shared)
    for offset, expected in ((7, 7), (25, 10), (2, 2)):
        commit(move.old, topic, topic, offset)
        move.ok("--topic", topic, "--once")
        assert committed(move.new, topic, topic)[0] == expected
    with move.new.client() as client:
        assert start_offsets(progress_of(client, f"{topic}-share")) == shared


def test_a_group_that_has_moved_early_keeps_its_progress(move):
    topic = move.topic()
    commit(move.old, topic, topic, 2)
    move.ok("--topic", topic, "--once")
    commit(move.old, topic, topic, 3)
    with member(move.new, topic, topic) as consumer:
        assert "has members on the target" in move.ok("--topic", topic, "--once").err
        assert committed(move.new, topic, topic)[0] == 2
        consumer.commit(offsets=[Position(topic, 0, 8)], asynchronous=False)
    assert "has read further" in move.ok("--topic", topic, "--finish").err
    assert committed(move.new, topic, topic)[0] == 8


def test_an_open_transaction_is_named_and_keeps_all_topics_closed(move):
    topic, idle = move.topic(), move.topic()
    producer = transactional_producer(move.old.bootstrap, "checkout")
    producer.begin_transaction()
    producer.produce(topic, b"v", b"k")
    producer.flush(TIMEOUT_S)
    named = f"the open transaction checkout holds back {topic}-0 at offset 10"
    done = move.ok("--topic", topic, "--once")
    assert (named in done.err, "The lag is 1 offset in 1 topic." in done.out) == (True, True)
    refused = move.run("--topic", topic, "--topic", idle, "--finish")
    assert (refused.code, named in refused.err, move.is_open(topic), move.is_open(idle)) == (1, True, False, False)
    producer.abort_transaction(TIMEOUT_S)
    wire.wait_for_end(move.old.brokers[0], topic, 12)
    move.ok("--topic", topic, "--finish")
    assert move.end(topic) == 12


@pytest.mark.parametrize("use", ["is being written", "is committing offsets", "has members"])
def test_a_source_in_use_keeps_the_topics_closed(move, monkeypatch, use):
    topic = move.topic()
    commit(move.old, topic, topic, 1)
    with contextlib.ExitStack() as stack:
        meanwhile = {
            "is being written": lambda: move.write(topic, 1),
            "is committing offsets": lambda: commit(move.old, topic, topic, 2),
            "has members": lambda: stack.enter_context(member(move.old, topic, topic)),
        }[use]
        monkeypatch.setattr("odradek.copying.migration.finishing.pause", lambda *_: meanwhile())
        refused = move.run("--topic", topic, "--finish")
    assert (refused.code, f"{topic} {use}" in refused.err, move.is_open(topic)) == (1, True, False)


def test_a_topic_fails_alone(move):
    good, overtaken, recreated, denied, taken = topics = [move.topic() for _ in range(5)]
    wire.produce(
        move.new.brokers[0], move.new.create_topic(taken, configs={"retention.ms": "9999999"}), wire.batch([b"v"])
    )
    options = [word for name in (*topics, "absent") for word in ("--topic", name)]
    assert move.run(*options, "--once").code == 1
    move.write(overtaken, 5)
    assert run("delete-records", f"{overtaken}:0:12", "-b", move.old.bootstrap).code == 0
    move.old.delete_topic(recreated)
    move.topic(name=recreated)
    acl = f"acls add --principal User:other --topic {denied} --operation read"
    assert run(*acl.split(), "-b", move.old.bootstrap).code == 0
    done = move.run(*options, "--finish")
    assert (done.code, move.is_open(good), move.is_open(overtaken), move.is_open(recreated)) == (1, True, True, False)
    assert f"{overtaken}-0 lost the offsets 10 to 11" in done.err
    assert (wire.list_offset(move.new.brokers[0], overtaken, -2).offset, move.end(overtaken)) == (12, 15)
    assert sorted(name for name in (*topics, "absent") if f"topic {name} is not moved" in done.err) == sorted(
        [recreated, denied, taken, "absent"]
    )
    with move.new.client() as client:
        assert settings_of(client, taken).own == {"retention.ms": "9999999"}


@pytest.mark.parametrize("is_followed", [False, True])
def test_retention_that_passes_only_a_last_marker_overtakes_nothing(move, monkeypatch, is_followed):
    topic = move.topic()
    producer = transactional_producer(move.old.bootstrap, topic)
    producer.begin_transaction()
    producer.produce(topic, b"v", b"k")
    producer.commit_transaction(TIMEOUT_S)
    wire.wait_for_end(move.old.brokers[0], topic, 12)
    with monkeypatch.context() as patch:
        patch.setattr("odradek.copying.migration.standby.pause", Mock(side_effect=KeyboardInterrupt))
        move.ok("--topic", topic, *(() if is_followed else ("--once",)))
    assert move.end(topic) == 11
    assert run("delete-records", f"{topic}:0:12", "-b", move.old.bootstrap).code == 0
    move.write(topic, 1)
    move.ok("--topic", topic, "--finish")
    assert (wire.list_offset(move.new.brokers[0], topic, -2).offset, move.end(topic)) == (12, 13)


def test_copies_are_opened_after_the_loss_of_the_source(move):
    topic = move.topic()
    move.ok("--topic", topic, "--once")
    move.write(topic, 3)
    done = run("migrate", "--finish", "--without-source", "--topic", topic, "--json", "-b", move.new.bootstrap)
    assert (done.code, done.json) == (0, {"event": "opened", "topic": topic})
    with move.new.client() as client:
        assert read_origins(client, [topic])[topic].ends == (10,)


def test_sparks_markers_are_committed_at_the_finish(move):
    topic, marker = move.topic(), '{"records": 3, "checksum": 4, "tasks": 2}'
    commit(move.old, f"odradek-{topic}", topic, 500, marker)
    move.ok("--topic", topic, "--finish")
    assert committed(move.new, f"odradek-{topic}", topic) == (500, marker)


def test_a_dry_run_says_that_a_target_without_an_authorizer_gets_no_acls(move, make_cluster):
    acl = "acls add --principal User:ann --group audit --operation read"
    assert run(*acl.split(), "-b", move.old.bootstrap).code == 0
    lost = "Not moved: the ACLs, because the target has no authorizer"
    assert lost in Move(move.old, make_cluster(["odradek"])).run("--dry-run").out
    assert lost not in move.run("--dry-run").out


def test_a_source_that_needs_a_login_names_its_own_option(move):
    with odradek.Cluster(security="SASL_SSL") as old:
        done = run("migrate", "--from", old.bootstrap_servers, "-b", move.new.bootstrap, "--request-timeout-ms", "2000")
    assert (done.code, "--from-command-config" in done.err, "--command-config" in done.err) == (1, True, False), done


def test_what_cannot_be_moved_is_refused(move):
    for arguments, text in (
        (("--from", move.new.bootstrap), "the same cluster"),
        ((), "--from is required"),
        (("--without-source",), "needs --finish"),
        (("--from", move.old.bootstrap, "--once", "--finish"), "only one of"),
        (("--from", move.old.bootstrap, "--topic", "__consumer_offsets"), "is internal"),
    ):
        commit(move.old, "any", move.topic(0), 0)
        done = run("migrate", "-b", move.new.bootstrap, *arguments)
        assert (done.code, text in done.err) == (2, True), done
