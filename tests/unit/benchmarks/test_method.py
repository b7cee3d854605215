"""Warm-up, the busy check and the comparison that uses both, with a fake clock and fake readings."""

from __future__ import annotations

import itertools
import json
import os
from collections.abc import Callable, Iterable

import pytest

from benchmarks.method.machine_load import LoadMeter, Process, Reading, process_of, read_machine, reading_of
from benchmarks.method.rounds import Comparison, Conditions, Found, limits_of, parser_of, report
from benchmarks.method.warm_up import Limits, Warmed, Warmer, agree
from tests.support.platforms import linux_only

TICKS = os.sysconf("SC_CLK_TCK")


class Machine:
    """Two cores on which every window takes a second."""

    def __init__(self, busy_seconds: Iterable[int] = ()) -> None:
        self.now = 0
        self._busy_seconds = set(busy_seconds)

    def clock(self) -> float:
        return self.now

    def read(self) -> Reading:
        return Reading(2 * self.now, sum(second < self.now for second in self._busy_seconds))

    def window(self, values: Iterable[float]) -> Callable[[], float]:
        remaining = iter(values)

        def run() -> float:
            self.now += 1
            return next(remaining)

        return run

    def work(self, values: Iterable[float]) -> Callable[[], Found]:
        window = self.window(values)
        return lambda: {"per s": window()}


def steady() -> Iterable[float]:
    return itertools.repeat(100.0)


def erratic() -> Iterable[float]:
    return itertools.cycle([100.0, 200.0])


class TestWarmUp:
    @pytest.mark.parametrize(
        ("values", "expected"),
        [([100, 100], False), ([5, 100, 110, 105], True), ([100, 111, 105], False), ([100, 108, 116], False)],
    )
    def test_three_successive_windows_must_agree(self, values: list[float], expected: bool) -> None:
        assert agree(values) is expected

    def test_ends_when_the_figures_settle(self) -> None:
        machine = Machine()
        warmer = Warmer(Limits(), machine.clock)
        assert warmer.warm("odradek", "produce", machine.window([10, 50, 100, 95, 104])) == Warmed(5, settled=True)

    def test_a_jvm_continues_past_an_early_plateau(self) -> None:
        machine = Machine()
        window = machine.window([*[10] * 39, 30, 30, 30])
        assert Warmer(Limits(), machine.clock).warm("kafka", "produce", window) == Warmed(42, settled=True)

    def test_a_family_shares_the_minimum_of_one_jvm(self) -> None:
        machine = Machine()
        warmer = Warmer(Limits(), machine.clock)
        runs = [("kafka", "produce", 1), ("kafka", "produce", 1), ("kafka", "commit", 1), ("kafka x 3", "produce", 3)]
        took = [warmer.warm(target, family, machine.window(steady()), jvms).seconds for target, family, jvms in runs]
        assert took == [40, 6, 40, 60]

    def test_is_bounded_for_each_workload_and_in_total(self) -> None:
        machine = Machine()
        warmer = Warmer(Limits(extra_s=20, spare_s=25), machine.clock)
        found = [warmer.warm("odradek", "produce", machine.window(erratic())) for _ in range(3)]
        assert found == [Warmed(23, settled=False), Warmed(8, settled=False), Warmed(3, settled=False)]

    def test_options_set_the_limits(self) -> None:
        parser = parser_of("", spare=50)
        assert limits_of(parser.parse_args([])) == Limits(spare_s=50)
        assert limits_of(parser.parse_args(["--warm-up", "2"])) == Limits(jvm_s=2, jvm_each_s=2, spare_s=50)
        assert limits_of(parser.parse_args(["--quick"])) == Limits(0, 0, 0, 0, windows=1)


