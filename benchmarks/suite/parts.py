"""The parts of `benchmarks.suite`: which modules, with what, how long they take, and how their JSON is read."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Any

from benchmarks.method.results import Row
from benchmarks.method.rounds import Conditions

RATES = ("MB/s", "per s", "records/s", "requests/s")
"""Units of which more is better."""


@dataclass(frozen=True)
class Part:
    """One module: its arguments, those of `--quick`, and how its JSON is read.

    `seconds` is how long it takes on two quiet cores, with all its spare time; several times as much are allowed.
    """

    name: str
    module: str
    arguments: tuple[str, ...]
    quick: tuple[str, ...]
    read: Callable[[dict[str, Any]], Iterator[Row]]
    seconds: int = 60

    @property
    def limit_s(self) -> int:
        """After which it is ended."""
        return 180 + 5 * self.seconds


def flags_of(conditions: dict[str, Any]) -> dict[str, list[str]]:
    """From the JSON of `rounds.Conditions` by target."""
    return {target: Conditions(**each).flags for target, each in conditions.items()}


def of_rounds(found: dict[str, Any]) -> Iterator[Row]:
    """What `benchmarks.method.rounds` prints."""
    for workload, units in found["workloads"].items():
        for unit, by_target in units.items():
            yield Row(
                workload,
                unit,
                {name: each["median"] for name, each in by_target.items()},
                more_is_better=unit in RATES,
                spread={name: (each["least"], each["greatest"]) for name, each in by_target.items()},
                flags=flags_of(found.get("conditions", {}).get(workload, {})),
            )


def _of_matrix(found: dict[str, Any]) -> Iterator[Row]:
    yield from (Row(**row) for row in found["rows"])
    yield from of_rounds(found["latency"])


TARGETS = ("--targets", "odradek,kafka")
"""The manual has no figure of the uncompiled broker, which the matrix would measure too."""
_MATRIX = (*TARGETS, "--latency", "--limit", "2400")
MATRIX = Part("matrix", "benchmarks.matrix", _MATRIX, ("--latency", "--quick", "--targets", "odradek"), _of_matrix, 999)
PARTS = (MATRIX, Part("start-up", "benchmarks.footprint.start_up", (), ("--quick",), of_rounds, 20))
