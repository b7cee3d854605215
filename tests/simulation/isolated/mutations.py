"""Mutants of isolation: `python -m tests.simulation.isolated.mutations [--seeds N] [NAME...]`."""

from odradek.broker.replication.leader.deadlines import FollowerSigns
from odradek.broker.replication.leader.isolation import Isolation
from tests.simulation.invariants import Invariant
from tests.simulation.isolated.run import run
from tests.simulation.planted import Mutations
from tests.simulation.real.run import freeze_modules
from tests.simulation.real.sessions import SimSession
from tests.simulation.seeds import find_mutants, fix_hashes
from tests.simulation.tiered.run import import_tiering

MUTATIONS = Mutations()
mutation = MUTATIONS.add


@mutation(Invariant.STEPPING_BACK)
def no_write_is_held(patch):
    patch.setattr(Isolation, "doubts", lambda *_: False)


@mutation(Invariant.STEPPING_BACK)
def no_fetch_is_a_sign(patch):
    patch.setattr(FollowerSigns, "by_replica", lambda *_: {})


@mutation(Invariant.STEPPING_BACK)
def zookeeper_is_not_asked(patch):
    patch.setattr(SimSession, "probe", lambda *_: None)


@mutation(Invariant.STEPPING_BACK)
def no_write_awaits_the_isr(patch):
    patch.setattr(Isolation, "awaits_isr", lambda *_: False)


if __name__ == "__main__":
    fix_hashes(__spec__.name)
    import_tiering()
    freeze_modules()
    raise SystemExit(find_mutants(__spec__.name, MUTATIONS, run))
