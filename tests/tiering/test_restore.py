"""`odradek remote restore` and `verify` on real brokers."""

import pytest

from odradek.client.errors import CommandError
from odradek.log.remote.store.opening import open_store
from odradek.network.protocol.errors import ErrorCode
from odradek.remote_restore.copying import Copier
from odradek.remote_restore.target import Target
from tests.site.test_site import commands_in
from tests.support import wire
from tests.support.cluster import running_cluster
from tests.support.commands import run
from tests.support.paths import ROOT
from tests.support.polling import eventually
from tests.support.tiered_records import (
    EARLIEST,
    LAST_UPLOADED,
    LATEST,
    begin,
    consumed,
    offsets,
    transact,
    wait_uploaded,
)
from tests.support.tiering import TIERED_TOPIC, folder_settings, objects_in
from tests.support.transactions import transactional_producer
from tests.support.uploaded_history import PLACE, History, displace, expire

KEEP = {"retention.ms": "-1", "max.message.bytes": "12345"}


@pytest.fixture(scope="module")
def folder(tmp_path_factory):
    return tmp_path_factory.mktemp("store")


@pytest.fixture(scope="module")
def new(zookeeper, tmp_path_factory, folder):
    place = tmp_path_factory.mktemp("new")
    with running_cluster(["odradek"] * 2, place, f"{zookeeper}/restored", folder_settings(folder)) as cluster:
        yield cluster


@pytest.fixture
def place():
    name = wire.fresh_name()
    return PLACE._replace(topic=name, topic_id=name.encode()[-16:])


@pytest.fixture
def store(folder):
    return open_store(folder.as_uri(), {})


@pytest.fixture
def restore(new, folder):
    return lambda *words: run("remote", "restore", "-b", new.bootstrap, "--store", folder.as_uri(), "--json", *words)


def rows(cluster, topic, read_committed=False):
    return [(offset, value) for _, offset, _, value in consumed(cluster, topic, 1, read_committed)]


def described(cluster, topic):
    (found,) = run("topics", "describe", topic, "-b", cluster.bootstrap, "--json").json
    return found


def produce(cluster, topic):
    """The error and the offset of one record."""
    leader = cluster.brokers[described(cluster, topic)["partitions"][0]["leader"]]
    answer = wire.produce(leader, topic, wire.batch([b"new"]))
    return answer.error_code, answer.base_offset


def exists(cluster, topic):
    return topic in run("topics", "list", "-b", cluster.bootstrap).out.split()


def test_a_topic_outlives_its_cluster(zookeeper, tmp_path, new, folder, restore):
    old_store = tmp_path / "store"
    with running_cluster(["odradek"], tmp_path, f"{zookeeper}/lost", folder_settings(old_store)) as old:
        topic = old.create_topic(partitions=2, configs=TIERED_TOPIC | KEEP)
        transact(old, topic, 2, 6)
        assert run("delete-records", f"{topic}:1:7", "-b", old.bootstrap).code == 0
        begin(unfinished := transactional_producer(old.bootstrap, "unfinished"), topic, 2, "spans the end")
        for partition in (0, 1):
            for _ in range(8):
                assert not wire.produce(
                    old.brokers[0], topic, wire.batch([bytes(4000)]), partition=partition
                ).error_code
        unfinished.commit_transaction(60)
        ends = wait_uploaded(old, topic, 2)
        before = [consumed(old, topic, 2, level) for level in (False, True)]
        latest = offsets(old, topic, 2, LATEST)
        assert run("remote", "verify", "--store", old_store.as_uri()).code == 0
    source = {key: (old_store / key).read_bytes() for key in objects_in(old_store)}

    refused = restore(topic, "--store", old_store.as_uri())
    assert (refused.code, "name it with --to-store" in refused.err, exists(new, topic)) == (2, True, False)
    done = restore(topic, "--store", old_store.as_uri(), "--to-store", folder.as_uri(), "-r", "2")
    assert done.code == 0, done.err
    assert [(each["first_offset"], each["uploaded_end"]) for each in done.json] == list(zip([0, 7], ends, strict=True))
    assert [each["end_offset"] for each in done.json] == offsets(new, topic, 2, LATEST)
    assert all(
        0 < each["not_uploaded"] <= end - each["uploaded_end"] for each, end in zip(done.json, latest, strict=True)
    )
    assert [each["aborted"] for each in done.json] == [1, 1]
    uploaded = [[row for row in found if row[1] < ends[row[0]]] for found in before]
    assert consumed(new, topic, 2, False) == uploaded[0]
    assert consumed(new, topic, 2, True) == [row for row in uploaded[1] if not row[3].startswith(b"spans")]
    assert described(new, topic)["configs"] == TIERED_TOPIC | KEEP
    assert source == {key: (old_store / key).read_bytes() for key in objects_in(old_store)}

    # New producers have the ids of old ones, and the follower must be able to take over.
    eventually(lambda: all(len(each["isr"]) == 2 for each in described(new, topic)["partitions"]), "the followers")
    restored = consumed(new, topic, 2, True)
    transact(new, topic, 2, 6)
    assert all(after > end for after, end in zip(wait_uploaded(new, topic, 2), ends, strict=True))
    new.brokers[0].stop()
    try:
        after = consumed(new, topic, 2, True)
    finally:
        new.brokers[0].start()
        new.wait_ready()
    assert [row for row in after if row[1] < ends[row[0]]] == restored
    assert len(after) == len(restored) + 8 * 5 * 2
    assert run("remote", "verify", topic, "--store", folder.as_uri()).code == 0


