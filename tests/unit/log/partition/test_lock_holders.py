"""Work that is slow, or whose size a client decides, runs without the locks that the event loop takes."""

import os
import random
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from types import SimpleNamespace

import pytest

from odradek.log.cleaner.cleanable import cleanable_offsets, log_to_clean
from odradek.log.cleaner.cleaning_pass import Cleaner
from odradek.log.cleaner.plan import group_segments, last_records_of
from odradek.log.config import LogConfig
from odradek.log.deletion.cuts import cut_tail, start_over
from odradek.log.deletion.retention import delete_old_segments
from odradek.log.partition.leader_epoch import leader_epoch_checkpoint
from odradek.log.partition.partition_log import PartitionLog
from odradek.log.segments.txn_index import ENTRY, ENTRY_SIZE, AbortedTxn, TransactionIndex
from tests.support.platforms import path_of
from tests.unit.log.harness import Harness, append, segment_bases, syncs


@pytest.fixture
def harness(tmp_path):
    return Harness(tmp_path, LogConfig(index_interval_bytes=1))


@pytest.fixture
def log(harness):
    log = harness.open()
    for number in range(3):
        append(log, b"%d" % number, producer_id=number, producer_epoch=0, base_sequence=0)
    return log


def are_free(*locks):
    """Whether another thread can take all of them now."""

    def probe(lock):
        return lock.acquire(blocking=False) and not lock.release()

    with ThreadPoolExecutor(1) as other:
        return all(other.map(probe, locks))


def loop_locks(log):
    indexes = [index for each in log.segments for index in (each.offset_index, each.time_index, each.txn_index)]
    return log.lock, log.leader_epoch_cache._lock, *(index._lock for index in indexes)


def before(monkeypatch, name, action):
    """Calls `action` with the first argument before each call of `os.<name>`."""
    real = getattr(os, name)
    monkeypatch.setattr(os, name, lambda first, *rest, **named: (action(first), real(first, *rest, **named))[1])


def watch_syncs(monkeypatch, log):
    """A list that gets (file name, whether the loop's locks were free) for each fsync."""
    seen = []
    before(
        monkeypatch,
        "fsync",
        lambda fd: seen.append((path_of(fd).name, are_free(*loop_locks(log)))),
    )
    return seen


def test_a_flush_syncs_every_file_without_the_locks(log, monkeypatch):
    log.active_segment.txn_index.append(AbortedTxn(1, 0, 1, 2))
    seen = watch_syncs(monkeypatch, log)
    log.metadata_file.assign(bytes(range(16)))
    log.metadata_file.maybe_flush()
    log.flush()
    names = {name.removeprefix("0" * 20) for name, _ in seen}
    assert names >= {
        ".log",
        ".index",
        ".timeindex",
        ".txnindex",
        "leader-epoch-checkpoint.tmp",
        "partition.metadata.tmp",
    }
    assert [name for name, free in seen if not free] == []


def test_the_epochs_after_delete_records_are_stored_without_the_locks(harness, log, monkeypatch):
    log.offsets.update_high_watermark(3)
    log.flush()
    seen = watch_syncs(monkeypatch, log)
    with harness.env.writes.held():  # the manual scheduler would write at once
        log.offsets.maybe_increment_log_start_offset(1, "a test")
    assert seen == [("leader-epoch-checkpoint.tmp", True)]


@pytest.mark.parametrize("kind", ["offset_index", "txn_index"])
def test_an_entry_written_during_a_sync_is_synced_by_the_next(log, monkeypatch, kind):
    index = getattr(log.active_segment, kind)
    entries = [(10, 1000), (20, 2000)] if kind == "offset_index" else [(AbortedTxn(1, 0, n, n),) for n in (1, 2)]
    index.append(*entries.pop(0))
    synced = syncs(monkeypatch)
    before(monkeypatch, "fsync", lambda fd: entries and index.append(*entries.pop()))
    for _ in range(3):
        index.flush()
    assert len(synced) == 2


@pytest.mark.parametrize("write", ["flush", "store"])
def test_an_epoch_that_begins_during_a_write_is_written_by_the_next(log, monkeypatch, write):
    cache = log.leader_epoch_cache
    before(monkeypatch, "fsync", lambda fd: cache.assign(7, 3))
    getattr(cache, write)()
    assert (cache.is_dirty, cache.is_durable) == (True, False)
    getattr(cache, write)()
    assert not cache.is_dirty
    assert leader_epoch_checkpoint(log.directory).read() == [(0, 0), (7, 3)]


