"""On Windows, which is imitated by its platform name and its missing modules, everything says what to use instead."""

import subprocess
import sys

import pytest

from tests.installation.environments import write

MESSAGE = "Windows is not supported; use WSL or the container image"
WINDOWS = "import sys; sys.platform = 'win32'; sys.modules.update(fcntl=None, resource=None, termios=None)\n"


def run(directory, *arguments):
    done = subprocess.run(
        [sys.executable, *arguments], cwd=directory, capture_output=True, text=True, timeout=120, check=False
    )
    return done.returncode, done.stdout, done.stderr


@pytest.mark.parametrize("module", ["odradek", "broker"])
def test_commands(tmp_path, module):
    program = f"import runpy\n{WINDOWS}sys.argv[1:] = ['dev']; runpy.run_module('{module}', run_name='__main__')"
    assert run(tmp_path, "-c", program) == (1, "", f"odradek: {MESSAGE}\n")


def test_a_cluster_in_a_program(tmp_path):
    # The standard library chooses its implementation when it is imported.
    program = f"import subprocess, tempfile, socket\n{WINDOWS}from odradek import Cluster; Cluster().start()"
    assert run(tmp_path, "-c", program)[2].endswith(f"ClusterError: {MESSAGE}\n")


def test_fixtures(tmp_path):
    tests = "def test_one(kafka_topic): pass\ndef test_three(kafka_cluster): pass\ndef test_without(): pass\n"
    options = "-q", "-rN", "-p", "no:asyncio"  # on Python 3.14, that plugin would import a module of the real Windows
    _, shown, _ = run(write(tmp_path, {"test_it.py": WINDOWS + tests}), "-m", "pytest", *options)
    assert shown.splitlines().count(f"odradek: {MESSAGE}") == 2
    assert "1 passed, 2 errors" in shown
    assert "ModuleNotFoundError" not in shown
