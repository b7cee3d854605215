"""The matrix and the start-up beside Apache Kafka, and one page of their results: `make bench`.

    python -m benchmarks.suite [--quick] [--parts NAMES] [--against FILE] [--directory build/bench] [--markdown FILE]
                               [--docs] [--stored FILE] [--again] [--discard-invalid]

Both parts take about 15 minutes on two quiet cores, and `--parts` selects one. `--quick` only shows that everything
runs. Each part is a module with `--json`, and `benchmarks.method.rounds` describes the method. Results are kept as
`result-TIME.json` in the directory, and the page is `index.html` there: first what falls short of Kafka, then what has
changed since the last stored run (or that of `--against`), then each part. The tables are also written as Markdown to
`results.md` (or `--markdown`). `--docs` puts a summary into docs/performance/README.md, unless a figure is invalid
because the machine was busy. `--stored FILE --again` repeats the invalid or failed parts and cells.

Runs are compared by their ratios to Kafka in the same run, because machines and their other work differ between runs.
A part that fails, or is not done in time, is named on the page, and so is a workload of one; the rest goes on, and the
command ends with 1. What is there is written after every part, so an interrupted run is worth something too: with
`--stored` it is that run, parts of `--parts` are run (again) and put into it, and without these it is only shown.
"""

from __future__ import annotations

import argparse
import json
import signal
import sys
import time
from collections.abc import Sequence
from dataclasses import dataclass, replace
from pathlib import Path

from benchmarks.matrix.cells import FIXED
from benchmarks.method.charts import replace_section
from benchmarks.method.results import Results, Row, invalid_parts
from benchmarks.method.rounds import log, told
from benchmarks.suite.bounded import run_bounded
from benchmarks.suite.markdown import for_users, markdown
from benchmarks.suite.page import page
from benchmarks.suite.parts import MATRIX, PARTS, TARGETS, Part
from tests.support.paths import ROOT

DIRECTORY = ROOT / "build" / "bench"
DOCUMENT = ROOT / "docs" / "performance" / "README.md"
HEADING = "Results"


@dataclass(frozen=True)
class Output:
    """Where results go, and with what they are compared."""

    directory: Path
    markdown: Path
    before: Results | None

    def write(self, results: Results) -> Path:
        """Returns the page."""
        (self.directory / f"result-{results.time}.json").write_text(results.to_json())
        self.markdown.write_text(markdown(results), encoding="utf-8")
        where = self.directory / "index.html"
        where.write_text(page(results, self.before), encoding="utf-8")
        return where


def run_part(part: Part, quick: bool) -> tuple[list[Row], dict[str, str]]:
    """Its rows, and what of it failed. Raises RuntimeError with the end of what it said if all of it did."""
    arguments = part.quick if quick else part.arguments
    printed = run_bounded(part.module, ["--json", *arguments], part.limit_s, lambda line: log(f"    {line}"))
    lines = printed.strip().splitlines()
    if not lines:
        raise RuntimeError("it printed nothing")
    found = json.loads(lines[-1])
    failures = found.pop("failures", {})
    return list(part.read(found)), failures


def publish(results: Results, directory: Path, discard_invalid: bool = False) -> bool:
    """Put the tables into the documentation unless a figure is invalid. Returns whether they were written."""
    note = ""
    if discard_invalid and invalid_parts(results):
        names = dict.fromkeys(row.name for rows in results.parts.values() for row in rows if row.has("invalid"))
        note = f"\nLeft out because the machine was busy: {'; '.join(names)}.\n"
        kept = {part: [row for row in rows if row.name not in names] for part, rows in results.parts.items()}
        results = replace(results, parts={part: rows for part, rows in kept.items() if rows})
    if invalid := invalid_parts(results):
        stored = directory / f"result-{results.time}.json"
        log(f"{DOCUMENT.name} is unchanged: the machine was busy, so some figures are invalid. Measure them again:")
        log(f'    python -m benchmarks.suite --docs --stored {stored} --parts "{",".join(invalid)}"')
        log("`--again` in place of `--parts` repeats only the invalid cells; `--discard-invalid` leaves them out.")
        return False
    replace_section(DOCUMENT, HEADING, for_users(results) + note)
    return True


def _spoiled_parts(results: Results) -> set[str]:
    return {*invalid_parts(results), *(name.partition(": ")[0] for name in results.failures)}


