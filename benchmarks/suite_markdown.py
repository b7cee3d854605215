"""What `benchmarks.suite` found, as Markdown for docs/performance/README.md."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from benchmarks.charts import figure
from benchmarks.matrix import _report
from benchmarks.rounds import flagged
from benchmarks.suite_parts import MATRIX
from benchmarks.suite_results import CLIENT, FLAGS, TITLES, Results, Row


def _measured_with(results: Results) -> str:
    machine = results.machine
    form = "`make bench FORM=--quick`, too short to be meaningful," if results.quick else "`make bench`"
    return f"Measured with {form} on {results.time[:10]}: {machine.processor}, Python {machine.python}."


def markdown(results: Results) -> str:
    """The machine and a table for each part, without a heading of its own."""
    rows = [row for each in results.parts.values() for row in each]
    lines = [
        _measured_with(results),
        "Figures are medians of rounds. A rate's ratio is the median of the rounds' ratios of Odradek to Kafka,",
        "so it can differ from the quotient of the printed rates.",
    ]
    if any(row.may_be_chance for row in rows):
        lines.append("`~` marks a ratio where the ranges of the two brokers' rounds overlap.")
    lines += [f"`[{flag}]`: {text}." for flag, text in FLAGS.items() if any(row.has(flag) for row in rows)]
    for name, text in results.failures.items():
        lines += ["", f"Failed: {name}: {text.splitlines()[-1]}"]
    for name, each in results.parts.items():
        # The document has sections named like some parts, to which it links.
        lines += ["", f"### Results: {name}", "", *(_matrix(each) if name == MATRIX.name else table(each))]
    return "\n".join(lines) + "\n"


def _matrix(rows: Sequence[Row]) -> Iterator[str]:
    cells = {row.name for row in rows if row.unit == CLIENT}
    if cells:
        yield from _report.tables([row for row in rows if row.name in cells])
    if latency := [row for row in rows if row.name not in cells]:
        yield from ("", *table(latency))


def table(rows: Sequence[Row]) -> Iterator[str]:
    """Its lines: a column for each target except the sink, and the ratio if Kafka was measured."""
    targets = list(dict.fromkeys(name for row in rows for name in row.values if name != "sink"))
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
