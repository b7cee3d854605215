"""Drawn faults around a leader. Seeds run by their command, in which a seed gives the same run each time."""

import pytest

from tests.simulation.commands import simulate
from tests.simulation.isolated.mutations import MUTATIONS

LONG = [pytest.mark.system, pytest.mark.long]


def test_a_seed_passes():
    assert simulate(__package__, 0).startswith("1 of 1 seeds pass")


@pytest.mark.system
@pytest.mark.long
def test_many_seeds_pass_and_lose_records_within_the_bound():
    summary = simulate(__package__, 1, 10)
    assert summary.startswith("10 of 10 seeds pass")
    assert "lost records: 0" not in summary


@pytest.mark.parametrize("name", [pytest.param(name, marks=LONG) for name in MUTATIONS])
def test_a_mutant_is_caught(name):
    assert f": {MUTATIONS[name].invariant.name}: " in simulate(f"{__package__}.mutations", "--seeds", "20", name)
