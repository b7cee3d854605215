"""Fetches below the local log start offset."""

import random
from dataclasses import replace

import pytest

from odradek.broker.replication.results import ClientMetadata
from odradek.broker.requests.fetch.subscriptions import MAX_DOWNLOADS
from odradek.broker.tiering.reads.chunk_cache import CachedChunk
from odradek.broker.tiering.settings import Quota
from odradek.log.partition.leader_epoch import EpochEntry
from odradek.log.partition.producer_replay import producer_snapshot_at
from odradek.log.records.append_types import AppendOrigin
from odradek.log.records.record import ControlType, EndTxnMarker, build_end_txn_marker
from odradek.log.remote.batches import NO_PRODUCERS, batches_in, below
from odradek.log.remote.leader.retention import delete_uploaded_segments
from odradek.log.remote.manifest import Manifest
from odradek.log.remote.upload import Upload
from odradek.log.segments.txn_index import ENTRY
from odradek.network.protocol.errors import ErrorCode as E
from tests import sized
from tests.support.batches import down_convert, iter_batches
from tests.unit.broker.tiering.reading import BATCH, CHUNK, TIME, TieredBroker, offsets_of, small_chunks, tiered
from tests.unit.log.harness import batch

__all__ = ["small_chunks", "tiered"]

POOL = {"group": "org.apache.kafka.storage.internals.log", "kind": "RemoteStorageThreadPool"}
CACHE = {"group": "kafka.log.remote", "kind": "RemoteLogManager"}


def with_remote_partitions(directory, count, batches=5, **settings):
    broker = TieredBroker(directory, count, **settings)
    for number in range(count):
        broker.fill(batches, number)
        broker.upload(number)
    return broker


@pytest.mark.parametrize("each_bytes", [1, BATCH, 450, CHUNK, 2500, 1 << 20])
def test_every_batch_is_read_once_from_any_offset(tiered, each_bytes):
    for offset in (0, 3, 19, 20, 39, 40):
        assert tiered.consume(offset, each_bytes=each_bytes) == list(range(offset, 45))
    assert tiered.metric("RemoteFetchBytesPerSec") == 40 * BATCH + tiered.index_bytes


def test_a_fetch_waits_for_its_download_and_reports_the_offsets_of_the_log(tiered):
    results = tiered.start_fetch(7)
    assert not results
    assert not tiered.store.requests
    tiered.download()
    (result,) = results
    assert offsets_of(result)[:3] == [7, 8, 9]
    assert (result.log_start_offset, result.high_watermark, result.last_stable_offset) == (0, 45, 45)


def test_a_response_spans_chunks_and_segments_without_a_copy(tiered):
    tiered.consume()
    (result,) = tiered.start_fetch(12, each_bytes=3000)
    assert offsets_of(result) == list(range(12, 25))  # it ends with a chunk
    stored = [id(data) for data in tiered.store.objects.values()]
    assert [id(view.obj) in stored for view in result.records.buffers] == [True] * 3


def test_a_sequential_reader_does_not_wait_and_a_single_fetch_downloads_little(tiered):
    tiered.read(0, each_bytes=CHUNK)
    assert tiered.downloads() == 2
    for offset in range(5, 40, 5):
        (result,) = tiered.start_fetch(offset, each_bytes=CHUNK)
        assert offsets_of(result) == list(range(offset, offset + 5))
        tiered.download()
    assert tiered.downloads() == 4  # the two, the rest of the first segment, and the second


def test_a_follower_is_told_that_the_offset_has_moved(tiered):
    (result,) = tiered.start_fetch(39, replica_id=2, wait_ms=500)
    assert (result.error, result.log_start_offset, result.high_watermark) == (E.OFFSET_MOVED_TO_TIERED_STORAGE, 0, 45)
    assert offsets_of(tiered.start_fetch(40, replica_id=2)[0])[0] == 40
    assert not tiered.jobs


def test_a_consumer_reads_remote_records_from_a_follower(tiered):
    tiered.elect(2, leader=2)
    assert tiered.read(0).error is E.NOT_LEADER_OR_FOLLOWER
    assert tiered.consume(client=ClientMetadata("", "", "", "", "")) == list(range(45))


