"""For each rule of compaction and repair, a mutant that a script of `repairs` must catch."""

from __future__ import annotations

from odradek.broker.replication import _compaction
from odradek.broker.replication._peers import Peers
from odradek.log.config import MAX_INT64
from tests.simulation.invariants import Invariant
from tests.simulation.planted import Mutations
from tests.simulation.real import repairs

MUTATIONS = Mutations()
CAUGHT_BY = {}


def mutation(invariant, caught_by):
    def add(plant):
        CAUGHT_BY[plant.__name__] = caught_by.__name__
        return MUTATIONS.add(invariant)(plant)

    return add


@mutation(Invariant.ISOLATION, repairs.compaction_waits_for_an_absent_replica)
def compaction_waits_for_nobody(patch):
    patch.setattr(_compaction, "_clean_offset", lambda *_: MAX_INT64)


@mutation(Invariant.COMPACTION, repairs.a_tombstone_stays_while_another_replica_has_the_deleted_value)
def having_a_tombstone_is_enough(patch):
    patch.setattr(Peers, "holding", lambda *_: None)
