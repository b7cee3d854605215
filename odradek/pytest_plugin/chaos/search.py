"""Finds the smallest set of faults that still makes a test fail. It asks its caller for each rerun.

The test is first rerun without the tests that came before it. If that explains nothing, ever more of them run too,
and their faults become suspects.
"""

from __future__ import annotations

from collections.abc import Generator, Iterator
from enum import Enum
from typing import Final, NamedTuple, TypeVar

from odradek.dev.faults.chaos import Shot
from odradek.dev.faults.kinds import FETCHES, JOINS
from odradek.pytest_plugin.chaos.attempts import Attempt, Plan

T = TypeVar("T")

_MAX_SUSPECTS: Final = 4
"""So many faults are tried singly before the whole set is halved."""
_RECENT: Final = 2, 10
"""So many of the latest tests with faults are tried before all earlier tests."""


class Verdict(Enum):
    """Says how a search has ended. The values are the words of the summary."""

    GUILTY = "explained"
    WITHOUT_FAULTS = "also fails without faults"
    FAILS_ALONE = "also fails without faults when it runs by itself"
    NOT_REPEATABLE = "not repeatable"
    PASSES_ALONE = "not repeatable by itself"
    NOT_RERUN = "cannot be rerun"
    UNFINISHED = "not explained within the limits"


_SO_FAR: Final = {Verdict.WITHOUT_FAULTS: Verdict.FAILS_ALONE, Verdict.NOT_REPEATABLE: Verdict.PASSES_ALONE}
"""The reruns of a test by itself show only this much about a failure after other tests."""


class Hit(NamedTuple):
    """A hit is a fault together with the test during which it fires."""

    test: str
    shot: Shot


class Rerun(NamedTuple):
    plan: Plan
    """The failed test is its last."""
    is_exact: bool
    """If it is false, other failed tests may run earlier in the same session."""


Steps = Generator[Rerun, Attempt, T]


