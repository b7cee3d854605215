"""The controller and the replicas keep each committed record, and each of their rules is needed."""

import pytest

from odradek.broker.api import import_handlers
from tests.simulation.real.failover_mutants import MUTATIONS
from tests.simulation.real.failovers import SCRIPTS
from tests.simulation.real.lost_data import play_script


@pytest.mark.parametrize("name", SCRIPTS)
def test_script(name, tmp_path):
    play_script(SCRIPTS[name], 0, tmp_path)


@pytest.mark.parametrize("name", MUTATIONS)
def test_the_mutant_is_caught(name, tmp_path):
    import_handlers()  # one that is imported later would keep what is planted
    mutant = MUTATIONS[name]
    _, violation = mutant.find(lambda seed: play_script(mutant.caught_by, seed, tmp_path), [0])
    assert violation.invariant is mutant.invariant
