"""Virtual environments as a user has them: the test environment's libraries, without this checkout."""

import os
import shutil
import subprocess
import sys
import sysconfig
import venv
from pathlib import Path

import pytest

from tests.support.paths import ROOT

PROJECT = """\
[build-system]
requires = ["hatchling"]
build-backend = "hatchling.build"

[project]
name = "shop"
version = "1"

[tool.hatch.build.targets.wheel]
packages = ["src/broker"]
"""


def write(directory, files):
    """Create files from a mapping of relative paths to texts; returns the directory."""
    for name, text in files.items():
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / name).write_text(text)
    return directory


def users_project(directory):
    """A project in src layout whose package is called `broker`."""
    package = {"src/broker/__init__.py": "OWNER = 'user'\n", "src/broker/orders.py": "COUNT = 3\n"}
    return write(directory, {"pyproject.toml": PROJECT, **package})


def build(directory, target, source=ROOT):
    """Build the `wheel` or the `sdist` of a source tree."""
    command = [sys.executable, "-m", "hatchling", "build", "--target", target, "--directory", directory]
    subprocess.run(command, cwd=source, check=True, capture_output=True, timeout=300)
    [built] = directory.iterdir()
    return built


def repository(directory, git):
    """A repository of the working tree, so that changes are tested before they are committed.

    Of the tests and the manual it has one file each.
    """
    listing = [git, "ls-files", "-z", "--cached", "--others", "--exclude-standard", ":!tests", ":!docs"]
    names = subprocess.check_output(listing, cwd=ROOT, text=True).split("\0")[:-1]
    for name in (*names, "tests/__init__.py", "docs/hooks.py"):
        if os.path.lexists(ROOT / name):
            (directory / name).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(ROOT / name, directory / name, follow_symlinks=False)
    author = ["-c", "user.name=odradek", "-c", "user.email=odradek@localhost", "-c", "commit.gpgsign=false"]
    for arguments in (["init", "-q"], ["add", "."], [*author, "commit", "-qm", "Working tree"]):
        subprocess.run([git, *arguments], cwd=directory, check=True, timeout=120)
    return directory


class Environment:
    def __init__(self, directory):
        venv.create(directory, symlinks=True)
        self.directory = directory
        self.python = directory / "bin" / "python"
        [self.site_packages] = directory.glob("lib/python*/site-packages")
        libraries = directory / "libraries"
        libraries.mkdir()
        for entry in Path(sysconfig.get_path("purelib")).iterdir():
            if "odradek" not in entry.name:
                (libraries / entry.name).symlink_to(entry)
        (self.site_packages / "libraries.pth").write_text(f"{libraries}\n")

    def variables(self, **more):
        """The environment variables of a shell in which it is activated."""
        own = ("PYTHONPATH", "PYSPARK_PYTHON", "PYTEST_")
        kept = {name: value for name, value in os.environ.items() if not name.startswith(own)}
        # A nested pytest would otherwise delete the temporary directories of earlier runs.
        kept["PYTEST_DEBUG_TEMPROOT"] = str(self.directory)
        return {**kept, "PATH": f"{self.python.parent}{os.pathsep}{kept['PATH']}", **more}

    def run(self, *command, cwd=None, **variables):
        """The standard output of a command that must succeed."""
        done = subprocess.run(
            command,
            cwd=cwd or self.directory,
            env=self.variables(**variables),
            capture_output=True,
            text=True,
            timeout=500,
            check=False,
        )
        if done.returncode:
            pytest.fail(f"{command} exited with {done.returncode}:\n{done.stdout[-3000:]}\n{done.stderr[-3000:]}")
        return done.stdout.strip()

    def evaluate(self, program, cwd=None, **variables):
        return self.run(self.python, "-c", program, cwd=cwd, **variables)

    def pip(self, *arguments):
        self.run(self.python, "-m", "pip", "--quiet", "--disable-pip-version-check", *arguments)

    def install(self, *arguments):
        """Without a package index: the libraries and the build backend are there."""
        self.pip("install", "--no-index", "--no-deps", "--no-build-isolation", "--no-compile", *arguments)
