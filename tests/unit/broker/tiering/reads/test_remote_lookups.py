"""ListOffsets, share partitions and dead letters below the local log start offset."""

from functools import partial

import pytest

from odradek.broker.config.keys.share_group import OffsetReset
from odradek.broker.replication.leader import partition_reads
from odradek.broker.replication.replica.remote_tier import StoreNeededError
from odradek.broker.share_partitions.dead_letters.records import Originals
from odradek.broker.share_partitions.log_source import LogSource
from odradek.broker.tiering.reads.tier import LANES
from odradek.broker.tiering.settings import Quota
from odradek.log.partition.local.fetch_data import FetchIsolation
from odradek.log.remote.batches import batches_in
from odradek.log.remote.leader.retention import apply_local_retention
from odradek.network.protocol.errors import ApiError
from odradek.network.protocol.errors import ErrorCode as E
from odradek.timer.news import News
from tests.unit.broker.harness import TP
from tests.unit.broker.tiering.reading import CHUNK, TIME, TieredBroker, small_chunks, tiered
from tests.unit.log.harness import batch

__all__ = ["small_chunks", "tiered"]


def find(broker, timestamp, may_block=True):
    return partition_reads.offset_for_timestamp(
        broker.partition, timestamp, FetchIsolation.HIGH_WATERMARK, -1, -1, may_block
    )


def code_of(action):
    with pytest.raises(ApiError) as raised:
        action()
    return raised.value.code


def test_the_ends_of_both_tiers_need_no_request(tmp_path):
    broker = TieredBroker(tmp_path)
    assert [find(broker, each, False).offset for each in (-5, -6)] == [-1, -1]
    broker.fill(10)
    broker.upload()
    broker.elect(3)
    broker.fill(10)
    broker.upload(deletes=False)
    found = {each: find(broker, each, False)[1:] for each in (-1, -2, -4, -5, -6)}
    assert found == {-1: (20, 3), -2: (0, 1), -4: (10, 3), -5: (19, 3), -6: (20, 3)}
    broker.log().offsets.maybe_increment_log_start_offset(20, "test")
    broker.commit(broker.remote.manifest.starting_at(20))
    assert [find(broker, each, False).offset for each in (-2, -4, -5, -6)] == [20, 20, -1, 20]
    assert not broker.downloads()


def test_a_search_by_time_covers_both_tiers(tiered):
    for offset in range(45):
        assert find(tiered, TIME + 10 * offset - 5) == (TIME + 10 * offset, offset, 1)
    assert find(tiered, TIME + 441) is None
    tiered.log().offsets.maybe_increment_log_start_offset(23, "test")
    assert find(tiered, 0).offset == 23


def test_only_a_search_that_ends_in_the_store_has_to_block(tiered):
    assert find(tiered, TIME + 391, False).offset == 40
    assert find(tiered, -3, False).offset == 44
    with pytest.raises(StoreNeededError):
        find(tiered, TIME + 390, False)
    tiered.remote.manifest = None
    with pytest.raises(StoreNeededError):
        find(tiered, TIME + 391, False)
    assert not tiered.store.requests
    assert find(tiered, TIME + 390).offset == 39


def test_the_largest_timestamp_may_be_remote(tmp_path):
    broker = TieredBroker(tmp_path)
    for times in ([9, 1], [2, 7], [7, 3]):
        for each in times:
            broker.write(batch(b"v", timestamp=TIME + each))
        broker.upload(deletes=times != [7, 3])
    assert find(broker, -3) == (TIME + 9, 0, 1)
    broker.log().offsets.maybe_increment_log_start_offset(1, "test")
    assert find(broker, -3) == (TIME + 7, 3, 1)


def test_version_0_lists_the_remote_segments(tiered):
    legacy = partial(partition_reads.legacy_offsets, tiered.partition, is_consumer=True)
    tiered.log().offsets.maybe_increment_log_start_offset(4, "test")
    assert legacy(-1, 10) == [45, 40, 20, 4]
    tiered.clock.wall_ms = lambda: TIME + 1000
    assert legacy(TIME + 200, 10) == [4]
    tiered.remote.manifest = None
    assert (legacy(-2, 10), legacy(-1, 1)) == ([4], [45])
    assert legacy(-1, 3, may_block=True) == [45, 40, 20]


def test_a_search_never_passes_over_what_it_cannot_read(tiered):
    first = tiered.remote.manifest.segments[0]
    tiered.store.is_down = True
    assert code_of(lambda: find(tiered, 0)) is E.KAFKA_STORAGE_ERROR
    tiered.store.is_down = False
    tiered.store.damage(tiered.key(first), 0)
    assert code_of(lambda: find(tiered, 0)) is E.CORRUPT_MESSAGE
    del tiered.store.objects[tiered.key(first)]
    assert code_of(lambda: find(tiered, 0)) is E.CORRUPT_MESSAGE
    tiered.commit(tiered.remote.manifest.starting_at(20), is_known=False)
    assert code_of(lambda: find(tiered, 0)) is E.REPLICA_NOT_AVAILABLE
    tiered.log().offsets.maybe_increment_log_start_offset(20, "the leader's")
    assert find(tiered, 0).offset == 20


