"""Damage is repaired from the other replicas, compaction revives nothing, and each rule that sees to it is needed."""

import pytest

from odradek.broker.assembly.handlers import import_handlers
from tests.simulation.real.repair_mutants import CAUGHT_BY, MUTATIONS
from tests.simulation.real.repairs import SCRIPTS, play


@pytest.mark.parametrize("name", SCRIPTS)
def test_script(name, tmp_path):
    play(name, 0, tmp_path)


@pytest.mark.system
@pytest.mark.long
@pytest.mark.parametrize("name", MUTATIONS)
def test_the_mutant_is_caught(name, tmp_path):
    import_handlers()  # one that is imported later would keep what is planted
    _, violation = MUTATIONS[name].find(lambda seed: play(CAUGHT_BY[name], seed, tmp_path), [0])
    assert violation.invariant is MUTATIONS[name].invariant
