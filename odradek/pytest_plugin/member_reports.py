"""Records which test ran when, for the reports of `left_members`. pytest imports this at every start."""

from __future__ import annotations

import sys
from collections.abc import Generator
from typing import Any

import pytest

from odradek.timer.clock import UnfrozenClock


class LeftMembers:
    """A plugin that reports the group members of earlier tests. The clusters are asked nothing until a test fails."""

    def __init__(self) -> None:
        self._running: str | None = None
        """The current test; None before the first, and during the setup of a fixture that outlives a test."""
        self._past: list[tuple[int, str | None]] = []
        self._began_ns: int | None = None

    def _turn_to(self, test: str | None) -> int | None:
        """Returns the time, or None if no cluster is running."""
        before, self._running = self._running, test
        started = sys.modules.get("odradek.cluster.started")
        if started is None or not started.running():
            return None
        self._past.append((UnfrozenClock.monotonic_ns(), before))
        return self._past[-1][0]

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_setup(self, item: pytest.Item) -> None:
        self._began_ns = self._turn_to(item.nodeid)

    @pytest.hookimpl(hookwrapper=True)
    def pytest_fixture_setup(self, request: pytest.FixtureRequest) -> Generator[None, None, None]:
        if request.scope == "function":
            yield
            return
        test = self._running
        self._turn_to(None)
        yield
        self._turn_to(test)

    @pytest.hookimpl(hookwrapper=True)
    def pytest_runtest_makereport(self) -> Generator[None, Any, None]:
        report = (yield).get_result()
        if report.failed and self._began_ns is not None:
            from odradek.pytest_plugin.left_members import describe

            if text := describe(self._past, self._began_ns):
                report.sections.append(("Kafka group members from earlier tests", text))
