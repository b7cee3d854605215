"""The method of the matrix: warm the targets, then measure each cell in alternating rounds."""

from __future__ import annotations

import contextlib
import itertools
import signal
import statistics
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, ExitStack, contextmanager
from dataclasses import dataclass, field
from typing import Any, Protocol

from benchmarks.matrix.cells import Cell
from benchmarks.matrix.clusters import PURE, Target
from benchmarks.matrix.loads import Sample, loaded
from benchmarks.matrix.report import CPU, MEMORY
from benchmarks.method.machine_load import LoadMeter
from benchmarks.method.results import CLIENT, Row
from benchmarks.method.rounds import log, told

STORED_BYTES = 400_000_000
"""A topic that has grown beyond this is replaced after the window, before the kernel writes it to the disk."""
STEP_LIMIT_S = 60
"""For opening a cell, closing it, or a window beyond its length."""
COMPILING = 0.1
"""The share of one core above which a JVM's compilers count as active."""
CLIENT_BOUND = 0.85
"""The share of one core above which the load generator may limit the rate."""


class Measured(Protocol):
    """A cell of the matrix, or a load of another benchmark that uses this method."""

    @property
    def name(self) -> str: ...

    @property
    def unit(self) -> str: ...


class Running(Protocol):
    """A cell's topic and clients on one target."""

    @property
    def stored_bytes(self) -> int: ...

    def window(self, seconds: float, compare_bytes: bool = False) -> Sample: ...


Opener = Callable[[Any, Target], AbstractContextManager[Running]]


def _open_cell(cell: Cell, target: Target) -> AbstractContextManager[Running]:
    return loaded(cell, target.brokers)


@dataclass(frozen=True)
class Plan:
    """How long everything runs, in seconds."""

    seconds: float = 0.5
    rounds: int = 5
    pure_rounds: int = 2
    jvm_s: float = 40.0
    """The minimum warm-up of each JVM of a cluster, on all its cells in rotation."""
    jvm_each_s: float = 2.5
    """The JVMs' warm-up just before each cell. The shared warm-up is at least as long for each cell."""
    settle_s: float = 15.0
    """How much longer that may go on while the JVMs still compile."""
    spare_s: float = 1.0
    """For each cell, pooled: for rounds that a busy machine has spoiled."""


@contextmanager
def limited(seconds: float) -> Iterator[None]:
    """Raise RuntimeError in a block that takes longer, even in a blocking call."""

    def expire(*_: object) -> None:
        raise RuntimeError(f"not done within {seconds:.0f} s")

    handler = signal.signal(signal.SIGALRM, expire)
    outer = signal.setitimer(signal.ITIMER_REAL, seconds, 1)  # repeats, in case the cleanup blocks too
    try:
        yield
    finally:
        signal.setitimer(signal.ITIMER_REAL, *outer)
        signal.signal(signal.SIGALRM, handler)


@dataclass(frozen=True)
class Round:
    """One window and its circumstances."""

    sample: Sample
    memory_mb: float
    compiler_share: float
    is_busy: bool


@dataclass
class Run:
    """One cell on one target."""

    cell: Measured
    target: Target
    rounds: list[Round] = field(default_factory=list)
    open: Opener = _open_cell
    _stack: ExitStack = field(default_factory=ExitStack)
    _load: Running | None = None

    def window(self, seconds: float) -> Round:
        with limited(STEP_LIMIT_S + seconds):
            if self._load is None:
                self._load = self._stack.enter_context(self.open(self.cell, self.target))
                self._load.window(0, compare_bytes=True)
            compiled = self.target.compiler_seconds()
            with (meter := LoadMeter()).watching():
                sample = self._load.window(seconds)
            share = (self.target.compiler_seconds() - compiled) / sample.seconds
            found = Round(sample, self.target.memory_mb(), share, meter.is_busy)
        if self._load.stored_bytes > STORED_BYTES:
            self.close()
        return found

    def close(self) -> None:
        self._load = None
        with limited(STEP_LIMIT_S):
            self._stack.close()

    @property
    def counted(self) -> dict[int, Round]:
        """The rounds on a quiet machine by their number; all rounds if fewer than half were quiet."""
        quiet = {number: each for number, each in enumerate(self.rounds) if not each.is_busy}
        return quiet if 2 * len(quiet) >= len(self.rounds) else dict(enumerate(self.rounds))

    def median(self, value: Callable[[Round], float]) -> float:
        return statistics.median(map(value, self.counted.values()))

    @property
    def flags(self) -> list[str]:
        found = {
            "invalid": any(each.is_busy for each in self.counted.values()),
            "compiling": self.median(lambda each: each.compiler_share) > COMPILING,
            "client-bound": self.median(_client_share) > CLIENT_BOUND,
        }
        return [flag for flag, is_set in found.items() if is_set]


def _client_share(each: Round) -> float:
    return each.sample.client_cpu_s / each.sample.seconds


