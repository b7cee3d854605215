"""Mutants of the drain: `python -m tests.simulation.planned.mutations [--seeds N] [NAME...]`."""

from odradek.broker.replication.leader import drains
from odradek.broker.replication.replica import events, machine
from odradek.broker.replication.replica.state import Role
from odradek.broker.requests.produce import overtaking
from odradek.controller.events import drains as controller_drains
from odradek.network.protocol.replica_tags import DrainOutcome
from tests.simulation.invariants import Invariant
from tests.simulation.planned.run import run
from tests.simulation.planted import Mutations
from tests.simulation.real.run import freeze_modules
from tests.simulation.seeds import find_mutants, fix_hashes
from tests.simulation.tiered.run import import_tiering

MUTATIONS = Mutations()
mutation = MUTATIONS.add


@mutation(Invariant.PLANNED_CHANGES)
def no_leader_drains(patch):
    patch.setattr(controller_drains.Drains, "_can_drain", lambda *_: False)


@mutation(Invariant.PLANNED_CHANGES)
def a_leader_does_not_wait_for_its_successor(patch):
    patch.setattr(drains.Drains, "_outcome", lambda *_: DrainOutcome.DRAINED)


@mutation(Invariant.IDEMPOTENCE)
def a_successor_holds_nothing_and_forgets_its_refusals(patch):
    """Either guard alone keeps a second batch from overtaking the first."""
    patch.setattr(overtaking, "idempotent_batch", lambda _: None)
    patch.setitem(machine.TABLE[Role.FOLLOWER], events.Chosen, (Role.FOLLOWER, lambda state, _: state))


if __name__ == "__main__":
    fix_hashes(__spec__.name)
    import_tiering()
    freeze_modules()
    raise SystemExit(find_mutants(__spec__.name, MUTATIONS, run))
