"""`--keep` takes no last copy by surprise, and a restore asks for the run where the last may not be meant."""

import shutil

import pytest

import odradek
from odradek.schemas.registry.admin import RegistryAdmin
from tests.support import commands, wire
from tests.support.backups import DAY_MS, Site, backup, earlier_by
from tests.support.polling import eventually


def delete(site):
    site.cluster.delete_topic("orders")


def recreate(site):
    delete(site)
    site.fill("orders", "new")


def empty(site):
    site.run("delete-records", "orders:0:2")


def shorten_the_retention(site):
    site.run("configs", "set", "--topic", "orders", "retention.ms=1000")
    site.cluster.apply_retention("orders")


def truncate(site):
    """The topic is replaced by its own first record."""
    delete(site)
    site.restore("--topic", "orders", "--run", 1)


@pytest.fixture
def shop(site):
    """Run 2 has two orders, which are an hour old."""
    site.fill("orders")
    site.fill("other", "x" * 1000)
    for value in "ab":
        site.cluster.produce("orders", value, timestamp=wire.now_ms() - 3_600_000)
        site.create()
    return site


@pytest.mark.parametrize("accident", [delete, recreate, empty, shorten_the_retention, truncate])
def test_the_records_from_before_an_accident_stay_for_two_weeks(shop, other, accident):
    accident(shop)
    told = shop.create("--keep", 1).err
    assert ("Run 2 keeps its earlier records at least until" in told, "warning" in told) == (True, False)
    with earlier_by(-13 * DAY_MS):
        assert "keeps" not in shop.create("--keep", 1).err
    assert shop.runs("run") == [2, 4]
    assert "choose --run 2 (" in other.restore("--topic", "orders", code=1).err
    assert other.topics() == set()
    other.restore("--topic", "orders", "--run", 2)
    assert other.values("orders") == ["a", "b"]
    with earlier_by(-15 * DAY_MS):
        shop.create("--keep", 1)
    assert shop.runs("run") == [5]
    shop.backup("check")


def test_a_whole_restore_does_not_ask_about_a_topic_that_was_deleted(shop, other):
    delete(shop)
    shop.create("--keep", 1)
    other.restore()
    assert other.topics() == {"other"}


def test_an_option_sets_the_days(shop):
    delete(shop)
    shop.create("--keep", 1, "--hold-days", 2)
    with earlier_by(-3 * DAY_MS):
        shop.create("--keep", 1, "--hold-days", 2)
    assert shop.runs("run") == [4]
    assert [each.parent.name for each in shop.place.rglob("*.log")] == ["other-0"]


def test_what_retention_or_streams_have_deleted_is_not_held(site):
    site.fill("clicks", config={"retention.ms": DAY_MS})
    site.cluster.produce("clicks", "old", timestamp=wire.now_ms() - DAY_MS // 2)
    site.fill("app-counts-repartition", "a")
    site.create()
    site.run("delete-records", "clicks:0:1", "app-counts-repartition:0:1")
    with earlier_by(-DAY_MS):
        assert site.create("--keep", 1).err == "Deleted 1 earlier run.\n"
    assert site.stored() == b""


def test_one_selection_spares_the_only_run_of_another(site):
    for name in ("orders", "users"):
        site.fill(name, "a")
    site.create("--topic", "users")
    assert "Run 1 stays, since the kept runs lack users." in site.create("--topic", "orders", "--keep", 1).err
    site.create("--topic", "users", "--keep", 1)
    assert site.runs("run") == [2, 3]
    site.create("--keep", 1)
    assert site.runs("run") == [4]


def test_a_run_without_the_schemas_is_narrower(tmp_path):
    with odradek.Cluster(schema_registry=True) as cluster:
        site, registry = Site(cluster, tmp_path / "backup"), ("--schema-registry", cluster.schema_registry.url)
        RegistryAdmin(cluster.schema_registry.url).register("orders-value", {"schema": '"string"'})
        site.fill("orders", "a")
        site.create(*registry)
        assert "Run 1 stays, since the kept runs lack _schemas." in site.create("--no-schemas", "--keep", 1).err
        cluster.reset()
        assert "run 2 lacks _schemas, which run 1 has" in site.restore(*registry, code=1).err
        assert site.restore("--no-schemas").err.startswith("Restoring run 2 ")
        assert "The schema registry has lost schemas" in site.create(*registry, "--keep", 1).err
        assert site.runs("run") == [1, 3]


def test_the_records_of_a_partition_that_was_given_up_stay(make_cluster, other):
    cluster = make_cluster(["odradek"])
    (broker,), topic = cluster.brokers, cluster.create_topic("orders")
    assert not wire.produce(broker, topic, wire.batch([b"a", b"b"])).error_code
    backup(cluster.bootstrap, "create", other.place)
    broker.stop()
    shutil.rmtree(broker.replica(topic, 0))
    broker.start()
    eventually(lambda: "Gave up" in commands.run("log", "give-up", "--missing", "-b", cluster.bootstrap).out)
    eventually(lambda: not wire.produce(broker, topic, wire.batch([b"c", b"d", b"e"])).error_code)
    told = backup(cluster.bootstrap, "create", other.place, "--keep", 1).err
    assert "Topic orders has been truncated. Run 1 keeps its earlier records" in told
    assert "choose --run 1 (" in other.restore("--topic", topic, code=1).err
    other.restore("--topic", topic, "--run", 1)
    assert other.values(topic) == ["a", "b"]


def test_a_narrower_last_run_is_not_taken_for_the_cluster(site, other):
    for name in ("orders", "users"):
        site.fill(name, "a")
    site.create()
    site.create("--topic", "orders")
    assert "run 2 lacks users, which run 1 has; choose --run 1 (" in other.restore(code=1).err
    assert other.topics() == set()
    site.create()
    other.restore()
    assert other.topics() == {"orders", "users"}


@pytest.mark.parametrize("is_empty", [True, False], ids=["empty", "with a new topic"])
def test_a_run_of_the_replacement_cluster_is_not_taken_for_the_lost_one(site, other, is_empty):
    site.fill("orders", "a")
    site.create()
    if not is_empty:
        other.fill("heartbeats", "x")
    other.create("--keep", 1)
    assert "run 2 is of another cluster than run 1" in other.restore(code=1).err
    assert "choose --run 1 (" in other.restore("--topic", "orders", code=1).err
    other.restore("--run", 1)
    other.cluster.produce("orders", "b")
    other.create("--keep", 1)
    site.clear()
    site.restore()
    assert site.values("orders") == ["a", "b"]
