"""Manifests, pages and indexes: what is read is what was written, or an error."""

import random

import pytest

from odradek.cli.remote.verification import clusters_in
from odradek.log.partition.offset_lookup import fetch_offset_by_timestamp
from odradek.log.remote.manifest import Manifest
from odradek.log.remote.manifest_format import load, save
from odradek.log.remote.reader import Reader
from odradek.log.remote.store.interface import Damaged, StoreError
from odradek.log.remote.store.layout import Place, clusters, places
from tests import sized
from tests.support.memory_store import MemoryStore
from tests.unit.log.harness import append
from tests.unit.log.partition.test_tiered_log import abort, in_transaction


def read_everything(leader):
    reader = Reader(leader.store)
    return leader.remote_values(), [reader.snapshot(leader.place, each) for each in leader.stored.segments]


def test_any_damaged_or_missing_object_is_an_error(replica):
    a = replica().lead(0).write(7, 1, 1, 1, 2).upload()
    good = dict(a.store.objects)
    assert a.stored.pages
    for key, data in good.items():
        if key == a.place.intent_key:
            continue  # no read needs it
        flipped = [data[:at] + bytes([data[at] ^ 1]) + data[at + 1 :] for at in range(0, len(data), 7)]
        for damaged in (*flipped, data[:-1], b""):
            a.store.objects = {**good, key: damaged}
            with pytest.raises(Damaged):
                read_everything(a)
        if key != a.place.manifest_key:
            del a.store.objects[key]
            with pytest.raises(StoreError):
                read_everything(a)


def test_a_later_format_and_another_partitions_manifest_are_refused(replica):
    a = replica().lead(0).upload()
    data, other = a.store.objects[a.place.manifest_key], a.place._replace(partition=1)
    a.store.objects = {a.place.manifest_key: data.replace(b'"format":1', b'"format":2'), other.manifest_key: data}
    with pytest.raises(Damaged, match="has format 2"):
        load(a.store, a.place)
    with pytest.raises(Damaged, match="another partition"):
        load(a.store, other)


def test_the_manifest_stays_small_and_a_page_is_read_once(replica):
    a, b = replica().lead(0), replica()
    for count in range(1, 41):
        a.log.offsets.maybe_increment_log_start_offset(count // 3, "test")
        a.write(1).upload()
        assert a.store.objects[a.place.manifest_key].count(b'["000') <= 3
        before = len(a.store.requests)
        assert b.remote.refresh() == a.remote.manifest
        assert len(a.store.requests) - before <= 2
    assert a.bounds() == [(offset, offset + 1) for offset in range(13, 40)]


@pytest.mark.parametrize("cluster_id", ["Ab-_9", "a/b c=41%~é"])
def test_any_cluster_id_is_found_again(cluster_id):
    store, place = MemoryStore(), Place(cluster_id, "a.b", b"\xff" * 16, 10)
    save(store, place, Manifest(), None, random.Random(0))
    assert (clusters(store), places(store, cluster_id), places(store, cluster_id, "a")) == ([cluster_id], [place], [])
    store.put(place.key("name", "index"), b"")
    assert clusters_in(store) == [cluster_id]
    store.delete([place.manifest_key])
    assert clusters_in(store) == [cluster_id]


@pytest.mark.parametrize("seed", sized.seeds(5))
def test_searches_equal_those_of_the_local_log(replica, seed):
    rng, a, now = random.Random(seed), replica().lead(0), 1_700_000_000_000
    for _ in range(120):
        draw, producer = rng.random(), rng.randrange(3)
        if draw < 0.5:
            append(a.log, *[b"v"] * rng.randint(1, 3), timestamp=now + rng.randrange(1, 60))
        elif draw < 0.8:
            in_transaction(a.log, producer)
        else:
            abort(a.log, producer)
    for producer in range(3):
        abort(a.log, producer)
    a.roll()
    manifest, reader, end = a.upload().stored, Reader(a.store, 2_000), a.log.log_end_offset
    for timestamp in range(now, now + 62):
        found = reader.find_by_timestamp(a.place, manifest, timestamp, 0, end)
        assert found == fetch_offset_by_timestamp(a.log, timestamp)
    aborted = [txn for segment in a.log.segments for txn in segment.txn_index]
    for _ in range(200):
        start, stop = sorted(rng.sample(range(end + 1), 2))
        expected = [txn for txn in aborted if txn.last_offset >= start and txn.first_offset < stop]
        assert reader.aborted(a.place, manifest, start, stop) == expected


def test_read_committed_without_aborts_downloads_no_index(replica):
    a = replica().lead(0).write(2, 2, 2).upload()
    manifest, a.store.is_down = a.stored, True
    assert Reader(a.store).aborted(a.place, manifest, 0, 6) == []
