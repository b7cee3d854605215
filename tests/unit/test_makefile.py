"""Every command that `make help` names does something, and fails if one of its steps does."""

from __future__ import annotations

import re
import subprocess
from pathlib import Path

import pytest

from tests.support.paths import ROOT

TARGETS = re.findall(r"^# +make ([a-z-]+)", (ROOT / "Makefile").read_text(), re.MULTILINE)


def test_help_names_the_commands() -> None:
    assert {"run", "up", "test", "check", "contract", "spark", "cluster-test", "cluster-up"} <= set(TARGETS)


@pytest.mark.parametrize("target", TARGETS)
def test_the_command_exists(target: str) -> None:
    done = subprocess.run(
        ["make", "--dry-run", target], cwd=ROOT, capture_output=True, text=True, timeout=60, check=False
    )
    assert done.returncode == 0, done.stderr
    assert "Nothing to be done" not in done.stdout


def make_with_stubs(venv: Path, target: str, failing: str) -> int:
    """The exit code of a target whose programs do nothing, and fail if their command line contains `failing`."""
    (venv / "bin").mkdir()
    for name in ("python", "mypy", "ruff"):
        stub = venv / "bin" / name
        stub.write_text(f'#!/bin/sh\ncase "{name} $*" in *"{failing}"*) exit 1;; esac\n')
        stub.chmod(0o755)
    command = ["make", target, f"VENV={venv}", "KERBEROS=yes", "WITH="]
    return subprocess.run(command, cwd=ROOT, capture_output=True, check=False).returncode


@pytest.mark.parametrize("target", ["test", "check", "test-changed"])
@pytest.mark.parametrize("failing", ["mypy", "ruff check", "ruff format", "--dist loadfile"])
def test_a_failed_check_fails_the_command(tmp_path: Path, target: str, failing: str) -> None:
    assert make_with_stubs(tmp_path, target, failing) != 0
    assert (tmp_path / ".compiled").exists()


@pytest.mark.parametrize("failing", ["wheel --no-deps", "--editable", "--find-links"])
def test_a_failed_installation_is_not_recorded(tmp_path: Path, failing: str) -> None:
    assert make_with_stubs(tmp_path, "test", failing) != 0
    assert not (tmp_path / ".test").exists()


def test_the_command_passes_if_every_step_does(tmp_path: Path) -> None:
    assert make_with_stubs(tmp_path, "test", "no such step") == 0