def test_only_offsets_below_the_log_start_are_out_of_range(tiered):
    waiting = tiered.start_fetch(3)
    tiered.log().offsets.maybe_increment_log_start_offset(8, "test")
    tiered.download()
    assert waiting[0].error is tiered.read(7).error is E.OFFSET_OUT_OF_RANGE
    assert tiered.consume(8) == list(range(8, 45))
    tiered.manager.remote_tier = None
    assert tiered.read(8).error is E.KAFKA_STORAGE_ERROR


def test_byte_limits_hold_across_remote_and_local_partitions(tmp_path):
    broker = with_remote_partitions(tmp_path, 3)
    broker.fill(5, 1)
    broker.read({0: 0, 2: 0}, each_bytes=CHUNK)

    def sizes(**options):
        return [result.size for result in broker.start_fetch({0: 0, 1: 5, 2: 0}, **options)]

    assert sizes() == [1000, 1000, 1000]
    assert sizes(max_bytes=2400) == [1000, 1000, 400]
    assert sizes(max_bytes=2100) == [1000, 1000, 0]
    assert sizes(max_bytes=1) == sizes(max_bytes=0) == sizes(each_bytes=199) == [BATCH, 0, 0]
    assert sizes(each_bytes=50, version=2) == [50, 50, 50]


def test_local_records_do_not_wait_for_the_store(tmp_path):
    broker = with_remote_partitions(tmp_path, 2)
    waiting = broker.start_fetch({0: 0, 1: 5}, wait_ms=500)
    broker.fill(1, 1)
    broker.delayed.check_all(broker.log(1).topic_partition)
    for results in (waiting, broker.start_fetch({0: 0, 1: 5}, wait_ms=500)):
        assert [(result.error, offsets_of(result)) for result in results] == [(0, []), (0, [5])]
    too_few = broker.start_fetch({0: 0, 1: 5}, wait_ms=100, min_bytes=5000)
    broker.pass_time(150)
    assert offsets_of(too_few[1]) == [5]
    assert not broker.store.requests


def test_a_download_that_outlasts_its_fetches_is_not_repeated(tiered):
    for _ in range(3):
        results = tiered.start_fetch(0, wait_ms=30_000)
        tiered.pass_time(450)
        assert not results
        tiered.pass_time(50)
        assert (results[0].error, results[0].size, results[0].high_watermark) == (0, 0, 45)
    assert len(tiered.jobs) == 1
    tiered.download()
    tiered.start_fetch(0)
    tiered.pass_time(500)
    tiered.download()
    assert offsets_of(tiered.start_fetch(0)[0])[0] == 0


@pytest.mark.parametrize("max_bytes", [CHUNK, 1 << 20])
def test_many_partitions_take_turns_within_a_small_cache(tmp_path, max_bytes):
    count, capacity = 2 * MAX_DOWNLOADS + 1, 4 * CHUNK
    broker = with_remote_partitions(tmp_path, count, 10, fetch_cache_bytes=capacity)
    positions, first_served = dict.fromkeys(range(count), 0), {}
    for turn in range(4 * count):
        results = broker.read(positions, max_bytes=max_bytes, each_bytes=CHUNK)
        for number, result in zip(list(positions), results, strict=True):
            assert not result.error
            if result.size:
                assert offsets_of(result)[0] == positions.pop(number)
                positions[number] = offsets_of(result)[-1] + 1  # it moves to the end, as in a session
                first_served.setdefault(number, turn)
            result.release()
        assert broker.metric("RemoteFetchCacheBytes", **CACHE) <= capacity
    assert set(positions.values()) == {10}
    assert max(first_served.values()) < 2 * count
    assert broker.downloads() == 2 * count


def test_a_full_queue_is_a_retriable_error_after_the_wait(tmp_path):
    broker = with_remote_partitions(tmp_path, 3, reader_threads=1, reader_max_pending_tasks=1)
    results = broker.start_fetch({0: 0, 1: 0, 2: 0}, each_bytes=CHUNK)
    assert not results
    assert broker.metric("RemoteLogReaderTaskQueueSize", **POOL) == 1
    assert broker.metric("RemoteLogReaderAvgIdlePercent", **POOL) == 0
    broker.pass_time(500)
    assert [result.error for result in results] == [0, 0, E.REPLICA_NOT_AVAILABLE]
    broker.download()
    broker.pass_time(500)
    assert offsets_of(broker.read({2: 0})[0]) == [0, 1, 2, 3, 4]


