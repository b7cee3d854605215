"""Generated logs give the same files and state as with the release that handled each record as an object."""

import os
import subprocess
import sys

import pytest

from tests.support import histories
from tests.support.paths import GOLDEN, ROOT

RECORDED = GOLDEN / "releases" / "histories.txt"
"""What `tests.support.histories` printed under `SEALED_RELEASE`."""


@pytest.mark.long
@pytest.mark.parametrize("environment", [{}, {"ODRADEK_NO_EXTENSIONS": "1"}], ids=["default", "pure"])
def test_recovery_cleaner_and_loaders_agree_with_that_release(tmp_path, environment):
    command = [sys.executable, "-m", histories.__name__, tmp_path / "logs", "0", "40"]
    digests = subprocess.check_output(command, cwd=ROOT, env=os.environ | environment, text=True)
    assert digests.splitlines() == RECORDED.read_text().splitlines()
