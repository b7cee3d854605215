"""The parts of `odradek remote restore` that need no broker. tests/tiering/test_restore.py has the rest."""

from contextlib import nullcontext
from dataclasses import replace
from unittest.mock import Mock, create_autospec

import pytest

from odradek.cli.remote import command, stores
from odradek.cli.remote.stores import store_settings, target_settings
from odradek.cli.terminal.progress import ByteProgress
from odradek.client.errors import CommandError
from odradek.log.records.record import iter_records
from odradek.log.remote.batches import NO_PRODUCERS, batches_in
from odradek.log.remote.intent import Contradiction, accept_settings, load_intent
from odradek.log.remote.manifest import UNCLAIMED
from odradek.log.remote.manifest_format import load
from odradek.log.remote.reader import Reader
from odradek.log.remote.rebuilding import plan_rebuild
from odradek.log.remote.store.interface import StoreError
from odradek.log.remote.store.layout import Place, id_text, part_file
from odradek.platform.chance import SystemChance
from odradek.remote_restore.copying import Copier
from odradek.remote_restore.displaced import Displaced
from odradek.remote_restore.restoring import check_configs, check_store
from odradek.remote_restore.sources import Source, find_topic, read_source
from odradek.remote_restore.target import Target, check_retention
from odradek.timer.clock import ManualClock
from tests.support.commands import run
from tests.support.memory_store import MemoryStore
from tests.support.uploaded_history import PLACE, History, change_manifest, displace, expire
from tests.unit.log.remote.replicas import Replica, values

TO = Place("new-cluster", "t", b"n" * 16, 0)


def source_of(store, displaced=None):
    return read_source(Reader(store), find_topic(store, "t", None, None, TO.topic_id), displaced)


def copy(store, to_store):
    (partition,) = source_of(store).partitions
    Copier(Reader(store), to_store, 1, ManualClock(), SystemChance(), lambda size: None).copy(partition, TO)
    return load(to_store, TO).manifest


def content(store, manifest):
    """The records, and the committed ones as a reader finds them that asks for one batch at a time."""
    reader, rows, committed = Reader(store), [], []
    for part in (part for segment in manifest.segments for part in reader.parts(TO, segment)):
        for _, batch in batches_in(part):
            assert batch.partition_leader_epoch == 0
            if not batch.is_control:
                found = [(each.offset, each.value) for each in iter_records(batch)]
                found = [row for row in found if row[0] >= manifest.log_start_offset]
                aborted = reader.aborted(TO, manifest, batch.base_offset, batch.next_offset)
                rows += found
                committed += [] if any(txn.producer_id == batch.producer_id for txn in aborted) else found
    return rows, committed


@pytest.mark.parametrize("seed", range(8))
def test_the_copy_has_the_records_and_nothing_of_the_old_cluster(seed):
    store, history = MemoryStore(), History().grow(seed, 30, epoch=4).grow(seed + 50, 30, epoch=9)
    history.upload(store)
    expire(store, PLACE, 19)
    before = dict(store.objects)
    manifest = copy(store, store)
    assert before.items() <= store.objects.items()
    assert content(store, manifest) == (history.rows(19, history.end), history.rows(19, history.end, True))
    assert (manifest.leader_epoch, manifest.epochs) == (UNCLAIMED, ((0, 19),))
    assert manifest.stable_offset == manifest.end_offset == history.end + len(history.open_from)
    assert {Reader(store).snapshot(TO, each) for each in manifest.segments} == {NO_PRODUCERS}


@pytest.mark.parametrize("failure", ["fail", "lose_response"])
@pytest.mark.parametrize("start", [0, 25])
def test_a_second_run_continues_after_any_failed_write(failure, start):
    history, whole = History().grow(3, 28), MemoryStore()
    history.append(9, [b"open"])
    original = MemoryStore()
    history.upload(original)
    copy(original, whole)
    writes = sum(operation != "get" for operation, _ in whole.requests)
    for number in range(2, writes + 2):
        store, to_store = MemoryStore(dict(original.objects)), MemoryStore()
        to_store.before = lambda *_, at=to_store, n=number: len(at.requests) == n and getattr(at, failure)()
        with pytest.raises(StoreError, match="timed out"):
            copy(store, to_store)
        expire(store, PLACE, start)
        rows = history.rows(start, history.end), history.rows(start, history.end, True)
        assert content(to_store, copy(store, to_store)) == rows
        repeated = sum(not operation.startswith("get") for operation, _ in to_store.requests) - writes
        assert repeated <= 7, "one commit, and the three parts, two other objects and commit of one segment"


