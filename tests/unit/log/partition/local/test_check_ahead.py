"""The directory checks a backlog ahead of its reader, within bounds, and keeps still for everybody else."""

import threading
from types import SimpleNamespace

import pytest

from odradek.log.deletion.cuts import cut_tail
from odradek.log.directory.admission import WAIT, Use
from odradek.log.directory.log_dir import MAX_READS_AHEAD, Lane
from odradek.log.errors import CorruptRecordError
from odradek.log.partition.local import read_checks
from odradek.platform.disk import CALLS, watched
from tests.support.polling import TIMEOUT_S, eventually
from tests.unit.log.directory.test_stalls import check, hanging
from tests.unit.log.harness import append
from tests.unit.log.partition.local.test_read_checks import COUNT, VALUE, Backlog

STEP = 10


class WatchedBacklog(Backlog):
    """Its check-aheads wait in `queued` until the test runs them."""

    def __init__(self, directory, monkeypatch):
        super().__init__(directory, monkeypatch)
        self.disks, self.queued = self.log.env.disks, []
        self.disks.watch([str(directory)], 1_000)
        [self.directory] = self.disks.directories
        self.directory._executors[Lane.READ_AHEAD] = SimpleNamespace(submit=self.queued.append, shutdown=lambda _: True)

    def fetch(self, offset):
        """Reads `STEP` batches, and returns whether it had to wait."""
        has_waited = self.must_wait(offset, STEP * self.batch_bytes)
        self.read(offset, STEP * self.batch_bytes)
        return has_waited

    def begin(self):
        """Queues a check-ahead of the third `STEP` batches."""
        self.fetch(0)
        self.fetch(STEP)
        assert len(self.queued) == 1
        self.checks.clear()

    def run_queued(self):
        while self.queued:
            self.queued.pop(0)()


@pytest.fixture
def backlog(tmp_path, monkeypatch):
    backlog = WatchedBacklog(tmp_path, monkeypatch)
    yield backlog
    backlog.disks.drain()


def test_a_reader_waits_twice_and_each_byte_is_checked_once_within_the_bound(backlog, monkeypatch):
    monkeypatch.setattr(read_checks, "MAX_AHEAD_BYTES", 4 * STEP * backlog.batch_bytes)
    waits = []
    for offset in range(0, COUNT, STEP):
        waits += [offset] * backlog.fetch(offset)
        backlog.run_queued()
        assert sum(backlog.checks) <= (offset + STEP + min(offset, 4 * STEP)) * backlog.batch_bytes
    assert (waits, sum(backlog.checks)) == ([0, STEP], backlog.log.size)


def test_readers_at_different_places_each_get_their_check_ahead(backlog):
    for step in range(4):
        assert [backlog.fetch(start + step * STEP) for start in range(0, COUNT, 75)] == [step < 2] * 4
        backlog.run_queued()


@pytest.mark.parametrize(("pause_ms", "lag"), [(10, 0), (500, 100), (5_000, 0), (30_000, 0)])
def test_a_tailing_consumer_causes_none(backlog, pause_ms, lag):
    for _ in range(lag):
        append(backlog.log, VALUE)
    for step in range(15):
        for _ in range(STEP):
            append(backlog.log, VALUE)
        backlog.clock.advance(pause_ms)
        backlog.fetch(COUNT + step * STEP)
    assert not backlog.queued


def test_single_reads_cause_none(backlog):
    for offset in (200, 0, 100, 0):
        backlog.fetch(offset)
    assert not backlog.queued


def test_a_slow_directory_drops_those_that_are_queued_and_takes_none(backlog):
    backlog.begin()
    with hanging(backlog.directory):
        check(backlog.disks, 300)
        backlog.run_queued()
        assert not backlog.checks
        assert (backlog.fetch(2 * STEP), backlog.queued) == (True, [])
    check(backlog.disks, 100)
    backlog.fetch(3 * STEP)
    assert backlog.queued


@pytest.mark.parametrize(
    "event",
    [
        lambda it: cut_tail(it.log, 25),
        lambda it: it.log.active_segment.close_handles(),
        lambda it: it.directory.fail(),
        lambda it: it.disks.drain(),
    ],
    ids=["cut", "closed", "failed", "stopped"],
)
def test_one_that_is_outdated_reads_nothing(backlog, event):
    backlog.begin()
    event(backlog)
    backlog.run_queued()
    assert not backlog.checks