def test_an_outage_is_a_retriable_error_after_the_wait(tiered):
    tiered.store.is_down = True
    results = tiered.start_fetch(0)
    tiered.download()
    assert not results
    tiered.pass_time(500)
    assert results[0].error is E.KAFKA_STORAGE_ERROR
    assert len(tiered.store.requests) == tiered.metric("RemoteFetchErrorsPerSec", topic="t") == 1
    assert tiered.consume(40) == list(range(40, 45))
    tiered.store.is_down = False
    tiered.pass_time(500)
    assert tiered.consume() == list(range(45))


@pytest.mark.parametrize("file", ["00000.log", "index"])
@pytest.mark.parametrize("fault", ["flipped", "cut", "missing"])
def test_a_damaged_object_is_an_error_and_never_a_gap(tiered, file, fault):
    key = tiered.key(tiered.remote.manifest.segments[1], file)
    good = tiered.store.objects.pop(key)
    if fault != "missing":
        tiered.store.objects[key] = good[:10] if fault == "cut" else bytes([good[0] ^ 1]) + good[1:]
    offset = 0
    while not (result := tiered.read(offset)).error:
        assert offsets_of(result)[0] == offset
        offset = offsets_of(result)[-1] + 1
    assert (offset, result.error, result.size) == (20, E.CORRUPT_MESSAGE, 0)
    tiered.store.objects[key] = good
    tiered.pass_time(500)
    assert tiered.consume(20) == list(range(20, 45))


def test_damage_that_is_read_ahead_does_not_fail_the_chunks_before_it(tiered):
    tiered.store.damage(tiered.key(tiered.remote.manifest.segments[1]))
    for offset in range(0, 35, 5):
        assert offsets_of(tiered.read(offset, each_bytes=CHUNK)) == list(range(offset, offset + 5))
    assert tiered.read(35).error is E.CORRUPT_MESSAGE


def test_blocks_that_are_read_ahead_stay_within_the_cache(tmp_path):
    broker = with_remote_partitions(tmp_path, 1, 500, fetch_cache_bytes=32 * CHUNK)
    for offset in range(0, 500, 5):
        assert offsets_of(broker.read(offset, each_bytes=CHUNK))[0] == offset
        assert broker.metric("RemoteFetchCacheBytes", **CACHE) <= 32 * CHUNK
    assert (broker.metric("RemoteFetchBytesPerSec"), broker.downloads()) == (500 * BATCH + broker.index_bytes, 27)


@pytest.mark.parametrize("known", ["nothing", "older", "other history"])
def test_a_manifest_that_lacks_the_offset_is_read_again(tiered, known):
    manifest = tiered.remote.manifest
    stale = {
        "nothing": None,
        "older": manifest.ending_by(20),
        "other history": replace(manifest, epochs=(EpochEntry(1, 0), EpochEntry(7, 20))),
    }[known]
    tiered.remote.manifest = stale and replace(stale, revision=1)
    assert offsets_of(tiered.read(25))[0] == 25
    assert tiered.store.requests[0] == ("get", tiered.remote.place.manifest_key)


@pytest.mark.parametrize("stored", ["nothing", "older", "later start", "other history"])
def test_offsets_that_the_store_lacks_are_a_retriable_error(tiered, stored):
    manifest = tiered.remote.manifest
    if stored == "nothing":
        del tiered.store.objects[tiered.remote.place.manifest_key]
        tiered.remote.manifest = None
    elif stored == "other history":
        tiered.commit(replace(manifest, epochs=(EpochEntry(1, 0), EpochEntry(7, 20))))
    else:
        tiered.commit(manifest.ending_by(20) if stored == "older" else manifest.starting_at(30))
    assert tiered.read(25).error is E.REPLICA_NOT_AVAILABLE
    assert tiered.downloads() == 0


def test_a_segment_that_retention_removed_is_not_damage(tiered):
    manifest = tiered.remote.manifest
    tiered.commit(manifest.starting_at(20), is_known=False)
    del tiered.store.objects[tiered.key(manifest.segments[0])]
    assert tiered.read(0).error is E.REPLICA_NOT_AVAILABLE
    tiered.log().offsets.maybe_increment_log_start_offset(20, "the leader's")
    assert tiered.read(0).error is E.OFFSET_OUT_OF_RANGE


