"""Releasing what XFS has preallocated."""

import os
import shutil
from concurrent.futures import ThreadPoolExecutor

import pytest

from odradek.log.config import LogConfig
from odradek.log.management.preallocations import Preallocations
from odradek.log.topic_partition import TopicPartition
from tests.support.disks import small_file_system
from tests.unit.log.harness import append, contents
from tests.unit.log.management.manager_harness import Broker, crash, new

MB = 1 << 20
VALUE = bytes(range(256)) * 2_000


@pytest.fixture
def log(tmp_path):
    with small_file_system(tmp_path / "disk", "320m", "xfs") as disk:
        manager = Broker(disk / "logs", config=LogConfig(segment_bytes=5 * MB)).start()
        log = new(manager, TopicPartition("orders", 0))
        for _ in range(15):
            append(log, VALUE)
        yield log
        crash(manager)


def test_closed_and_active_segments_keep_their_records_and_times(log):
    def states():
        return [(found.st_size, found.st_mtime_ns) for found in (os.stat(each.records.path) for each in log.segments)]

    preallocations = Preallocations(lambda: [log], log.parent_dir)
    before, free, size = states(), shutil.disk_usage(log.parent_dir).free, preallocations.measure()
    assert size > MB
    preallocations.release()
    assert shutil.disk_usage(log.parent_dir).free - free == pytest.approx(size, abs=MB / 4)
    assert (states(), preallocations.measure(), preallocations.is_found) == (before, 0, True)
    assert all(os.stat(each.records.path).st_blocks * 512 < each.size + 8_192 for each in log.segments)


def test_no_concurrent_append_is_cut_off(log):
    preallocations = Preallocations(lambda: [log], log.parent_dir)
    with ThreadPoolExecutor(1) as pool:
        appends = pool.submit(lambda: [append(log, VALUE) for _ in range(100)])
        while not appends.done():
            preallocations.measure()
            preallocations.release()
        appends.result()
    assert contents(log) == [(offset, VALUE) for offset in range(115)]


def test_blocks_that_a_truncation_does_not_free_are_not_counted_again(log, monkeypatch):
    preallocations = Preallocations(lambda: [log], log.parent_dir)
    monkeypatch.setattr("os.truncate", lambda *_: None)
    assert preallocations.measure()
    preallocations.release()
    assert (preallocations.measure(), preallocations.is_found) == (0, False)
