"""Runs some of the tests again, in a new pytest process with the same arguments.

A new process has fresh fixtures of every scope and fresh modules, has none of the consumers that a failed test has left
behind, and can be ended at a deadline. It starts after the first session's fixtures have ended, so their ports and
databases are free. It reads its plan from a directory, and appends its reports to a file there.
"""

from __future__ import annotations

import contextlib
import json
import os
import subprocess
import sys
import tempfile
from collections.abc import Callable, Collection, Iterator, Mapping
from pathlib import Path
from typing import Final

import pytest

from odradek.dev.children import session_watchdog
from odradek.pytest_plugin.chaos import commands
from odradek.pytest_plugin.chaos.attempts import FACTS, Attempt, Journal, Plan
from odradek.pytest_plugin.chaos.planned import PLAN, REPORTS
from odradek.timer.clock import Clock, pause

_OUTPUT: Final = "output.txt"
_STDERR: Final = 2
_LOOK_MS: Final = 100
_OUTPUT_LINES: Final = 20


class Sessions:
    """The side of the user's own process, whose attempts are `firsts`."""

    def __init__(
        self, config: pytest.Config, clock: Clock, environment: Mapping[str, str], firsts: Mapping[str, Attempt]
    ) -> None:
        self._config, self._clock, self._environment, self.firsts = config, clock, environment, firsts
        self.errors: list[str] = []
        self.renamed: set[str] = set()
        """These tests had another id in a new process."""

    def run(
        self,
        seed: str,
        plan: Plan,
        on_attempt: Callable[[Attempt], None],
        must_stop: Callable[[], bool],
        *,
        is_serial: bool = False,
        judged: Collection[str] = (),
    ) -> list[str]:
        """Run a plan. If the process ends by itself before it has finished some tests, return those.

        If it ends during one of the `judged` tests, that test fails instead, and the caller must run the others again.
        """
        journal, unfinished = Journal(), dict(plan)
        slots = {name: each.slot for name, each in self.firsts.items()}

        def on_line(line: str) -> None:
            if (attempt := journal.add(self._report_of(line))).is_complete and not must_stop():
                unfinished.pop(attempt.name, None)
                on_attempt(attempt)

        with tempfile.TemporaryDirectory(prefix="chaos-", ignore_cleanup_errors=True) as name:
            directory = Path(name)
            given = {"seed": seed, "plan": plan, "slots": slots}
            (directory / PLAN).write_text(json.dumps(given))
            self._follow(directory, 1 if is_serial else len(plan), on_line, must_stop)
            if not unfinished or must_stop():
                return []
            output = (directory / _OUTPUT).read_text(errors="replace").splitlines()[-_OUTPUT_LINES:]
        if (crashed := next((each for name, each in journal.open.items() if name in judged), None)) is not None:
            on_attempt(self._as_failed(crashed, output))
            return []
        problem = f"{f'seed {seed}' if seed else 'a rerun'} did not finish {next(iter(unfinished))}."
        self.errors.append("\n".join([f"{problem} Its output ends with:", *output]))
        return list(unfinished)

    def _as_failed(self, attempt: Attempt, output: list[str]) -> Attempt:
        """Complete an attempt whose process has ended, as after a crash or pytest-timeout's `thread` method."""
        command = commands.to_repeat(self._config, [*attempt.related(), attempt], self.renamed)
        problem = f"pytest ended during this test, under seed {attempt.seed}. Its output ends with:"
        text, location = "\n".join([problem, *output, f"To repeat it: {command}"]), attempt.reports[0].location
        attempt.running = []  # its faults are unknown, so the report must not list only those of others
        attempt.add(pytest.TestReport(attempt.name, location, {}, "failed", text, "call"))
        attempt.add(pytest.TestReport(attempt.name, location, {}, "passed", None, "teardown"))
        return attempt

    def _follow(
        self, directory: Path, max_workers: int, on_line: Callable[[str], None], must_stop: Callable[[], bool]
    ) -> None:
        with (directory / _OUTPUT).open("wb") as output, (directory / REPORTS).open("w+") as reports:
            process = subprocess.Popen(
                commands.of_session(self._config, directory, max_workers),
                cwd=self._config.invocation_params.dir,
                env=self._environment,
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                start_new_session=True,  # Ctrl-C must reach it once, or its teardown would be interrupted too
            )
            with _watched(process, directory):
                rest, has_ended = "", False
                while not has_ended and not must_stop():
                    pause(self._clock, _LOOK_MS)
                    has_ended = process.poll() is not None
                    *lines, rest = (rest + reports.read()).split("\n")
                    for line in lines:
                        on_line(line)

    def _report_of(self, line: str) -> pytest.TestReport:
        data = json.loads(line)
        data |= {name: tuple(data[name]) for name in ("location", "longrepr") if isinstance(data[name], list)}
        if FACTS in data and data[FACTS]["name"] != data["nodeid"]:
            data["nodeid"] = data[FACTS]["name"]
            self.renamed.add(data["nodeid"])
        report: pytest.TestReport = self._config.hook.pytest_report_from_serializable(config=self._config, data=data)
        return report


@contextlib.contextmanager
def without_stderr() -> Iterator[None]:
    """Discard standard error within the block.

    While this process waits, the clients that its tests have left open keep logging that their broker is gone.
    """
    with open(os.dup(_STDERR), "wb") as original, open(os.devnull, "wb") as nowhere:
        os.dup2(nowhere.fileno(), _STDERR)
        try:
            yield
        finally:
            os.dup2(original.fileno(), _STDERR)


@contextlib.contextmanager
def _watched(process: subprocess.Popen[bytes], directory: Path) -> Iterator[None]:
    """End the process when the block ends, or when this process dies."""
    guard = subprocess.Popen(
        [sys.executable, "-m", session_watchdog.__name__, str(process.pid), str(directory)],
        cwd=Path(session_watchdog.__file__).parents[3],  # it finds Odradek there, however pytest has found it
        stdin=subprocess.PIPE,
        stdout=subprocess.DEVNULL,
        start_new_session=True,
    )
    assert guard.stdin is not None
    try:
        yield
    finally:
        if process.poll() is not None:
            guard.kill()
        guard.stdin.close()
        process.wait()
        guard.wait()
