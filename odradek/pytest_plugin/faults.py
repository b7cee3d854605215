"""Ends the faults and outages that a test or a fixture has caused, and fails a test whose fault never fired."""

from __future__ import annotations

import contextlib
from collections.abc import Generator
from typing import TYPE_CHECKING, Any

import pytest

if TYPE_CHECKING:
    from odradek.cluster import Cluster
    from odradek.cluster.fault import Rule
    from odradek.cluster.started import Change
    from odradek.pytest_plugin.chaos.injections import Injection

CHANGES: pytest.StashKey[Changes] = pytest.StashKey()
_FAULTS_BEFORE_CALL: pytest.StashKey[list[Rule]] = pytest.StashKey()
_IS_IN_BODY: pytest.StashKey[bool] = pytest.StashKey()
# What `inject` has added during the current test.
_INJECTIONS: list[Injection] = []


class Changes:
    """The faults and outages that a test or a fixture has caused, each with its cluster."""

    def __init__(self) -> None:
        self.made: list[tuple[Cluster, Change]] = []

    def follow(self, cluster: Cluster, *, outages: bool) -> None:
        from odradek.cluster.started import FOLLOWERS

        def note(changed: Cluster, change: Change) -> None:
            if outages or not callable(change):
                self.made.append((changed, change))

        FOLLOWERS[cluster] = note

    @property
    def faults(self) -> list[Rule]:
        """Those that have not been removed."""
        found = [each for cluster, each in self.made if is_running(cluster)]
        return [each for each in found if not callable(each) and not each.is_removed]

    def undo(self) -> None:
        """Try all, also after one fails."""
        made, self.made = self.made, []
        with contextlib.ExitStack() as stack:
            for cluster, change in made:
                if is_running(cluster):
                    stack.callback(change if callable(change) else change.end)


def is_running(cluster: Cluster) -> bool:
    """Whether the cluster has been started, and not stopped since."""
    from odradek.pytest_plugin.chaos.clusters import running

    return cluster in running()


def inject(api: str, **arguments: Any) -> None:
    """Call `Cluster.inject` on every cluster of this process, including those that the test starts later.

    It serves tests that have only a cluster's address. The faults end with the test, which fails if none has fired.
    """
    from odradek.pytest_plugin.chaos.injections import Injection

    _INJECTIONS.append(Injection(api, arguments))


def _end_injections() -> list[str]:
    """Return a complaint for each that has not fired."""
    ending, _INJECTIONS[:] = list(_INJECTIONS), []
    return [complaint for each in ending if (complaint := each.end())]


@pytest.hookimpl(hookwrapper=True)
def pytest_fixture_setup(request: pytest.FixtureRequest) -> Generator[None, None, None]:
    """What a fixture does that outlives a test lasts as long as that fixture."""
    if request.scope == "function":
        yield
        return
    changes, own = request.config.stash[CHANGES], Changes()
    request.addfinalizer(own.undo)
    others, changes.made = changes.made, []
    yield
    own.made, changes.made = changes.made, others


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_teardown(item: pytest.Item) -> None:
    """End the test's faults, and have its changes to the cluster undone.

    The last finalizer runs first, so the teardown of every fixture finds a working cluster.
    """
    _end_injections()
    if (changes := item.config.stash[CHANGES]).made:
        item.addfinalizer(changes.undo)


@pytest.hookimpl(hookwrapper=True, specname="pytest_runtest_call")
def pytest_runtest_body(item: pytest.Item) -> Generator[None, None, None]:
    """Note that the test's body is running.

    Subtests are reported while the body runs, when its faults can still fire.
    """
    item.stash[_IS_IN_BODY] = True
    yield
    item.stash[_IS_IN_BODY] = False


def note_faults(item: pytest.Item) -> None:
    """Note the faults that exist before a test's body runs, since those are not its own."""
    item.stash[_FAULTS_BEFORE_CALL] = item.config.stash[CHANGES].faults


def report_faults(item: pytest.Item, report: pytest.TestReport) -> None:
    """Fail a test with a fault of its own that never fired. Only the report of its whole body counts."""
    if report.when != "call" or item.stash.get(_IS_IN_BODY, False):
        return
    from odradek.errors import ClusterError

    before, complaints = item.stash.get(_FAULTS_BEFORE_CALL, []), _end_injections()
    with contextlib.suppress(ClusterError):  # a cluster that has failed says so in the teardown
        own = [each for each in item.config.stash[CHANGES].faults if each not in before]
        if report.passed and (idle := complaints + [each.never_fired() for each in own if not each.hits]):
            report.outcome, report.longrepr = "failed", "\n".join(idle)
