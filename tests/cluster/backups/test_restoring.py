"""A restore plans, checks, copies and compares. It widens no right, and opens a topic only with its positions."""

import contextlib

import pytest
from confluent_kafka import Consumer
from confluent_kafka.schema_registry import Schema, SchemaRegistryClient

import odradek
from odradek.client.admin.acls import AclRule, create_acls, list_acls
from odradek.copying.transfer import Transfer
from tests.support import wire
from tests.support.backups import DAY_MS, Site, after_call, earlier_by
from tests.support.polling import eventually

ALICE_READS = "--principal User:alice --operation read --topic orders"
EVE_IS_DENIED = "--principal User:eve --deny --operation read --topic orders"


@pytest.fixture
def shop(site):
    """It has two topics, a group, a grant and a deny, and a run with those."""
    site.fill("orders", "a", "b")
    site.fill("users", "u")
    site.commit("billing", "orders", 1)
    for each in ("--principal User:ANONYMOUS --operation all --topic *", ALICE_READS, EVE_IS_DENIED):
        site.acl(f"add {each}")
    site.create()
    return site


def test_a_dry_run_shows_the_plan_and_changes_nothing(shop, other):
    plan = other.restore("--dry-run").out
    for part in ("topic orders", "2 offsets", "User:alice", "User:eve", "group billing"):
        assert part in plan
    assert (other.topics(), other.acls()) == (set(), set())
    assert "User:alice" in other.restore().err
    assert other.acls() == shop.acls()
    assert other.restore("--dry-run").out == "Nothing would be changed.\n"


@pytest.mark.parametrize("selection", [["--topic", "orders"], []], ids=["the topic", "the cluster"])
def test_a_refused_topic_does_not_get_a_revoked_right_back(shop, selection):
    shop.acl(f"remove {ALICE_READS} --force")
    before = shop.acls()
    assert "topic orders is not restored: it has other records" in shop.restore(*selection, code=1).err
    shop.restore(*selection, "--allow-risky", code=1)
    assert shop.acls() == before


@pytest.mark.parametrize("selection", [["--topic", "orders"], []], ids=["the topic", "the cluster"])
@pytest.mark.parametrize("answer", ["--allow-risky", "--no-grants"])
def test_a_grant_on_a_cluster_in_use_needs_an_answer(shop, selection, answer):
    whole, code = shop.acls(), int(not selection)  # the whole restore also refuses the topic users
    for user in ("alice", "eve"):
        shop.acl(f"remove --principal User:{user} --force")
    shop.cluster.delete_topic("orders")
    asked = shop.restore(*selection, code=1).err
    assert ("User:alice" in asked, "--allow-risky" in asked, shop.topics()) == (True, True, {"users"})
    shop.restore(*selection, answer, code=code)
    assert shop.values("orders") == ["a", "b"]
    assert {each[0] for each in whole - shop.acls()} == ({"User:alice"} if answer == "--no-grants" else set())


def test_denies_follow_the_records_to_another_name(shop):
    before = shop.acls()
    shop.restore("--topic", "orders", "--as", "copy")
    assert shop.acls() - before == {("User:eve", "deny", "read", "copy")}


def test_a_topic_that_fails_a_check_gets_nothing_and_the_others_go_on(shop, other):
    other.acl("add --principal User:ANONYMOUS --operation all --topic *")
    other.acl("add --principal User:ANONYMOUS --deny --operation write --topic orders")
    before = other.acls()
    assert "topic orders is not restored: the login needs Write" in other.restore(code=1).err
    assert (other.topics(), other.acls(), other.values("users")) == ({"users"}, before, ["u"])


@pytest.mark.parametrize("values", [[], ["other"]], ids=["empty", "with a record"])
def test_a_client_creates_a_topic_after_the_plan(site, other, values):
    site.fill("orders", "a", config={"segment.ms": DAY_MS})
    site.fill("users", "u")
    site.create()
    with after_call(Transfer, "confirm", lambda: other.fill("orders", *values)):
        other.restore(code=len(values))
    assert (other.values("orders"), other.values("users")) == (values or ["a"], ["u"])
    assert other.settings("orders") == ({} if values else {"segment.ms": str(DAY_MS)})


