"""Damage is repaired from the other replicas, compaction revives nothing, and each rule that sees to it is needed."""

from pathlib import Path
from tempfile import mkdtemp

import pytest

from odradek.broker.api import import_handlers
from tests import sized
from tests.simulation.real import drawn_damage
from tests.simulation.real.ledger import EVENTS, SCRIPTS, TABLE, ledger, play
from tests.simulation.real.repair_mutants import MUTATIONS
from tests.simulation.real.repairs import crash_in_a_repair

LONG = [pytest.mark.system, pytest.mark.long]
SLOW = {
    "a_copy_goes_on_under_another_leader_and_after_a_restart",
    "a_copy_knows_which_tombstones_its_source_has_removed",
    "a_log_starts_after_first_files_that_are_gone_everywhere_with_their_seals",
    "a_tiered_log_keeps_its_start_if_the_store_has_the_files_that_are_gone",
    "a_tiered_log_starts_after_first_files_that_were_never_uploaded",
}


@pytest.mark.parametrize("name", [pytest.param(name, marks=LONG if name in SLOW else ()) for name in SCRIPTS])
def test_script(name, tmp_path):
    play(name, 0, tmp_path)


@pytest.mark.parametrize("seed", [*sized.seeds(2), *(pytest.param(seed, marks=LONG) for seed in range(2, 20))])
def test_drawn_damage_is_repaired(seed, tmp_path):
    assert drawn_damage.play(seed, tmp_path).total() == drawn_damage.ROUNDS


@pytest.mark.parametrize("tp", [pytest.param(tp, marks=LONG, id=tp.topic) for tp in (EVENTS, TABLE)])
def test_a_repair_survives_a_crash_at_each_call_to_the_disk(tp, tmp_path):
    with ledger(0, tmp_path) as site:
        site.begin()
        site.write(8)
        site.compact()
        calls = 0
        while crash_in_a_repair(site, tp, calls):
            calls += 1
    assert calls > 20


@pytest.mark.parametrize("name", [pytest.param(name, marks=LONG) for name in MUTATIONS])
def test_the_mutant_is_caught(name, tmp_path):
    import_handlers()  # one that is imported later would keep what is planted
    simulate, seeds = MUTATIONS[name].caught_by
    _, violation = MUTATIONS[name].find(lambda seed: simulate(seed, Path(mkdtemp(dir=tmp_path))), seeds)
    assert violation.invariant is MUTATIONS[name].invariant
