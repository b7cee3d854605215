"""For each rule of compaction and repair, a mutant that a script or the generated test must catch."""

from __future__ import annotations

from functools import partial
from itertools import islice

from odradek.broker.coordinators.transactions.state_manager import TransactionStateManager
from odradek.broker.replication.follower.truncation import deletions
from odradek.broker.replication.follower.truncation.deletions import Deletions
from odradek.broker.replication.health import doubts
from odradek.broker.replication.repair import attempt
from odradek.broker.replication.repair import compaction as replica_compaction
from odradek.broker.replication.repair import repairs as replica_repairs
from odradek.broker.replication.repair.attempt import Attempt
from odradek.broker.replication.repair.copies import Copies, Waiver
from odradek.broker.replication.repair.peers import Peers
from odradek.broker.replication.repair.repairs import Repairs
from odradek.log.config import MAX_INT64
from odradek.log.management.splice import Splice
from odradek.log.partition import damage
from odradek.log.partition.damage import damage_of
from tests.simulation.invariants import Invariant
from tests.simulation.planted import Mutations
from tests.simulation.real import compaction, drawn_damage, ledger, repairs

MUTATIONS = Mutations()


def mutation(invariant, script=None):
    """A mutant is caught by what plays a seed in a directory, and the seeds."""
    caught_by = (partial(ledger.play, script.__name__), [0]) if script else (drawn_damage.play, range(20))
    return MUTATIONS.add(invariant, caught_by)


@mutation(Invariant.NO_SECOND_COPY, compaction.compaction_waits_for_an_absent_replica)
def compaction_waits_for_nobody(patch):
    patch.setattr(replica_compaction, "_clean_offset", lambda *_: MAX_INT64)


@mutation(Invariant.ISOLATION, compaction.compaction_waits_for_an_absent_replica)
def compaction_waits_for_nobody_and_no_follower_notices(patch):
    compaction_waits_for_nobody(patch)
    patch.setattr(Deletions, "are_missed", lambda *_: False)


@mutation(Invariant.COMPACTION, compaction.a_tombstone_stays_while_another_replica_has_the_deleted_value)
def having_a_tombstone_is_enough(patch):
    patch.setattr(Peers, "summary", lambda *_: None)


@mutation(Invariant.ISOLATION, compaction.an_older_disk_revives_no_key)
def an_older_disk_goes_on_where_it_ends(patch):
    patch.setattr(Deletions, "are_missed", lambda *_: False)


@mutation(Invariant.GOOD_REPLICAS_LEAD, repairs.a_damaged_leader_resigns_and_fetches_one_batch)
def a_damaged_leader_stays(patch):
    patch.setattr(Repairs, "_has_better_replica", lambda *_: False)


@mutation(Invariant.KEPT_COPIES, repairs.any_batch_can_be_given_up)
def damaged_bytes_are_deleted(patch):
    patch.setattr(Splice, "_set_aside", lambda self: None)


@mutation(Invariant.ISOLATION, repairs.a_repair_from_another_compaction_revives_no_key)
def compactions_are_mixed(patch):
    def fetch_again(self, copies):
        self._repair_segment(damage_of(self._log)[0].segment, copies, is_compacted=True)

    patch.setattr(Attempt, "_fetch_again", fetch_again)


@mutation(Invariant.DURABILITY, repairs.damage_that_only_a_seal_shows_outlasts_a_loss_of_power)
def seals_are_never_synced(patch):
    patch.setattr(damage, "sync_seals", lambda *_: None)


@mutation(Invariant.COMPACTION, repairs.a_compacted_log_is_not_fetched_from_a_replica_that_lacks_its_keys)
def a_compacted_source_is_trusted(patch):
    patch.setattr(Splice, "_keep_lacking", lambda *_: None)


@mutation(Invariant.GOOD_REPLICAS_LEAD, repairs.coordinators_load_again_after_a_repair_in_place)
def a_failed_load_of_transactions_is_final(patch):
    patch.setattr(TransactionStateManager, "resume_load", lambda *_: False)


@mutation(Invariant.ISOLATION, repairs.producers_are_rebuilt_with_the_repaired_batches)
def producers_stay_as_they_were_loaded(patch):
    patch.setattr(Splice, "_is_stored", lambda *_: True)


@mutation(Invariant.DURABILITY, repairs.a_gap_of_an_earlier_release_is_repaired)
def gaps_are_not_looked_for(patch):
    patch.setattr(doubts, "gaps_between", lambda segments, start: [])


@mutation(Invariant.DURABILITY, repairs.a_gap_of_an_earlier_release_is_repaired)
def every_gap_is_lawful(patch):
    patch.setattr(replica_repairs, "record_loss", lambda log, offset: None)


@mutation(Invariant.COMPACTION, repairs.a_log_that_was_compacted_once_is_not_mixed_with_another)
def only_the_policy_tells_of_compaction(patch):
    for name in ("compacted_below", "maybe_compacted_below"):
        patch.setattr(attempt, name, lambda log, cleaned, reads: 0)


@mutation(Invariant.ISOLATION, repairs.a_mix_of_compactions_revives_no_aborted_record)
def a_mix_takes_aborted_records_back(patch):
    patch.setattr(attempt, "outlived_aborts", lambda log, start, batches: {})


@mutation(Invariant.ISOLATION, compaction.a_copy_knows_which_tombstones_its_source_has_removed)
def a_copy_inherits_no_record_of_removals(patch):
    patch.setattr(deletions, "change_removals", lambda *_: None)


@mutation(Invariant.DURABILITY, repairs.any_batch_can_be_given_up)
def lost_markers_are_not_replaced(patch):
    patch.setattr(attempt, "with_lost_markers", lambda log, check, lost, kept, undecided, is_compacted: kept())


@mutation(Invariant.DURABILITY, repairs.nothing_is_given_up_that_an_absent_replica_may_have)
def every_waiver_is_forced(patch):
    create = Copies.__init__

    def forced(self, peers, partition, log, waiver=Waiver.NONE):
        create(self, peers, partition, log, waiver if waiver is Waiver.NONE else Waiver.ALSO_UNREACHED)

    patch.setattr(Copies, "__init__", forced)


@mutation(Invariant.DURABILITY)
def a_repair_only_removes_the_damage(patch):
    patch.setattr(attempt, "holes_of", lambda check, start: [])


@mutation(Invariant.COMPACTION)
def a_compacted_log_is_fetched_with_every_other_batch(patch):
    fetch = Copies.fetch

    def every_other(self, *arguments, **named):
        return islice(fetch(self, *arguments, **named), 0, None, 2 if self._log.topic_partition.topic == "table" else 1)

    patch.setattr(Copies, "fetch", every_other)
