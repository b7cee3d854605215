"""The method of every comparison: warm each target on a workload, then measure the targets in alternating rounds.

A figure is the median of the rounds. It is unsettled when its target's warm-up did not converge (`warm_up`), and
invalid when the machine was busy (`machine_load`). A workload that fails is reported and the others continue.
"""

from __future__ import annotations

import argparse
import itertools
import json
import statistics
import sys
import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import asdict, dataclass, field, replace
from functools import partial
from typing import Any, TypeVar

from rich.console import Console
from rich.markup import escape
from rich.table import Table

from benchmarks.method.machine_load import LoadMeter, Reading, read_machine
from benchmarks.method.warm_up import QUICK, Limits, Warmed, Warmer

TRIES = 2

Found = dict[str, float]
"""What one workload gives, by unit. The first is the main figure, which has to settle in the warm-up."""

Workloads = Mapping[str, Callable[[], Found]]
"""By name."""

_T = TypeVar("_T")


def log(text: str) -> None:
    """Progress, which is no result."""
    print(text, file=sys.stderr, flush=True)


def told(error: BaseException) -> str:
    """The first line of what went wrong, with its kind where it says little by itself."""
    lines = str(error).strip().splitlines()
    return f"{type(error).__name__}: {lines[0][:300]}" if lines else type(error).__name__


def percentile(ordered: Sequence[float], percent: float) -> float:
    """Of values in their order."""
    return ordered[int(percent / 100 * (len(ordered) - 1))]


@dataclass(frozen=True)
class Spread:
    """Of the rounds."""

    median: float
    least: float
    greatest: float

    @classmethod
    def of(cls, values: Sequence[float]) -> Spread:
        return cls(statistics.median(values), min(values), max(values))

    def __str__(self) -> str:
        if self.least == self.greatest:
            return f"{self.median:,.2f}"
        return f"{self.median:,.2f} ({self.least:,.2f} to {self.greatest:,.2f})"


@dataclass(frozen=True)
class Conditions:
    """How one target's figures of one workload were measured."""

    other_load: float
    """The share of all cores that other work used."""
    invalid: bool
    unsettled: bool = False
    warm_up_s: float = 0.0

    @classmethod
    def of(cls, meter: LoadMeter, warmed: Warmed | None = None) -> Conditions:
        """A one-shot measurement has no warm-up."""
        found = cls(round(meter.share, 3), meter.is_busy)
        return replace(found, unsettled=not warmed.settled, warm_up_s=round(warmed.seconds, 1)) if warmed else found

    @property
    def flags(self) -> list[str]:
        return [name for name, is_set in (("invalid", self.invalid), ("unsettled", self.unsettled)) if is_set]


@dataclass
class Outcome:
    """By workload, unit and target; what failed, by target and workload; conditions, by workload and target."""

    workloads: dict[str, dict[str, dict[str, Spread]]] = field(default_factory=dict)
    failures: dict[str, str] = field(default_factory=dict)
    conditions: dict[str, dict[str, Conditions]] = field(default_factory=dict)

    def to_json(self) -> str:
        return json.dumps(asdict(self))


class Comparison:
    """Measures one workload after another and collects the figures in `outcome`."""

    def __init__(
        self,
        rounds: int,
        limits: Limits,
        clock: Callable[[], float] = time.monotonic,
        read: Callable[[], Reading] = read_machine,
    ) -> None:
        self.outcome = Outcome()
        self._rounds = rounds
        self._clock = clock
        self._read = read
        self._warmer = Warmer(limits, clock)

    def compare(self, name: str, works: Workloads, family: str = "", jvms: int = 1) -> None:
        """`works` has one window of the workload for each target; see `Warmer.warm` for `family` and `jvms`.

        Rounds on a busy machine are repeated once if there is spare time. A target that raises twice is dropped.
        """
        warmed: dict[str, Warmed] = {}
        for target, work in works.items():
            warm = partial(self._warmer.warm, target, family or name, partial(_main_figure, work), jvms)
            if done := self._attempt(target, name, warm):
                warmed[target] = done
        works = {target: works[target] for target in warmed}
        began = self._clock()
        samples, meters = self._measure(name, works)
        took = self._clock() - began
        if any(meter.is_busy for meter in meters.values()) and took < self._warmer.spare_s:
            log(f"{name}: the machine was busy, measuring again")
            self._warmer.spare_s -= took
            samples, meters = self._measure(name, works)
        for target, found in samples.items():
            self.record(name, target, found, Conditions.of(meters[target], warmed[target]))

    def record(self, name: str, target: str, samples: Sequence[Found], conditions: Conditions) -> None:
        """Add the figures of one target."""
        units = self.outcome.workloads.setdefault(name, {})
        for unit in samples[0]:
            units.setdefault(unit, {})[target] = Spread.of([each[unit] for each in samples])
        self.outcome.conditions.setdefault(name, {})[target] = conditions
        unit = next(iter(samples[0]))
        notes = [f"warm-up {conditions.warm_up_s:.0f} s"] if conditions.warm_up_s else []
        notes += [f"other load {conditions.other_load:.0%}", *conditions.flags]
        log(f"{name}: {target} {units[unit][target].median:,.2f} {unit} ({', '.join(notes)})")

    def fail(self, target: str, name: str, error: BaseException) -> None:
        """Report a failure of one target."""
        self.outcome.failures.setdefault(f"{target}: {name}", told(error))
        log(f"{target}: {name} failed: {told(error)}")

    def _measure(self, name: str, works: Workloads) -> tuple[dict[str, list[Found]], dict[str, LoadMeter]]:
        samples: dict[str, list[Found]] = {target: [] for target in works}
        meters = {target: LoadMeter(self._read) for target in works}
        for _ in range(self._rounds):
            for target in list(samples):
                with meters[target].watching():
                    found = self._attempt(target, name, works[target])
                if found is None:
                    del samples[target]
                else:
                    samples[target].append(found)
        return samples, meters

    def _attempt(self, target: str, name: str, work: Callable[[], _T]) -> _T | None:
        for _ in range(TRIES):
            try:
                return work()
            except Exception as error:  # whatever it is, it must not take the other figures with it
                self.fail(target, name, error)
        return None


