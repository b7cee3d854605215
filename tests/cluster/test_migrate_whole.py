"""A move that ends with exit code 0 has brought all that was selected, and has widened no right."""

import json

import pytest
from confluent_kafka import Consumer
from confluent_kafka import TopicPartition as Position

from odradek.client.admin.topics import create_topics, new_topic
from odradek.copying.settings import settings_of
from odradek.network.protocol.messages.metadata import MetadataRequest
from tests.support import wire
from tests.support.cluster import WITHOUT_KAFKA4
from tests.support.moves import SECURED, Move, acls_of, administer, commit, committed, member, origin_of, two_clusters
from tests.support.polling import TIMEOUT_S, eventually
from tests.support.registry import avro, running_registry
from tests.support.replication import QUIET
from tests.support.transactions import transactional_producer


@pytest.fixture(scope="module")
def move(zookeeper, tmp_path_factory):
    with two_clusters(zookeeper, tmp_path_factory.mktemp("whole")) as clusters:
        yield clusters


@pytest.fixture
def fresh(zookeeper, tmp_path):
    with two_clusters(zookeeper, tmp_path) as clusters:
        yield clusters


def usable(cluster, topic):
    """Keeps the tests' login in, whatever other ACLs the topic gets."""
    administer(cluster, f"acls add --principal User:ANONYMOUS --topic {topic} --operation all")
    return topic


def topics_of(cluster):
    with cluster.client() as client:
        return {name for name in client.metadata().topics if not name.startswith("__consumer")}


def test_a_repeated_finish_compares(move):
    topic = move.topic(100)
    commit(move.old, topic, topic, 40)
    for _ in range(2):
        assert f"Topic {topic} has moved" in move.ok("--topic", topic, "--finish").out
    commit(move.old, topic, topic, 60)
    move.refused(f"group {topic} has read further in it at the source", "--topic", topic, "--finish")
    move.write(topic, 50)
    assert "has moved" not in move.refused("lacks 50 offsets of the source", "--topic", topic, "--finish").out
    assert (move.end(topic), committed(move.new, topic, topic)[0]) == (100, 40)


def test_an_abort_at_the_source_after_the_cutover_is_no_lost_record(move):
    topic = move.topic()
    move.ok("--topic", topic, "--finish")
    producer = transactional_producer(move.old.bootstrap, topic)
    producer.begin_transaction()
    producer.produce(topic, b"v", b"k")
    producer.flush(TIMEOUT_S)
    move.refused("lacks 1 offset", "--topic", topic, "--finish")
    producer.abort_transaction(TIMEOUT_S)
    wire.wait_for_end(move.old.brokers[0], topic, 12)
    assert "has moved" in move.ok("--topic", topic, "--finish").out


def test_a_topic_opens_only_with_its_positions(move):
    moved, topic, other = (move.topic(100) for _ in range(3))
    move.ok("--topic", moved, "--finish")
    commit(move.old, topic, topic, 40)
    with member(move.new, topic, moved):
        assert f"group {topic} has members on the target" in move.ok("--topic", topic, "--dry-run").err
        move.refused(
            f"topic {topic} is not moved: group {topic} has members", "--topic", f"{topic},{other}", "--finish"
        )
        assert (move.end(topic), move.is_open(topic), move.is_open(other)) == (100, False, True)
    move.ok("--topic", topic, "--finish")
    assert (committed(move.new, topic, topic)[0], move.is_open(topic)) == (40, True)


@pytest.mark.parametrize("side", ["old", "new"])
def test_members_are_overridden_with_their_positions(move, side):
    topic, elsewhere = move.topic(), getattr(move, side).create_topic()
    commit(move.old, topic, topic, 10)
    with member(getattr(move, side), topic, elsewhere):
        move.refused(f"group {topic} has members", "--topic", topic, "--finish")
        assert f"{topic}-0 at 10" in move.ok("--topic", topic, "--finish", "--allow-risky").err
    assert move.is_open(topic)