def rows_of(cell: Measured, runs: Sequence[Run], base: str = "kafka") -> list[Row]:
    """The figures of a cell. A ratio is the median of the ratios to the window of `base` in the same round."""
    named = {run.target.name: run for run in runs}
    rates = {name: {number: each.sample.rate for number, each in run.counted.items()} for name, run in named.items()}
    ratios = {}
    if kafka := rates.get(base):
        usual = statistics.median(kafka.values())
        for name, own in rates.items():
            if name != base:
                ratios[name] = statistics.median(rate / kafka.get(number, usual) for number, rate in own.items())
    flags = {name: run.flags for name, run in named.items()}

    def medians(value: Callable[[Round], float]) -> dict[str, float]:
        return {name: run.median(value) for name, run in named.items()}

    spread = {name: (min(own.values()), max(own.values())) for name, own in rates.items()}
    memory = {name: max(each.memory_mb for each in run.rounds) for name, run in named.items()}
    return [
        Row(cell.name, cell.unit, medians(lambda each: each.sample.rate), True, spread, flags, ratios),
        Row(cell.name, CPU, medians(lambda each: each.sample.broker_cpu_s / each.sample.requests * 1e6), flags=flags),
        Row(cell.name, CLIENT, medians(lambda each: 100 * _client_share(each)), flags=flags),
        Row(cell.name, MEMORY, memory, flags=flags),
    ]


class Matrix:
    """Measures cells. A target that fails in a cell is entered in `failures`, and everything else continues."""

    def __init__(self, plan: Plan, cells: int, opener: Opener = _open_cell) -> None:
        self._open = opener
        self.failures: dict[str, str] = {}
        self._plan = plan
        self._spare_s = plan.spare_s * cells

    def warm(self, target: Target, cells: Sequence[Measured]) -> None:
        """The shared warm-up of a JVM. It visits every cell twice, because new code paths discard compiled code."""
        plan = self._plan
        if not target.is_jvm or not plan.jvm_s:
            return
        total = max(plan.jvm_s * len(target.brokers.pids), plan.jvm_each_s * len(cells))
        log(f"warming {target.name} for {total:.0f} s")
        target.set_compiler_niceness(-5)
        began, visits = time.monotonic(), [*cells, *cells]
        for number, cell in enumerate(visits, 1):
            run, until = Run(cell, target, open=self._open), began + total * number / len(visits)
            if number > len(cells) and time.monotonic() > until:
                continue
            with self._guarded(run, []):
                run.window(min(plan.seconds, total / len(visits)))
                while (left := until - time.monotonic()) > plan.seconds / 2:
                    run.window(min(left, plan.seconds))
                run.close()
        target.set_compiler_niceness(0)
        log(f"{target.name} has compiled for {target.compiler_seconds():.0f} s of CPU")

    def measure(self, cell: Cell, targets: Sequence[Target]) -> list[Row]:
        """The rows of the targets that did not fail."""
        return rows_of(cell, runs) if (runs := self.runs(cell, targets)) else []

    def runs(self, cell: Measured, targets: Sequence[Target]) -> list[Run]:
        """The finished runs of the targets that did not fail."""
        plan, runs = self._plan, [Run(cell, target, open=self._open) for target in targets if target.is_running]
        for run in list(runs):
            with self._guarded(run, runs):
                self._warm_cell(run)
        for number, run in itertools.product(range(plan.rounds), list(runs)):
            if run in runs and (number < plan.pure_rounds or run.target.name != PURE.name):
                with self._guarded(run, runs):
                    found = run.window(plan.seconds)
                    if found.is_busy and self._spend(plan.seconds):
                        found = run.window(plan.seconds)
                    run.rounds.append(found)
        for run in list(runs):
            with self._guarded(run, runs):
                run.close()
        return runs

    def _warm_cell(self, run: Run) -> None:
        plan = self._plan
        until = time.monotonic() + plan.jvm_each_s
        last = run.window(min(plan.seconds, 1) / 3)
        if run.target.is_jvm and plan.jvm_each_s:
            while (left := until - time.monotonic()) > 0.2:
                last = run.window(min(left, 1))
            # One calm window proves little: a JVM compiles in bursts.
            until, shares = time.monotonic() + plan.settle_s, [last.compiler_share]
            run.target.set_compiler_niceness(-5)
            while max(shares[-3:]) > COMPILING * 0.8 and time.monotonic() < until:
                shares.append(run.window(1).compiler_share)
            run.target.set_compiler_niceness(0)

    def _spend(self, seconds: float) -> bool:
        if self._spare_s < seconds:
            return False
        self._spare_s -= seconds
        return True

    @contextmanager
    def _guarded(self, run: Run, runs: list[Run]) -> Iterator[None]:
        """On a failure, drop the run from `runs` and replace its brokers, unless they are running JVMs."""
        try:
            yield
        except Exception as error:
            target = run.target
            self.fail(f"{target.name}: {run.cell.name}", error)
            if run in runs:
                runs.remove(run)
            with contextlib.suppress(Exception):
                run.close()
            if not (target.is_jvm and target.is_running):
                self.start(target)

    def start(self, target: Target) -> bool:
        """Start or replace the brokers of a target. Returns whether they serve."""
        try:
            target.start()
        except Exception as error:
            self.fail(f"{target.name}: start", error)
            target.stop()
            return False
        return True

    def fail(self, name: str, error: BaseException) -> None:
        self.failures.setdefault(name, told(error))
        log(f"{name} failed: {told(error)}")
