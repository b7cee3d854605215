"""A pytest run under chaos: its further seeds, the searches for the guilty faults, and its summary."""

from __future__ import annotations

import copy
from collections import defaultdict
from collections.abc import Callable, Generator, Mapping
from functools import partial
from pathlib import Path
from typing import Any, Final

import pytest

from odradek.pytest_plugin.chaos import commands, settings, texts
from odradek.pytest_plugin.chaos.attempts import Attempt, Doubt, Journal, Plan
from odradek.pytest_plugin.chaos.bodies import Bodies
from odradek.pytest_plugin.chaos.planned import PlannedSession
from odradek.pytest_plugin.chaos.search import Hit, Rerun, Search, Verdict, hits_of, next_session
from odradek.pytest_plugin.chaos.sessions import Sessions, without_stderr
from odradek.reporting.plurals import counted
from odradek.timer.clock import UnfrozenClock

_NO_CLUSTER: Final = (
    "chaos reached no cluster, so this run shows nothing. It needs the fixtures, odradek.Cluster or "
    "a container of odradek.testing, started in pytest's process."
)


def register(config: pytest.Config, given_seeds: str, environment: Mapping[str, str]) -> None:
    """Register the plugins that this process needs. New sessions get `environment`. Raises `pytest.UsageError`."""
    seeds, choice, add = (
        settings.seeds_of(config, given_seeds),
        settings.choice_of(config),
        config.pluginmanager.register,
    )
    if directory := config.getoption("kafka_chaos_plan"):
        add(planned := PlannedSession(config, Path(directory)))
        add(Bodies(planned.seed, choice, planned.plan))
        return
    add(Bodies(seeds[0], choice, {}))
    if not hasattr(config, "workerinput"):
        add(Chaos(config, given_seeds, environment))