def test_no_position_is_ahead_of_its_results(move):
    orders, invoices = move.topic(), move.topic(0)
    slow, quick = (transactional_producer(move.old.bootstrap, f"{orders}-{name}") for name in ("slow", "quick"))
    slow.begin_transaction()
    slow.produce(invoices, b"slow", b"k")
    slow.flush(TIMEOUT_S)
    reader = Consumer({"bootstrap.servers": move.old.bootstrap, "group.id": orders, **QUIET})
    quick.begin_transaction()
    quick.produce(invoices, b"ten invoices", b"k")
    quick.send_offsets_to_transaction([Position(orders, 0, 10)], reader.consumer_group_metadata(), TIMEOUT_S)
    quick.commit_transaction(TIMEOUT_S)
    reader.close()
    eventually(lambda: committed(move.old, orders, orders)[0] == 10)
    options = "--topic", f"{orders},{invoices}", "--once"
    move.refused(f"the open transaction {orders}-slow holds back", *options, "--transaction-wait-ms", "100")
    assert (committed(move.new, orders, orders)[0], move.end(orders), move.end(invoices)) == (-1, 10, 0)
    slow.abort_transaction(TIMEOUT_S)
    move.ok(*options)
    assert (committed(move.new, orders, orders)[0], move.end(invoices)) == (10, 2)


def test_a_grant_that_only_the_target_has_needs_a_confirmation(move):
    topic = usable(move.old, move.topic())
    grant = f"--principal User:{topic} --topic {topic} --operation read"
    administer(move.old, f"acls add {grant}")
    move.ok("--topic", topic, "--once")
    administer(move.old, f"acls remove {grant} --force")
    assert "only the target has these ACLs" in move.ok("--topic", topic, "--once").err
    assert "! only the target has this grant" in move.ok("--topic", topic, "--dry-run").out
    assert f"User:{topic}" in move.refused("pass --allow-risky", "--topic", topic, "--finish").err
    assert not move.is_open(topic)
    administer(move.new, f"acls remove {grant} --force")
    move.ok("--topic", topic, "--finish")


def test_a_right_that_is_revoked_after_the_cutover_does_not_return(move):
    topic = usable(move.old, move.topic())
    grant = f"--principal User:{topic} --topic {topic} --operation read"
    administer(move.old, f"acls add {grant}")
    move.ok("--topic", topic, "--finish")
    administer(move.new, f"acls remove {grant} --force")
    assert "are not added to the topics that have moved" in move.ok("--topic", topic, "--finish").err
    assert acls_of(move.new, f"User:{topic}") == []


@pytest.mark.parametrize("first", [(), ("--topic", "orders")], ids=["at once", "in stages"])
def test_a_repeated_finish_of_a_cluster_brings_nothing_back_unasked(fresh, first):
    for name in ("orders", "erased"):
        fresh.topic(1, name)
    grant = "--principal User:former --group billing --operation read"
    administer(fresh.old, f"acls add {grant}")
    fresh.ok("--finish", *first)
    fresh.ok("--finish")
    administer(fresh.new, f"acls remove {grant} --force")
    fresh.new.delete_topic("erased")
    refused = fresh.refused("pass --allow-risky", "--finish").err
    assert ("revoked on the target" in refused, "deleted on purpose" in refused) == (True, True)
    assert (acls_of(fresh.new, "User:former"), topics_of(fresh.new)) == ([], {"orders"})


def test_a_finish_that_has_failed_for_a_topic_is_repeated_without_an_option(fresh):
    denial = f"--principal User:other --topic {fresh.topic(1, 'secret')} --operation read"
    fresh.topic(1, "orders")
    administer(fresh.old, f"acls add {denial}")
    fresh.refused("topic secret is not moved", "--finish")
    usable(fresh.old, "secret")
    fresh.ok("--finish")
    assert (fresh.is_open("secret"), fresh.end("secret")) == (True, 1)


