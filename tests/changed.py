"""Run PYTEST on the tests that cover or import the files changed since the commit SINCE, committed or not.

The long suites that cover those files are named, but not run.
"""

import ast
import functools
import subprocess
import sys

import click
import pytest

from tests import long, tiers
from tests.support.house import PACKAGES
from tests.support.paths import ROOT

_HOUSE = "unit/test_house.py"
_PAGES = (
    "site unit/broker/config/test_documentation.py unit/spark_jobs/options/test_options.py unit/tooling/test_tiers.py"
)
_REQUESTS = f"{_HOUSE} unit/benchmarks/test_request_path.py contract"
_NAMES = "installation/test_interface.py"
_PROTOCOL = f"{_REQUESTS} unit/broker unit/network site"
_CLUSTERS = "unit/test_*.py unit/dev unit/platform unit/processes unit/testing cluster"
_CHAOS = f"{_CLUSTERS} cluster/test_chaos*.py cluster/test_readme.py"
COVERED_BY = {
    "": ".",
    "README.md": f"{_PAGES} cluster/test_readme.py",
    "benchmarks/": "unit/benchmarks",
    "broker/": f"{_REQUESTS} unit/broker simulation",
    "broker/api/": f"{_PROTOCOL} simulation",
    "broker/config/": f"{_REQUESTS} {_NAMES} unit/broker simulation",
    "broker/console/": f"{_HOUSE} {_NAMES} unit/broker/console",
    "broker/coordinators/": f"{_REQUESTS} unit/broker/coordinators unit/broker/requests clients simulation",
    "broker/replication/": f"{_REQUESTS} unit/broker cluster simulation",
    "controller/": f"{_HOUSE} unit/controller cluster simulation",
    "docker/": "unit/container site",
    "docs/": _PAGES,
    "examples/": "site installation/test_example.py",
    "log/": f"{_REQUESTS} unit/log unit/broker/replication simulation",
    "network/": f"{_REQUESTS} unit/network",
    "network/protocol/": _PROTOCOL,
    "odradek/": _CLUSTERS,
    "odradek/platform/": f"{_CLUSTERS} {_REQUESTS} unit/log unit/network unit/cli",
    "odradek/registry/": f"{_HOUSE} registry",
    "odradek/cli/": f"{_HOUSE} {_NAMES} unit/cli contract/test_*command*.py",
    "odradek/client/": f"{_HOUSE} unit/client own_client",
    "odradek/container/": f"{_HOUSE} unit/container",
    "odradek/dev/faults/": f"{_CHAOS} cluster/test_injected_faults.py",
    "odradek/frames/": f"{_HOUSE} {_NAMES} unit/frames unit/spark_jobs own_client",
    "odradek/pytest_plugin/": _CHAOS,
    "odradek/schemas/": f"{_HOUSE} unit/schemas unit/frames unit/spark_jobs",
    "odradek/topic_io/": f"{_HOUSE} {_NAMES} own_client",
    "spark_jobs/": f"{_HOUSE} {_NAMES} unit/frames unit/spark_jobs spark contract/test_spark_*.py",
    "tests/golden/": ".",
    "tests/support/": ".",
    "timer/": f"{_HOUSE} unit/timer simulation",
}
"""Patterns below `tests/`, by the longest start of a changed file's path.

A helper or a data file of other tests selects the nearest folder around it that has tests.
"""

