"""What `benchmarks.suite` found, as Markdown: whole, and summarized for the manual."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence

from benchmarks.matrix import report
from benchmarks.method.charts import figure
from benchmarks.method.results import CLIENT, TITLES, Results, Row, legend
from benchmarks.method.rounds import flagged
from benchmarks.suite.parts import MATRIX

_Layout = Callable[[Sequence[Row]], Iterator[str]]


def _measured_with(results: Results) -> str:
    machine = results.machine
    form = "`make bench FORM=--quick`, too short to be meaningful," if results.quick else "`make bench`"
    return f"Measured with {form} on {results.time[:10]}: {machine.processor}, Python {machine.python}."


def markdown(results: Results) -> str:
    """The machine and a table for each part, without a heading of its own."""
    return _sections(results, report.tables)


def for_users(results: Results) -> str:
    """The same with only the summary of the matrix."""
    return _sections(results, report.summary_table)


def _cells(rows: Sequence[Row]) -> list[Row]:
    """The rows of the matrix without those of the latency."""
    names = {row.name for row in rows if row.unit == CLIENT}
    return [row for row in rows if row.name in names]


def _sections(results: Results, of_cells: _Layout) -> str:
    tables = []
    for name, each in results.parts.items():
        # The documents have sections named like some parts, to which they link.
        tables += ["", f"### Results: {name}", "", *(_matrix(each, of_cells) if name == MATRIX.name else table(each))]
    shown = "\n".join(tables)
    lines = [
        _measured_with(results),
        "Figures are medians of rounds. A rate's ratio is the median of the rounds' ratios of Odradek to Kafka,",
        "so it can differ from the quotient of the printed rates.",
    ]
    if "~" in shown:
        lines.append("`~` marks a ratio where the ranges of the two brokers' rounds overlap.")
    lines += legend(shown)
    for name, text in results.failures.items():
        lines += ["", f"Failed: {name}: {text.splitlines()[-1]}"]
    return "\n".join(lines + tables) + "\n"


def _matrix(rows: Sequence[Row], of_cells: _Layout) -> Iterator[str]:
    if cells := _cells(rows):
        yield from of_cells(cells)
    if latency := [row for row in rows if row not in cells]:
        yield from ("", *table(latency))


def table(rows: Sequence[Row]) -> Iterator[str]:
    """Its lines: a column for each target, and the ratio if Kafka was measured."""
    targets = list(dict.fromkeys(name for row in rows for name in row.values))
    has_ratio = any(row.of_kafka is not None for row in rows)
    figures = [*(TITLES.get(name, name) for name in targets), *(["Ratio"] if has_ratio else [])]
    yield f"| {' | '.join(['Workload', 'Unit', *figures, 'Better'])} |"
    yield f"|---|---|{'--:|' * len(figures)}---|"
    previous = ""
    for row in rows:
        cells = ["" if row.name == previous else row.name, row.unit, *(cell(row, target) for target in targets)]
        if has_ratio:
            cells.append("" if row.of_kafka is None else f"{'~' if row.may_be_chance else ''}{row.of_kafka:.2f}")
        yield f"| {' | '.join([*cells, 'higher' if row.more_is_better else 'lower'])} |"
        previous = row.name


def cell(row: Row, target: str) -> str:
    value = row.values.get(target)
    return "" if value is None else flagged(figure(value), row.flags.get(target, ()))
