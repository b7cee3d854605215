"""The column for `odradek server --processes auto`: its cells, and its section of the manual.

The section names its own run and hardware, so it can be published apart from that of `benchmarks.suite`.
"""

from __future__ import annotations

import shlex
from collections.abc import Iterator, Sequence
from pathlib import Path

from benchmarks.matrix.cells import FIXED, Cell
from benchmarks.matrix.clusters import CORES, ODRADEK
from benchmarks.matrix.report import peak_mb, rates, summary, table_line
from benchmarks.method.charts import replace_section
from benchmarks.method.results import Results, Row
from tests.support.paths import ROOT

HEADING = "One process for each core"


def _is_split(cell: Cell) -> bool:
    """Whether its producers write to several partitions at once, and so to several processes."""
    return cell.kind in ("produce", "tail") and cell.partitions > 1


_OF_ONE_MACHINE = sorted((cell for cell in FIXED if cell.brokers == 1), key=lambda cell: not _is_split(cell))
CELLS = {"split": list(filter(_is_split, _OF_ONE_MACHINE)), "all": _OF_ONE_MACHINE}


def _gain_table(rows: Sequence[Row]) -> Iterator[str]:
    yield table_line("", "Odradek on every core")
    yield "|---|--:|"
    if gain := summary(rows, CORES.name, ODRADEK.name):
        yield table_line(f"Rate relative to one process, median of {gain.cells} workloads", f"{gain.median:.2f}")
        yield table_line("Rate relative to one process, worst workload", gain.worst_in_words)
    several, one = (f"{peak_mb(rows, each.name):,.0f} MB" for each in (CORES, ODRADEK))
    yield table_line("Memory under load, with the supervisor", f"{several} (one process: {one})")


def publish(rows: Sequence[Row], arguments: Sequence[str], root: Path = ROOT) -> bool:
    """Write the section, unless no cell has valid figures beside a warm Kafka. Returns whether it is written."""
    measured = {row.name for row in rows if row.ratios.keys() >= {CORES.name, ODRADEK.name}}
    missing = [cell.name for cell in CELLS["all"] if cell.name not in measured]
    spoiled = [row.name for row in rates(rows) if row.has("invalid")]
    rows = [row for row in rows if row.name not in spoiled]
    if summary([row for row in rows if not row.has("compiling")], CORES.name) is None:
        return False
    run = Results.new(quick=False)
    origin = [
        f"Measured with `python -m benchmarks.matrix {shlex.join(arguments)}` on {run.time[:10]}:",
        f"{run.machine.processor}, Python {run.machine.python}. This is a separate run, so compare only within it.",
    ]
    notes = [
        *([f"Left out because the machine was busy: {'; '.join(spoiled)}."] if spoiled else []),
        *([f"Not measured on every side: {'; '.join(missing)}."] if missing else []),
    ]
    text = "\n".join([*origin, *notes, "", *_gain_table(rows)])
    replace_section(root / "docs" / "performance" / "README.md", HEADING, text)
    return True