class Search:
    """Run `wanted` and give the failed test's attempt to `take`, until nothing is wanted.

    `smallest` has the attempts of the run with the fewest faults that has failed like the first. The searches of a
    session share `culprits`, because one fault that stops a service fails many later tests.
    """

    def __init__(self, first: Attempt, culprits: list[list[Hit]]) -> None:
        self.first, self._culprits = first, culprits
        self.smallest = [first]
        self.verdict = Verdict.UNFINISHED
        """It is what has been shown so far, because a limit can end the search at any step."""
        self.runs = 0
        self._tests = [first.name]
        """The reruns consist of these tests."""
        self._harmless: set[frozenset[Hit]] = set()
        self._steps = self._search()
        self.wanted: Rerun | None = next(self._steps)

    def take(self, attempt: Attempt | None) -> None:
        """Take the result of a rerun, and choose the next one. None stands for a rerun that did not finish."""
        self.runs += 1
        if attempt is None:
            self.wanted = None
            if self.verdict is Verdict.UNFINISHED:
                self.verdict = Verdict.NOT_RERUN
            return
        try:
            self.wanted = self._steps.send(attempt)
        except StopIteration as end:
            self.wanted, self.verdict = None, end.value

    def _search(self) -> Steps[Verdict]:
        everything = [*self.first.history(), self.first]
        alone = yield from self._search_among([self.first])
        if len(everything) == 1 or not hits_of(everything):
            return self._concluded(alone)
        # It may have passed only because another failed test ran before it.
        if alone is Verdict.GUILTY and (yield self._rerun([], is_exact=True)).has_passed:
            return self._concluded(alone)
        self.verdict, self.smallest = _SO_FAR.get(alone, Verdict.UNFINISHED), [self.first]
        verdict, may_be_victim = alone, alone is Verdict.NOT_REPEATABLE
        for company in self._companies(everything) if may_be_victim else [everything]:
            if (verdict := (yield from self._search_among(company, must_repeat=may_be_victim))) is Verdict.GUILTY:
                self.verdict = verdict
                yield from self._omit_bystanders()
                break
        if verdict is Verdict.WITHOUT_FAULTS:
            self.smallest = [self.first] if alone is verdict else everything
        return self._concluded(verdict)

    def _concluded(self, verdict: Verdict) -> Verdict:
        if verdict is Verdict.GUILTY:
            self._culprits.append(hits_of(self.smallest))
        return verdict

    def _companies(self, everything: list[Attempt]) -> Iterator[list[Attempt]]:
        """Yield ever more tests to rerun. Other searches may find a culprit meanwhile, whose test then comes next."""
        suspects, tried = [each for each in self.first.related() if each.fired], [[], everything[:-1]]
        for count in _RECENT:
            known = {hit.test for each in self._culprits[-1:] for hit in each}
            for earlier in ([each for each in suspects if each.name in known], suspects[-count:]):
                if earlier not in tried:
                    tried.append(earlier)
                    yield [*earlier, self.first]
        yield everything

    def _search_among(self, attempts: list[Attempt], *, must_repeat: bool = False) -> Steps[Verdict]:
        """Search these tests' faults for the smallest set that repeats the failure, and return the verdict.

        With `must_repeat`, it begins with all faults, which rules these tests out in one rerun.
        """
        self._tests, self._harmless, hits = [each.name for each in attempts], {frozenset()}, hits_of(attempts)
        if must_repeat and not (yield from self._any_fails([hits])):
            return Verdict.NOT_REPEATABLE
        if not (plain := (yield self._rerun([]))).has_passed:
            return Verdict.WITHOUT_FAULTS if self._is_alike(plain) else Verdict.NOT_RERUN
        singles = [_moved_up([each], hits) for each in _suspects(hits, self._tests) if len(hits) > 1]
        if not ((yield from self._any_fails(singles)) or must_repeat or (yield from self._any_fails([hits]))):
            return Verdict.NOT_REPEATABLE
        yield from self._shrink()
        while (yield from self._any_fails(_milder(hits_of(self.smallest)))):
            pass
        again = yield self._rerun(hits_of(self.smallest), is_exact=True)
        return Verdict.GUILTY if self._is_alike(again) and hits_of(self._run_of(again)) else Verdict.NOT_REPEATABLE

    def _shrink(self) -> Steps[None]:
        """Leave out ever smaller parts, until no single fault can be left out (delta debugging)."""
        size = len(hits_of(self.smallest))
        while size := min(size, len(hits := hits_of(self.smallest)) // 2):
            rests = [hits[:start] + hits[start + size :] for start in range(0, len(hits), size)]
            if not (yield from self._any_fails([*(_moved_up(each, hits) for each in rests), *rests])):
                size //= 2

    def _omit_bystanders(self) -> Steps[None]:
        """Leave out the earlier tests that have no guilty fault, if the result is the same without them."""
        self._tests = [*(each.name for each in self.smallest[:-1] if each.fired), self.first.name]
        if 1 < len(self._tests) < len(self.smallest) and (yield self._rerun([])).has_passed:
            yield from self._any_fails([hits_of(self.smallest)])

    def _any_fails(self, candidates: list[list[Hit]]) -> Steps[bool]:
        for hits in candidates:
            if frozenset(hits) not in self._harmless:
                if self._is_alike(attempt := (yield self._rerun(hits))):
                    self.smallest = self._run_of(attempt)
                    return True
                self._harmless.add(frozenset(hits))
        return False

    def _rerun(self, hits: list[Hit], *, is_exact: bool = False) -> Rerun:
        plan: Plan = {name: [each.shot for each in hits if each.test == name] for name in self._tests}
        return Rerun(plan, is_exact or len(plan) > 1)

    def _run_of(self, attempt: Attempt) -> list[Attempt]:
        return [*attempt.history(), attempt][-len(self._tests) :]

    def _is_alike(self, attempt: Attempt) -> bool:
        return attempt.failure is not None and attempt.symptom == self.first.symptom


def next_session(wanted: dict[str, Rerun]) -> tuple[Rerun, list[str]]:
    """Return one session for as many of the wanted reruns as possible, and the tests whose reruns it includes.

    Short reruns go first. An exact rerun is included in any session that begins with its plan.
    """
    if shared := {name: each.plan[name] for name, each in wanted.items() if not each.is_exact}:
        return Rerun(shared, is_exact=False), list(shared)
    longest: Plan = {}
    served = []
    for name, each in sorted(wanted.items(), key=lambda pair: len(pair[1].plan)):
        if list(each.plan.items())[: len(longest)] == list(longest.items()):
            longest = each.plan
            served.append(name)
    return Rerun(longest, is_exact=True), served


def hits_of(attempts: list[Attempt]) -> list[Hit]:
    return [Hit(attempt.name, each.shot) for attempt in attempts for each in attempt.fired]


def _suspects(hits: list[Hit], tests: list[str]) -> list[Hit]:
    """Return one fault of each kind, from the latest test that had it. Those that only cost time come last."""

    def rank(hit: Hit) -> tuple[bool, int]:
        return bool(hit.shot.kind.rule.delay) or hit.shot.family in (FETCHES.name, JOINS.name), -tests.index(hit.test)

    firsts: dict[str, Hit] = {}
    for each in sorted(hits, key=rank):
        firsts.setdefault(each.shot.kind.name, each)
    return list(firsts.values())[:_MAX_SUSPECTS]


def _moved_up(kept: list[Hit], hits: list[Hit]) -> list[Hit]:
    """Renumber the kept faults for a rerun that lacks the other hits.

    Without a fault, its retry is not sent either, so the later requests for its subject come one place earlier.
    """
    gone = [each for each in set(hits).difference(kept) if each.shot.kind.is_retried]

    def moved(test: str, shot: Shot) -> Hit:
        places = sum(name == test and each[:2] == shot[:2] and each.ordinal < shot.ordinal for name, each in gone)
        return Hit(test, shot._replace(ordinal=shot.ordinal - places))

    return [moved(*each) for each in kept]


def _milder(hits: list[Hit]) -> list[list[Hit]]:
    """Each variant of the set in which one fault is replaced by its milder kind."""
    return [
        [*hits[:index], Hit(test, shot._replace(event=shot.kind.milder.event)), *hits[index + 1 :]]
        for index, (test, shot) in enumerate(hits)
        if shot.kind.milder
    ]
