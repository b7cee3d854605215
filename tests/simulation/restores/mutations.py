"""Mutants of the rules for restores: `python -m tests.simulation.restores.mutations [--seeds N] [NAME...]`."""

from __future__ import annotations

from copy import copy

from odradek.broker.replication import partition
from odradek.broker.replication.health import last_run
from odradek.controller import controller
from odradek.network.protocol.replica_tags import History
from tests.simulation.invariants import Invariant
from tests.simulation.planted import Mutations, Patch
from tests.simulation.real.run import freeze_modules
from tests.simulation.restores.run import run
from tests.simulation.seeds import find_mutants, fix_hashes
from tests.simulation.tiered.run import import_tiering

MUTATIONS = Mutations()
mutation = MUTATIONS.add


@mutation(Invariant.RESTORE_COMPARES)
def the_controller_ignores_the_mark(patch: Patch) -> None:
    patch.setattr(controller, "void_declared", lambda core, written: written)


@mutation(Invariant.NO_FALSE_RESTORE)
def a_start_voids_the_state_of_a_serving_leader(patch: Patch) -> None:
    real = last_run.void_older_states

    def seeing_no_broker(zk, *arguments, **named):
        blind = copy(zk)
        blind.broker_ids = list
        return real(blind, *arguments, **named)

    patch.setattr(last_run, "void_older_states", seeing_no_broker)


@mutation(Invariant.NO_FALSE_RESTORE)
def a_restart_forgets_that_a_log_is_ahead(patch: Patch) -> None:
    patch.setattr(partition, "store_history", lambda log, history: None)


@mutation(Invariant.REPLICAS_AGREE)
def an_adopted_log_is_not_compared(patch: Patch) -> None:
    real = partition.history_at_adoption

    def trusting(log, leader_epoch):
        return History.OWN if (found := real(log, leader_epoch)) is History.ADOPTED else found

    patch.setattr(partition, "history_at_adoption", trusting)


if __name__ == "__main__":
    fix_hashes(__spec__.name)
    import_tiering()
    freeze_modules()
    raise SystemExit(find_mutants(__spec__.name, MUTATIONS, run))