def test_the_copy_of_another_source_is_replaced():
    first, second, to_store, history = MemoryStore(), MemoryStore(), MemoryStore(), History().grow(2, 20)
    History().grow(1, 40).upload(first)
    history.upload(second)
    copy(first, to_store)
    assert content(to_store, copy(second, to_store))[0] == history.rows(0, history.end)


def test_a_manifest_of_a_leader_is_left_alone():
    store = MemoryStore()
    for place in (PLACE, TO):
        History().grow(0, 5).upload(store, place)
    with pytest.raises(CommandError, match="has been tiered before"):
        copy(store, store)


def test_a_damaged_or_missing_object_stops_the_copy():
    store = MemoryStore()
    key = PLACE.key(History().grow(0, 20).upload(store).segments[1].name, "00001.log")
    store.damage(key)
    with pytest.raises(CommandError, match=r"wrong checksum.*--allow-gaps"):
        copy(store, MemoryStore())
    store.delete([key])
    with pytest.raises(CommandError, match="run the command again"):
        copy(store, MemoryStore())


def test_the_source_must_be_unambiguous():
    store, other = MemoryStore(), PLACE._replace(cluster_id="other", topic_id=b"x" * 16)
    History().grow(0, 5).upload(store)
    with pytest.raises(CommandError, match="is the source itself"):
        find_topic(store, "t", None, None, PLACE.topic_id)
    for name, cluster_id in (("u", None), ("../t", None), ("t", "other")):
        with pytest.raises(CommandError, match="no manifest of a topic"):
            find_topic(store, name, cluster_id, None, None)
    History().grow(0, 5).upload(store, other)
    with pytest.raises(CommandError, match=f"several topics.*--cluster-id=other --topic-id={id_text(other.topic_id)}"):
        find_topic(store, "t", None, None, None)
    assert find_topic(store, "t", "other", None, None) == find_topic(store, "t", None, id_text(b"x" * 16), None)
    assert find_topic(store, "t", None, None, PLACE.topic_id) == [other]


def test_the_newest_manifest_has_the_configs_and_any_the_partition_count():
    store, history = MemoryStore(), History().grow(0, 5)
    history.upload(store, written_ms=1, partition_count=4, configs={"a": "old"})
    history.upload(store, PLACE._replace(partition=2), written_ms=2, partition_count=3, configs={"a": "new"})
    source = source_of(store)
    assert (source.configs, [each.is_known for each in source.partitions]) == ({"a": "new"}, [True, False, True, False])


def test_displaced_records_are_chosen_by_the_election():
    store = MemoryStore()
    manifest = History().grow(0, 28).upload(store)
    with pytest.raises(CommandError, match="no records of topic t that were displaced"):
        source_of(store, Displaced())
    starts = {3: manifest.segments[2].base_offset, 5: manifest.segments[1].base_offset}
    for epoch, start in starts.items():
        displace(store, PLACE, epoch, manifest.starting_at(start))
    with pytest.raises(CommandError, match=r"add one of: --displaced-by 3 .*; --displaced-by 5 "):
        source_of(store, Displaced())
    chosen = {epoch: source_of(store, Displaced(epoch)).partitions[0].manifest for epoch in starts}
    assert {epoch: each.log_start_offset for epoch, each in chosen.items()} == starts


def test_of_a_range_that_a_leader_has_listed_twice_the_later_list_counts():
    store = MemoryStore()
    manifest = History().grow(0, 28).upload(store)
    for written_ms, last in ((2, 2), (1, 1)):
        listed = replace(manifest.ending_by(manifest.segments[last].end_offset), written_ms=written_ms)
        displace(store, PLACE, 3, listed)
    assert source_of(store, Displaced()).partitions[0].manifest.segments == manifest.segments[:3]


