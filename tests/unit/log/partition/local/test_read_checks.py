"""A read hands out only what this process has recently written or verified, and verifies each range once."""

import os
import random
import threading
from contextlib import suppress
from unittest import mock

import pytest

from odradek.log.config import LogConfig
from odradek.log.deletion.cuts import cut_tail
from odradek.log.errors import CorruptRecordError
from odradek.log.partition.local import read_checks
from odradek.log.partition.local.read_checks import MUST_WAIT
from odradek.log.partition.offset_lookup import MAX_TIMESTAMP, fetch_offset_by_timestamp
from odradek.log.records.old_formats import iter_entries
from odradek.log.segments.offset_index import OffsetIndex
from odradek.platform import page_cache
from odradek.platform.page_cache import is_cached
from tests import sized
from tests.support.platforms import linux_only
from tests.support.spoiling import evict
from tests.unit.log.harness import Harness, append
from tests.unit.log.integrity.test_damaged_segments import flipped

COUNT, VALUE = 300, b"v" * 200


class Backlog:
    """A log that another process has written, in a page cache that loses pages only when it is told to."""

    def __init__(self, directory, monkeypatch):
        self.harness = Harness(directory, LogConfig())
        self.clock, log = self.harness.clock, self.harness.open()
        for _ in range(COUNT):
            append(log, VALUE)
        self.harness.stop(log)
        self.log = self.harness.open(recovery_point=COUNT)
        self.path, self.batch_bytes = self.log.active_segment.path, self.log.size // COUNT
        self.checks, self.is_evicted = [], False
        check = read_checks.check_batches

        def counted(*arguments, checksums):
            walked = check(*arguments, checksums=checksums)
            self.checks.append(walked.whole_position - arguments[1].start)
            return walked

        monkeypatch.setattr(read_checks, "check_batches", counted)
        monkeypatch.setattr(read_checks, "is_cached", lambda *_: not self.is_evicted)

    def read(self, offset, size=5_000, may_wait=True):
        records = self.log.read(offset, size, min_one_message=True, may_wait=may_wait).records
        try:
            return list(iter_entries(records.read()))
        finally:
            records.release()

    def must_wait(self, offset, size=5_000):
        return self.log.read(offset, size, min_one_message=True, may_wait=False) is MUST_WAIT

    def consume(self, size=5_000, may_wait=True):
        offset = 0
        while offset < self.log.log_end_offset:
            offset = self.read(offset, size, may_wait)[-1].last_offset + 1

    def damaged(self, offset):
        return flipped(self.path, (offset + 1) * self.batch_bytes - 9, 0x01)


@pytest.fixture
def backlog(tmp_path, monkeypatch):
    return Backlog(tmp_path, monkeypatch)


def test_readers_of_one_backlog_share_one_check_of_it(backlog):
    assert backlog.must_wait(0)
    for size in (5_000, 1, 777, 1 << 20):
        backlog.consume(size, may_wait=size == 5_000)
    assert sum(backlog.checks) == backlog.log.size


@pytest.mark.parametrize("may_wait", [False, True])
def test_a_read_searches_the_index_once(backlog, may_wait):
    backlog.consume()
    with mock.patch.object(OffsetIndex, "_floor_slot", autospec=True, side_effect=OffsetIndex._floor_slot) as search:
        assert backlog.read(100, may_wait=may_wait)[0].base_offset == 100
    assert search.call_count == 1


def test_sixteen_readers_at_different_places_keep_their_ranges(backlog):
    places = starts = range(0, 16 * 17, 17)
    for _ in range(3):
        places = [backlog.read(offset, 1_000)[-1].last_offset + 1 for offset in places]
    for offset in starts:
        assert backlog.read(offset, 2_000, may_wait=False)
    backlog.read(COUNT - 1)
    assert [offset for offset in starts if backlog.must_wait(offset, 2_000)] == [0]


def test_a_reader_waits_for_the_check_that_another_has_begun(backlog, monkeypatch):
    began, check, found = threading.Event(), read_checks.check_batches, []
    second = threading.Thread(target=lambda: found.append(backlog.read(0)))

    def beside_a_second_reader(*arguments, **named):
        if not second.is_alive():
            second.start()
            assert began.wait(30)
        return check(*arguments, **named)

    monkeypatch.setattr(read_checks, "check_batches", beside_a_second_reader)
    monkeypatch.setattr("odradek.log.segments.checked._wait_for_read", lambda _, done: began.set() or done.wait())
    first = backlog.read(0)
    second.join()
    assert (len(backlog.checks), len(found[0])) == (1, len(first))


def test_what_is_appended_needs_no_check_for_ten_seconds(backlog):
    for step in range(60):
        append(backlog.log, VALUE)
        backlog.clock.advance(999)
        assert step < 9 or backlog.read(COUNT + step - 9, may_wait=False)
    assert backlog.must_wait(COUNT + 39)


@pytest.mark.parametrize("offset", [7, COUNT], ids=["verified", "written"])
@pytest.mark.parametrize("cause", ["eviction", "time"])
def test_a_check_ends(backlog, cause, offset):
    append(backlog.log, VALUE)
    backlog.consume()
    backlog.clock.advance(20_000 * (cause == "time"))
    backlog.is_evicted = cause == "eviction"
    assert backlog.must_wait(1)
    backlog.is_evicted = False  # as when that reader's readahead has loaded the pages
    with backlog.damaged(offset), pytest.raises(CorruptRecordError):
        backlog.read(offset)


