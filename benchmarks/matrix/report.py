"""The rows of the matrix as text: a cell, the summary, and the Markdown table."""

from __future__ import annotations

import statistics
from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from benchmarks.matrix.cells import cell_named
from benchmarks.method.charts import figure
from benchmarks.method.results import CLIENT, TITLES, Row
from benchmarks.method.rounds import flagged

CPU, MEMORY = "CPU us/request", "MB"
"""A cell has four rows: its rate, `CPU`, `CLIENT` and `MEMORY`."""


@dataclass(frozen=True)
class Summary:
    """One target beside Kafka, over the cells whose figures are valid."""

    cells: int
    median: float
    worst: float
    worst_cell: str

    @property
    def worst_in_words(self) -> str:
        return f"{self.worst:.2f} ({cell_named(self.worst_cell).description})"


def rates(rows: Sequence[Row]) -> list[Row]:
    return [row for row in rows if row.more_is_better]


def targets_in(rows: Sequence[Row]) -> list[str]:
    return list(dict.fromkeys(name for row in rows for name in row.values))


def is_valid(row: Row, *targets: str) -> bool:
    return all(each in row.values and "invalid" not in row.flags.get(each, ()) for each in targets)


def summary(rows: Sequence[Row], target: str, base: str = "kafka") -> Summary | None:
    """None if no cell has valid figures of both targets."""
    ratios = {
        row.name: row.ratios[target] if base == "kafka" else row.values[target] / row.values[base]
        for row in rates(rows)
        if is_valid(row, target, base)
    }
    if not ratios:
        return None
    worst = min(ratios, key=ratios.__getitem__)
    return Summary(len(ratios), statistics.median(ratios.values()), ratios[worst], worst)


def peak_mb(rows: Sequence[Row], target: str) -> float:
    return max((row.values.get(target, 0) for row in rows if row.unit == MEMORY), default=0)


def cell_lines(rows: Sequence[Row]) -> Iterator[str]:
    """The rows of one cell, with a line for each target."""
    rate, cpu, client, memory = rows
    for name, value in rate.values.items():
        ratio = f"{rate.ratios[name]:.2f}" if name in rate.ratios else ""
        text = (
            f"  {name:<10} {value:>9,.0f} {rate.unit:<10} {ratio:>5} {cpu.values[name]:>9,.1f} {CPU}"
            f"  client {client.values[name]:>3.0f}%  {memory.values[name]:>5,.0f} MB"
        )
        yield flagged(text, rate.flags[name])


def summary_lines(rows: Sequence[Row]) -> Iterator[str]:
    """Every target beside Kafka, and this checkout beside other source trees."""
    targets = targets_in(rows)
    pairs = [(each, "kafka") for each in targets if each != "kafka" and "kafka" in targets]
    pairs += [(own, tree) for tree in targets if tree not in TITLES for own in ("odradek", "pure") if own in targets]
    for target, base in pairs:
        if found := summary(rows, target, base):
            yield (
                f"{target} / {base}: median {found.median:.2f}, worst {found.worst:.2f} ({found.worst_cell}), "
                f"{found.cells} of {len(rates(rows))} cells valid"
            )
        else:
            yield f"{target} / {base}: no valid cell"
    for target in targets:
        theirs = peak_mb(rows, "kafka") if target != "kafka" else 0
        share = f", {peak_mb(rows, target) / theirs:.2f} of Kafka's" if theirs else ""
        yield f"{target}: at most {peak_mb(rows, target):,.0f} MB under load{share}"


def table_line(*cells: str) -> str:
    return f"| {' | '.join(cells)} |"


def _counted(rows: Sequence[Row], target: str) -> list[Row]:
    """A win over a Kafka that was still compiling proves nothing, but leaving out a loss would flatter the target."""
    return [row for row in rows if "compiling" not in row.flags.get("kafka", ()) or row.ratios.get(target, 1) < 1]


def summary_table(rows: Sequence[Row]) -> Iterator[str]:
    """A Markdown table with a column for each target."""
    targets = targets_in(rows)
    found = [summary(_counted(rows, each), each) if each != "kafka" else None for each in targets]
    yield table_line("", *(TITLES.get(each, each) for each in targets))
    yield f"|---|{'--:|' * len(targets)}"
    if counts := [each.cells for each in found if each]:
        medians = (f"{each.median:.2f}" if each else "" for each in found)
        yield table_line(f"Rate relative to Kafka, median of {min(counts)} workloads", *medians)
        worst = (each.worst_in_words if each else "" for each in found)
        yield table_line("Rate relative to Kafka, worst workload", *worst)
    yield table_line("Memory under load", *(f"{peak_mb(rows, each):,.0f} MB" for each in targets))


def tables(rows: Sequence[Row]) -> Iterator[str]:
    """The summary and a line for each cell, in Markdown."""
    yield from summary_table(rows)
    yield ""
    yield from cell_table(rows)


def cell_table(rows: Sequence[Row]) -> Iterator[str]:
    """A Markdown table with a line for each cell."""
    targets = targets_in(rows)
    compared = [each for each in targets if any(each in row.ratios for row in rows)]
    by_unit = {(row.name, row.unit): row for row in rows}
    yield f"Each column lists {' / '.join(TITLES.get(each, each) for each in targets)}."
    yield ""
    yield table_line("Workload", "Unit", "Rate", "Ratio", "Broker CPU, µs/request", "Client CPU, %")
    yield "|---|---|--:|--:|--:|--:|"
    for row in rates(rows):
        cpu, client = by_unit[row.name, CPU].values, by_unit[row.name, CLIENT].values
        columns = (
            [flagged(figure(row.values[each]), row.flags.get(each, ())) if each in cpu else "-" for each in targets],
            [f"{row.ratios[each]:.2f}" if each in row.ratios else "-" for each in compared],
            [figure(cpu[each]) if each in cpu else "-" for each in targets],
            [f"{client[each]:.0f}" if each in client else "-" for each in targets],
        )
        yield table_line(f"`{row.name}`", row.unit, *(" / ".join(each) for each in columns))