def test_retention_may_expire_records_only_if_the_command_sets_it():
    store = MemoryStore()
    manifest = History().grow(0, 28).upload(store)
    source, oldest = source_of(store), manifest.segments[0]
    now_ms = oldest.max_timestamp + 1000
    for key, enough in (("retention.ms", 1000), ("retention.bytes", manifest.size - oldest.size + 1)):
        for harmless in (enough, -1):
            check_retention(source, {key: str(harmless)}, {}, now_ms)
        limit = {key: str(enough - 1)}
        check_retention(source, limit, limit, now_ms)
        with pytest.raises(CommandError, match=f"--config {key}=-1"):
            check_retention(source, limit, {}, now_ms)
    change_manifest(store, PLACE, lambda each: each.starting_at(each.end_offset))
    check_retention(source_of(store), {"retention.ms": "0"}, {}, now_ms)


def test_only_a_bucket_takes_the_options_of_the_source(tmp_path):
    file = tmp_path / "store.properties"
    file.write_text("odradek.remote.store=s3://old\nodradek.remote.store.endpoint=http://127.0.0.1:1\n")
    assert target_settings("s3://new", None, file) == {**store_settings(None, file), "odradek.remote.store": "s3://new"}
    assert target_settings("file:///new", None, file) == {"odradek.remote.store": "file:///new"}
    assert target_settings(None, file, None) == store_settings(None, file)


@pytest.mark.parametrize("url", ["file:///a b/c", "FILE:/a%20b/c/", " file://localhost/a b//./c", "file:////a b/c"])
@pytest.mark.parametrize("is_explicit", [False, True])
def test_the_target_store_may_be_spelled_differently(url, is_explicit):
    warnings = []
    check_store("file:///a%20b/c", url, is_explicit, warnings.append)
    assert warnings == []
    with pytest.raises(CommandError, match="uses the store"):
        check_store("file:///a%20b/d", url, False, warnings.append)


def test_a_copy_of_nothing_shows_its_true_size(capsys):
    ByteProgress("Copying", 0).show(0)
    assert capsys.readouterr().err == "Copying: 0 bytes of 0 bytes\n"


@pytest.mark.parametrize("has_expired", [False, True])
def test_an_empty_tiered_topic_counts_as_restored_only_with_the_copy(has_expired, monkeypatch):
    store, history = MemoryStore(), History().grow(0, 10)
    history.upload(store)
    if has_expired:
        expire(store, PLACE, history.end)
    monkeypatch.setattr(Target, "_ends", lambda *_: [0])
    monkeypatch.setattr(Target, "places", lambda _: [TO])
    source, target = source_of(store), Target(None, "orders", 0)
    with pytest.raises(CommandError, match="is tiered already"):
        target.check_restored(source, store)
    copy(store, store)
    target.check_restored(source, store)


@pytest.fixture
def site(monkeypatch):
    """A store with a topic, and a cluster without it."""
    store, target = MemoryStore(), create_autospec(Target, instance=True)
    store.part = PLACE.key(History().grow(0, 28).upload(store).segments[1].name, part_file(0))
    target.name, target.topic_id.return_value, target.places.return_value = "t", None, [TO]
    target.plan.return_value, target.store_url.return_value = ({}, {}), "file:///made-up"
    target.is_tiered.return_value = False
    monkeypatch.setattr(stores, "open_store", lambda *_, **__: store)
    target.client = Mock(clock=ManualClock())
    monkeypatch.setattr(command, "cluster", lambda _: nullcontext(target.client))
    monkeypatch.setattr(command, "Target", lambda *_: target)
    return store, target


def restore(*words):
    return run("remote", "restore", "t", "--store", "file:///made-up", "--bootstrap-server", "mocked.invalid:1", *words)


def test_a_dry_run_finds_damaged_records(site):
    store, target = site
    assert restore("--dry-run").code == 0
    store.damage(store.part)
    done = restore("--dry-run")
    assert (done.code, store.part in done.err, "max.message.bytes" in done.err) == (1, True, False)
    assert not target.create.called