class Chaos:
    """A plugin of the process that the user has started. It sees the reports of all workers and seeds."""

    def __init__(self, config: pytest.Config, given_seeds: str, environment: Mapping[str, str]) -> None:
        self._config, self._given_seeds, self._seeds = config, given_seeds, settings.seeds_in(given_seeds)
        self._explains = config.getoption("kafka_chaos_explain") or config.getini("kafka_chaos_explain")
        self._max_runs = settings.limit_of(config, "kafka_chaos_explain_runs")
        self._max_ms = settings.limit_of(config, "kafka_chaos_explain_seconds") * 1000
        self._clock, self._journal = UnfrozenClock(), Journal()
        self._firsts: dict[str, Attempt] = {}
        self._further: list[Attempt] = []
        self._sessions = Sessions(config, self._clock, environment, self._firsts)
        self._searches: dict[str, Search] = {}

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        attempt = self._firsts[report.nodeid] = self._journal.add(report)
        self._show(attempt)

    @pytest.hookimpl(hookwrapper=True, tryfirst=True)
    def pytest_runtestloop(self, session: pytest.Session) -> Generator[None, Any, None]:
        outcome = yield
        if outcome.excinfo is not None and not _must_stop(session):  # -x leaves a failure to explain, unlike Ctrl-C
            return
        try:
            with without_stderr():
                further = _FurtherSeeds(self._sessions, self._publish, partial(_must_stop, session))
                for seed in self._seeds[1:]:
                    if further.tests and not _must_stop(session):
                        self._say(f"seed {seed}")
                        further.run(seed)
                if self._explains:
                    self._explain()
        except KeyboardInterrupt as interrupt:
            if not hasattr(outcome, "force_exception"):  # pluggy before 1.1; later releases warn if a wrapper raises
                raise
            outcome.force_exception(interrupt)
        finally:
            for attempt in self._failures():
                self._show(attempt)

    def _publish(self, attempt: Attempt) -> None:
        """Log a further seed's reports as this session's, so there is one exit status, summary and JUnit file.

        Readers of JUnit files keep one result for each name, so there the name includes the seed.
        """
        self._further.append(attempt)
        self._show(attempt)
        plugins, test = self._config.pluginmanager, {"nodeid": attempt.name, "location": attempt.reports[0].location}
        junit: list[Any] = [each for each in plugins.get_plugins() if type(each).__name__ == "LogXML"]
        log = plugins.subset_hook_caller("pytest_runtest_logreport", [self, *junit])
        self._config.hook.pytest_runtest_logstart(**test)
        for report in attempt.reports:
            log(report=report)
            (renamed := copy.copy(report)).nodeid = f"{attempt.name}[seed={attempt.seed}]"
            for each in junit:
                each.pytest_runtest_logreport(renamed)
        self._config.hook.pytest_runtest_logfinish(**test)

    def _failures(self) -> list[Attempt]:
        return list(filter(_is_suspicious, (*self._firsts.values(), *self._further)))

    def _explain(self) -> None:
        culprits: list[list[Hit]] = []
        self._searches = {each.name: Search(each, culprits) for each in self._failures()}
        deadline_ms = self._clock.monotonic_ms() + self._max_ms

        def is_late() -> bool:
            return self._clock.monotonic_ms() >= deadline_ms

        while (wanted := self._wanted()) and not is_late():
            self._rerun(*next_session(wanted), is_late)

    def _wanted(self) -> dict[str, Rerun]:
        return {
            name: each.wanted for name, each in self._searches.items() if each.wanted and each.runs < self._max_runs
        }

    def _rerun(self, rerun: Rerun, served: list[str], is_late: Callable[[], bool]) -> None:
        def on_attempt(attempt: Attempt) -> None:
            if attempt.name in served:
                served.remove(attempt.name)
                self._searches[attempt.name].take(attempt)

        self._say(f"rerunning {counted(len(served), 'failed test')} with fewer faults")
        if self._sessions.run("", rerun.plan, on_attempt, is_late, is_serial=rerun.is_exact) and served:
            self._searches[served[0]].take(None)  # the others get another session

    def _show(self, attempt: Attempt) -> None:
        """Put what is known directly below the failure's traceback, in place of what was known before."""
        if attempt.failure is None or not _is_suspicious(attempt):
            return
        search = self._searches.get(attempt.name)
        lines, earlier = texts.report(attempt, search), _to_run_before(attempt, search)
        command = partial(commands.to_repeat, self._config, renamed=self._sessions.renamed)
        lines.append(f"To repeat it: {command([*earlier, attempt])}")
        if earlier and attempt.fired and search is None and attempt.doubt is None:
            lines.append(f"To try it without the earlier tests: {command([attempt])}")
        title, text = f"faults of --kafka-chaos={attempt.seed}", "\n".join(lines)
        # The sections of a traceback are also shown with --show-capture=no, and have a separator.
        traceback: Any = attempt.failure.longrepr
        holder, rest = (traceback, ["-"]) if hasattr(traceback, "sections") else (attempt.failure, [])
        holder.sections = [(title, text, *rest), *(each for each in holder.sections if each[0] != title)]

    def _say(self, text: str) -> None:
        if (terminal := self._config.pluginmanager.get_plugin("terminalreporter")) is not None:
            terminal.ensure_newline()
            terminal.write(f"\nkafka chaos: {text} ", flush=True)

    def _under_chaos(self) -> list[Attempt]:
        return [each for each in (*self._firsts.values(), *self._further) if each.has_run and not each.is_spared]

    def _errors(self) -> list[str]:
        attempts = self._under_chaos()
        is_in_vain = attempts and not any(each.outcomes for each in attempts)
        return [_NO_CLUSTER] if is_in_vain and settings.is_typed(self._config) else self._sessions.errors

    def pytest_sessionfinish(self, session: pytest.Session) -> None:
        if self._errors() and session.exitstatus == pytest.ExitCode.OK:
            session.exitstatus = pytest.ExitCode.TESTS_FAILED

    def pytest_terminal_summary(self, terminalreporter: Any) -> None:
        attempts, errors, write = self._under_chaos(), self._errors(), terminalreporter.write_line
        if not attempts and not errors:
            return
        terminalreporter.section(f"kafka chaos: seed {self._given_seeds}")
        for error in errors:
            write(f"ERROR: {error}", red=True)
        if any(each.outcomes for each in attempts):
            self._summarize(attempts, write)
        elif not errors:
            write(f"WARNING: {_NO_CLUSTER}", yellow=True)

    def _summarize(self, attempts: list[Attempt], write: Callable[..., None]) -> None:
        tests, reached = {each.name for each in attempts}, {each.name for each in attempts if each.used}
        write(f"Tests with a cluster: {len(reached)} of {len(tests)}.")
        if fired := texts.tally(attempts):
            write(f"Fired: {fired}.")
        else:
            write("WARNING: no fault fired. The cluster's own calls, such as produce(), are never hit.", yellow=True)
        chances = [outcome["chances"] for each in attempts for outcome in each.outcomes]
        if idle := [name for name in chances[0] if not any(each[name] for each in chances)]:
            write(f"No test gave a chance to faults of: {', '.join(idle)}.")
        by_cause = defaultdict(list)
        for attempt in self._failures():
            by_cause[texts.cause(attempt, self._searches.get(attempt.name))].append(attempt.name)
        for cause, names in sorted(by_cause.items(), key=lambda each: -len(each[1])):
            write(f"{counted(len(names), 'test')}: {cause}", bold=True)
            for name in names:
                write(f"    {name}")
        if by_cause and not self._explains:
            write("Add --kafka-chaos-explain to find the fault that causes each failure.")
        if not by_cause and len(self._seeds) < len(settings.seeds_in(settings.EVERY_KIND)):
            write(f"A seed tries only some kinds of fault. --kafka-chaos={settings.EVERY_KIND} tries each.")


class _FurtherSeeds:
    """Runs the seeds after the first, on the tests during which a cluster got requests.

    A test may need one that a seed omits. Its failure therefore counts only if it passes in the same company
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


def _must_stop(session: pytest.Session, more_failures: int = 0) -> bool:
    limit = session.config.getoption("maxfail")
    return bool(session.shouldfail or session.shouldstop or (limit and session.testsfailed + more_failures >= limit))


def _is_suspicious(attempt: Attempt) -> bool:
    """Say whether the test has failed under chaos, or after faults on its cluster."""
    is_exposed = attempt.outcomes and not attempt.is_spared
    return attempt.failure is not None and bool(is_exposed or hits_of(attempt.related()))


def _to_run_before(attempt: Attempt, search: Search | None) -> list[Attempt]:
    """Return the earlier tests that the failure may need."""
    if search is not None and search.verdict in (Verdict.GUILTY, Verdict.WITHOUT_FAULTS, Verdict.FAILS_ALONE):
        needed = {each.name for each in search.smallest}
        return [each for each in attempt.history() if each.name in needed]
    return attempt.history() if attempt.doubt else attempt.related()
