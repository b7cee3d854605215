"""On Windows, a log never waits for the holder of a segment under its locks."""

import os
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace

import pytest

from odradek.log.deletion import holders
from odradek.log.deletion.cuts import cut_tail, start_over
from odradek.log.deletion.directories import DeletionQueue
from odradek.log.deletion.retention import delete_old_segments
from odradek.log.errors import StorageError
from odradek.platform.files import HeldError
from tests.unit.log.harness import SMALL, Harness, append, segment_bases


@pytest.fixture
def held(monkeypatch):
    """The paths that another program has open. A rename that would wait for it fails the test."""
    paths, rename = set(), os.rename

    def checked(source, target):
        assert not paths & {source, target}
        if source in map(os.path.dirname, paths):
            raise HeldError(f"{source} is in use")
        rename(source, target)

    monkeypatch.setattr(os, "rename", checked)
    monkeypatch.setattr(holders, "IS_WINDOWS", True)
    monkeypatch.setattr(holders, "refuses_rename", paths.__contains__)
    return paths


@pytest.fixture
def harness(tmp_path):
    return Harness(tmp_path, replace(SMALL, retention_bytes=1))


@pytest.fixture
def log(harness):
    log = harness.open()
    for _ in range(8):
        append(log, b"x" * 300)
    log.offsets.update_high_watermark(log.log_end_offset)
    assert segment_bases(log) == [0, 2, 4, 6]
    yield log
    log.close_handles()


@pytest.mark.parametrize("suffix", ["", ".deleted"])
@pytest.mark.parametrize(("base", "left"), [(0, [0, 2, 4, 6]), (2, [2, 4, 6])])
def test_retention_hides_a_held_segment_and_deletes_it_later(held, log, base, left, suffix):
    held.add(log.local.segments.get(base).records.path + suffix)
    for _ in range(2):
        delete_old_segments(log)
        assert (log.log_start_offset, segment_bases(log)) == (6, left)
    held.clear()
    log.update_config(replace(log.config, retention_bytes=-1, retention_ms=-1))
    delete_old_segments(log)
    assert segment_bases(log) == [6]
    assert not [name for name in os.listdir(log.directory) if "salvaged" in name]


@pytest.mark.parametrize("is_deleted", [False, True])
@pytest.mark.parametrize("cut", [cut_tail, start_over])
def test_a_truncation_waits_without_the_locks(held, harness, log, cut, is_deleted):
    held.add(log.active_segment.records.path)
    is_over = threading.Event()
    with ThreadPoolExecutor() as pool:
        done = pool.submit(cut, log, 1)
        done.add_done_callback(lambda _: is_over.set())
        while not harness.clock.waiters:
            assert not is_over.wait(0.01)
        try:
            for lock in (log.lock, log.files_lock):
                assert lock.acquire(blocking=False)
                lock.release()
            if is_deleted:
                DeletionQueue(harness.env, 0).retire(log, f"topic-0.{'a' * 32}-delete")
        finally:
            if not log.offline:
                held.clear()
            while not done.done():
                harness.clock.advance(20)
                time.sleep(0.01)
    if is_deleted:
        assert isinstance(done.exception(), StorageError)
    else:
        assert (done.exception(), log.log_end_offset) == (None, 1)
    assert harness.failures == []


def test_a_truncation_does_not_wait_for_a_segment_that_stays(held, log):
    held.add(log.local.segments.get(2).records.path)
    assert cut_tail(log, 3) == range(3, 8)
