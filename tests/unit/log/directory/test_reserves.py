"""When a log directory counts as full."""

import errno
from types import SimpleNamespace

import pytest

from odradek.log.cleaner.loans import Loans
from odradek.log.directory.space import AUTOMATIC, reserve_of
from odradek.log.directory.watch import DiskWatch
from odradek.log.topic_partition import TopicPartition
from odradek.timer.clock import ManualClock

MIB = 1 << 20


@pytest.fixture
def disk(tmp_path, monkeypatch):
    """Two directories on one file system, which shows appends only after a sync. No thread takes samples."""

    def statvfs(_):
        free = found.free
        found.during_sample()
        return SimpleNamespace(f_frsize=1, f_blocks=found.total, f_bavail=free)

    def append(size, number=0):
        found.cached += size
        watch[paths[number]].appended += size
        watch.reserves.spend(paths[number])

    def sync(_):
        found.free, found.cached, found.syncs = found.free - found.cached, 0, found.syncs + 1

    clock, paths = ManualClock(), [str(tmp_path), str(tmp_path.parent)]
    watch = DiskWatch(clock)
    found = SimpleNamespace(total=1 << 40, free=500, reserves=watch.reserves, paths=paths, during_sample=lambda: None)
    found.cached, found.syncs, found.append, found.clock, found.directory = 0, 0, append, clock, watch[paths[0]]
    found.watch = lambda reserve, **options: watch.reserves.watch([watch[each] for each in paths], reserve, **options)
    found.disks = watch
    found.step = lambda: watch.reserves.step(paths[0])
    monkeypatch.setattr("os.statvfs", statvfs)
    monkeypatch.setattr("odradek.log.directory.reserves.sync_file_system", sync)
    return found


@pytest.mark.parametrize(("total", "reserve"), [(20, 2), (160, 16), (320, 16), (1_000, 50), (10**7, 256)])
def test_the_default_reserve_is_small(total, reserve):
    assert reserve_of(total * MIB, AUTOMATIC) == reserve * MIB


def test_appends_fill_all_directories_of_a_file_system_without_a_sample(disk):
    disk.watch(100)
    disk.during_sample = pytest.fail
    disk.append(400)
    assert disk.reserves.full() == []
    disk.append(1, 1)
    assert disk.reserves.full() == disk.paths


def test_a_sample_forgets_no_append_that_it_may_have_missed(disk):
    disk.watch(100)
    disk.during_sample = lambda: disk.append(401)
    disk.reserves.sample(disk.paths[0])
    assert disk.reserves.full() == disk.paths


def test_writes_resume_only_clearly_above_the_reserve(disk):
    disk.watch(100)
    for disk.free, is_full in ((100, False), (99, True), (149, True), (150, False), (100, False)):
        disk.reserves.sample(disk.paths[0])
        assert bool(disk.reserves.full()) == is_full


@pytest.mark.parametrize(("reserve", "total", "free"), [(0, MIB, 0), (100, 0, 0), (AUTOMATIC, 1 << 40, 2_000 * MIB)])
def test_nothing_is_counted_without_a_reserve_or_a_size_or_with_much_room(disk, reserve, total, free):
    disk.total, disk.free = total, free
    disk.watch(reserve)
    assert (disk.reserves.full(), disk.reserves.is_tight) == ([], False)


def test_a_failed_sample_refuses_nothing(disk):
    def fail():
        raise OSError(errno.ENOSYS, "not supported")

    disk.watch(1_000)
    disk.during_sample = fail
    disk.reserves.sample(disk.paths[0])
    assert disk.reserves.full() == disk.paths[1:]


def test_appends_count_until_a_sample_shows_them_even_from_far_above_the_reserve(disk):
    disk.free = 3_000 * MIB
    disk.watch(100 * MIB)
    disk.append(2_901 * MIB)
    disk.reserves.sample(disk.paths[0])
    assert (disk.directory.state.is_full, disk.syncs) == (True, 0)
    disk.step()
    assert (disk.reserves.space(disk.paths[0]).free, disk.syncs) == (99 * MIB, 1)


def test_a_file_system_that_shows_appends_at_once_is_never_synced(disk):
    disk.watch(100)
    for _ in range(9):
        disk.append(50)
        disk.free -= 50
        disk.step()
        assert (disk.reserves.space(disk.paths[0]).free, disk.syncs) == (disk.free, 0)


@pytest.mark.parametrize(("free", "syncs"), [(1_000 * MIB, 20), (1_600 * MIB, 0)])
def test_compressed_appends_do_not_add_up_to_a_full_disk(disk, free, syncs):
    disk.free = free
    disk.watch(100 * MIB)
    for _ in range(10):
        disk.append(200 * MIB)
        disk.cached = 0
        for path in disk.paths:
            disk.reserves.step(path)
        disk.clock.advance(100_000)
    assert (disk.reserves.full(), disk.syncs) == ([], syncs)


def test_a_shortage_that_may_be_other_brokers_preallocation_must_last(disk):
    disk.watch(100, preallocated=lambda _: SimpleNamespace(is_found=True, measure=int))
    for disk.free, wait_ms, is_full in (
        (9, 600, False),
        (500, 600, False),
        (9, 600, False),
        (9, 600, False),
        (9, 0, True),
    ):
        disk.step()
        assert disk.directory.state.is_full == is_full
        disk.clock.advance(wait_ms)


@pytest.mark.parametrize(("reserve", "counted"), [(MIB, MIB), (10_000 * MIB, 256 * MIB)])
def test_the_coordinators_stop_at_a_fifth_of_the_reserve_and_resume_at_a_quarter(disk, reserve, counted):
    disk.free = reserve
    disk.watch(reserve)
    for percent, is_exhausted in ((21, False), (19, True), (24, True), (25, False)):
        disk.free = counted * percent // 100
        disk.step()
        assert (disk.directory.state.is_full, disk.directory.state.is_exhausted) == (True, is_exhausted)


def test_preallocated_blocks_do_not_delay_the_next_sample(disk):
    """Other brokers on the disk wait only briefly for their release, and on ZFS they are never freed."""
    disk.free = 500 * MIB
    disk.watch(100 * MIB, preallocated=lambda _: SimpleNamespace(is_found=True, measure=lambda: 9_000 * MIB))
    assert disk.step() == 100


@pytest.mark.parametrize(("free", "syncs"), [(5_000 * MIB, 0), (1_500 * MIB, 10)])
def test_a_long_compaction_syncs_only_a_file_system_that_one_segment_could_fill(disk, monkeypatch, free, syncs):
    synced, path = [], disk.paths[0]
    monkeypatch.setattr("odradek.log.cleaner.loans.sync_file_system", synced.append)
    disk.free = free
    disk.watch(100 * MIB)
    log = SimpleNamespace(env=SimpleNamespace(disks=disk.disks), parent_dir=path, directory=path)
    log.topic_partition = TopicPartition("orders", 0)
    check = Loans(disk.clock).begin(log)
    for _ in range(150):
        check(100 * MIB)
    assert len(synced) == syncs
