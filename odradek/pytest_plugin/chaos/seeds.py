"""Runs the seeds after the first, on the tests during which a cluster got requests."""

from __future__ import annotations

from collections.abc import Callable

from odradek.pytest_plugin.chaos.attempts import Attempt, Doubt, Plan
from odradek.pytest_plugin.chaos.sessions import Sessions


class FurtherSeeds:
    """A test may need one that a seed omits. Its failure therefore counts only if it passes in the same company
    without faults, or if all earlier tests have run.

    `publish` gets the attempts that count. `must_stop` says whether the run ends if so many more tests fail.
    """

    def __init__(
        self, sessions: Sessions, publish: Callable[[Attempt], None], must_stop: Callable[[int], bool]
    ) -> None:
        self._sessions, self._publish, self._must_stop = sessions, publish, must_stop
        firsts = sorted(sessions.firsts.values(), key=lambda each: each.position)
        self._order = [each.name for each in firsts]
        self.tests = {each.name for each in firsts if each.has_passed and each.used}
        """The next seed runs these. A test that has failed gets no further seed."""
        self._due: set[str] = set()
        """These tests still lack a result of the current seed."""
        self._dependent: set[str] = set()
        """These tests need omitted ones, so all tests before them run again."""

    def run(self, seed: str) -> None:
        self._due = set(self.tests)
        while self._due and not self._must_stop(0):
            needed = self.tests.union(self._through(self._dependent & self._due))
            names = [each for each in self._through(self._due) if each in needed]
            self._run_plan(seed, {name: None if name in self.tests else [] for name in names})

    def _run_plan(self, seed: str, plan: Plan) -> None:
        lacking = {name for name, expected in zip(plan, self._order, strict=False) if name != expected}
        doubted: dict[str, Attempt] = {}

        def on_attempt(attempt: Attempt) -> None:
            if attempt.name in self._due and attempt.name in lacking and not attempt.has_passed:
                doubted[attempt.name] = attempt
            elif attempt.name in self._due:
                self._count(attempt, Doubt.DEPENDENT if attempt.name in self._dependent else None)

        def on_control(control: Attempt) -> None:
            if (attempt := doubted.pop(control.name, None)) and control.has_passed:
                self._count(attempt, None)
            elif attempt:
                self._dependent.add(control.name)

        try:
            lost = self._sessions.run(seed, plan, on_attempt, lambda: self._must_stop(len(doubted)), judged=self._due)
            self._due.difference_update(lost)
            self.tests.difference_update(lost[:1])  # it may end the next process too
            if doubted and not self._must_stop(0):
                controls: Plan = {name: [] for name in self._through(set(doubted)) if name in plan}
                self._sessions.run(seed, controls, on_control, lambda: self._must_stop(0), judged=doubted)
        finally:  # a failure is also reported after Ctrl-C
            for attempt in doubted.values():
                self._count(attempt, Doubt.UNCHECKED)

    def _count(self, attempt: Attempt, doubt: Doubt | None) -> None:
        self._due.discard(attempt.name)
        if not attempt.has_passed:
            self.tests.discard(attempt.name)
            attempt.doubt = doubt
        self._publish(attempt)

    def _through(self, names: set[str]) -> list[str]:
        """Return all tests up to the last of these."""
        return self._order[: max((index + 1 for index, name in enumerate(self._order) if name in names), default=0)]
