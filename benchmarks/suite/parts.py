"""The parts of `benchmarks.suite`: which modules, with what, how long they take, and how their JSON is read."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Any

from benchmarks.method.results import Row
from benchmarks.method.rounds import Conditions
from benchmarks.suite import linkedin
from benchmarks.throughput.scaling import WORKS

RATES = ("MB/s", "per s", "records/s", "requests/s")
"""Units of which more is better."""


@dataclass(frozen=True)
class Part:
    """One module: its arguments, those of `--quick` (None: it is left out there), and how its JSON is read.

    `seconds` is how long it takes on two quiet cores, with all its spare time; several times as much are allowed.
    A part that is not `default` runs only when `--parts` names it.
    """

    name: str
    module: str
    arguments: tuple[str, ...]
    quick: tuple[str, ...] | None
    read: Callable[[dict[str, Any]], Iterator[Row]]
    seconds: int = 60
    default: bool = True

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


def of_replicas(found: dict[str, Any]) -> Iterator[Row]:
    """With LinkedIn's figures beside its rows."""
    for row in of_rounds(found):
        linkedin.beside(row)
        yield row


def of_failover(found: dict[str, Any]) -> Iterator[Row]:
    texts = {
        "create": ("topic created and known everywhere", "s"),
        "broker_mb": ("memory of a broker with a replica of each", "MB"),
        "controller": ("a new controller's first topic, when no broker dies", "s"),
        "failover": ("leader killed to first acknowledged record", "s"),
        "after_session": ("of that, after the session ended", "s"),
        "stop": ("controlled shutdown", "s"),
        "restart": ("controlled shutdown and start", "s"),
        "crash": ("one broker started after a kill until all is in sync", "s"),
        "crash_all": ("all three started after a kill until all is in sync", "s"),
    }
    for metric, (text, unit) in texts.items():
        kinds = [kind for kind in ("odradek", "kafka") if metric in found.get(kind, {})]
        if kinds:
            values = {kind: found[kind][metric] for kind in kinds}
            yield Row(text, unit, values, flags=flags_of(found.get("conditions", {})))


def of_idle_partitions(found: dict[str, Any]) -> Iterator[Row]:
    counts = dict.fromkeys(count for held in found["brokers"].values() for count in held)
    for count in counts:
        for key, unit in (("resident_bytes", "bytes"), ("descriptors", "descriptors")):
            values = {kind: held[count][key] for kind, held in found["brokers"].items() if count in held}
            yield Row(f"one of {count} idle partitions", unit, values, flags=flags_of(found.get("conditions", {})))
    if found["objects"]:
        yield Row("objects of an idle partition", "bytes", {"odradek": sum(found["objects"].values())})


def of_request_path(found: dict[str, Any]) -> Iterator[Row]:
    for name, each in found.items():
        yield Row(name, "CPU us", {"odradek": each["us"]})
        yield Row(name, "bytecodes", {"odradek": each["bytecodes"]})


def of_scaling(found: dict[str, Any]) -> Iterator[Row]:
    """By number of brokers and work."""
    by_count: dict[int, dict[str, dict[str, Any]]] = {}
    for name, works in found.items():
        if match := re.fullmatch(r"(\w+) x (\d+)", name):
            by_count.setdefault(int(match[2]), {})[match[1]] = works
    for work, units in WORKS.items():
        for key, unit in zip(("rate", "cpu"), units, strict=True):
            for count, kinds in sorted(by_count.items()):
                measured = {kind: works[work] for kind, works in kinds.items() if work in works}
                values = {kind: each[key] for kind, each in measured.items()}
                flags = {kind: each.get("flags", []) for kind, each in measured.items()}
                name = f"{work}, {count} broker{'s' if count > 1 else ''}"
                yield Row(name, unit, values, more_is_better=unit in RATES, flags=flags)


BUDGET_S = 40 * 60
"""For the default parts together."""

_QUICK = ("--quick", "--targets", "odradek")
_THREE = ("--brokers", "3", "--spare", "20")
_SHORT = ("--warm-up", "15", "--spare", "5")
_ONCE = ("--rounds", "1")
MATRIX = Part("matrix", "benchmarks.matrix", ("--latency", "--limit", "2400"), ("--latency", *_QUICK), _of_matrix, 999)
PARTS = (
    MATRIX,
    Part("bystanders", "benchmarks.interference.bystander", (), _QUICK, of_rounds, 85),
    Part("start-up", "benchmarks.footprint.start_up", (), ("--quick",), of_rounds, 20),
    Part("connections", "benchmarks.footprint.connections", _SHORT, _QUICK, of_rounds, 35),
    Part("groups", "benchmarks.components.group_load", _SHORT, _QUICK, of_rounds, 40),
    Part("1,000 partitions", "benchmarks.failures.failover", _ONCE, None, of_failover, 215),
    Part(
        "idle partitions",
        "benchmarks.footprint.idle_partitions",
        ("--partitions", "2000"),
        None,
        of_idle_partitions,
        50,
    ),
    Part("one request", "benchmarks.request_path", (), ("--quick",), of_request_path, 20),
    Part("small requests", "benchmarks.throughput.small_requests", (), _QUICK, of_rounds, 530, False),
    Part("data path", "benchmarks.throughput.batches", (), ("--quick",), of_rounds, 270, False),
    Part("three brokers", "benchmarks.throughput.batches", _THREE, (*_THREE, *_QUICK), of_rounds, 150, False),
    Part(
        "clients",
        "benchmarks.throughput.client_load",
        (),
        ("--quick", "--targets", "sink,odradek"),
        of_rounds,
        550,
        False,
    ),
    Part("LinkedIn", "benchmarks.throughput.replicas", (), ("--quick",), of_replicas, 700, False),
    Part(
        "5,000 partitions",
        "benchmarks.failures.failover",
        (*_ONCE, "--partitions", "5000"),
        None,
        of_failover,
        700,
        False,
    ),
    # One broker is measured in "small requests" and "data path".
    Part(
        "brokers of one machine",
        "benchmarks.throughput.scaling",
        ("--rounds", "3", "--brokers", "2,4"),
        None,
        of_scaling,
        700,
        False,
    ),
)
