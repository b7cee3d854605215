"""Drawn restores of ZooKeeper, and directories that look like one."""

import re

import pytest

from tests.simulation.commands import simulate
from tests.simulation.restores.mutations import MUTATIONS
from tests.simulation.restores.run import STORIES


def test_a_seed_passes():
    assert simulate(__package__, "6").startswith("1 of 1 seeds pass")


def test_a_seed_of_each_story_passes():
    assert simulate(__package__, "0", str(len(STORIES))).startswith("6 of 6 seeds pass")


def test_a_failed_seed_passes():
    assert simulate(__package__, 51).startswith("1 of 1 seeds pass")


def test_a_crashed_replica_notices_that_its_leader_has_reused_its_epoch():
    assert "replicas that stay out: 2" in simulate(__package__, 34)


@pytest.mark.long
def test_many_seeds_pass_and_reach_every_ingredient():
    reached = set(re.findall(r", ([\w ]+): [1-9]", simulate(__package__, "6", "60")))
    assert reached >= {"declared restores", "undeclared restores", "stale directories", "copied directories"}
    assert reached >= {"crashes during a start", "replicas that stay out"}


@pytest.mark.long
@pytest.mark.parametrize("name", MUTATIONS)
def test_a_mutant_is_caught(name):
    assert f": {MUTATIONS[name].invariant.name}: " in simulate(f"{__package__}.mutations", name)
