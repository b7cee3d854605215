"""Each mutant of tiered storage is caught by its named invariant."""

import subprocess
import sys

import pytest

from tests.simulation.tiered.mutations import MUTATIONS

SEEDS = 300
"""Far more than any takes: a change to the product changes what each seed does."""


@pytest.mark.parametrize("name", MUTATIONS)
def test_a_mutant_is_caught(name):
    command = [sys.executable, "-m", "tests.simulation.tiered.mutations", "--seeds", str(SEEDS), name]
    tried = subprocess.run(command, capture_output=True, text=True)
    assert tried.returncode == 0, tried.stdout + tried.stderr
    assert f": {MUTATIONS[name].invariant.name}: " in tried.stdout
