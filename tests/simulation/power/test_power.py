"""No loss of power costs a committed record or brings a removed one back, and each sync that sees to it is needed."""

import re
from functools import partial

import pytest

from tests.simulation.commands import simulate
from tests.simulation.power.mutations import MUTATIONS
from tests.simulation.power.run import run
from tests.simulation.real.test_real_brokers import simulate as simulate_brokers


def play(script, seed):
    if (error := run(seed, script).error) is not None:
        raise error


def test_a_short_run_passes():
    play(["write", "write", "truncate", "fail_sync", "compact", "write", "checkpoint", "move", "recreate"], 0)


@pytest.mark.long
def test_many_seeds_pass_and_reach_every_step():
    reached = set(re.findall(r", ([\w ]+): [1-9]", simulate(__package__, 1, 10)))
    assert reached >= {"reuses", "cuts of a restart", "failed syncs", "truncate", "compact", "recreate", "move"}


@pytest.mark.long
@pytest.mark.parametrize("name", MUTATIONS)
def test_the_mutant_is_caught(name):
    _, violation = MUTATIONS[name].find(partial(play, MUTATIONS[name].caught_by), range(20))
    assert violation.invariant is MUTATIONS[name].invariant


@pytest.mark.long
def test_whole_brokers_keep_their_promises_when_all_lose_their_power():
    output = simulate_brokers(0, 4, "--power")
    assert (output.count("power cuts: "), "power cuts in a replay: " in output) == (4, True)