def test_a_dry_run_counts_an_earlier_copy_and_does_not_repair_it(site):
    store, target = site
    copied, target.topic_id.return_value = copy(store, store), TO.topic_id
    store.damage(store.part)
    store.damage(TO.key(copied.segments[0].name, part_file(0)))
    before = dict(store.objects)
    assert (restore("--dry-run").code, store.objects) == (0, before)


@pytest.mark.parametrize("cause", ["damage", "store", "brokers"])
def test_a_failed_restore_says_what_it_leaves(site, cause, monkeypatch):
    store, target = site
    if cause == "damage":
        store.damage(store.part)
    elif cause == "store":
        monkeypatch.setattr(store, "put", Mock(side_effect=StoreError("it is full")))
    else:
        target.start.side_effect = CommandError("not adopted")
    done = restore()
    assert (done.code, "topic t is left with max.message.bytes=0" in done.err) == (1, True), done.err


def test_an_earlier_manifest_is_incomplete_also_if_it_is_longer_than_the_history_that_displaced_it(tmp_path):
    a = Replica(tmp_path / "a", MemoryStore()).lead(0).write(2, 6).upload()
    earlier = a.store.objects[a.place.manifest_key]
    Replica(tmp_path / "b", a.store).follow(a, 2).lead(1, is_unclean=True).write(2).upload()
    a.store.objects[a.place.manifest_key] = earlier
    (partition,) = read_source(Reader(a.store), [a.place]).partitions
    assert "the manifest is older than intents/" in "".join(partition.faults)
    (partition,) = read_source(Reader(a.store), [a.place], rebuilds=True).partitions
    assert (a.remote_values(partition.manifest), partition.gaps) == (values(0, 0, 2) + values(1, 2, 4), [])


def test_a_leader_that_displaces_a_beginning_and_an_end_leaves_both_to_choose_from(tmp_path):
    a = Replica(tmp_path / "a", MemoryStore()).lead(0).write(2, 2, 2).upload()
    b = Replica(tmp_path / "b", a.store).follow(a, 4)
    a.store.delete([a.place.intent_key])
    b.zookeeper["generation"], b.overrides = 0, {"retention.bytes": "-1"}
    b.log.offsets.maybe_increment_log_start_offset(2, "test")
    with pytest.raises(Contradiction, match="odradek remote accept"):
        b.lead(1, is_unclean=True).upload()
    accept_settings(a.store, a.place, load_intent(a.store, a.place))
    b.upload()

    def restored(**choice):
        (partition,) = read_source(Reader(a.store), [a.place], Displaced(**choice)).partitions
        return a.remote_values(partition.manifest)

    choices = r"-by 1 --displaced-from 0 \(offsets 0 to 1\); --displaced-by 1 --displaced-from 4 \(offsets 4 to 5\)"
    for choice in ({}, {"by_epoch": 1}):
        with pytest.raises(CommandError, match=choices):
            restored(**choice)
    assert (restored(from_offset=0), restored(by_epoch=1, from_offset=4)) == (values(0, 0, 2), values(0, 4, 6))
    with pytest.raises(CommandError, match=r"no records .* that were displaced by leader epoch 1 from offset 3"):
        restored(by_epoch=1, from_offset=3)


def rebuilt(store, place):
    store.delete([place.manifest_key])
    plan_rebuild(store, place, 9_000).write(store, SystemChance())


def test_a_rebuilt_manifest_claims_neither_configs_nor_what_was_not_uploaded():
    store, kept = MemoryStore(), {"retention.ms": "-1"}
    places = [PLACE, PLACE._replace(partition=1)]
    for place in places:
        History().grow(0, 28).upload(store, place, 20, partition_count=2, configs=kept, written_ms=5_000)
    rebuilt(store, places[0])
    source = source_of(store)
    assert source.configs == kept
    assert [each.as_of_ms for each in source.partitions] == [None, 5_000]
    rebuilt(store, places[1])
    assert source_of(store).configs is None


def test_lost_configs_are_not_replaced_by_defaults_unasked():
    with pytest.raises(CommandError, match=r"lost the topic's configs.*--config retention.ms"):
        check_configs(Source([], None), {"segment.bytes": "2000"})
    check_configs(Source([], None), {"retention.ms": "-1"})
    check_configs(Source([], {}), {})
