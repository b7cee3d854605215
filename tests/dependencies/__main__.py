"""`python -m tests.dependencies [lowest] [newest]`: the smoke suite on both ends of the supported versions.

Each resolution has an environment in build/dependencies, which later runs update.
"""

import os
import subprocess
import sys
import venv
from concurrent.futures import ThreadPoolExecutor

import click

from tests.dependencies.requirements import PROJECT, lowest, runtime_requirements
from tests.dependencies.suite import SUITE
from tests.support.paths import ROOT

RESOLUTIONS = ("lowest", "newest")
TEST_TOOLS = ("pytest", "pytest-timeout", "hypothesis", "testcontainers")


def install(resolution):
    """Create or update the environment and return its interpreter."""
    requirements = runtime_requirements()
    if resolution == "lowest":
        oldest = PROJECT["requires-python"].removeprefix(">=")
        if not sys.version.startswith(f"{oldest}."):
            raise click.ClickException(
                f"the lowest versions need Python {oldest}: run `make dependencies RESOLUTIONS=newest`, "
                f"or `make clean dependencies PYTHON=python{oldest}`"
            )
        requirements = map(lowest, requirements)
    directory = ROOT / "build" / "dependencies" / resolution
    venv.create(directory, symlinks=True)
    python = directory / "bin" / "python"
    pip = [sys.executable, "-m", "pip", "--python", python, "--disable-pip-version-check"]
    options = ["--quiet", "--no-compile", "--upgrade", "--upgrade-strategy=eager"]
    # gssapi is built from source, which is faster without optimization.
    environment = {"CFLAGS": "-O0 -g0", **os.environ}
    if subprocess.call([*pip, "install", *options, *map(str, requirements), *TEST_TOOLS], env=environment):
        raise click.ClickException(f"pip could not install the {resolution} versions; see .ci/install for packages")
    click.echo(f"{resolution}: {' '.join(subprocess.check_output([*pip, 'freeze'], text=True).split())}")
    return python


@click.command(help=__doc__)
@click.argument("resolutions", nargs=-1, type=click.Choice(RESOLUTIONS))
def main(resolutions):
    tests = sorted({test for tests in SUITE.values() for test in tests})
    with ThreadPoolExecutor() as pool:
        pythons = {name: pool.submit(install, name) for name in RESOLUTIONS if name in resolutions or not resolutions}
    failed = [
        resolution
        for resolution, python in pythons.items()
        if subprocess.call([python.result(), "-m", "pytest", "-q", *tests], cwd=ROOT)
    ]
    if failed:
        raise click.ClickException(f"the smoke suite failed on the {' and the '.join(failed)} versions")


if __name__ == "__main__":
    main()