LONG_SUITES = {
    "broker/ controller/ log/ network/ spark_jobs/ timer/ odradek/frames/ odradek/schemas/": "generated",
    "broker/ controller/ log/ timer/": "cluster simulation",
    "broker/ network/": "contract",
    "controller/ broker/replication/ broker/coordinators/ broker/share_partitions/": "mixed campaign",
    "broker/api/ broker/requests/ network/protocol/ network/client/ odradek/client/":
        "clients differential applications",
    "log/ network/": "bulk fallback reference faults fuzz",
    "odradek/platform/ log/directory/ log/files/ network/server/ odradek/dev/ odradek/processes/": "macos windows",
    "tests/windows/": "windows",
    "broker/tiering/ log/remote/ odradek/cli/remote/ odradek/remote_restore/": "tiering",
    "controller/zk/": "zookeeper",
    "broker/console/": "console",
    "odradek/": "cluster installation",
    "docs/frames/ examples/": "installation",
    "odradek/cli/": "clients operations",
    "odradek/registry/ odradek/schemas/ odradek/cli/schemas/": "registry",
    "spark_jobs/ odradek/frames/ odradek/schemas/": "spark spark-tables spark-versions",
    "spark_jobs/": "clients",
    "odradek/copying/ odradek/cluster_file/": "reference spark",
    "docker/ odradek/container/": "container docker migration",
    "docker/ odradek/container/ broker/replication/health/ docs/operations/kubernetes.md": "kubernetes",
    "compose.yaml .dockerignore docker/ docs/start/compose.md": "first-hour",
    "README.md docs/ docker/monitoring/": "operations site",
    "pyproject.toml hatch_build.py .editable tests/constraints.txt": "dependencies installation",
    "benchmarks/": "benchmarks commands",
    "tests/campaign/ tests/differential/ tests/fuzz/ tests/peers/ tests/simulation/ tests/soak/ tests/spark/":
        "commands",
    "tests/contract/": "on-kafka",
}  # fmt: skip
"""Every row that has a start of a changed file's path applies. `make generate` copies this table into the manual."""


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


def importing(names):
    """The test files that import one of these files of the product."""
    modules = {_module_of(name) for name in names if name.endswith(".py") and name.partition("/")[0] in PACKAGES}
    return {path for path, imported in _imports().items() if imported & modules} if modules else set()


def _module_of(name):
    module = name.removesuffix(".py").removesuffix("/__init__").replace("/", ".")
    return module if module.partition(".")[0] == "odradek" else f"odradek.{module}"


@functools.cache
def _imports():
    """For each test file, all that may be a module among the names that it imports."""
    found = {}
    for path in (ROOT / "tests").rglob("test_*.py"):
        found[path] = names = set()
        for node in ast.walk(ast.parse(path.read_bytes())):
            if isinstance(node, ast.Import):
                names.update(each.name for each in node.names)
            elif isinstance(node, ast.ImportFrom):
                names.update({node.module}, (f"{node.module}.{each.name}" for each in node.names))
    return found


def runs(names):
    """The covering and the importing paths by the tiers that they run.

    Each runs its quickest tier. Unit tests, and changed or importing files, also run their tests that are left to CI.
    """
    found, importers = {}, importing(names)
    for path in sorted({path for name in names for path in covering(name)} | importers):
        shown = path.relative_to(ROOT).as_posix()
        below = (shown + "/" * path.is_dir()).removeprefix("tests/")
        chosen = {tiers.lowest_tier(below)}
        if below.startswith("unit/") or shown in names or path in importers:
            chosen |= tiers.listed_for(below) - {tiers.LONG}
        for tier in chosen:
            if not any(shown.startswith(f"{folder}/") for folder in found.get(tier, ())):
                found.setdefault(tier, []).append(shown)
    return {tier: found[tier] for tier in tiers.TIERS if tier in found}


def long_suites(names):
    """Return the long suites that cover these files, or that the files belong to, in the order in which they run."""
    found = {tiers.suite_of(name.removeprefix("tests/")) for name in names if name.startswith("tests/")}
    found |= {suite for suite, (_, arguments) in long.SPECIAL.items() if set(arguments).intersection(names)}
    for starts, suites in LONG_SUITES.items():
        if any(name.startswith(tuple(starts.split())) for name in names):
            found.update(suites.split())
    return [suite for suite in long.SUITES if suite in found]


@click.command(help=__doc__)
@click.argument("since")
@click.argument("command", nargs=-1, required=True, metavar="-- PYTEST...")
def main(since, command):
    names = changed_files(since)
    selected, codes = runs(names), set()
    if not selected:
        click.echo(f"No test covers a change since {since}.")
    for tier, paths in selected.items():
        if tier == tiers.LONG:
            click.echo(f"These have only long tests, and are left out: {' '.join(paths)}")
        else:
            codes.add(subprocess.call([*command, "--tier", tier, *paths], cwd=ROOT))
    if suites := long_suites(names):
        click.echo(f"These long suites also cover the change: make test-long SUITE='{' '.join(suites)}'")
    sys.exit(not codes <= {pytest.ExitCode.OK, pytest.ExitCode.NO_TESTS_COLLECTED})


if __name__ == "__main__":
    main()
