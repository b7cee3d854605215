"""When a log directory counts as full."""

import errno
from types import SimpleNamespace

import pytest

from odradek.log._directory.space import AUTOMATIC, reserve_of
from odradek.log._directory.watch import DiskWatch
from odradek.timer.clock import SystemClock

MIB = 1 << 20


@pytest.fixture
def disk(tmp_path, monkeypatch):
    """Two directories on one file system. No thread takes samples."""

    def statvfs(_):
        found.during_sample()
        return SimpleNamespace(f_frsize=1, f_blocks=found.total, f_bavail=found.free)

    watch, paths = DiskWatch(SystemClock()), [str(tmp_path), str(tmp_path.parent)]
    found = SimpleNamespace(total=1 << 40, free=500, reserves=watch.reserves, paths=paths, during_sample=lambda: None)
    found.watch = lambda reserve: watch.reserves.watch([watch[each] for each in paths], reserve)
    monkeypatch.setattr("os.statvfs", statvfs)
    return found


@pytest.mark.parametrize(("total", "reserve"), [(20, 2), (160, 16), (320, 16), (1_000, 50), (10**7, 256)])
def test_the_default_reserve_is_small(total, reserve):
    assert reserve_of(total * MIB, AUTOMATIC) == reserve * MIB


def test_appends_fill_all_directories_of_a_file_system_without_a_sample(disk):
    disk.watch(100)
    disk.during_sample = pytest.fail
    disk.reserves.spend(disk.paths[0], 400)
    assert disk.reserves.full() == []
    disk.reserves.spend(disk.paths[1], 1)
    assert disk.reserves.full() == disk.paths


def test_a_sample_forgets_no_append_that_it_may_have_missed(disk):
    disk.watch(100)
    disk.during_sample = lambda: disk.reserves.spend(disk.paths[0], 401)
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
