"""Background work pauses for busy event loops, and only for those."""

import pytest

from odradek.timer import pacing
from odradek.timer.clock import ManualClock


class SleepingClock(ManualClock):
    def wait(self, condition, timeout_ms):
        self.advance(timeout_ms)
        return False


@pytest.mark.parametrize(("requests_a_second", "took_ms"), [(0, 120), (100, 120), (1000, 240)])
def test_work_takes_half_of_the_time_beside_busy_loops(monkeypatch, requests_a_second, took_ms):
    clock = SleepingClock(start_ms=12_000)
    pacer = pacing.Pacer(clock, lambda: clock.monotonic_ms() * requests_a_second // 1000)
    monkeypatch.setattr(pacing, "_pacer", pacer)
    done = []
    for item in pacing.paced(range(128 * 120)):
        done.append(item)
        clock.advance(item % 128 == 0)
    assert done == list(range(128 * 120))
    assert clock.monotonic_ms() - 12_000 == pytest.approx(took_ms, abs=6)
