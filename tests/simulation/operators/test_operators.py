"""Healthy disks and busy operators. Seeds run by their command, in which a seed gives the same run each time."""

import re

import pytest

from odradek.broker.config.keys import topic
from tests import sized
from tests.simulation.commands import simulate
from tests.simulation.operators.mutations import MUTATIONS
from tests.simulation.operators.orders import DECISIVE, OTHERS, UNCLEAN

LONG = [pytest.mark.system, pytest.mark.long]
NEED_A_FEATURE = {
    "errors.deadletterqueue.group.enable",
    "remote.log.copy.disable",
    "remote.log.delete.on.disable",
    "remote.storage.enable",
}


def test_every_topic_config_is_drawn():
    assert {key.name for key in topic._KEYS} - {*DECISIVE, *OTHERS, UNCLEAN} == NEED_A_FEATURE


def test_a_few_seeds_pass():
    count = sized.count(4)
    assert simulate(__package__, 0, count).startswith(f"{count} of {count} seeds pass")


@pytest.mark.parametrize("seed", [33, 73, 2043, 2139, 3030, 152012])
def test_a_seed_that_has_failed_passes(seed):
    assert simulate(__package__, seed).startswith("1 of 1 seeds pass")


@pytest.mark.system
@pytest.mark.long
def test_many_seeds_pass_and_reach_every_ingredient():
    summary = simulate(__package__, "4", "100")
    reached = set(re.findall(r", ([\w ]+): [1-9]", summary))
    assert reached >= {"stops", "kills", "cut off", "upgrades", "rollbacks", "reassignments", "moves", "DeleteRecords"}
    assert reached >= {"early elections", "long waits", "truncations", "acknowledged batches set aside"}
    assert "crashes between portions" in reached


@pytest.mark.parametrize("name", [pytest.param(name, marks=LONG) for name in MUTATIONS])
def test_a_mutant_is_caught(name):
    assert f": {MUTATIONS[name].invariant.name}: " in simulate(f"{__package__}.mutations", "--seeds", "300", name)
