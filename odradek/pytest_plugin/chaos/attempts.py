"""The runs of tests under chaos, gathered from pytest's reports, which may come from other processes."""

from __future__ import annotations

from dataclasses import dataclass, field
from enum import Enum
from typing import Any, Final, NamedTuple

import pytest

from odradek.dev.faults.chaos import Shot

FACTS: Final = "kafka_chaos_facts"
"""The attribute of a report that has the values of an `Attempt`'s fields, as plain data."""

Plan = dict[str, list[Shot] | None]
"""A plan lists a session's tests in their order, each with its faults. None stands for those of the seed."""


class Fired(NamedTuple):
    """A fault that has hit a request. `subject` is its topic, group or id."""

    place: tuple[str, int, int]
    event: str
    cause: str
    advice: str
    subject: str
    api: str
    client_id: str | None

    @property
    def shot(self) -> Shot:
        return Shot(*self.place, self.event)


class Doubt(Enum):
    """Says why a failure under a further seed may have another cause than its faults.

    The values are the summary's words.
    """

    UNCHECKED = "may need a test that this seed omitted"
    DEPENDENT = "also failed without faults, in a run that omitted earlier tests"


@dataclass(eq=False)
class Attempt:
    """An attempt is one run of one test, including the retries of plugins such as pytest-rerunfailures."""

    name: str
    """The test has this id in the user's own process."""
    reports: list[pytest.TestReport] = field(default_factory=list)
    previous: Attempt | None = field(default=None, repr=False)
    """The same process ran this one just before."""
    failure: pytest.TestReport | None = None
    """The first report of the last try that failed: of the setup, a subtest, the body or the teardown."""
    symptom: str = ""
    """Is equal for two attempts that failed in the same way."""
    awaits_result: bool = True
    doubt: Doubt | None = None

    seed: str = ""
    address: str = ""
    """The argument with which pytest runs this test."""
    slot: str = ""
    """It identifies the test in another process, if its id differs there."""
    position: int = 0
    """The test has this index in its session."""
    position_in_file: int = 0
    running: list[str] = field(default_factory=list)
    """These clusters were running after the setup."""

    has_run: bool = False
    """It is false if the test was skipped, or its setup failed."""
    is_spared: bool = False
    spares_clients: bool = False
    outcomes: list[dict[str, Any]] = field(default_factory=list)
    """There is one for each try and each cluster that ran during it."""
    argument: str = ""
    """The test can reach the cluster that was hit with this expression. It is empty if there is none."""
    names: dict[str, str] = field(default_factory=dict)
    """The test's arguments whose values are part of a subject, with those values."""

    @property
    def has_passed(self) -> bool:
        return self.has_run and self.failure is None

    @property
    def fired(self) -> list[Fired]:
        """A fault that has fired in several tries or clusters counts once."""
        found = [Fired(**each) for outcome in self.outcomes for each in outcome["fired"]]
        return list({each.shot: each for each in found}.values())

    @property
    def used(self) -> set[str]:
        """These clusters got requests during the test's body."""
        return {each["cluster"] for each in self.outcomes if each["has_requests"] or each["fired"]}

    def history(self) -> list[Attempt]:
        """Return the attempts that the process ran before this one, in their order."""
        found, each = [], self.previous
        while each is not None:
            found.append(each)
            each = each.previous
        return found[::-1]

    def related(self) -> list[Attempt]:
        """Return the earlier attempts on the same cluster. A test without requests may depend on any that runs."""
        clusters = self.used or set(self.running)
        return [each for each in self.history() if each.used & clusters]

    def add(self, report: pytest.TestReport) -> None:
        """A plugin that retries a test gives the failed report another outcome, or does not log it."""
        self.reports.append(report)
        facts = dict(getattr(report, FACTS, {}))
        symptom = facts.pop("symptom", "")
        vars(self).update(facts)
        if not (report.passed or report.failed or report.skipped):
            self.failure, self.awaits_result = None, True
        elif report.when != "teardown":
            self.awaits_result = report.when == "setup" and report.passed
        if report.failed and self.failure is None:
            self.failure, self.symptom = report, symptom

    @property
    def is_complete(self) -> bool:
        """Whether all reports of the attempt have arrived.

        The last report is of the teardown, or is the one that pytest-xdist makes for a crashed worker.
        """
        return not self.awaits_result and self.reports[-1].when not in ("setup", "call")


class Journal:
    """A journal turns the reports of one session into attempts."""

    def __init__(self) -> None:
        self.open: dict[str, Attempt] = {}
        self._latest: dict[str, Attempt] = {}
        """The keys are the ids of pytest-xdist's workers."""

    def add(self, report: pytest.TestReport) -> Attempt:
        name, worker = report.nodeid, getattr(report, "worker_id", "")
        if name not in self.open:
            self.open[name] = self._latest[worker] = Attempt(name, previous=self._latest.get(worker))
        (attempt := self.open[name]).add(report)
        if attempt.is_complete:
            del self.open[name]
        return attempt