def _main_figure(work: Callable[[], Found]) -> float:
    return next(iter(work().values()))


def run_rounds(
    make: Mapping[str, Callable[[int], Workloads]],
    rounds: int,
    only: str = "",
    limits: Limits | None = None,
    family: Callable[[str], str] = str,
    jvms: int = 1,
) -> Outcome:
    """Compare the targets on every workload whose name contains `only`.

    `make` gives a target's workloads for a number, which is new in every window and can name a topic or a group.
    `family` gives the family of a workload; by default each is its own.
    """
    comparison = Comparison(rounds, limits or Limits())
    numbers = itertools.count()

    def window(target: str, name: str) -> Found:
        return make[target](next(numbers))[name]()

    offered = {target: list(workloads(0)) for target, workloads in make.items()}
    for name in dict.fromkeys(name for names in offered.values() for name in names if only in name):
        works = {target: partial(window, target, name) for target, names in offered.items() if name in names}
        comparison.compare(name, works, family(name), jvms)
    return comparison.outcome


def flagged(text: str, flags: Sequence[str]) -> str:
    """A figure followed by its flags."""
    return f"{text} [{', '.join(flags)}]" if flags else text


def report(outcome: Outcome, as_json: bool) -> None:
    """One object on standard output, or a table; 1 is the exit code of a run in which something failed."""
    if as_json:
        print(outcome.to_json(), flush=True)
        return
    by_unit = [each for units in outcome.workloads.values() for each in units.values()]
    targets = list(dict.fromkeys(name for each in by_unit for name in each))
    table = Table(title="median (least to greatest)")
    for column in ("workload", "", *targets, "ratio"):
        table.add_column(column)
    for name, units in outcome.workloads.items():
        for unit, by_target in units.items():
            cells = {
                target: escape(flagged(str(each), outcome.conditions[name][target].flags))
                for target, each in by_target.items()
            }
            ours, theirs = by_target.get("odradek"), by_target.get("kafka")
            ratio = f"{ours.median / theirs.median:.2f}" if ours and theirs and theirs.median else ""
            table.add_row(name, unit, *(cells.get(target, "") for target in targets), ratio)
    Console(width=180).print(table)
    for name, text in outcome.failures.items():
        print(f"failed: {name}: {text}")
    if outcome.failures:
        sys.exit(1)


def parser_of(doc: str | None, **defaults: Any) -> argparse.ArgumentParser:
    """The options that all of these commands have."""
    parser = argparse.ArgumentParser(description=doc, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--quick", action="store_true", help="one short round, under a minute")
    parser.add_argument("--json", action="store_true", help="one object on standard output")
    parser.add_argument("--rounds", type=int, help="override the number of rounds")
    parser.add_argument("--only", default="", help="only workloads whose name contains this text")
    parser.add_argument("--warm-up", type=float, help="a JVM's minimum seconds on a new kind of workload (40)")
    parser.add_argument("--spare", type=float, help="seconds in total for longer warm-ups and repeated rounds")
    parser.set_defaults(**defaults)
    return parser


def limits_of(options: argparse.Namespace) -> Limits:
    """The warm-up limits that the options of `parser_of` select."""
    limits = QUICK if options.quick else Limits()
    if options.warm_up is not None:
        limits = replace(limits, jvm_s=options.warm_up, jvm_each_s=min(limits.jvm_each_s, options.warm_up))
    return limits if options.spare is None or options.quick else replace(limits, spare_s=options.spare)