@pytest.mark.parametrize(("lost", "left"), [(0, range(20, 45)), (1, [*range(20), *range(40, 45)])])
def test_offsets_lost_in_an_unclean_election_are_skipped(tiered, lost, left):
    segments = list(tiered.remote.manifest.segments)
    upload = Upload(tiered.store, tiered.remote.place, segments[lost].base_offset, 1, tiered.chance)
    segments[lost] = upload.finish(segments[lost].end_offset, (), NO_PRODUCERS, TIME)
    tiered.commit(replace(tiered.remote.manifest, segments=tuple(segments)))
    assert tiered.consume() == list(left)


def test_over_the_quota_a_partition_is_empty_without_an_error(tiered):
    tiered.set(fetch_quota=Quota(500, 11, 1))
    assert offsets_of(tiered.read(0)) == [0, 1, 2, 3, 4]
    result = tiered.read(5)
    assert (result.error, result.size, tiered.downloads()) == (0, 0, 1)
    assert tiered.metric("remote-fetch-throttle-time-max", kind="RemoteLogManager") > 0
    assert tiered.consume(40) == list(range(40, 45))
    tiered.pass_time(11_000)
    assert offsets_of(tiered.read(5))[0] == 5
    tiered.set(fetch_quota=Quota(1 << 30, 11, 1))
    assert tiered.consume(10) == list(range(10, 45))


def test_downloads_are_counted_until_the_topic_goes(tiered):
    tiered.consume()
    for tags in ({}, {"topic": "t"}):
        counts = [tiered.metric(f"RemoteFetch{name}PerSec", **tags) for name in ("Requests", "Bytes")]
        assert counts == [tiered.downloads(), 40 * BATCH + tiered.index_bytes]
    tiered.delete()
    assert not [name for name, _ in tiered.metrics.items() if "Remote" in str(name) and "topic=" in str(name)]


def test_unsent_responses_hold_a_bounded_part_of_the_cache(tmp_path):
    broker = with_remote_partitions(tmp_path, 1, 200, fetch_cache_bytes=4 * CHUNK)
    stored = broker.store.objects[broker.key(broker.remote.manifest.segments[0])]

    def refers(result):
        return result.records.buffers[0].obj is stored

    unsent = [broker.read(offset, each_bytes=CHUNK) for offset in range(0, 200, 5)]
    assert [offsets_of(result)[0] for result in unsent] == list(range(0, 200, 5))
    assert 4 <= sum(map(refers, unsent)) <= 6
    for result in unsent:
        result.release()
    assert refers(broker.read(0))


def test_a_chunk_larger_than_the_cache_is_served(tmp_path):
    broker = with_remote_partitions(tmp_path, 1, 20, fetch_cache_bytes=10)
    assert broker.consume() == list(range(20))


@pytest.mark.parametrize("seed", sized.seeds(6))
def test_aborted_transactions_are_those_of_both_tiers(tmp_path, seed):
    chance, broker = random.Random(seed), TieredBroker(tmp_path)
    sequences, firsts, aborted = dict.fromkeys(range(4), 0), {}, []

    def end(producer):
        kind, offset = chance.choice([ControlType.ABORT, ControlType.COMMIT]), broker.log().log_end_offset
        marker = build_end_txn_marker(producer, 0, EndTxnMarker(kind, 0), TIME)
        broker.write(marker, origin=AppendOrigin.COORDINATOR)
        first = firsts.pop(producer)
        if kind is ControlType.ABORT:
            aborted.append((producer, first, offset))

    broker.log().producers.config = replace(broker.log().producers.config, transaction_verification_enable=False)
    for step in range(120):
        producer = chance.randrange(4)
        if producer in firsts and chance.random() < (0.4 if producer else 0.02):
            end(producer)
        else:
            firsts.setdefault(producer, broker.log().log_end_offset)
            options = {"producer_id": producer, "producer_epoch": 0, "base_sequence": sequences[producer]}
            broker.write(batch(b"v" * 100, transactional=True, **options))
            sequences[producer] += 1
        if step % 20 == 19:
            broker.upload(deletes=step < 100)
    stable = min(firsts.values(), default=120)
    assert broker.log().last_stable_offset == stable
    assert not broker.read(stable, committed=True).size
    assert max(offsets_of(broker.read(max(stable - 1, 0), committed=True)), default=-1) == stable - 1
    for producer in list(firsts):
        end(producer)
    for offset in range(100):
        result = broker.read(offset, committed=True, each_bytes=chance.choice([1, CHUNK, 5 * CHUNK]))
        if not result.size:  # the chunks that arrived meanwhile need a further index
            result = broker.read(offset, committed=True)
        found = [txn[:3] for txn in result.aborted_transactions]
        assert len(found) == len(set(found))
        last = offsets_of(result)[-1]
        assert {txn for txn in found if txn[1] <= last} == {
            txn for txn in aborted if txn[1] <= last and txn[2] >= offset
        }


