"""Drawn planned changes. Seeds run by their command, in which a seed gives the same run each time."""

import pytest

from tests.simulation.commands import simulate
from tests.simulation.planned.mutations import MUTATIONS
from tests.simulation.planned.run import CRASHES

LONG = [pytest.mark.system, pytest.mark.long]


def test_a_seed_passes():
    assert simulate(__package__, 0).startswith("1 of 1 seeds pass")


@pytest.mark.system
@pytest.mark.long
def test_many_seeds_pass_and_crash_each_broker_at_each_step():
    summary = simulate(__package__, 1, 15)
    assert [each for each in CRASHES if "crashes of the {} at the {}: 3".format(*each) not in summary] == []


@pytest.mark.parametrize("name", [pytest.param(name, marks=LONG) for name in MUTATIONS])
def test_a_mutant_is_caught(name):
    assert f": {MUTATIONS[name].invariant.name}: " in simulate(f"{__package__}.mutations", "--seeds", "20", name)
