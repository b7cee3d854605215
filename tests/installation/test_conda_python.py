"""The storage tests on conda-forge's newest Python, which is built for an old C library and lacks some calls."""

import os
import subprocess

import pytest

from tests.dependencies.requirements import DEPENDENCIES, PROJECT
from tests.support.paths import ROOT
from tests.support.prerequisites import require

TOOLS = ["pytest", "pytest-timeout", "hypothesis"]
NOT_ABOUT_FILES = ["records", "cleaner/test_codec_paths.py"]  # and they need more packages


@pytest.mark.long
@pytest.mark.timeout(3600)
def test_the_storage_tests_pass(tmp_path):
    create = [require("micromamba"), "create", "-q", "-y", "-p", tmp_path / "env", "-c", "conda-forge", "python", "pip"]
    subprocess.run(create, check=True)
    python = tmp_path / "env" / "bin" / "python"
    environment = {name: value for name, value in os.environ.items() if name != "PIP_CONSTRAINT"}
    packages = [*DEPENDENCIES, *PROJECT["optional-dependencies"]["s3"], *TOOLS]
    subprocess.run([python, "-m", "pip", "install", "-q", *packages], check=True, env=environment)
    command = [python, "-m", "pytest", "-q", "-m", "not system", f"--basetemp={tmp_path / 'tests'}", "tests/unit/log"]
    command += [f"--ignore=tests/unit/log/{name}" for name in NOT_ABOUT_FILES]
    assert subprocess.call(command, cwd=ROOT, env=environment) == 0
