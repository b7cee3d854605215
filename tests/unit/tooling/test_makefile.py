"""Every command that `make help` names does something, and fails if one of its steps does."""

from __future__ import annotations

import re
import subprocess
from pathlib import Path

import pytest

from tests.support.paths import ROOT, makefile_text

MAKEFILE = makefile_text()
TARGETS = re.findall(r"^# +make ([a-z-]+)", MAKEFILE, re.MULTILINE)
UNLISTED = ["cluster-test", *re.search(r"^SUITES := (.*)", MAKEFILE, re.MULTILINE)[1].split()]


def test_help_names_the_commands() -> None:
    assert {"run", "up", "test", "check", "contract", "test-long", "cluster-up"} <= set(TARGETS)
    assert not set(UNLISTED) & set(TARGETS)


@pytest.mark.parametrize("target", TARGETS + UNLISTED)
def test_the_command_exists(target: str) -> None:
    done = subprocess.run(
        ["make", "--dry-run", target, "WITH="], cwd=ROOT, capture_output=True, text=True, timeout=60, check=False
    )
    assert done.returncode == 0, done.stderr
    assert "Nothing to be done" not in done.stdout


def make_with_stubs(venv: Path, target: str, *failing: str) -> tuple[int, list[str]]:
    """Return a target's exit code and output. Its programs fail if their command line contains one of `failing`."""
    (venv / "bin").mkdir()
    for name in ("python", "mypy", "ruff"):
        cases = "".join(f'*"{each}"*) echo errors of {name}; exit 1;; ' for each in failing)
        stub = venv / "bin" / name
        stub.write_text(f'#!/bin/sh\ncase "{name} $*" in {cases}*) echo success of {name};; esac\n')
        stub.chmod(0o755)
    command = ["make", "--no-print-directory", target, f"VENV={venv}", "KERBEROS=yes", "WITH="]
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    return done.returncode, done.stdout.splitlines()


@pytest.mark.parametrize("target", ["test", "check", "test-changed"])
@pytest.mark.parametrize(
    ("failing", "ending"),
    [
        ([], ["success of python", "PASSED: ruff, mypy and pytest"]),
        (["ruff check"], ["errors of ruff"]),
        (["ruff format"], ["errors of ruff"]),
        (["mypy"], ["errors of mypy", "FAILED: mypy"]),
        (["--dist loadfile"], ["errors of python", "FAILED: pytest"]),
        (["mypy", "--dist loadfile"], ["errors of python", "errors of mypy", "FAILED: mypy and pytest"]),
    ],
)
def test_the_command_ends_with_its_result(tmp_path: Path, target: str, failing: list[str], ending: list[str]) -> None:
    code, lines = make_with_stubs(tmp_path, target, *failing)
    assert (code != 0, lines[-len(ending) :]) == (bool(failing), ending)
    assert (tmp_path / ".compiled").exists()


@pytest.mark.parametrize("failing", ["wheel --no-deps", "--editable", "--find-links"])
def test_a_failed_installation_is_not_recorded(tmp_path: Path, failing: str) -> None:
    code, _ = make_with_stubs(tmp_path, "test", failing)
    assert code != 0
    assert not (tmp_path / ".test").exists()


@pytest.mark.parametrize("failing", ["tomllib", "--requirement", "--editable", "importlib.metadata"])
def test_the_demo_needs_every_step_of_its_installation(tmp_path: Path, failing: str) -> None:
    code, _ = make_with_stubs(tmp_path, "run", failing)
    assert code != 0
    assert not (tmp_path / ".dev").exists()
