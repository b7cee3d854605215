"""A run that counts as whole has all that was selected, and can be restored."""

import threading
from dataclasses import replace

import pytest

import odradek
from odradek.copying.backup import catalog, creating
from odradek.copying.backup.creating import Creation
from odradek.copying.copier.rounds import Copier
from odradek.copying.transfer import Transfer
from odradek.log.remote.store.folder import FolderStore
from odradek.log.remote.store.interface import NotFound
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.client.cluster_metadata import ClusterMetadata
from odradek.network.protocol.errors import ErrorCode
from tests.support.backups import DAY_MS, SECURED, Site, after_call, earlier_by, interrupted
from tests.support.polling import eventually
from tests.support.transactions import transactional_producer

COMPACTED = {"cleanup.policy": "compact"}


def open_transaction(site, name, topic, *values):
    producer = transactional_producer(site.cluster.bootstrap_servers, name)
    producer.begin_transaction()
    for value in values:
        producer.produce(topic, value)
    assert not producer.flush(30)
    return producer


@pytest.fixture
def slow_worker(site):
    """Its transaction is open, and another worker has since committed ten invoices and its position."""
    site.fill("orders", *"0123456789")
    site.fill("invoices")
    slow = open_transaction(site, "slow", "invoices", b"slow")
    open_transaction(site, "quick", "invoices", *[b"quick"] * 10).commit_transaction(30)
    site.commit("billing", "orders", 10)
    return slow


def test_a_run_waits_for_the_results_of_its_positions(site, other, slow_worker):
    first_file = threading.Event()
    ending = threading.Thread(target=lambda: first_file.wait(60) and slow_worker.commit_transaction(30))
    ending.start()
    with after_call(FolderStore, "add", first_file.set, containing="records/"):
        assert "warning" not in site.create().err
    ending.join()
    other.restore()
    assert other.cluster.committed("billing", "orders") == {0: 10}
    assert other.values("invoices") == ["slow", *["quick"] * 10]


def test_a_run_that_has_waited_in_vain_is_not_whole_and_can_be_restored(site, other, slow_worker):
    done = site.create("--transaction-wait-ms", 300, code=1)
    slow_worker.abort_transaction(30)
    assert "the open transaction slow holds back invoices-0 at offset 0" in done.err
    assert site.runs("whole") == [False]
    assert "the open transaction slow" in other.restore(code=1).err
    assert [each.offset for each in other.cluster.produce("orders", "new")] == [10]


def test_a_later_transaction_causes_no_wait_and_no_warning(site):
    site.fill("orders", "a")
    later = []
    with after_call(
        FolderStore, "add", lambda: later.append(open_transaction(site, "late", "orders", b"b")), "records/"
    ):
        assert site.create().err == ""
    later[0].abort_transaction(30)


@pytest.mark.parametrize("is_created_again", [False, True])
def test_a_topic_that_is_deleted_after_it_was_copied_stays_in_the_run(site, other, slow_worker, is_created_again):
    def meanwhile():
        site.cluster.delete_topic("orders")
        if is_created_again:
            site.fill("orders", "new")
        slow_worker.commit_transaction(30)

    with after_call(Copier, "catch_up", meanwhile):
        assert "warning" not in site.create().err
    other.restore()
    assert (other.values("orders"), len(other.values("invoices"))) == (list("0123456789"), 11)


@pytest.mark.parametrize("selection", [[], ["--topic", "orders,passing"]], ids=["all", "named"])
def test_a_topic_that_is_deleted_before_it_is_copied_fails_only_if_it_is_named(site, selection):
    for name in ("orders", "passing"):
        site.fill(name, "a")
    with after_call(Creation, "survey", lambda: site.cluster.delete_topic("passing")):
        assert "passing" in site.create(*selection, code=int(bool(selection))).err
    assert (site.topics_of(1), site.runs("whole")) == ({"orders"}, [not selection])


def test_a_broker_that_has_just_started_does_not_make_a_failed_topic_seem_deleted(site, monkeypatch):
    """Until the controller reaches it, it knows no brokers and no topics."""
    site.fill("orders", "a")
    site.acl("add --principal User:ANONYMOUS --operation describe --operation describe-configs --topic orders")
    metadata, copy_results = ClusterClient.metadata, creating.copy_results

    def unreached(client, names, *_):
        monkeypatch.setattr(ClusterClient, "metadata", metadata)
        unknown = {"error": ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, "partitions": {}}
        return ClusterMetadata(
            topics={name: replace(it, **unknown) for name, it in metadata(client, names).topics.items()}
        )

    def restart_after(*arguments):
        held = copy_results(*arguments)
        monkeypatch.setattr(ClusterClient, "metadata", unreached)
        return held

    monkeypatch.setattr(creating, "copy_results", restart_after)
    assert "lacks topic orders" in site.create(code=1).err


