"""The text with which a failed test's report names the group members that earlier tests have left behind."""

from __future__ import annotations

import bisect
import contextlib
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from odradek.cluster import started
from odradek.pytest_plugin.shared_cluster import WorkersCluster

_MAX_LISTED = 5
_HARM = "It keeps partitions from new members, and delays their rebalance unless it polls."
_ADVICE = (
    "Close a test's consumers also when it fails, in a fixture or a `finally` block, or give each test its own group."
)
Past = Sequence[tuple[int, str | None]]
"""Times in nanoseconds, each with the test that was running until then."""


class _Left(NamedTuple):
    joined_ns: int
    text: str


def describe(past: Past, began_ns: int) -> str:
    """For the test that began at this time, which is one of `past`. The latest members come first."""
    found: list[_Left] = []
    for ask in started.running():
        with contextlib.suppress(Exception):  # the cluster may have failed, and the test's mocks are still in place
            found += _left_in(ask, past, began_ns)
    lines = [each.text for each in sorted(found, reverse=True)[:_MAX_LISTED]]
    more = [f"There are {len(found) - _MAX_LISTED} more."] if found[_MAX_LISTED:] else []
    return "\n".join([*lines, *more, _ADVICE]) if found else ""


def _left_in(ask: started.Ask, past: Past, began_ns: int) -> Iterator[_Left]:
    """A member that is alone in its group is in nobody's way, and may be an application that a fixture has started."""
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