def test_the_queue_is_bounded_and_has_one_entry_for_a_reader(backlog):
    backlog.begin()
    backlog.fetch(2 * STEP)
    assert len(backlog.queued) == 1
    for key in range(2 * MAX_READS_AHEAD):
        backlog.directory.submit(Lane.READ_AHEAD, print, [key])
    assert len(backlog.queued) == MAX_READS_AHEAD


def test_damage_ahead_fails_only_the_read_that_wants_it(backlog):
    backlog.begin()
    with backlog.damaged(28):
        backlog.run_queued()
        assert len(backlog.read(20, 5 * backlog.batch_bytes)) == 5
        with pytest.raises(CorruptRecordError):
            backlog.fetch(25)


def test_it_hides_no_eviction(backlog):
    backlog.fetch(100)
    backlog.begin()
    backlog.is_evicted = True
    backlog.run_queued()
    backlog.is_evicted = False
    with backlog.damaged(105), pytest.raises(CorruptRecordError):
        backlog.fetch(100)


def test_one_that_hangs_stalls_the_directory_only_once_a_client_waits_for_it(backlog, monkeypatch):
    backlog.begin()
    began, over, check_batches = threading.Event(), threading.Event(), read_checks.check_batches

    def pread(_):
        began.set()
        return over.wait()

    monkeypatch.setattr(
        read_checks, "check_batches", lambda *a, **k: watched(pread, backlog.path) and check_batches(*a, **k)
    )
    thread = threading.Thread(target=backlog.queued.pop())
    thread.start()
    try:
        assert began.wait(TIMEOUT_S)
        check(backlog.disks, 2_000)
        backlog.disks.block([threading.get_ident()])  # it has no lock for which a stuck thread could wait
        assert (backlog.directory.admit(Use.BACKGROUND), backlog.directory.state.hung_reads) == (WAIT, 0)
        backlog.directory.submit(Lane.READ, lambda: backlog.fetch(2 * STEP))
        eventually(lambda: [file for _, file, *_ in CALLS.copy().values()].count(backlog.path) == 2)
        check(backlog.disks, 2_000)
        assert (backlog.directory.state.is_stalled, backlog.directory.state.hung_reads) == (True, 1)
    finally:
        over.set()
        thread.join()


@pytest.mark.parametrize("size", [1, 5_000, 300_000])
def test_one_probe_covers_a_read_whatever_the_sizes_of_its_batches(backlog, monkeypatch, size):
    for length in (100_000, 10, 200_000, 200_000, 3_000, 10, 50_000, 10):
        append(backlog.log, bytes(length))
        backlog.clock.advance(2_000)  # so two ranges of appends overlap
    probes = []
    monkeypatch.setattr(read_checks, "is_cached", lambda _, at, count: not probes.append(range(at, at + count)))
    for offset in range(COUNT, backlog.log.log_end_offset):
        probes.clear()
        records = backlog.log.read(offset, size, min_one_message=True, may_wait=False).records
        [probed] = probes
        assert probed.start <= records.position < records.position + records.size <= probed.stop


@pytest.mark.parametrize("close", ["close", "close_handles"])
def test_a_closed_segment_is_not_checked_although_a_response_keeps_its_file_open(backlog, close):
    backlog.begin()
    unsent = backlog.log.read(0, 1_000).records
    getattr(backlog.log.active_segment, close)()
    backlog.run_queued()
    unsent.release()
    assert not backlog.checks


def test_a_consumer_that_lags_a_little_has_no_large_segment_probed_whole(backlog, monkeypatch):
    """The segment remembers where its last appends begin, so no search loads its index."""
    offsets = [append(backlog.log, bytes(500_000)).first_offset for _ in range(20)]
    backlog.log.active_segment.offset_index.close_handles()
    probes = []
    monkeypatch.setattr(read_checks, "is_cached", lambda _, _at, count: not probes.append(count))
    waits = [backlog.fetch(offset) for offset in offsets[-4:]]
    assert max(probes) < 3_000_000
    assert (waits, backlog.checks) == ([True, False, False, False], [])
