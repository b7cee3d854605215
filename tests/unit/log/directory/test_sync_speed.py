"""When a disk counts as slow, and when as quick again."""

import pytest

from odradek.log.directory.sync_speed import SyncHistory, SyncSpeed


class Disk:
    def __init__(self):
        self.history, self.now_ms, self.alarms = SyncHistory(), 0, 0
        self.history.on_slow = self._alarm

    def _alarm(self):
        self.alarms += 1

    def sync(self, *durations_ms):
        for took_ms in durations_ms:
            self.now_ms += took_ms
            self.history.note(self.now_ms, took_ms)
        return self.history.speed(self.now_ms)

    def time_until(self, is_slow, took_ms):
        began_ms = self.now_ms
        while self.sync(took_ms).is_slow != is_slow:
            assert self.now_ms - began_ms < 3_600_000
        return self.now_ms - began_ms


@pytest.mark.parametrize(("took_ms", "within_ms"), [(100, 2_000), (300, 2_100), (1_000, 2_000), (4_000, 8_000)])
def test_syncs_that_stay_slow_are_noticed_in_seconds(took_ms, within_ms):
    disk = Disk()
    assert disk.time_until(True, took_ms) == within_ms
    assert (disk.sync(took_ms), disk.alarms) == (SyncSpeed(took_ms, True), 1)


def test_quick_syncs_among_the_slow_ones_do_not_hide_them():
    assert Disk().sync(*[400, 2] * 6).is_slow


@pytest.mark.parametrize(
    "durations_ms", [[19_000, 150, 5], [99] * 1_000, ([900] + [1] * 20) * 100], ids=["one", "steady", "rare"]
)
def test_a_healthy_disk_is_never_slow(durations_ms):
    disk = Disk()
    disk.sync(*durations_ms)
    assert disk.alarms == 0


def test_syncs_that_have_waited_together_count_as_one():
    history = SyncHistory()
    for ended_ms in range(5_000, 5_016):
        history.note(ended_ms, 5_000)
    assert not history.speed(5_016).is_slow


def test_the_quick_period_doubles_with_each_relapse_and_is_short_again_after_a_good_while():
    disk, periods_s = Disk(), []
    for pause_ms in [0] * 7 + [600_000]:
        disk.now_ms += pause_ms
        disk.time_until(True, 500)
        assert disk.sync(10) == SyncSpeed(500, True)
        periods_s.append((10 + disk.time_until(False, 10)) // 1_000)
    assert periods_s == [10, 20, 40, 80, 160, 300, 300, 10]


def test_an_old_sync_says_nothing():
    disk = Disk()
    assert disk.sync(60) == SyncSpeed(60)
    assert disk.history.speed(disk.now_ms + 5_000) == SyncSpeed()