@contextlib.contextmanager
def member(site, group, topic):
    consumer = Consumer({**site.cluster.client_config, "group.id": group, "enable.auto.commit": False})
    with contextlib.closing(consumer):
        consumer.subscribe([topic])
        eventually(lambda: consumer.poll(0.05) or consumer.assignment())
        yield


@pytest.mark.parametrize("is_forced", [False, True], ids=["repeated", "forced"])
def test_a_topic_opens_only_with_its_positions(site, is_forced):
    site.fill("orders", "a", "b", "c")
    site.fill("users")
    site.commit("billing", "orders", 1)
    site.create()
    site.cluster.delete_topic("orders")
    with member(site, "billing", "users"):
        refused = site.restore("--topic", "orders", code=1).err
        assert "warning: group billing has members on the target, which keeps orders from opening" in refused
        assert (site.values("orders"), site.origin("orders").is_filling) == (["a", "b", "c"], True)
        if is_forced:
            assert "orders-0 at 1" in site.restore("--topic", "orders", "--allow-risky").err
    site.restore("--topic", "orders")
    assert site.cluster.committed("billing", "orders") == ({} if is_forced else {0: 1})
    assert [each.offset for each in site.cluster.produce("orders", "d")] == [3]


def test_a_copy_that_has_lost_its_first_records_does_not_open(site, other, small_steps):
    site.fill("orders")
    for value in "abcd":
        site.cluster.produce("orders", value)
    site.create()
    other.fill("users")
    site.commit("billing", "orders", 1)
    site.create()
    with member(other, "billing", "users"):
        other.restore(code=1)
    other.run("delete-records", "orders:0:1")
    assert "orders-0 has the offsets 1 to 4 on the target, instead of 0 to 4" in other.restore(code=1).err
    assert other.origin("orders").is_filling


def test_a_topic_keeps_its_replicas_while_a_broker_is_down(other, tmp_path):
    with odradek.Cluster(brokers=2) as cluster:
        site = Site(cluster, other.place)
        site.fill("orders", "a")
        site.fill("users")
        site.create("--topic", "orders")
        cluster.delete_topic("orders")
        cluster.stop_broker(cluster.running()[-1])
        assert "choose a number with -r" in site.restore(code=130).err
        assert site.topics() == {"users"}
        site.restore("-r", 1)
    for options in ([], ["--allow-risky"]):  # a new cluster knows nothing of a broker that has never started
        refused = other.restore(*options, code=130).err
        assert ("topic orders: replicas" in refused, "--force" in refused, other.topics()) == (True, True, set())
    other.restore("--dry-run")
    assert "topic orders has 1 replica on the target, instead of 2" in other.restore("--force").err
    assert other.values("orders") == ["a"]


def test_a_retention_that_is_at_work_stays_finite(site, other):
    site.fill("clicks", config={"retention.ms": 7 * DAY_MS, "retention.bytes": 10**9})
    for days in (6.5, 3):
        site.cluster.produce("clicks", str(days), timestamp=wire.now_ms() - int(days * DAY_MS))
    with earlier_by(2 * DAY_MS + 60_000):
        site.create()
    with earlier_by(-DAY_MS):
        told = other.restore().err
    assert f"`odradek configs set --topic clicks retention.ms={7 * DAY_MS}`" in told
    assert other.settings("clicks") == {"retention.ms": str(11 * DAY_MS), "retention.bytes": str(10**9)}
    site.cluster.delete_topic("clicks")
    assert "warning" not in site.restore().err
    assert site.settings("clicks")["retention.ms"] == str(7 * DAY_MS)


