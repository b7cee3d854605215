"""The cells of the matrix: their dimensions and names, the fixed set, and cells drawn from a seed."""

from __future__ import annotations

import random
import re
from collections.abc import Sequence
from dataclasses import dataclass

KINDS = ("produce", "tail", "catchup", "commit")
CODECS = ("none", "gzip", "snappy", "lz4", "zstd")
RECORDS = (1, 3, 10, 80, 500, 2000)
PARTITIONS = (1, 3, 10, 50)
CONNECTIONS = (1, 4, 8, 20, 100)
DELIVERIES = ("", "idem", "txn")
GROUPS = ((1, 4), (4, 2), (10, 1))
"""The number of groups and the members of each."""

MAX_RECORDS = 4000
"""In one Produce request, which clients limit to 1 MB by default."""
MAX_IN_FLIGHT = 20_000
"""Records in the requests of all connections of a drawn cell."""
CATCH_UP_PARTITIONS = 12

_NAME = re.compile(
    rf"(?:(?P<kind>produce|tail|catchup)-(?P<codec>{'|'.join(CODECS)})|commit)"
    r"-(?P<partitions>[1-9]\d*)(?(kind)x(?P<records>[1-9]\d*))-c(?P<connections>[1-9]\d*)"
    r"(?:-g(?P<groups>[1-9]\d*)x(?P<members>[1-9]\d*))?"
    r"(?:-(?P<delivery>idem|txn))?(?P<compact>-compact)?(?P<tls>-tls)?(?P<rf3>-rf3)?"
)


@dataclass(frozen=True)
class Cell:
    """One workload. A request covers `partitions` partitions, with a batch of `records` records for each.

    `connections` counts producers, in a catch-up cell consumers, and in a commit cell groups.
    """

    kind: str
    codec: str = "none"
    partitions: int = 1
    records: int = 1
    connections: int = 1
    groups: int = 0
    members: int = 0
    delivery: str = ""
    compacted: bool = False
    secured: bool = False
    replicas: int = 1

    @property
    def name(self) -> str:
        shape = f"{self.partitions}" if self.kind == "commit" else f"{self.codec}-{self.partitions}x{self.records}"
        words = (
            f"{self.kind}-{shape}-c{self.connections}",
            f"g{self.groups}x{self.members}" if self.groups else "",
            self.delivery,
            "compact" if self.compacted else "",
            "tls" if self.secured else "",
            "rf3" if self.replicas == 3 else "",
        )
        return "-".join(filter(None, words))

    @property
    def description(self) -> str:
        """What the clients do, for a reader who does not know the names."""
        codec = "uncompressed" if self.codec == "none" else self.codec
        batches = f"{codec} batches of {self.records:,} record{'s' * (self.records > 1)}"
        work = {
            "produce": f"{'transactions with ' * (self.delivery == 'txn')}{batches}",
            "tail": f"{batches}, with consumers",
            "catchup": f"reading a backlog of {batches}",
            "commit": "offset commits",
        }[self.kind]
        return ", ".join((work, *["TLS"] * self.secured, *["three replicas"] * (self.replicas == 3)))

    @property
    def brokers(self) -> int:
        """The size of its cluster. Only the cluster of three has an authorizer and a TLS listener."""
        return 3 if self.secured or self.replicas == 3 else 1

    @property
    def writes(self) -> bool:
        return self.kind != "catchup"

    @property
    def unit(self) -> str:
        return "MB/s" if self.kind == "catchup" else "requests/s"

    @property
    def objection(self) -> str:
        """The reason why the cell cannot run, if there is one."""
        if (self.kind == "tail") != bool(self.groups):
            return "tail cells, and no others, have groups"
        if self.delivery == "txn" and self.kind != "produce":
            return "only produce cells have transactions"
        if self.kind in ("commit", "catchup") and (self.delivery or self.compacted):
            return "only produce and tail cells are idempotent or compacted"
        if self.kind == "catchup" and self.partitions > CATCH_UP_PARTITIONS:
            return f"a catch-up consumer reads at most {CATCH_UP_PARTITIONS} partitions"
        if self.partitions * self.records > MAX_RECORDS and self.kind != "catchup":
            return f"a request has at most {MAX_RECORDS} records"
        if self.brokers > self.replicas and (self.kind == "commit" or self.delivery == "txn"):
            return "with TLS the internal topics have three replicas, so add -rf3"
        return ""