def test_a_wildcard_grant_is_not_narrowed_for_the_sake_of_internal_topics(fresh):
    topic = usable(fresh.old, fresh.topic())
    commit(fresh.old, "billing", topic, 1)
    commit(fresh.new, "other", fresh.new.create_topic(), 0)
    usable(fresh.old, "*")
    administer(fresh.old, "acls add --principal User:carol --topic * --operation read")
    fresh.ok("--finish")
    assert acls_of(fresh.new, "User:carol") == [("allow", "read", "*", "literal")]


def test_a_refused_topic_gets_neither_acls_nor_schemas(fresh, tmp_path):
    move = fresh
    for name in ("shop.taken", "shop.good"):
        move.topic(name=name)
    move.back.topic(1, "shop.taken")
    administer(move.old, "acls add --principal User:ANONYMOUS --topic shop. --pattern prefixed --operation all")
    administer(move.old, "acls add --principal User:eve --topic shop.taken --operation read")
    with (
        running_registry(move.old.bootstrap, tmp_path / "old-registry") as theirs,
        running_registry(move.new.bootstrap, tmp_path / "new-registry") as ours,
    ):
        ids = [theirs.register(f"shop.{name}-value", avro(name.title())) for name in ("good", "taken")]
        registries = "--from-registry", theirs.url, "--schema-registry", ours.url
        move.refused("topic shop.taken is not moved: it has other records", "--finish", *registries)
        assert ours.get("/subjects") == ["shop.good-value"]
        assert ours.register("new-value", avro("New")) > max(ids)
    assert (acls_of(move.new, "User:eve"), move.is_open("shop.good")) == ([], True)
    assert acls_of(move.new, "User:ANONYMOUS") == [("allow", "all", "shop.good", "literal")]


def test_a_partial_move_reserves_the_highest_schema_id(fresh, tmp_path):
    topic = fresh.topic()
    with (
        running_registry(fresh.old.bootstrap, tmp_path / "old-registry") as theirs,
        running_registry(fresh.new.bootstrap, tmp_path / "new-registry") as ours,
    ):
        taken = ours.register("earlier-value", avro("Earlier"))
        theirs.register("com.shop.Refund", avro("Refund"))
        schema_id = theirs.register("com.shop.Order", avro("Order"))
        done = fresh.ok("--topic", topic, "--finish", "--from-registry", theirs.url, "--schema-registry", ours.url)
        assert f"the ids {taken} of the source's schemas mean other schemas" in done.err
        assert ours.register("other-value", avro("Other")) > schema_id


def test_a_topic_that_the_login_cannot_see_is_named(fresh):
    for name in ("orders", "secret", "pii-names", "pii-cards", "a", "b", "__amazon_msk_canary"):
        fresh.topic(1, name)
    administer(fresh.old, "acls add --principal User:other --topic secret --operation read")
    options = "--finish", "--exclude", "a,b", "--exclude", "pii-*"
    fresh.refused("topic secret is not moved: it exists, but the login may not describe it", *options)
    assert topics_of(fresh.new) == {"orders"}
    assert "no topic typo* to exclude" in fresh.ok(*options, "--exclude", "secret,typo*").err
    fresh.topic(1, "_schemas")
    administer(fresh.old, "acls add --principal User:other --topic _schemas --operation read")
    fresh.refused("has a schema registry", *options, "--exclude", "secret")
    fresh.ok(*options, "--exclude", "secret", "--no-schemas", "--allow-risky")  # for the new grant
    fresh.ok("--finish", "--topic", "ord*")


