"""On a Windows that cannot run a broker, everything says what to use instead. The suite `windows` tests one that can.

It is imitated by its platform name, its version and its missing modules.
"""

import subprocess
import sys

import pytest

from tests.installation.environments import write

MESSAGE = "Windows before version 10 is not supported; use WSL or the container image"


def windows(major):
    return (
        "import pathlib, sys, types; sys.platform = 'win32'\n"
        "sys.modules.update(fcntl=None, resource=None, termios=None)\n"
        f"sys.getwindowsversion = lambda: types.SimpleNamespace(major={major})\n"
    )


def run(directory, *arguments):
    done = subprocess.run(
        [sys.executable, *arguments], cwd=directory, capture_output=True, text=True, timeout=120, check=False
    )
    return done.returncode, done.stdout, done.stderr


def test_commands(tmp_path):
    program = f"import runpy\n{windows(6)}sys.argv[1:] = ['dev']; runpy.run_module('odradek', run_name='__main__')"
    assert run(tmp_path, "-c", program) == (1, "", f"odradek: {MESSAGE}\n")


@pytest.mark.parametrize(
    ("major", "message"), [(6, MESSAGE), (10, "; install it again, or use WSL or the container image")], ids=str
)
def test_a_cluster_in_a_program(tmp_path, major, message):
    # The standard library chooses its implementation when it is imported.
    program = f"import subprocess, tempfile, socket\n{windows(major)}from odradek import Cluster; Cluster().start()"
    last = run(tmp_path, "-c", program)[2].splitlines()[-1]
    assert last.startswith("odradek.errors.ClusterError: ")
    assert last.endswith(message)


def test_fixtures(tmp_path):
    tests = "def test_one(kafka_topic): pass\ndef test_three(kafka_cluster): pass\ndef test_without(): pass\n"
    options = "-q", "-rN", "-p", "no:asyncio"  # on Python 3.14, that plugin would import a module of the real Windows
    _, shown, _ = run(write(tmp_path, {"test_it.py": windows(6) + tests}), "-m", "pytest", *options)
    assert shown.splitlines().count(f"odradek: {MESSAGE}") == 2
    assert "1 passed, 2 errors" in shown
    assert "ModuleNotFoundError" not in shown
