"""What the event loop assumes of asyncio holds on every supported Python. Each must be on the PATH."""

import shutil
import subprocess

import pytest

from tests.support.paths import ROOT
from tests.support.prerequisites import unavailable
from tests.unit.network.server import moving_loop

pytestmark = pytest.mark.system


@pytest.mark.parametrize("version", ["3.11", "3.12", "3.13", "3.14"])
def test_the_event_loop_moves_to_another_thread(version):
    python = shutil.which(f"python{version}") or unavailable(f"python{version} is not on the PATH")
    subprocess.run([python, "-W", "error", moving_loop.__file__], env={"PYTHONPATH": ROOT}, check=True, timeout=120)
