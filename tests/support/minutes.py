"""Minutes per suite against tests/budgets.toml. An overrun is only reported, because machines differ."""

import tomllib
from collections import Counter

import pytest

from tests import tiers
from tests.support.paths import ROOT

BUDGETS = tomllib.loads((ROOT / "tests" / "budgets.toml").read_text(encoding="utf-8"))


def table(minutes, remarks=None):
    """The lines that compare minutes by `(tier, suite)` with their budgets, with a total."""
    remarks = remarks or {}
    rows = [(*key, spent, BUDGETS[key[0]].get(key[1], 0), remarks.get(key, "")) for key, spent in minutes.items()]
    rows.append(("total", "", sum(row[2] for row in rows), sum(row[3] for row in rows), ""))
    lines = [f"{'tier':<8} {'suite':<16} {'minutes':>7} {'budget':>7}"]
    for tier, suite, spent, budget, remark in rows:
        notes = ", ".join(filter(None, [remark, "over budget" if round(spent, 1) > round(budget, 1) else ""]))
        lines.append(f"{tier:<8} {suite:<16} {spent:7.1f} {budget:7.1f}  {notes}".rstrip())
    return lines


class Minutes:
    """A pytest plugin. A suite's minutes are its share of the run: its tests' durations, divided by the workers."""

    def __init__(self):
        self._seconds = Counter()

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_makereport(self, item):
        """Under xdist only reports, not tests, reach the process that prints."""
        report = yield
        report.tier = tiers.tier_of(item)
        return report

    def pytest_runtest_logreport(self, report):
        if hasattr(report, "tier"):  # absent from the report of a crashed worker
            path = report.nodeid.partition("::")[0].removeprefix("tests/")
            self._seconds[report.tier, tiers.suite_of(path)] += report.duration

    def pytest_terminal_summary(self, terminalreporter, config):
        if self._seconds:
            workers = config.getoption("numprocesses", None) or 1
            terminalreporter.section("minutes per suite")
            for line in table({key: seconds / 60 / workers for key, seconds in sorted(self._seconds.items())}):
                terminalreporter.line(line)