class TestBusyCheck:
    @pytest.mark.parametrize(
        ("after", "share"),
        [
            pytest.param(Reading(20, 1.0, kernel={7: 30}), 0.05, id="at the limit"),
            pytest.param(Reading(20, 0.6, steal=0.6, kernel={7: 30}), 0.06, id="steal is added"),
            pytest.param(Reading(20, 0, unlisted=4, kernel={7: 30}), 0.2, id="another container"),
            pytest.param(Reading(20, 2, unlisted=-3, kernel={7: 30}), 0.1, id="interrupts hide nothing"),
            pytest.param(Reading(20, 0, unlisted=4, kernel={7: 33, 8: 1}), 0, id="kernel threads work"),
            pytest.param(Reading(20, 0), 0, id="a kernel thread exits"),
            pytest.param(Reading(20, -9, unlisted=9, kernel={7: 30}), 0, id="a process exits unaccounted"),
        ],
    )
    def test_share_of_other_work(self, after: Reading, share: float) -> None:
        meter = LoadMeter(iter([Reading(0, 0, kernel={7: 30}), after]).__next__)
        with meter.watching():
            pass
        assert meter.share == pytest.approx(share)
        assert meter.is_busy is (share > 0.05)

    def test_only_watched_time_counts(self) -> None:
        machine = Machine(busy_seconds=[1, 2])
        meter = LoadMeter(machine.read)
        assert meter.share == 0
        for start in (0, 2):
            machine.now = start
            with meter.watching():
                machine.now += 1
        assert meter.share == 0.25

    def test_descendants_are_the_benchmark_and_ancestors_are_not(self) -> None:
        stat = f"cpu  {60 * TICKS} 0 {10 * TICKS} 999 999 0 999 {3 * TICKS} 0 0\ncpu0 1\ncpu1 1\nintr 5\n"
        processes = {
            1: Process(0, 1),
            2: Process(0, 2, is_kernel=True),
            5: Process(11, 4),
            10: Process(1, 8),
            11: Process(10, 16),
            12: Process(1, 32),
        }
        assert reading_of(stat, processes, 10, now=50) == Reading(100, 33, unlisted=9, steal=3, kernel={2: 2})

    def test_a_process_includes_its_reaped_children(self) -> None:
        times = " ".join([str(TICKS)] * 4)
        assert process_of(f"9 (a) b) S 4 9 9 0 -1 4194304 1 2 3 4 {times} 20 0") == Process(4, 4)
        assert process_of(f"9 (kworker) I 2 0 0 0 -1 69238880 0 0 0 0 {times} 20 0").is_kernel

    @linux_only("the benchmarks need /proc and epoll")
    def test_this_machine_can_be_read(self) -> None:
        assert read_machine().capacity > 0


class TestComparison:
    def test_warm_up_is_left_out_and_rounds_alternate(self) -> None:
        machine = Machine()
        comparison = Comparison(3, Limits(), machine.clock, machine.read)

        def at_time() -> Iterable[float]:
            return iter(lambda: 1000 + machine.now, None)

        comparison.compare("produce", {"odradek": machine.work(at_time()), "kafka": machine.work(at_time())})
        found = comparison.outcome.workloads["produce"]["per s"]
        assert [(each.least, each.median, each.greatest) for each in found.values()] == [
            (1044, 1046, 1048),
            (1045, 1047, 1049),
        ]
        assert comparison.outcome.conditions["produce"]["kafka"] == Conditions(0, invalid=False, warm_up_s=40)

    @pytest.mark.parametrize(
        ("busy", "spare_s", "seconds", "flags"),
        [
            pytest.param([1], 10, 6, [], id="in the warm-up"),
            pytest.param([4], 10, 9, [], id="once"),
            pytest.param([4], 2, 6, ["invalid"], id="without spare time"),
            pytest.param([4, 7], 10, 9, ["invalid"], id="twice"),
        ],
    )
    def test_a_busy_machine(self, busy: list[int], spare_s: float, seconds: int, flags: list[str]) -> None:
        machine = Machine(busy)
        comparison = Comparison(3, Limits(spare_s=spare_s), machine.clock, machine.read)
        comparison.compare("produce", {"odradek": machine.work(steady())})
        assert (machine.now, comparison.outcome.conditions["produce"]["odradek"].flags) == (seconds, flags)

    def test_a_target_that_fails_in_the_rounds_has_no_figure(self) -> None:
        machine = Machine()
        comparison = Comparison(3, Limits(), machine.clock, machine.read)
        comparison.compare("produce", {"odradek": machine.work([1, 1, 1, 1]), "sink": machine.work(steady())})
        assert list(comparison.outcome.workloads["produce"]["per s"]) == ["sink"]
        assert list(comparison.outcome.failures) == ["odradek: produce"]

    def test_flags_are_in_json_and_in_the_table(self, capsys: pytest.CaptureFixture[str]) -> None:
        machine = Machine(range(100))
        comparison = Comparison(1, Limits(spare_s=0), machine.clock, machine.read)
        comparison.compare("produce", {"odradek": machine.work(erratic())})
        report(comparison.outcome, as_json=True)
        found = json.loads(capsys.readouterr().out)["conditions"]["produce"]["odradek"]
        assert found == {"other_load": 0.5, "invalid": True, "unsettled": True, "warm_up_s": 3}
        report(comparison.outcome, as_json=False)
        assert "200.00 [invalid, unsettled]" in capsys.readouterr().out