@pytest.mark.parametrize(
    ("step", "calls"), [((Copier, "copy_segment"), 2), ((Target, "start"), 0), ((Target, "_wait"), None)], ids=str
)
def test_an_interrupted_restore_takes_no_records_and_can_be_run_again(
    new, store, place, restore, monkeypatch, step, calls
):
    history, original, seen = History().grow(4, 30, epoch=6), getattr(*step), []
    history.upload(store, place, configs=KEEP)

    def interrupted(self, *arguments):
        seen.append(arguments)
        if "adopted" in arguments[1] if calls is None else len(seen) > calls:
            raise CommandError("interrupted")
        return original(self, *arguments)

    with monkeypatch.context() as patch:
        patch.setattr(*step, interrupted)
        assert "interrupted" in restore(place.topic).err
    adopting = ErrorCode.NOT_LEADER_OR_FOLLOWER  # while the leader takes over the store's records
    answer = eventually(lambda: (found := produce(new, place.topic))[0] != adopting and found)
    assert answer[0] == ErrorCode.MESSAGE_TOO_LARGE
    first, second = restore(place.topic), restore(place.topic)
    assert (first.code, second.code, first.out) == (0, 0, second.out), first.err + second.err
    assert rows(new, place.topic, True) == history.rows(0, history.end, True)
    end = history.end + len(history.open_from)
    assert eventually(lambda: not (found := produce(new, place.topic))[0] and found) == (0, end)
    assert "holds records" in restore(place.topic).err
    assert produce(new, place.topic) == (0, end + 1)


def test_an_unsuitable_target_is_refused_and_left_alone(new, store, place, restore):
    History().grow(0, 10).upload(store, place, configs=KEEP)
    used = new.create_topic()
    produce(new, used)
    wide, tiered = new.create_topic(partitions=2), new.create_topic(configs=TIERED_TOPIC)
    for name, text in ((used, "holds records"), (wide, "2 partition(s)"), (tiered, "is tiered already")):
        before, done = described(new, name)["configs"], restore(place.topic, "--as", name)
        assert (done.code, text in done.err, described(new, name)["configs"]) == (1, True, before), done.err
    for words in (["-c", "cleanup.policy=compact"], ["-r", "3"], ["-c", "remote.storage.enable=false"]):
        assert restore(place.topic, *words).code != 0
    assert restore(place.topic, "--dry-run").json[0]["uploaded_end"] > 0
    assert not exists(new, place.topic)


def test_old_records_do_not_expire_by_surprise(new, store, place, restore):
    history = History().grow(0, 20)
    history.upload(store, place)
    assert restore(place.topic, "--dry-run").code == 0, "the default retention counts from the restore"
    new.create_topic(place.topic, configs={"segment.bytes": "20000", "retention.ms": "604800000"})
    assert "with retention.ms=604800000, the oldest records" in restore(place.topic).err
    assert restore(place.topic, "--config", "retention.ms=-1").code == 0
    assert rows(new, place.topic) == history.rows(0, history.end)
    expected = {"segment.bytes": "20000", "retention.ms": "-1", "remote.storage.enable": "true"}
    eventually(lambda: described(new, place.topic)["configs"] == expected, "the configs")


def test_empty_partitions_keep_their_offsets(new, store, place, restore):
    history = History().grow(0, 10)
    history.upload(store, place, partition_count=2)
    expire(store, place, history.end)
    refused = restore(place.topic)
    assert (refused.code, "1.json does not exist" in refused.err, exists(new, place.topic)) == (1, True, False)
    for _ in range(2):
        done = restore(place.topic, "--allow-gaps")
        assert [each["gaps"] for each in done.json] == [[], [{"first_offset": 0, "last_offset": None}]]
        assert [each["not_uploaded"] for each in done.json] == [0, None], done.err
    assert offsets(new, place.topic, 2, EARLIEST) == offsets(new, place.topic, 2, LATEST) == [history.end, 0]


