"""Runs the seeds of a scenario that judges itself, and is the command line of such a scenario."""

from __future__ import annotations

import argparse
import gc
import logging
import os
import shutil
import sys
import tempfile
import traceback
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Protocol

from tests.simulation.invariants import Invariant, InvariantBroken
from tests.simulation.planted import MutantSurvived, Mutations
from tests.simulation.real.brokers import Cluster
from tests.simulation.real.watchdog import watched

_PROGRAMMING_ERRORS = (AssertionError, TypeError, AttributeError, NameError, LookupError, ValueError, RuntimeError)


class Scenario(Protocol):
    cluster: Cluster
    counts: Counter[str]

    def go(self) -> None: ...


@dataclass
class Outcome:
    trace: list[str]
    counts: Counter[str]
    """What happened, to show that the seeds reach what they are meant to."""
    error: Exception | None = None


def run_seed(seed: int, scenario: Callable[[int, Path], Scenario], told: tuple[str, ...]) -> Outcome:
    """In a directory of its own. The trace gets all errors that brokers log, and the INFO lines of `told`."""
    directory = Path(tempfile.mkdtemp(prefix="sim-", dir="/dev/shm" if Path("/dev/shm").is_dir() else None))
    one = scenario(seed, directory)
    outcome = Outcome(one.cluster.trace, one.counts)
    gc.disable()
    try:
        with _logged(one.cluster, told), one.cluster, watched(one.cluster.runtime):
            try:
                one.go()
            except Exception as error:
                outcome.error = error
    finally:
        gc.enable()
        shutil.rmtree(directory, ignore_errors=True)
    return outcome


class _Lines(logging.Handler):
    """Brokers survive most exceptions and only log them."""

    def __init__(self, cluster: Cluster, told: tuple[str, ...]) -> None:
        super().__init__()
        self._cluster = cluster
        self._told = told

    def emit(self, record: logging.LogRecord) -> None:
        cluster, thread = self._cluster, self._cluster.runtime.current
        if thread is None:
            return
        error = record.exc_info[1] if record.exc_info else None
        if isinstance(error, _PROGRAMMING_ERRORS):
            cluster.runtime.fail(InvariantBroken(Invariant.NO_PROGRAMMING_ERROR, cluster.shown(self.format(record))))
        if record.name.startswith(self._told) or record.levelno >= logging.ERROR:
            reason = "" if error is None else f": {error!r}"
            cluster.note(cluster.shown(f"{thread.process.name}: {record.getMessage()}{reason}"))


@contextmanager
def _logged(cluster: Cluster, told: tuple[str, ...]) -> Iterator[None]:
    handlers, logging.root.handlers = logging.root.handlers, [_Lines(cluster, told)]
    levels = {logger: logger.level for logger in map(logging.getLogger, told)}
    for logger in levels:
        logger.setLevel(logging.INFO)
    try:
        yield
    finally:
        logging.root.handlers = handlers
        for logger, level in levels.items():
            logger.setLevel(level)


def seeds_parser(module: str) -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog=f"python -m {module}")
    parser.add_argument("first", type=int)
    parser.add_argument("count", type=int, nargs="?", default=1)
    parser.add_argument("--trace", action="store_true", help="print what happened")
    return parser


def run_seeds(options: argparse.Namespace, run: Callable[[int], Outcome]) -> int:
    """Prints each failure and the totals, and returns the exit status."""
    counts: Counter[str] = Counter()
    failed = 0
    for seed in range(options.first, options.first + options.count):
        outcome = run(seed)
        counts += outcome.counts
        if options.trace:
            print("\n".join(outcome.trace))
        if outcome.error is not None:
            failed += 1
            is_violation = isinstance(outcome.error, InvariantBroken)
            problem = outcome.error if is_violation else "".join(traceback.format_exception(outcome.error))
            print(f"seed {seed} fails: {problem}", flush=True)
        if (seed - options.first) % 50 == 49:
            print(f"up to seed {seed}: {failed} failed", file=sys.stderr, flush=True)
    totals = "".join(f", {what}: {count}" for what, count in sorted(counts.items()))
    print(f"{options.count - failed} of {options.count} seeds pass{totals}")
    return 1 if failed else 0


def find_mutants(module: str, mutations: Mutations, run: Callable[..., Outcome]) -> int:
    """The command that looks for the seed which catches each named mutant. Returns how many survive.

    `run` takes the seed, and then what catches the mutant, if the mutant names that.
    """
    parser = argparse.ArgumentParser(prog=f"python -m {module}")
    parser.add_argument("names", nargs="*")
    parser.add_argument("--seeds", type=int, default=100)
    options, missed = parser.parse_args(), 0

    def simulate(caught_by: object, seed: int) -> None:
        if (error := (run(seed, caught_by) if caught_by else run(seed)).error) is not None:
            raise error

    for name in options.names or mutations:
        try:
            seed, violation = mutations[name].find(partial(simulate, mutations[name].caught_by), range(options.seeds))
            print(f"{name}: seed {seed}: {violation}", flush=True)
        except MutantSurvived as survived:
            missed += 1
            print(f"{name}: NOT FOUND: {survived}", flush=True)
    return missed


def fix_hashes(module: str) -> None:
    """Start the command again unless hashes are fixed: the order of sets is part of a run."""
    if os.environ.get("PYTHONHASHSEED") != "0":
        os.environ["PYTHONHASHSEED"] = "0"
        os.execv(sys.executable, [sys.executable, "-m", module, *sys.argv[1:]])