def test_a_restore_that_is_interrupted_before_it_opens_a_transactional_topic_can_be_repeated(site, other):
    site.fill("orders")
    open_transaction(site, "shop", "orders", b"a").commit_transaction(30)
    site.create()
    with interrupted(Transfer, "settle"):
        other.restore()
    other.restore()
    assert other.values("orders") == ["a"]


def test_a_run_of_the_cluster_that_a_topic_has_left_fails_and_is_stored(site, other):
    for name in ("orders", "users"):
        site.fill(name, "a")
    site.create()
    switch = "--topic", "orders", "--finish", "--close-source", "--quiet-ms", 50
    other.run("migrate", "--from", site.cluster.bootstrap_servers, *switch)
    told = site.create("--keep", 1, code=1).err
    assert f"closed on {site.cluster.bootstrap_servers}: orders;" in told
    assert ("--exclude" in told, site.runs("run"), site.runs("whole")) == (True, [2], [True])
    site.create("--exclude", "orders")


def test_a_hidden_topic_keeps_the_run_from_being_whole(site):
    site.fill("orders", "a")
    site.fill("secrets", "b")
    site.create()
    site.acl("add --principal User:ANONYMOUS --deny --operation all --topic secrets")
    assert "topic secrets: it exists, but the login may not describe it" in site.create("--keep", 1, code=1).err
    assert site.runs("whole") == [True, False]
    for selection in (["--exclude", "sec*"], ["--topic", "ord*"]):
        assert "warning" not in site.create(*selection, "--keep", 1).err
        assert site.runs("run")[0] == 1
    site.create("--topic", "ord*,sec*", code=1)


def test_a_hidden_registry_counts_unless_it_is_given_or_left_out(tmp_path):
    with odradek.Cluster(config=SECURED, schema_registry=True) as cluster:
        site = Site(cluster, tmp_path / "backup")
        site.fill("orders", "a")
        site.acl("add --principal User:ANONYMOUS --operation read --operation write --topic orders")
        site.acl("add --principal User:ANONYMOUS --operation describe-configs --topic orders")
        site.acl("add --principal User:registry --operation all --topic _schemas")
        assert "has a schema registry, which the login cannot see" in site.create(code=1).err
        site.create("--no-schemas")
        assert site.runs("whole") == [False, True]


def test_a_missing_file_is_copied_again(site, other):
    site.fill("orders", "a")
    site.create()
    site.cluster.produce("orders", "b")
    site.create()
    min(site.place.rglob("*.log")).unlink()
    assert "1 file of earlier runs cannot be found" in site.create("--keep", 1).err
    site.backup("check")
    other.restore()
    assert other.values("orders") == ["a", "b"]


def test_a_user_whose_name_looks_like_a_principal_is_restored(site, other, tmp_path):
    (password := tmp_path / "password").write_text("secret")
    site.fill("orders", "a")
    site.run("configs", "set", "--user", "User:alice", "producer_byte_rate=1000")
    site.run("configs", "set", "--user", "alice", "producer_byte_rate=2000")
    site.acl("add --principal User:User:alice --operation read --topic unused")
    site.run("users", "set", "User:alice", "--password-file", password)
    site.create()
    site.cluster.delete_topic("orders")
    assert "passwords" not in site.restore().err
    site.run("users", "delete", "User:alice")
    assert "the SCRAM passwords of User:alice" in other.restore().err
    assert other.acls() == site.acls()
    for user, rate in (("User:alice", "1000"), ("alice", "2000")):
        assert rate in other.run("configs", "describe", "--user", user).out


def test_a_topic_that_is_being_filled_replaces_no_good_copy(site):
    site.fill("orders", "a", "b")
    site.create()
    site.cluster.produce("orders", "c", "d")
    site.create()
    site.cluster.delete_topic("orders")
    with interrupted(FolderStore, "get_range", containing=f"{2:020d}.log"):
        site.restore()
    assert "it is being filled by a restore or a move" in site.create("--keep", 1, code=1).err
    site.restore("--run", 2)
    assert site.values("orders") == list("abcd")
    assert "warning" not in site.create("--keep", 1).err
    assert site.runs("run") == [4]


@pytest.mark.parametrize("excluded", [["pii-a,pii-b"], ["pii-*"], ["pii-a", "pii-b"]], ids=" ".join)
def test_exclusions_take_lists_and_prefixes(site, other, excluded):
    for name in ("orders", "pii-a", "pii-b"):
        site.fill(name)
    options = [word for each in excluded for word in ("--exclude", each)]
    site.create()
    assert site.create(*options).err == ""
    assert site.topics_of(2) == {"orders"}
    other.restore("--run", 1, *options)
    assert other.topics() == {"orders"}