def test_retention_renames_files_without_the_logs_lock(log, monkeypatch):
    for number in range(3):
        log.roll()
        append(log, b"more", producer_id=0, producer_epoch=0, base_sequence=number + 1)
    log.offsets.update_high_watermark(6)
    log.offsets.maybe_increment_log_start_offset(5, "a test")
    seen = []
    for name in ("rename", "replace"):
        before(
            monkeypatch,
            name,
            lambda path: seen.append((Path(path).suffix, are_free(log.lock), are_free(log.files_lock))),
        )
    assert delete_old_segments(log) == 3
    assert segment_bases(log) == [5]
    assert {".log", ".snapshot"} <= {suffix for suffix, *_ in seen}
    assert {tuple(free) for _, *free in seen} == {(True, False)}


@pytest.mark.parametrize(
    ("call", "change"),
    [
        ("rename", lambda log: log.rename_dir("topic-1")),
        ("rmdir", PartitionLog.delete),
        ("fsync", lambda log: cut_tail(log, 1)),
        ("fsync", lambda log: start_over(log, 9)),
    ],
)
def test_changes_of_names_exclude_the_work_outside_the_logs_lock(log, monkeypatch, call, change):
    free = set()
    before(monkeypatch, call, lambda _: free.add(are_free(log.files_lock)))
    change(log)
    assert free == {False}


def test_the_cleaner_syncs_without_the_locks(log, harness, monkeypatch):
    log.update_config(LogConfig(cleanup_policy=frozenset({"compact"})))
    log.roll()
    log.offsets.update_high_watermark(3)
    now = harness.clock.wall_ms()
    seen = watch_syncs(monkeypatch, log)
    Cleaner(1 << 20, 0.9, 4096, lambda tp: None, lambda size: None).clean(
        log_to_clean(log, cleanable_offsets(log, 0, now), now), now
    )
    assert seen[-1] == ("topic-0", True)
    assert all(free for _, free in seen)


def test_one_swap_replaces_a_bounded_number_of_segments():
    tiny = [SimpleNamespace(base_offset=n, size=70, offset_index_bytes=0, time_index_bytes=0) for n in range(300)]
    assert [len(group) for group in group_segments(tiny, LogConfig(), 300)] == [128, 128, 44]


class CountingLock:
    def __init__(self, on_release):
        self.holds, self._on_release = 0, on_release

    def __enter__(self):
        self.holds += 1

    def __exit__(self, *error):
        self._on_release(self.holds)


@pytest.mark.parametrize(
    "scan", [PartitionLog.active_producers, last_records_of, PartitionLog.remove_expired_producers]
)
def test_a_scan_of_the_producers_releases_the_lock_after_each(log, scan):
    log.lock = CountingLock(lambda holds: None)
    scan(log)
    assert log.lock.holds > log.producers.producer_count == 3


def test_a_producer_that_writes_during_the_scan_does_not_expire(harness, log):
    harness.clock.advance(1 << 40)
    now = harness.clock.wall_ms()

    def write(holds):
        if holds == 2:
            append(log, b"x", timestamp=now, producer_id=2, producer_epoch=0, base_sequence=1)
            append(log, b"x", timestamp=now, producer_id=9, producer_epoch=0, base_sequence=0)

    assert log.producers.remove_expired(now, CountingLock(write)) == 2
    assert [each.producer_id for each in log.active_producers()] == [2, 9]


def aborted_index(path, entries):
    path.write_bytes(b"".join(ENTRY.pack(0, *entry) for entry in entries) + b"cut")
    return TransactionIndex(path, 0)


def test_a_large_transaction_index_is_searched_and_not_read_whole(tmp_path, monkeypatch):
    entries = [AbortedTxn(n, 2 * n, 2 * n + 1, 2 * n + 2) for n in range(50_000)]
    index, read, pread = aborted_index(tmp_path / "0.txnindex", entries), [], os.pread
    index.check()  # as when its log is loaded
    monkeypatch.setattr(os, "pread", lambda fd, size, at: (read.append(size), pread(fd, size, at))[1])
    assert index.collect(60_000, 60_004) == (entries[30_000:30_002], True)
    index.append(AbortedTxn(1, 100_000, 100_001, 100_002))
    index.truncate_to(99_000)
    assert sum(read) < 3000 * ENTRY_SIZE
    assert index.entries() == entries[:49_500]
    with pytest.raises(ValueError, match="does not follow 98999"):
        index.append(entries[49_499])


def test_the_search_finds_every_overlapping_transaction(tmp_path):
    rng = random.Random(1)
    spans = [(max(0, last - rng.choice((1, 5, 4000))), last) for last in range(1, 9000, 3)]
    stable, entries = 9000, []
    for first, last in reversed(spans):
        entries.insert(0, AbortedTxn(last, first, last, min(stable, last + 1)))
        stable = min(stable, first)
    index = aborted_index(tmp_path / "0.txnindex", entries)
    for _ in range(50):
        start = rng.randrange(9010)
        end = start + rng.choice((1, 10, 5000))
        expected = [txn for txn in entries if txn.last_offset >= start and txn.first_offset < end]
        assert index.collect(start, end) == (expected, entries[-1].last_stable_offset >= end)