def _repeat_cells(results: Results) -> None:
    """Measure the cells of the matrix that are invalid or failed again, and the latency if that is."""
    rows = results.parts[MATRIX.name]
    failures = [name for name in results.failures if name.startswith(f"{MATRIX.name}: ")]
    spoiled = {row.name for row in rows if row.has("invalid")} | {name.rpartition(": ")[2] for name in failures}
    names = [cell.name for cell in FIXED]
    cells = names if "start" in spoiled else [name for name in names if name in spoiled]
    has_latency = bool(spoiled - set(names))
    # Latency is measured on single brokers whose fetch path is warm.
    cells += [next(cell.name for cell in FIXED if cell.kind == "tail")] if has_latency else []
    extra = ("--only", ",".join(cells), *(["--latency"] if has_latency else []))
    part = replace(MATRIX, arguments=(*TARGETS, *extra), quick=(*MATRIX.quick, *extra))
    found, failed = run_part(part, results.quick)
    merged = {(row.name, row.unit): row for row in rows}
    merged |= {(row.name, row.unit): row for row in found if row.name in spoiled or "start" in spoiled}
    results.parts[MATRIX.name] = list(merged.values())
    for name in failures:
        del results.failures[name]
    results.failures.update({f"{MATRIX.name}: {name}": text for name, text in failed.items()})


def run(parts: Sequence[Part], results: Results, output: Output) -> None:
    """Puts them into `results`."""
    quick = results.quick
    begun = time.monotonic()
    for number, part in enumerate(parts, 1):
        expected = "" if quick else f", about {part.seconds} s"
        so_far = f"{time.monotonic() - begun:.0f} s so far"
        log(f"[{number}/{len(parts)}] {part.name}: python -m {part.module} ... ({so_far}{expected})")
        began = time.monotonic()
        results.forget(part.name)
        try:
            results.parts[part.name], failures = run_part(part, quick)
            results.failures.update({f"{part.name}: {name}": text for name, text in failures.items()})
        except Exception as error:  # whatever it is, the other parts are measured
            results.failures[part.name] = told(error) if not isinstance(error, RuntimeError) else str(error)
        results.put_in_order([each.name for each in PARTS])
        results.seconds[part.name] = round(time.monotonic() - began)
        log(f"[{number}/{len(parts)}] {part.name}: {results.seconds[part.name]} s")
        output.write(results)


def last_stored(directory: Path, results: Results) -> Results | None:
    """The newest run of the same form that is older."""
    for path in sorted(directory.glob("result-*.json"), reverse=True):
        found = Results.of_json(path.read_text())
        if found.quick is results.quick and found.time < results.time:
            return found
    return None


def main() -> None:
    """Run it from the command line."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--quick", action="store_true", help="about a minute, to see that everything runs")
    listed = ", ".join(part.name for part in PARTS)
    parser.add_argument("--parts", help=f"comma-separated, of: {listed}")
    parser.add_argument("--against", type=Path, help="a stored result to compare with (the last one)")
    parser.add_argument("--directory", type=Path, default=DIRECTORY, help="where results and page go")
    parser.add_argument("--markdown", type=Path, help="where the tables go as Markdown (results.md beside the page)")
    parser.add_argument("--docs", action="store_true", help="put the summary into the manual, too")
    parser.add_argument("--stored", type=Path, help="a stored result to show, and to put --parts into")
    parser.add_argument("--again", action="store_true", help="repeat what is invalid or failed in --stored")
    parser.add_argument("--discard-invalid", action="store_true", help="let --docs leave out invalid figures")
    options = parser.parse_args()
    if options.again and (options.parts or not options.stored):
        parser.error("--again needs --stored, and takes the place of --parts")
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(128 + signal.SIGTERM))  # so that the running part is ended
    names = options.parts or ("" if options.stored else ",".join(part.name for part in PARTS))
    wanted = [part for part in PARTS if part.name in names]
    if names and not wanted:
        parser.error(f"no such part: {names}")
    options.directory.mkdir(parents=True, exist_ok=True)
    results = Results.of_json(options.stored.read_text()) if options.stored else Results.new(options.quick)
    before = Results.of_json(options.against.read_text()) if options.against else None
    before = before or last_stored(options.directory, results)
    output = Output(options.directory, options.markdown or options.directory / "results.md", before)
    if options.again:
        wanted = [part for part in PARTS if part.name in _spoiled_parts(results)]
        if MATRIX in wanted and results.parts.get(MATRIX.name):
            wanted.remove(MATRIX)
            _repeat_cells(results)
    run(wanted, results, output)
    print(output.write(results))
    refused = options.docs and not publish(results, options.directory, options.discard_invalid)
    if results.failures:
        log("\n".join(f"{name} failed: {text}" for name, text in results.failures.items()))
    if results.failures or refused:
        sys.exit(1)