def test_an_exclusion_that_matches_nothing_gives_a_warning(site, other):
    site.fill("orders")
    assert "warning: the cluster has no topic pii-* to exclude" in site.create("--exclude", "pii-*").err
    assert "warning: run 1 has no topic order to exclude" in other.restore("--exclude", "order").err
    assert "neither a topic's name nor a prefix" in site.create("--exclude", "*-pii", code=2).err
    assert "no topic begins like this" in site.create("--topic", "pii-*", code=1).err


def test_the_topics_of_vendors_are_skipped(site):
    for name in ("orders", "__amazon_msk_canary"):
        site.fill(name, "a")
    site.create()
    assert site.topics_of(1) == {"orders"}


def test_a_login_that_may_not_read_the_configs_of_groups_is_told_once(site):
    site.fill("orders", "a")
    for group in ("billing", "shipping", "audit"):
        site.commit(group, "orders", 1)
    site.acl("add --principal User:ANONYMOUS --operation describe --group *")
    (warning,) = site.create().err.splitlines()
    assert "DescribeConfigs" in warning
    assert site.runs("whole") == [True]


def test_a_compacted_partition_is_taken_afresh_at_twice_its_size(site):
    site.fill("prices", config=COMPACTED)
    for version in "abcd":
        site.cluster.produce("prices", version * 100_000, key="tea")
        site.cluster.compact("prices")
        assert "warning" not in site.create("--keep", 1).err
        assert len(site.stored()) < 210_000
    assert b"a" * 100 not in site.stored()


def test_an_erased_value_leaves_the_backup_after_thirty_days(site):
    site.fill("people", config=COMPACTED | {"delete.retention.ms": 365 * DAY_MS})
    site.cluster.produce("people", "x" * 10_000, key="other")
    site.cluster.produce("people", "ann's address", key="ann")
    site.create()
    site.cluster.produce("people", None, key="ann")
    site.cluster.compact("people")
    for days, options, is_kept in [(0, [], True), (29, [], True), (31, ["--erasure-days", 40], True), (31, [], False)]:
        with earlier_by(-days * DAY_MS):
            assert "warning" not in site.create("--keep", 1, *options).err
        assert (b"ann's address" in site.stored()) == is_kept


def erase(site, key):
    """Delete a key of `prices`, and have the cleaner remove its tombstone too."""
    site.cluster.produce("prices", None, key=key)
    site.cluster.produce("prices", "2", key="milk")
    eventually(lambda: site.cluster.compact("prices") or key.encode() not in site.keys("prices"))


def test_no_key_returns_whose_tombstone_had_a_short_life_between_two_runs(site, other):
    site.fill("prices", config=COMPACTED)
    site.cluster.produce("prices", "x" * 10_000, key="ballast")
    site.cluster.produce("prices", "1", key="tea")
    site.create()
    site.run("configs", "set", "--topic", "prices", "delete.retention.ms=1")
    erase(site, "tea")
    site.run("configs", "set", "--topic", "prices", f"delete.retention.ms={DAY_MS}")
    site.create()
    other.restore()
    assert other.keys("prices") == [b"ballast", b"milk"]


def test_no_key_returns_whose_tombstone_came_and_went_during_the_first_run(site, other, small_steps):
    site.fill("prices", config=COMPACTED | {"delete.retention.ms": 1})
    site.cluster.produce("prices", "1", key="tea")
    for number in range(12):
        site.cluster.produce("prices", "x" * 400, key=str(number))
    site.cluster.produce("prices", None, key="tea")
    with after_call(FolderStore, "add", lambda: erase(site, "tea"), containing="records/"):
        site.create()
    other.restore()
    assert b"tea" not in other.keys("prices")
    assert len(other.keys("prices")) >= 12


@pytest.fixture
def careless_store(monkeypatch):
    """Folders ignore the conditions of writes."""
    conditional = FolderStore.replace

    def replace(store, key, data, version):
        try:
            version = store.get(key).version
        except NotFound:
            version = None
        return conditional(store, key, data, version)

    monkeypatch.setattr(FolderStore, "replace", replace)


def test_keep_deletes_nothing_in_a_store_that_ignores_conditional_writes(site, careless_store):
    site.fill("orders", "a")
    for _ in range(2):
        assert "warning: only conditional writes keep two runs apart" in site.create("--keep", 1).err
    assert site.runs("run") == [1, 2]
    assert "warning" not in site.create("--keep", 1, "--never-overlaps").err
    assert site.runs("run") == [3]


def test_a_run_does_not_start_beside_another_even_in_such_a_store(site, careless_store, monkeypatch):
    site.fill("orders", "a")
    monkeypatch.setattr(catalog, "pause", lambda *_: (site.place / "backup.json").write_text(beating("two")))
    site.place.mkdir()
    (site.place / "backup.json").write_text(beating("one"))
    assert "another run is writing" in site.create(code=1).err


def beating(beat):
    return catalog.Catalog(number=1, beat=beat).to_bytes().decode()
