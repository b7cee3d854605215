"""Healthy disks and busy operators. Seeds run by their command, in which a seed gives the same run each time."""

import re
import subprocess
import sys

import pytest

from odradek.broker.config import topic_keys
from tests.simulation.operators.mutations import MUTATIONS
from tests.simulation.operators.orders import DECISIVE, OTHERS, UNCLEAN

LONG = [pytest.mark.system, pytest.mark.long]
NEED_A_FEATURE = {
    "errors.deadletterqueue.group.enable",
    "remote.log.copy.disable",
    "remote.log.delete.on.disable",
    "remote.storage.enable",
}


def simulate(module, *arguments):
    done = subprocess.run([sys.executable, "-m", module, *arguments], capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def test_every_topic_config_is_drawn():
    assert {key.name for key in topic_keys._KEYS} - {*DECISIVE, *OTHERS, UNCLEAN} == NEED_A_FEATURE


def test_a_few_seeds_pass():
    assert simulate(__package__, "0", "4").startswith("4 of 4 seeds pass")


@pytest.mark.system
@pytest.mark.long
def test_many_seeds_pass_and_reach_every_ingredient():
    summary = simulate(__package__, "4", "100")
    reached = set(re.findall(r", ([\w ]+): [1-9]", summary))
    assert reached >= {"stops", "kills", "cut off", "upgrades", "rollbacks", "reassignments", "moves", "DeleteRecords"}
    assert reached >= {"early elections", "long waits", "truncations", "acknowledged batches set aside"}


@pytest.mark.parametrize("name", [pytest.param(name, marks=LONG) for name in MUTATIONS])
def test_a_mutant_is_caught(name):
    assert f": {MUTATIONS[name].invariant.name}: " in simulate(f"{__package__}.mutations", "--seeds", "300", name)
