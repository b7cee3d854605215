"""The side of a pytest process that `sessions` has started, and of its pytest-xdist workers."""

from __future__ import annotations

import json
import signal
from collections.abc import Generator
from pathlib import Path
from typing import Final

import pytest

from odradek.pytest_plugin.chaos.attempts import Plan
from odradek.pytest_plugin.chaos.bodies import NAME, slot_of

PLAN, REPORTS = "plan.json", "reports.jsonl"
_FLAGS_OFF: Final = "usepdb trace stepwise stepwise_skip stepwise_reset pastebin update_snapshots store_durations"
"""No later argument can turn these options off."""
_encode: Final = json.JSONEncoder(default=str, skipkeys=True).encode
"""Bound here, because a report is written while its test's mocks are in place."""


class PlannedSession:
    """This plugin runs the tests of a plan, and writes their reports to a file."""

    def __init__(self, config: pytest.Config, directory: Path) -> None:
        given = json.loads((directory / PLAN).read_text())
        self.seed: str = given["seed"]
        self.plan: Plan = given["plan"]
        self._slots: dict[str, str] = given["slots"]
        self._config, self._directory = config, directory
        self._is_worker = hasattr(config, "workerinput")
        vars(config.option).update(dict.fromkeys(_FLAGS_OFF.split(), False))
        if signal.getsignal(signal.SIGINT) is signal.SIG_IGN:  # as in a shell's background job
            signal.signal(signal.SIGINT, signal.default_int_handler)

    @pytest.hookimpl(hookwrapper=True, tryfirst=True)
    def pytest_collection_modifyitems(self, items: list[pytest.Item]) -> Generator[None, None, None]:
        """The plan overrules plugins that select or shuffle tests, which may decide differently in each process."""
        collected = list(items)
        yield
        by_name = {each.nodeid: each for each in (*collected, *items)}
        by_slot = {slot_of(each): each for name, each in by_name.items() if name not in self._slots}
        items.clear()
        for name in self.plan:
            if (item := by_name.get(name) or by_slot.pop(self._slots[name], None)) is not None:
                item.stash[NAME] = name
                items.append(item)

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        if not self._is_worker:
            data = self._config.hook.pytest_report_to_serializable(config=self._config, report=report)
            data.pop("node", None)  # pytest-xdist's handle of the worker
            with (self._directory / REPORTS).open("a") as file:
                file.write(_encode(data) + "\n")