def test_a_search_continues_when_retention_overtakes_it(tiered):
    manifest = tiered.remote.manifest

    def expire(operation, key):
        tiered.store.before = lambda operation, key: None
        tiered.log().offsets.maybe_increment_log_start_offset(20, "retention")
        tiered.commit(manifest.starting_at(20))
        del tiered.store.objects[key]

    tiered.store.before = expire
    assert find(tiered, 0).offset == 20


def test_more_lookups_than_the_queue_holds_all_get_their_result(tiered):
    results = []
    tiered.tier.look_up([partial(divmod, 1000, number) for number in range(300)], 0, results.extend)
    assert len(tiered.jobs) == LANES
    tiered.download()
    assert isinstance(results[0], ZeroDivisionError)
    assert results[1:] == [divmod(1000, number) for number in range(1, 300)]
    assert tiered.lookups.watched == 0


@pytest.mark.parametrize(("asked_ms", "waited_ms"), [(200, 200), (0, 400)])
def test_lookups_end_at_their_timeout_with_what_they_have(tiered, asked_ms, waited_ms):
    tiered.set(list_offsets_timeout_ms=400)
    results, ran = [], []
    tiered.tier.look_up([partial(ran.append, number) for number in range(3)], asked_ms, results.extend)
    tiered.jobs.pop(0)()
    tiered.pass_time(waited_ms - 50)
    assert not results
    tiered.pass_time(50)
    tiered.download()
    assert [each and each.code for each in results] == [None, E.REQUEST_TIMED_OUT, E.REQUEST_TIMED_OUT]
    assert ran == [0]


def test_a_lookup_is_refused_by_a_full_queue(tmp_path):
    broker = TieredBroker(tmp_path, reader_threads=1, reader_max_pending_tasks=1)
    results = []
    broker.tier.look_up([int] * 3, 0, results.extend)
    broker.download()
    assert [each and each.code for each in results] == [0, 0, E.REPLICA_NOT_AVAILABLE]


def until_done(broker, attempt):
    for _ in range(5):
        if found := attempt():
            return found
        broker.download()
    raise AssertionError("no progress")


def test_a_share_partition_reads_whole_batches_across_chunks(tiered):
    source = LogSource(tiered.partition, tiered.clock)
    assert source.bounds(committed=False)[1:] == (0, 45)
    span = until_done(tiered, lambda: source.read(3, 7, 1 << 20, False, True))
    assert (span.last_offset, span.skipped) == (7, [])
    assert [each.base_offset for _, each in batches_in(span.records.read())] == [3, 4, 5, 6, 7]


def test_a_share_partition_reports_each_failed_attempt_once(tiered):
    read = partial(LogSource(tiered.partition, tiered.clock).read, 0, 0, 1 << 20, False, True)
    tiered.store.is_down = True
    for _ in range(2):
        assert read() is None
        tiered.download()
        assert code_of(read) is E.KAFKA_STORAGE_ERROR
        assert read() is None
        assert not tiered.jobs
        tiered.pass_time(500)


def test_a_share_group_starts_at_a_time_in_the_store(tiered):
    source = LogSource(tiered.partition, tiered.clock)
    tiered.clock.wall_ms = lambda: TIME + 1000
    start = partial(source.reset_offset, OffsetReset("by_duration", 870))
    assert code_of(start).retriable
    assert code_of(start).retriable
    assert (len(tiered.jobs), tiered.store.requests) == (1, [])
    tiered.download()
    assert start() == 13
    assert source.reset_offset(OffsetReset("earliest", 0)) == 0


def test_a_dead_letter_waits_for_its_remote_original_unless_that_is_damaged(tiered):
    originals = Originals(tiered.manager.partitions.get_log, News(tiered.clock), lambda: tiered.tier)
    tiered.store.damage(tiered.key(tiered.remote.manifest.segments[1]))
    for offset in (2, 39):
        for _ in ("index", "chunk"):
            assert code_of(partial(originals.get, TP, offset)).retriable
            tiered.download()
    assert originals.get(TP, 2).timestamp == TIME + 20
    assert originals.get(TP, 39) is None


def test_searches_count_as_downloads_and_wait_for_the_quota(tiered):
    tiered.set(fetch_quota=Quota(500, 11, 1))
    found = []
    for _ in range(2):
        tiered.tier.look_up([partial(find, tiered, TIME)], 60_000, found.extend)
        tiered.download()
    assert (len(found), tiered.downloads()) == (1, 1)
    assert tiered.metric("RemoteFetchBytesPerSec", topic="t") == CHUNK + tiered.index_bytes // 2
    tiered.pass_time(3_000)
    tiered.download()
    assert [each.offset for each in found] == [0, 0]


def test_reading_back_has_its_own_metric_and_leaves_the_quota_to_the_readers(tiered):
    tiered.set(fetch_quota=Quota(500, 11, 1))
    tiered.upload(deletes=False)
    assert apply_local_retention(tiered.log(), tiered.remote, lambda: True) == 1
    read_back, found = tiered.metric("RemoteReadBackBytesPerSec", topic="t"), []
    assert (read_back > CHUNK, tiered.metric("RemoteFetchBytesPerSec")) == (True, 0)
    tiered.tier.look_up([partial(find, tiered, TIME)], 60_000, found.extend)
    tiered.download()
    assert (len(found), tiered.metric("RemoteReadBackBytesPerSec", topic="t")) == (1, read_back)