@pytest.mark.parametrize(
    "load",
    [
        lambda log: log.read(0, 1_000),
        lambda log: fetch_offset_by_timestamp(log, 0),
        lambda log: fetch_offset_by_timestamp(log, MAX_TIMESTAMP),
    ],
    ids=["older records", "time", "largest time"],
)
def test_the_readahead_of_another_read_does_not_hide_an_eviction(backlog, load):
    append(backlog.log, VALUE)
    backlog.is_evicted = True
    load(backlog.log)
    backlog.is_evicted = False
    with backlog.damaged(COUNT), pytest.raises(CorruptRecordError):
        backlog.read(COUNT)


def test_only_the_header_is_checked_of_a_batch_that_the_response_has_no_room_for(backlog, monkeypatch):
    append(backlog.log, bytes(500_000))
    backlog.clock.advance(20_000)
    sizes, pread = [], os.pread
    monkeypatch.setattr(os, "pread", lambda fd, size, position: sizes.append(size) or pread(fd, size, position))
    found = backlog.log.read(COUNT, 400_000)
    assert (found.first_entry_incomplete, found.records.size) == (True, 400_000)
    assert sum(sizes) < 20_000
    with flipped(backlog.path, 10, 0x40), pytest.raises(CorruptRecordError):
        backlog.log.read(0, 1_000)


def test_a_cut_ends_every_check(backlog):
    backlog.consume()
    cut_tail(backlog.log, 100)
    assert backlog.must_wait(99)


def test_no_pattern_of_reads_repeats_a_check_more_often_than_every_five_seconds(backlog):
    backlog.consume()
    backlog.checks.clear()
    rng = random.Random(1)
    for _ in range(1_400):
        backlog.clock.advance(10)
        backlog.read(rng.choice((0, 0, 0, 150, rng.randrange(COUNT))))
    assert len(backlog.checks) == 3


def test_a_repeat_that_no_thread_takes_up_does_not_stop_the_reader(backlog):
    backlog.consume()
    backlog.read(5)
    backlog.clock.advance(200)
    assert backlog.must_wait(5)
    backlog.clock.advance(1_001)
    assert backlog.read(5, may_wait=False)


@pytest.mark.parametrize("seed", sized.seeds(4))
def test_no_drawn_reads_get_a_batch_that_was_damaged_before_its_check(backlog, seed):
    rng, intact = random.Random(seed), [bytes(each.view) for each in backlog.read(0, 1 << 20)]
    for _ in range(25):
        backlog.clock.advance(20_000)
        damaged, served = rng.randrange(COUNT), 0
        with flipped(backlog.path, damaged * backlog.batch_bytes + rng.randrange(backlog.batch_bytes), 0x04):
            for _ in range(12):
                offset = min(max(0, damaged + rng.randint(-12, 3)), COUNT - 1)
                with suppress(CorruptRecordError):
                    found = [bytes(each.view) for each in backlog.read(offset, rng.randrange(1, 3_000))]
                    assert found == intact[offset : offset + len(found)]
                    served += 1
    assert served


@pytest.mark.parametrize(
    ("status", "trials"), [(b"Seccomp:\t0\nSeccomp_filters:\t0\n", 0), (b"Name:\tpython\n", 0), (b"Seccomp:\t2\n", 1)]
)
@linux_only("seccomp")
def test_a_call_is_tried_in_a_child_only_under_a_filter(monkeypatch, status, trials):
    monkeypatch.setattr(page_cache.Path, "read_bytes", lambda _: status)
    monkeypatch.setattr(page_cache.subprocess, "run", run := mock.Mock(wraps=page_cache.subprocess.run))
    assert (page_cache.is_survived("getpid"), run.call_count) == (True, trials)


@linux_only("posix_fadvise")
@pytest.mark.parametrize("has_cachestat", [True, False])
def test_the_system_tells_of_one_evicted_page_and_is_not_made_to_load_it(tmp_path, monkeypatch, has_cachestat):
    if not has_cachestat:
        monkeypatch.setattr("odradek.platform.page_cache._CACHESTAT", -1)
    path = tmp_path / "file"
    with path.open("w+b", buffering=0) as file:
        for _ in range(64):  # one by one, so that they are not one large page
            file.write(bytes(4096))
        assert is_cached(file.fileno(), 1, 64 * 4096 - 1)
        evict(path, 40 * 4096, 4096)
        for _ in range(2):
            assert not is_cached(file.fileno(), 100, 40 * 4096)
        assert is_cached(file.fileno(), 100, 4096)
        assert os.pread(file.fileno(), 1, 40 * 4096)
        assert is_cached(file.fileno(), 40 * 4096, 1)


def test_a_read_that_may_not_wait_does_not_load_the_index_of_evicted_records(backlog, monkeypatch):
    backlog.consume()
    backlog.log.active_segment.offset_index.close_handles()
    backlog.is_evicted = True
    monkeypatch.setattr(os, "pread", pread := mock.Mock(wraps=os.pread))
    assert (backlog.must_wait(100), pread.call_count) == (True, 0)
