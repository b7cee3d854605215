"""A replica that loses data never costs the others theirs, and each rule that sees to it is needed."""

import pytest

from odradek.broker.api import import_handlers
from tests import sized
from tests.simulation.real import deletions, elections, leftovers, power_cuts, quick_restarts  # noqa: F401  # scripts
from tests.simulation.real.lost_data import SCRIPTS, play
from tests.simulation.real.lost_data_mutants import MUTATIONS
from tests.simulation.real.test_real_brokers import acknowledged, simulate
from tests.simulation.restores import scripts  # noqa: F401


@pytest.mark.parametrize("name", SCRIPTS)
def test_script(name, tmp_path):
    play(name, 0, tmp_path)


@pytest.mark.parametrize("name", MUTATIONS)
def test_the_mutant_is_caught(name, tmp_path):
    import_handlers()  # one that is imported later would keep what is planted
    _, violation = MUTATIONS[name].find(lambda seed: play(MUTATIONS[name].caught_by.__name__, seed, tmp_path), [0])
    assert violation.invariant is MUTATIONS[name].invariant


def test_drawn_losses_cost_no_acknowledged_record():
    lines = simulate(0, sized.count(2), "--losses").splitlines()
    assert len(lines) == sized.count(2)
    assert acknowledged(lines) > 100 * len(lines), lines