def test_retention_does_not_act_on_a_topic_that_is_being_filled(site, other):
    hour_ago, short = wire.now_ms() - 3_600_000, {"retention.ms": 60_000, "segment.bytes": 1_048_576}
    site.fill("clicks", config={"retention.ms": -1})
    site.cluster.produce("clicks", "expired", timestamp=hour_ago)
    site.commit("billing", "clicks", 0)
    site.create()
    other.fill("users")
    with member(other, "billing", "users"):
        other.restore(code=1)
    other.run("configs", "set", "--topic", "clicks", "retention.ms=60000")
    for name in ("first witness", "second witness"):  # a whole pass of retention lies between their ends
        other.fill(topic := name.replace(" ", "-"), config=short)
        other.cluster.produce(topic, "expired", timestamp=hour_ago)
        eventually(lambda topic=topic: not other.values(topic))
    assert other.values("clicks") == ["expired"]
    other.restore()
    assert (other.values("clicks"), other.settings("clicks")["retention.ms"]) == (["expired"], "-1")


def test_a_config_of_a_group_that_the_target_refuses_is_left_out(other, tmp_path):
    with odradek.Cluster(config={"group.consumer.max.session.timeout.ms": 600_000}) as cluster:
        site = Site(cluster, other.place)
        site.fill("orders", "a")
        site.commit("patient", "orders", 1)
        configs = "consumer.session.timeout.ms=300000", "consumer.heartbeat.interval.ms=6000"
        site.run("configs", "set", "--group", "patient", *configs)
        site.create()
    assert "group patient: consumer.session.timeout.ms=300000 is left out" in other.restore().err
    assert "6000" in other.run("configs", "describe", "--group", "patient").out
    assert other.cluster.committed("patient", "orders") == {0: 1}


def test_the_ids_of_schemas_that_stay_behind_are_reserved(tmp_path):
    def register(subject, kind):
        return SchemaRegistryClient(cluster.schema_registry.client_config).register_schema(
            subject, Schema(kind, "AVRO")
        )

    with odradek.Cluster(schema_registry=True) as cluster:
        site, registry = Site(cluster, tmp_path / "backup"), ("--schema-registry", cluster.schema_registry.url)
        assert [register("com.shop.Order", '"string"'), register("users-value", '"int"')] == [1, 2]
        for name in ("orders", "users"):
            site.fill(name, "a")
        site.create(*registry)
        cluster.reset()
        site.fill("users", "other")
        site.restore("--topic", "orders,users", *registry, code=1)
        assert (site.values("orders"), register("refunds-value", '"long"')) == (["a"], 3)
        assert SchemaRegistryClient(cluster.schema_registry.client_config).get_subjects() == ["refunds-value"]


@pytest.mark.timeout(600)
def test_300_topics(site, other, tmp_path):
    names = {f"topic-{number}" for number in range(300)}
    (file := tmp_path / "cluster.yaml").write_text("topics:\n" + "".join(f"  {name}:\n" for name in names))
    site.run("apply", file, "--force")
    site.cluster.produce("topic-299", "a")
    site.create()
    other.restore()
    assert (other.topics(), other.values("topic-299")) == (names, ["a"])


@pytest.mark.parametrize(
    "name", ["team/billing", ".", "..", "...", "a\tb", "é", "\x9f", "\uf8ff", "\uf900", "\N{ROCKET}"]
)
def test_the_plan_knows_which_acls_a_broker_can_store(site, name):
    rule = AclRule("User:alice", "group", name, "read")
    with site.client() as client:
        ((code, _),) = create_acls(client, [rule])
    assert bool(code) == bool(rule.storage_fault)


def test_a_subnet_is_restored_and_a_malformed_one_of_an_earlier_release_is_left_out(site, other, monkeypatch):
    def read_as_malformed(*fields, read=AclRule.of):
        rule = read(*fields)
        return rule._replace(host="10/8") if rule.principal == "User:alice" else rule

    site.fill("orders", "a")
    site.acl("add --principal User:ANONYMOUS --operation all --topic *")
    for each in (ALICE_READS, EVE_IS_DENIED):
        site.acl(f"add {each} --host 10.0.0.0/8")
    with monkeypatch.context() as patch:
        patch.setattr(AclRule, "of", read_as_malformed)
        site.create()
    assert "left out, because its host is a malformed subnet" in other.restore().err
    with other.client() as client:
        hosts = {each.principal: each.host for each in list_acls(client.call_any)}
    assert (hosts, other.values("orders")) == ({"User:ANONYMOUS": "*", "User:eve": "10.0.0.0/8"}, ["a"])
