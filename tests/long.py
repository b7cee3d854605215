"""Run suites of the long tier, by default all. A failed suite does not stop the others."""

import os
import re
import subprocess
import sys
import time

import click

from tests import sized, tiers
from tests.support.minutes import BUDGETS, table
from tests.support.paths import ROOT

SUITES = list(BUDGETS[tiers.LONG])
_BULK_FILES = [f"tests/contract/test_client_{name}.py" for name in ("confluent", "kcat", "python")]
_TABLE_FILES = ["table_cases", *(f"test_table_{name}" for name in tiers.TABLE_SUITE)]
_DRAWS = re.compile(r"\bsized\.\w+\(|\bCODEC_LEVELS\b|^from hypothesis\b", re.MULTILINE)
_GENERATED_FILES = [
    path.relative_to(ROOT).as_posix()
    for path in sorted((ROOT / "tests").rglob("test_*.py"))
    if _DRAWS.search(path.read_text(encoding="utf-8"))
]
_BY_TEST = ["--dist", "load", "--maxschedchunk", "1"]
"""A suite that is one file of independent tests would otherwise use one worker."""
SPECIAL = {
    "generated": ({sized.VARIABLE: "full"}, ["-m", "not long", *_GENERATED_FILES]),
    "on-kafka": ({}, ["-m", "on_kafka", "tests"]),
    "bulk": ({"ODRADEK_TEST_BULK": "1"}, ["-m", "not on_kafka", *_BULK_FILES]),
    "fallback": ({"ODRADEK_NO_EXTENSIONS": "1"}, ["-m", "not on_kafka", "tests/unit/log", "tests/contract"]),
    "macos": ({"PYTHONPATH": str(ROOT / "tests" / "macos")}, ["-m", "portable"]),
    "windows": ({}, ["tests/windows/test_under_wine.py"]),
    "spark-versions": (
        {"ODRADEK_TEST_ALL_SPARKS": "1"},
        ["--dist", "loadgroup", *(f"tests/spark/test_{name}.py" for name in ("releases", "limits", "endings"))],
    ),
    "spark-tables": ({}, [f"tests/spark/{name}.py" for name in _TABLE_FILES]),
    "migration": ({}, ["tests/docker/migration.py"]),
    "first-hour": ({}, ["tests/docker/first_hour.py"]),
    "commands": ({}, [*_BY_TEST, "-m", "long", "tests/commands"]),
}
"""Variables and pytest arguments of the suites that are not simply the long tests of some files."""


def files_of(suite):
    """The test files that `tiers.suite_of` assigns to a suite."""
    paths = (path.relative_to(ROOT / "tests").as_posix() for path in (ROOT / "tests").rglob("test_*.py"))
    return sorted(f"tests/{path}" for path in paths if tiers.suite_of(path) == suite)


def pytest_command(workers):
    spreading = "-n", str(workers), "--dist", "loadfile", "--no-loadscope-reorder"
    return [sys.executable, "-m", "pytest", *spreading, "--durations=15"]


def passes(suite, workers):
    """Run one suite. One without tests fails."""
    if suite == "dependencies":
        return subprocess.call([sys.executable, "-m", "tests.dependencies"], cwd=ROOT) == 0
    if suite in SPECIAL:
        variables, arguments = SPECIAL[suite]
    elif files := files_of(suite):
        variables, arguments = {}, ["-m", "long and not on_kafka", *files]
    else:
        click.echo(f"the suite {suite} has no test files", err=True)
        return False
    return subprocess.call([*pytest_command(workers), *arguments], cwd=ROOT, env={**os.environ, **variables}) == 0


@click.command(help=__doc__)
@click.option("--workers", type=click.IntRange(min=0), default=3, show_default=True, help="Test processes.")
@click.argument("suites", nargs=-1, type=click.Choice(SUITES), metavar="[SUITE]...")
def main(workers, suites):
    minutes, results = {}, {}
    for suite in suites or SUITES:
        click.echo(f"\n#### long suite {suite}")
        began = time.monotonic()
        results[tiers.LONG, suite] = "passed" if passes(suite, workers) else "FAILED"
        minutes[tiers.LONG, suite] = (time.monotonic() - began) / 60
    click.echo("\n".join(["", *table(minutes, results)]))
    if failed := [suite for (_, suite), result in results.items() if result != "passed"]:
        raise click.ClickException(f"failed suites: {' '.join(failed)}")


if __name__ == "__main__":
    main()