def cell_named(name: str) -> Cell:
    """The inverse of `Cell.name`. Raises ValueError."""
    if not (found := _NAME.fullmatch(name)):
        raise ValueError(f"{name!r} is not the name of a cell; --list shows examples")
    numbers = {
        key: int(found[key]) for key in ("partitions", "records", "connections", "groups", "members") if found[key]
    }
    cell = Cell(
        kind=found["kind"] or "commit",
        codec=found["codec"] or "none",
        delivery=found["delivery"] or "",
        compacted=bool(found["compact"]),
        secured=bool(found["tls"]),
        replicas=3 if found["rf3"] else 1,
        **numbers,
    )
    if cell.objection:
        raise ValueError(f"{name}: {cell.objection}")
    return cell


FIXED = tuple(
    cell_named(name)
    for name in (
        "produce-none-10x3-c20",
        "produce-lz4-10x3-c20",
        "produce-zstd-1x10-c100",
        "produce-lz4-1x80-c20",
        "produce-none-1x2000-c4",
        "produce-none-1x1-c1-idem",
        "produce-none-1x1-c100-idem",
        "produce-snappy-50x1-c8-idem",
        "produce-gzip-3x80-c8-idem",
        "produce-zstd-3x500-c4-idem",
        "produce-snappy-10x10-c20-idem-compact",
        "produce-lz4-3x10-c20-txn",
        "tail-none-3x1-c8-g10x1-idem",
        "tail-lz4-10x10-c4-g4x2-idem",
        "catchup-none-3x500-c4",
        "catchup-zstd-10x80-c4",
        "commit-1-c8",
        "commit-10-c100",
        "produce-lz4-10x3-c20-idem-tls",
        "produce-none-1x80-c20-idem-compact-tls",
        "produce-none-1x1-c100-idem-rf3",
        "produce-zstd-10x10-c20-idem-tls-rf3",
        "produce-none-1x500-c8-idem-rf3",
        "tail-snappy-10x3-c8-g1x4-idem-rf3",
        "commit-3-c20-rf3",
    )
)


def drawn(seed: int, count: int) -> list[Cell]:
    """Distinct plausible cells outside the fixed set. The same seed gives the same cells."""
    draw = random.Random(seed)
    cells: list[Cell] = []
    while len(cells) < count:
        (kind,) = draw.choices(KINDS, (6, 2, 1, 1))
        while not _is_plausible(cell := _any_cell(draw, kind)):
            pass
        if cell not in cells and cell not in FIXED:
            cells.append(cell)
    return cells


def _any_cell(draw: random.Random, kind: str) -> Cell:
    writes = kind in ("produce", "tail")
    groups, members = draw.choice(GROUPS) if kind == "tail" else (0, 0)
    return Cell(
        kind,
        codec="none" if kind == "commit" else draw.choice(CODECS),
        partitions=draw.choice(PARTITIONS),
        records=1 if kind == "commit" else draw.choice(RECORDS),
        connections=draw.choice(CONNECTIONS),
        groups=groups,
        members=members,
        delivery=draw.choices(DELIVERIES, (2, 4, 1))[0] if writes else "",
        compacted=writes and draw.random() < 0.2,
        secured=draw.random() < 0.2,
        replicas=3 if draw.random() < 0.25 else 1,
    )


def _is_plausible(cell: Cell) -> bool:
    if cell.kind == "catchup":
        return not cell.objection and cell.records >= 80 and cell.connections <= 8
    return not cell.objection and cell.partitions * cell.records * cell.connections <= MAX_IN_FLIGHT


def selected(cells: Sequence[Cell], only: str) -> list[Cell]:
    """For each comma-separated word: the cell of that name, or else those of `cells` whose names contain it.

    Raises ValueError.
    """
    found: list[Cell] = []
    for word in filter(None, map(str.strip, only.split(","))):
        containing = [] if _NAME.fullmatch(word) else [cell for cell in cells if word in cell.name]
        found += containing or [cell_named(word)]
    return list(dict.fromkeys(found or cells))
