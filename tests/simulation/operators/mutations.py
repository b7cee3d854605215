"""Mutants that harm a healthy cluster: `python -m tests.simulation.operators.mutations [--seeds N] [NAME...]`."""

from __future__ import annotations

from odradek.broker.replication.follower.truncation.decision import Truncation
from odradek.broker.replication.health import doubts
from odradek.broker.replication.repair import repairs
from odradek.broker.replication.replica.acknowledged import Acknowledged
from odradek.controller.elections.eligibility import Ballot, Verdict
from odradek.log.cleaner.transactions import CleanedTransactions
from tests.simulation.invariants import Invariant
from tests.simulation.operators.run import run
from tests.simulation.planted import Mutations, Patch
from tests.simulation.real.run import freeze_modules
from tests.simulation.seeds import find_mutants, fix_hashes
from tests.simulation.tiered.run import import_tiering

MUTATIONS = Mutations()
mutation = MUTATIONS.add


@mutation(Invariant.NO_FALSE_ALARM)
def every_gap_is_damage(patch: Patch) -> None:
    patch.setattr(doubts, "compacted_below", lambda log, cleaned, reads: 0)
    patch.setattr(repairs, "_lost", lambda logs, log, copies, held: list(held))


@mutation(Invariant.NO_SECOND_COPY)
def a_truncation_starts_the_log_anew(patch: Patch) -> None:
    def starting_anew(self, partition, log, offset, leader_high_watermark):
        if offset < log.log_end_offset:
            partition.truncate_fully_and_start_at(log.log_start_offset)
        return True

    patch.setattr(Truncation, "truncate", starting_anew)


@mutation(Invariant.ISOLATION)
def the_cleaner_knows_of_no_aborts(patch: Patch) -> None:
    patch.setattr(CleanedTransactions, "on_data_batch", lambda self, batch: False)


@mutation(Invariant.LAST_LEADER)
def no_election_waits_for_the_last_leader(patch: Patch) -> None:
    patch.setattr(Ballot, "_wait_for_last_leader", lambda self, leader: None)


@mutation(Invariant.CUTS_SET_ASIDE)
def a_restart_forgets_what_was_acknowledged_alone(patch: Patch) -> None:
    patch.setattr(Acknowledged, "load", lambda self, log: None)


@mutation(Invariant.NO_NEEDLESS_WAIT)
def an_early_election_always_waits_for_the_last_leader(patch: Patch) -> None:
    def waiting(self, leader):
        absent = tuple(each for each in self.state.isr if each not in self.reports)
        return Verdict(awaited=absent) if absent and leader not in self.state.isr else None

    patch.setattr(Ballot, "_wait_for_last_leader", waiting)


@mutation(Invariant.NO_NEEDLESS_WAIT)
def a_lone_member_waits_for_a_second_candidate(patch: Patch) -> None:
    patch.setattr(Ballot, "_left_for_others", lambda self: None)


@mutation(Invariant.NO_NEEDLESS_WAIT, "cut_off_follower")
def a_silent_replica_is_awaited_for_ever(patch: Patch) -> None:
    patch.setattr(Ballot, "_wait_for_reports", lambda self: Verdict(awaited=self.silent) if self.silent else None)


if __name__ == "__main__":
    fix_hashes(__spec__.name)
    import_tiering()
    freeze_modules()
    raise SystemExit(find_mutants(__spec__.name, MUTATIONS, run))
