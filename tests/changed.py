"""Run PYTEST on the tests that cover the files changed since the commit SINCE, committed or not."""

import subprocess
import sys

import click
import pytest

from tests import tiers
from tests.support.paths import ROOT

_HOUSE = "unit/test_house.py"
_PAGES = "site unit/broker/test_documentation.py unit/spark_jobs/test_options.py unit/test_tiers.py"
_REQUESTS = f"{_HOUSE} unit/test_request_path.py contract"
COVERED_BY = {
    "": ".",
    "README.md": f"{_PAGES} cluster/test_readme.py",
    "benchmarks/": "unit/test_*.py",
    "broker/": f"{_REQUESTS} unit/broker simulation",
    "broker/console/": f"{_HOUSE} unit/broker/console",
    "broker/groups/": f"{_REQUESTS} unit/broker/groups unit/broker/turns clients simulation",
    "broker/replication/": f"{_REQUESTS} unit/broker cluster simulation",
    "controller/": f"{_HOUSE} unit/controller cluster simulation",
    "docker/": "unit/container unit/test_manifests.py site",
    "docs/": _PAGES,
    "log/": f"{_HOUSE} unit/log unit/broker/replication unit/test_request_path.py simulation",
    "network/": f"{_REQUESTS} unit/network",
    "odradek/": "unit/test_*.py unit/dev cluster",
    "odradek/_registry/": f"{_HOUSE} registry",
    "odradek/cli/": f"{_HOUSE} unit/cli contract/test_*command*.py",
    "odradek/client/": f"{_HOUSE} unit/client client",
    "odradek/container/": f"{_HOUSE} unit/container",
    "odradek/schemas/": f"{_HOUSE} unit/schemas unit/spark_jobs",
    "spark_jobs/": f"{_HOUSE} unit/spark_jobs spark contract/test_spark_*.py",
    "tests/golden/": ".",
    "tests/support/": ".",
    "timer/": f"{_HOUSE} unit/timer simulation",
}
"""Patterns below `tests/`, by the longest start of a changed file's path.

A helper or a data file of other tests selects the nearest folder around it that has tests.
"""


def changed_files(since, root=ROOT):
    """Both names of a renamed file count, and so do files that git does not track yet."""
    listings = ["diff", "-z", "--name-only", "--no-renames", since, "--"], ["ls-files", "-zo", "--exclude-standard"]
    try:
        names = "".join(subprocess.check_output(["git", *each], cwd=root, text=True) for each in listings)
    except (subprocess.CalledProcessError, FileNotFoundError):
        raise click.ClickException(f"git cannot list the changes since {since!r}") from None
    return set(names.split("\0")) - {""}


def covering(name):
    """The existing test files and folders for one changed file."""
    path = ROOT / name
    start = max(filter(name.startswith, COVERED_BY), key=len)
    if name.endswith(".md") and name not in COVERED_BY:
        start = "docs/"
    if name.startswith("tests/") and not start:
        if path.match("test_*.py"):
            return {path} if path.exists() else set()
        return {next(folder for folder in path.parents if any(folder.rglob("test_*.py")))}
    return {found for pattern in COVERED_BY[start].split() for found in ROOT.glob(f"tests/{pattern}")}


def runs(names):
    """The covering paths by the tiers that they run.

    Each runs its quickest tier. Unit tests and changed test files also run those of their tests that are left to CI.
    """
    found = {}
    for path in sorted({path for name in names for path in covering(name)}):
        shown = path.relative_to(ROOT).as_posix()
        below = (shown + "/" * path.is_dir()).removeprefix("tests/")
        chosen = {tiers.lowest_tier(below)}
        if below.startswith("unit/") or shown in names:
            chosen |= tiers.listed_for(below) - {tiers.LONG}
        for tier in chosen:
            found.setdefault(tier, []).append(shown)
    return {tier: found[tier] for tier in tiers.TIERS if tier in found}


@click.command(help=__doc__)
@click.argument("since")
@click.argument("command", nargs=-1, required=True, metavar="-- PYTEST...")
def main(since, command):
    selected, codes = runs(changed_files(since)), set()
    if not selected:
        click.echo(f"No test covers a change since {since}.")
    for tier, paths in selected.items():
        if tier == tiers.LONG:
            click.echo(f"These have only long tests, and are left out: {' '.join(paths)}")
        else:
            codes.add(subprocess.call([*command, "--tier", tier, *paths], cwd=ROOT))
    sys.exit(not codes <= {pytest.ExitCode.OK, pytest.ExitCode.NO_TESTS_COLLECTED})


if __name__ == "__main__":
    main()