def test_a_target_without_kafka4_or_an_authorizer_needs_a_confirmation(fresh, make_cluster):
    topic = usable(fresh.old, fresh.topic())
    settings = {"bootstrap.servers": fresh.old.bootstrap, "group.id": "new", "group.protocol": "consumer"}
    consumer = Consumer(settings | QUIET | {"auto.offset.reset": "earliest"})
    consumer.subscribe([topic])
    consumer.commit(eventually(lambda: consumer.poll(0.1)), asynchronous=False)
    consumer.close()
    move = Move(fresh.old, make_cluster(["odradek"], settings=WITHOUT_KAFKA4))
    assert "odradek features enable kafka4" in move.ok("--once").out
    refused = move.refused("pass --allow-risky", "--finish").err
    assert ("feature kafka4" in refused, "without an authorizer" in refused, move.is_open(topic)) == (True, True, False)
    move.ok("--finish", "--allow-risky")
    assert "kafka4" not in fresh.ok("--dry-run").out


def test_groups_that_cannot_be_read_need_a_confirmation(fresh):
    topic = fresh.topic()
    commit(fresh.old, "hidden", topic, 4)
    administer(fresh.old, "acls add --principal User:other --group hidden --operation read")
    assert "group hidden" in fresh.refused("pass --allow-risky", "--finish").err
    assert origin_of(fresh.new, topic) is None


def test_a_copy_keeps_its_replicas(make_cluster):
    move = Move(*(make_cluster(["odradek"] * 2) for _ in range(2)))
    topic = move.topic(0, replication_factor=2)
    move.new.create_topic(assignment=[[0, 1]])
    move.new.brokers[1].stop()
    eventually(lambda: len(wire.call(move.new.brokers[0], MetadataRequest(topics=[]), 9).brokers) == 1)
    move.refused("1 replica instead of 2, since the target lacks broker 1", "--topic", topic, "--once")
    assert topic not in topics_of(move.new)
    move.ok("--topic", topic, "--once", "-r", "1")


def test_a_setting_that_the_target_refuses_is_left_out_and_named(zookeeper, make_cluster):
    wide = SECURED | {"group.consumer.max.session.timeout.ms": "600000"}
    move = Move(make_cluster(["odradek"], settings=wide), make_cluster(["odradek"], settings=SECURED))
    topic = move.topic(configs={"segment.ms": "3600000"})
    administer(
        move.old, "configs set --group slow consumer.session.timeout.ms=300000 consumer.heartbeat.interval.ms=6000"
    )
    assert "group slow: consumer.session.timeout.ms=300000 is left out" in move.ok("--finish").err
    assert "consumer.heartbeat.interval.ms" in administer(move.new, "configs describe --group slow")
    with move.new.client() as client:
        assert settings_of(client, topic).own == {"segment.ms": "3600000"}


def test_a_gap_follows_the_loss_of_the_source(move):
    topic = move.topic()
    move.ok("--topic", topic, "--once")
    for _ in range(2):
        administer(move.new, f"migrate --finish --without-source --gap 1000 --topic {topic}")
    origin = origin_of(move.new, topic)
    assert (origin.ends, origin.new_starts, origin.may_lack) == ((10,), (1010,), True)
    assert wire.produce(move.new.brokers[0], topic, wire.batch([b"v"], keys=[b"k"])).base_offset == 1010


def test_a_dry_run_shows_the_plan_to_programs_and_changes_nothing(move):
    topic = move.topic(configs={"segment.ms": "3600000"})
    commit(move.old, topic, topic, 4)
    events = list(map(json.loads, move.ok("--topic", topic, "--dry-run", "--json").out.splitlines()))
    changes = {(each["kind"], each["attribute"]): each["after"] for each in events if each["event"] == "change"}
    assert (changes["topic", "segment.ms"], changes["topic", "records"]) == ("1h", "10 offsets")
    assert (("group", f"1 committed offset in {topic}") in changes, topic in topics_of(move.new)) == (True, False)


def test_hundreds_of_topics_move(fresh):
    with fresh.old.client() as client:
        assert set(create_topics(client, [new_topic(f"many-{at}", 1, 1, ()) for at in range(300)])) == {(0, None)}
    fresh.old.wait_topic("many-299", 1)
    assert fresh.ok("--finish").out.count("has moved") == 300