def test_the_rest_of_a_damaged_store_is_restored_only_on_request(new, store, folder, place, restore):
    history = History().grow(5, 40)
    for producer in list(history.open_from):
        history.end_transaction(producer, commit=True)
    segments = history.upload(store, place, configs=KEEP).segments
    for lost in (segments[3], segments[-1]):
        store.delete(list(store.keys(place.key(lost.name))))
    part = folder / place.key(segments[1].name, "00000.log")
    part.write_bytes(part.read_bytes()[:30] + b"damage" + part.read_bytes()[36:])
    assert "--allow-gaps" in restore(place.topic).err
    planned = restore(place.topic, "--allow-gaps", "--dry-run")
    assert not exists(new, place.topic)
    done, again = (restore(place.topic, "--allow-gaps") for _ in range(2))
    assert (done.code, done.out, again.code, again.out) == (0, planned.out, 0, planned.out), done.err + again.err
    gaps = [range(each["first_offset"], each["last_offset"] + 1) for each in done.json[0]["gaps"]]
    assert gaps == [range(*history.batches[7][:2]), *(range(*each[1:3]) for each in (segments[3], segments[-1]))]
    left = [row for row in history.rows(0, history.end) if not any(row[0] in gap for gap in gaps)]
    assert rows(new, place.topic) == left
    assert set() < set(rows(new, place.topic, True)) <= set(history.rows(0, history.end, True))
    assert restore(place.topic).code == 1
    assert eventually(lambda: not (found := produce(new, place.topic))[0] and found) == (0, history.end)


def test_displaced_records_become_a_topic_of_their_own(new, store, place, restore):
    history = History().grow(2, 28)
    manifest = history.upload(store, place, configs=KEEP)
    start = manifest.segments[2].base_offset
    displace(store, place, 1, manifest.starting_at(start))
    done = restore(place.topic, "--displaced", "--as", name := wire.fresh_name())
    assert done.code == 0, done.err
    assert rows(new, name, True) == history.rows(start, history.end, True)
    displace(store, place, 1, manifest.ending_by(manifest.segments[0].end_offset))
    done = restore(place.topic, "--displaced", "--as", name := wire.fresh_name())
    assert (done.code, f"--displaced-by 1 --displaced-from {start} " in done.err) == (1, True), done.err
    done = restore(place.topic, "--displaced-from", str(start), "--as", name)
    assert done.code == 0, done.err
    assert rows(new, name, True) == history.rows(start, history.end, True)


def test_the_commands_of_the_manual_after_an_unclean_election(make_cluster, tmp_path):
    folder = tmp_path / "store"
    settings = folder_settings(folder) | {"unclean.leader.election.enable": "true", "min.insync.replicas": "1"}
    old = make_cluster(["odradek"] * 2, settings=settings)
    old.create_topic("orders", replication_factor=2, configs=TIERED_TOPIC)
    first, second = sorted(
        old.brokers, key=lambda each: each.broker_id != described(old, "orders")["partitions"][0]["leader"]
    )
    values = [bytes([number]) * 10_000 for number in range(5)]
    for number, value in enumerate(values):
        if number == 1:
            second.stop()
        assert not wire.produce(first, "orders", wire.batch([value])).error_code
    assert wait_uploaded(old, "orders", 1) == [4]
    first.stop()
    second.start()
    eventually(lambda: any("/displaced-" in key for key in objects_in(folder)), "the cut")
    eventually(lambda: offsets(old, "orders", 1, LAST_UPLOADED) == [0], "the new manifest", ignoring=(KeyError,))
    verify, dry_run, restore, displaced = (
        line.replace("file:///srv/tiered", folder.as_uri()).replace("factor 3", "factor 1").split()[1:]
        for line in commands_in(ROOT / "docs" / "operations" / "tiered-storage.md")
        if line.startswith("odradek remote ") and "file:///srv/tiered" in line
    )
    assert run(*verify).code == 0
    assert "is the source itself" in run(*restore, "-b", second.address).err
    done = run(*displaced, "-r", "1", "-b", second.address)
    assert done.code == 0, done.err
    assert rows(old, "orders-displaced") == list(enumerate(values))[1:4]
    new = make_cluster(["odradek"], settings=settings)
    for words in (dry_run, restore):
        done = run(*words, "-b", new.bootstrap)
        assert done.code == 0, done.err
    assert rows(new, "orders") == [(0, values[0])]