def test_a_stored_last_stable_offset_beyond_the_marker_hides_no_abort_where_the_tiers_overlap(tmp_path):
    """Another leader's segment ends inside a local one, whose index a follower of Kafka wrote."""
    broker = TieredBroker(tmp_path)
    log = broker.log()
    broker.fill(1)
    log.roll()
    log.producers.config = replace(log.producers.config, transaction_verification_enable=False)
    for producers in ([1], [2, 3]):
        for producer in producers:
            broker.write(batch(b"v", transactional=True, producer_id=producer, producer_epoch=0, base_sequence=0))
        for producer in producers:
            marker = build_end_txn_marker(producer, 0, EndTxnMarker(ControlType.ABORT, 0), TIME)
            broker.write(marker, origin=AppendOrigin.COORDINATOR)
    index = log.active_segment.txn_index
    with open(index.path, "r+b") as file:
        file.write(ENTRY.pack(0, *index.entries()[0]._replace(last_stable_offset=4)))
    index.reopen()
    upload = Upload(broker.store, broker.remote.place, 0, 1, broker.chance)
    upload.add(below(b"".join(each.records.range(0, each.size).read() for each in log.segments), 4))
    segment = upload.finish(4, index.entries(), producer_snapshot_at(log, 4), TIME)
    broker.commit(Manifest().with_segment(segment, log.leader_epoch_cache.entries))
    assert delete_uploaded_segments(log, lambda: 4) == 1
    remote, local = (broker.read(offset, committed=True) for offset in (0, 1))
    assert (offsets_of(remote), remote.aborted_transactions) == ([0], [])
    assert [txn[:3] for txn in local.aborted_transactions] == [(1, 1, 2), (2, 3, 5), (3, 4, 6)]


def test_read_committed_without_aborts_needs_no_later_index(tmp_path):
    broker = TieredBroker(tmp_path)
    for _ in range(5):
        broker.fill(20)
        broker.upload()
    assert broker.read(0, committed=True, each_bytes=CHUNK).aborted_transactions == []
    assert sum(key.endswith("index") for _, key in broker.store.requests) == 1


@pytest.mark.parametrize("magic", [0, 1, 2])
def test_a_chunk_finds_any_batch_in_any_order(magic):
    chance, offset, data = random.Random(magic), 0, b""
    for _ in range(300):
        offset += chance.randrange(3)
        count = chance.randint(1, 4)
        made = batch(*[b""] * count, key=None)
        made[:8] = offset.to_bytes(8, "big")
        data += made if magic == 2 else down_convert(iter_batches(made), magic)
        offset += count
    places = [(each.last_offset, (position, each.size_in_bytes)) for position, each in batches_in(data)]
    chunk = CachedChunk(memoryview(data), None)
    for wanted in chance.sample(range(offset), offset):
        assert chunk.batch_at(wanted) == next(place for last, place in places if last >= wanted)


def test_an_abort_marker_is_found_if_local_retention_deletes_it_during_the_read(tmp_path, monkeypatch):
    broker = TieredBroker(tmp_path)
    log = broker.log()
    log.producers.config = replace(log.producers.config, transaction_verification_enable=False)
    broker.write(batch(b"v", transactional=True, producer_id=5, producer_epoch=0, base_sequence=0))
    broker.upload()
    broker.write(build_end_txn_marker(5, 0, EndTxnMarker(ControlType.ABORT, 0), TIME), origin=AppendOrigin.COORDINATOR)
    broker.upload(deletes=False)
    assert broker.read(0, committed=True).size  # the next read needs no download

    def deleted_first(*_):
        assert delete_uploaded_segments(log, lambda: 2) == 1
        return []

    monkeypatch.setattr(type(log.local), "collect_aborted", deleted_first)
    assert [txn[:3] for txn in broker.read(0, committed=True).aborted_transactions] == [(5, 0, 1)]
