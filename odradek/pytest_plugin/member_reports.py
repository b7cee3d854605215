"""Names, in a failed test's report, the group members that earlier tests have left behind.

pytest imports this at every start, so it imports `odradek.cluster` only once a test has used that.
"""

from __future__ import annotations

import bisect
import contextlib
import sys
from collections.abc import Generator, Iterator, Sequence
from typing import TYPE_CHECKING, Any, NamedTuple

import pytest

from odradek.timer.clock import UnfrozenClock

if TYPE_CHECKING:
    from odradek.cluster.started import Ask

_MAX_LISTED = 5
_HARM = "It keeps partitions from new members, and delays their rebalance unless it polls."
_ADVICE = (
    "Close a test's consumers even if it fails, in a fixture or a `finally` block, or give each test its own group."
)
_Past = Sequence[tuple[int, str | None]]
"""Times in nanoseconds, each with the test that was running until then."""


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
        if report.failed and self._began_ns is not None and (text := _describe(self._past, self._began_ns)):
            report.sections.append(("Kafka group members from earlier tests", text))


class _Left(NamedTuple):
    joined_ns: int
    text: str


def _describe(past: _Past, began_ns: int) -> str:
    """Describe the group members that earlier tests have left, the latest first.

    The report is for the test that began at `began_ns`, which is one of `past`.
    """
    from odradek.cluster import started

    found: list[_Left] = []
    for ask in started.running():
        with contextlib.suppress(Exception):  # the cluster may have failed, and the test's mocks are still in place
            found += _left_in(ask, past, began_ns)
    lines = [each.text for each in sorted(found, reverse=True)[:_MAX_LISTED]]
    more = [f"There are {len(found) - _MAX_LISTED} more."] if found[_MAX_LISTED:] else []
    return "\n".join([*lines, *more, _ADVICE]) if found else ""


def _left_in(ask: Ask, past: _Past, began_ns: int) -> Iterator[_Left]:
    """A member that is alone in its group is in nobody's way, and may be an application that a fixture has started."""
    from odradek.pytest_plugin.shared_cluster import WorkersCluster

    is_shared = isinstance(getattr(ask, "__self__", None), WorkersCluster)
    memberships = ask("memberships", since_ns=began_ns)
    joined_groups = {group for group, _, joined_ns in memberships if joined_ns >= began_ns}
    for group, member, joined_ns in memberships:
        if joined_ns >= began_ns or group not in joined_groups:
            continue
        _, test = past[bisect.bisect(past, joined_ns, key=lambda each: each[0])]
        if is_shared:
            test = "an earlier test, or one of another worker"
        if test is not None:
            yield _Left(joined_ns, f"Group {group} still had the member {member}, which joined during {test}. {_HARM}")
