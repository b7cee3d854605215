"""The section of a failed test's report that names the group members that earlier tests have left behind."""

from __future__ import annotations

import bisect
import contextlib
from collections.abc import Generator
from typing import Any, NamedTuple

import pytest

from odradek._calls import started
from odradek.errors import ClusterError
from odradek.timer.clock import UnfrozenClock

_TITLE = "Kafka group members from earlier tests"
_MAX_LISTED = 5
_ADVICE = (
    "Close a test's consumers also when it fails, in a fixture or a `finally` block, or give each test its own group."
)


class _Left(NamedTuple):
    has_company: bool
    """Whether another member has joined its group during the failed test."""
    joined_ns: int
    text: str


class LeftMembers:
    """A plugin. It only notes when each test begins, so the clusters are asked nothing until one fails."""

    def __init__(self) -> None:
        self._clock = UnfrozenClock()
        self._running: str | None = None
        """The current test; None before the first, and during the setup of a fixture that outlives a test."""
        self._past: list[tuple[int, str | None]] = []
        """What was running until each time."""
        self._began_ns: int | None = None

    def _turn_to(self, test: str | None) -> int | None:
        """Returns the time, or None if no cluster is running."""
        before, self._running = self._running, test
        if not started.running():
            return None
        self._past.append((self._clock.monotonic_ns(), before))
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
        if not report.failed or self._began_ns is None:
            return
        found: list[_Left] = []
        for ask in started.running():
            with contextlib.suppress(ClusterError):  # its log says why
                found += self._left_in(ask, self._began_ns)
        if found:
            lines = [each.text for each in sorted(found, reverse=True)[:_MAX_LISTED]]
            more = [f"There are {len(found) - _MAX_LISTED} more."] if found[_MAX_LISTED:] else []
            report.sections.append((_TITLE, "\n".join([*lines, *more, _ADVICE])))

    def _left_in(self, ask: started.Ask, began_ns: int) -> Generator[_Left, None, None]:
        from odradek.shared import _WorkersCluster

        is_shared = isinstance(getattr(ask, "__self__", None), _WorkersCluster)
        memberships = ask("memberships", since_ns=began_ns)
        joined_groups = {group for group, _, joined_ns, _ in memberships if joined_ns >= began_ns}
        for group, member, joined_ns, _ in memberships:
            if joined_ns >= began_ns:
                continue
            has_company = group in joined_groups
            test = self._past[bisect.bisect(self._past, joined_ns, key=lambda each: each[0])][1]
            if is_shared:  # a member that is alone may belong to a test that another worker is running
                test = "an earlier test, or one of another worker" if has_company else None
            if test is not None:
                text = f"Group {group} still had the member {member}, which joined during {test}."
                harm = " It keeps partitions from new members, and delays their rebalance unless it polls."
                yield _Left(has_company, joined_ns, text + harm * has_company)
