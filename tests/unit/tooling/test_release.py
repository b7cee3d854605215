"""`make test-release` names tests that exist, draws new seeds, and fails on a skip."""

import re
import subprocess
import sys

import pytest
from click.testing import CliRunner

from tests import release, sized
from tests.support.paths import ROOT


@pytest.mark.parametrize("entry", " ".join(release.STEPS.values()).split())
def test_each_entry_exists(entry):
    file, _, test = entry.partition("::")
    assert f"\ndef {test or 'test_'}" in (ROOT / "tests" / file).read_text(encoding="utf-8").replace("    def ", "def ")


def test_each_run_has_new_seeds_and_says_how_to_repeat_a_failure(monkeypatch):
    program = f"import os, sys; sys.exit(os.environ[{sized.FIRST_SEED!r}] != sys.argv[1] or sys.argv[2] == 'spark')"
    monkeypatch.setattr(release, "command_of", lambda step, seed, _: [sys.executable, "-c", program, str(seed), step])
    passed, failed = (CliRunner().invoke(release.main, ["mixed", *more]) for more in ([], ["spark"]))
    first, second = (re.search(r"The seeds began at (\d+)", each.output)[1] for each in (passed, failed))
    assert (passed.exit_code, failed.exit_code, first != second) == (0, 1, True)
    assert f"SEED={second} STEP='spark'" in failed.output


def test_new_seeds_keep_those_that_have_failed(monkeypatch):
    monkeypatch.setenv(sized.VARIABLE, "full")
    monkeypatch.setenv(sized.FIRST_SEED, "500")
    assert sized.seeds(2, always=[7]) == [7, 500, 501]


@pytest.mark.parametrize(("outcome", "code"), [("pass", 0), ("pytest.skip('a tool is missing')", 1)])
def test_a_skip_fails_a_step(tmp_path, outcome, code):
    (file := tmp_path / "test_step.py").write_text(f"import pytest\ndef test_it():\n    {outcome}\n")
    command = [sys.executable, "-m", "pytest", "-p", "tests.support.no_skips", "--rootdir", str(tmp_path), str(file)]
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    assert (done.returncode, "a tool is missing" in done.stdout) == (code, bool(code))
    assert "tests.support.no_skips" in release.command_of("mixed", 1, 3)
