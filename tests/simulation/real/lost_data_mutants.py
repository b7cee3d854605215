"""For each rule against a loss, a mutant that one of the scripts in `lost_data` must catch."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

from odradek.broker.replication import become_leader_or_follower, replica_manager
from odradek.broker.replication.follower.syncs import FollowerSyncs
from odradek.broker.replication.follower.truncation.decision import Truncation
from odradek.broker.replication.follower.truncation.starts import FollowerCuts
from odradek.broker.replication.health import doubts, last_run, only_copies
from odradek.broker.replication.leader import isr_changes as changes
from odradek.broker.replication.replica.acknowledged import Acknowledged
from odradek.broker.replication.replica.state import OnlyCopy
from odradek.broker.replication.replica.syncs import LeaderSyncs
from odradek.controller.elections import ballots
from odradek.controller.elections.eligibility import Ballot
from odradek.controller.zk.znodes import topics
from odradek.controller.zk.znodes.payloads import Eligibility
from odradek.log.deletion import cuts
from odradek.log.directory.admission import GO, RULES, Use
from odradek.log.management import incomplete_logs, loading
from odradek.log.recovery import journal_replay, loader
from odradek.network.protocol.replica_tags import Doubt
from tests.simulation.invariants import Invariant
from tests.simulation.planted import Mutations
from tests.simulation.real import elections, only_replicas, power_cuts
from tests.simulation.real.lost_data import (
    a_controller_misses_that_the_leader_has_restarted,
    a_doubt_outlasts_a_clean_stop,
    a_false_high_watermark_deposes_nobody_who_has_committed_more,
    a_follower_behind_an_unrecorded_start_keeps_its_records,
    a_follower_with_the_committed_records_takes_over,
    a_leader_whose_directory_has_failed_keeps_its_isr,
    a_leader_without_its_first_segment_deletes_nothing_and_yields,
    a_longer_log_of_an_older_epoch_loses,
    a_lower_minimum_ends_eligibility_before_the_next_commit,
    a_recorded_start_outlasts_the_checkpoint,
    a_replica_without_its_first_segment_fetches_it_again,
    all_are_killed_and_the_empty_one_returns_first,
    an_empty_replica_waits_under_weak_settings,
    an_unclean_election_deletes_nothing_above_a_stale_high_watermark,
    an_uncommitted_tail_does_not_make_up_for_a_lost_first_segment,
    another_controllers_write_voids_the_eligible_replicas,
    followers_set_aside_what_an_unclean_election_gives_up,
    followers_set_aside_what_newer_commits_replace,
    lost_leader_epochs_are_rebuilt,
    the_last_in_sync_replica_returns_with_half_its_log,
    the_last_to_stop_returns_with_an_earlier_disk,
    the_last_to_stop_stays_away,
)

MUTATIONS = Mutations()
mutation = MUTATIONS.add


@mutation(Invariant.CLEAN_ELECTION, the_last_in_sync_replica_returns_with_half_its_log)
def a_crash_raises_no_doubt(patch):
    patch.setattr(doubts, "_doubt_of", lambda log, stopped, high_watermark: Doubt.NONE)


@mutation(Invariant.CLEAN_ELECTION, the_last_to_stop_returns_with_an_earlier_disk)
def a_clean_stop_of_any_broker_epoch_counts(patch):
    real = doubts.read_clean_stop

    def read(directory, broker_epoch):
        file = Path(directory, ".odradek_cleanshutdown")
        return real(directory, int(file.read_text().split()[1]) if file.exists() else None)

    patch.setattr(doubts, "read_clean_stop", read)


@mutation(Invariant.CLEAN_ELECTION, a_doubt_outlasts_a_clean_stop)
def a_clean_stop_ends_a_doubt(patch):
    patch.setattr(doubts.Doubts, "_doubt_now", lambda self, tp: Doubt.NONE)


@mutation(Invariant.GOOD_REPLICAS_LEAD, the_last_to_stop_stays_away)
def no_replica_is_eligible(patch):
    patch.setattr(ballots, "with_eligibility", lambda before, after, *_: after)


@mutation(Invariant.DURABILITY, all_are_killed_and_the_empty_one_returns_first)
def the_first_to_return_is_elected(patch):
    real = Ballot._awaited
    patch.setattr(Ballot, "_awaited", lambda self: () if self.reports else real(self))
    patch.setattr(Ballot, "_awaits_missing_log", lambda self: False)


@mutation(Invariant.DURABILITY, a_longer_log_of_an_older_epoch_loses)
def the_longest_log_is_elected(patch):
    patch.setattr(Ballot, "_best", lambda self, brokers: max(brokers, key=lambda each: self.reports[each].end_offset))


@mutation(Invariant.CLEAN_ELECTION, an_empty_replica_waits_under_weak_settings)
def an_unclean_election_takes_an_empty_log(patch):
    patch.setattr(Ballot, "_is_empty", lambda self, broker: False)


@mutation(Invariant.CLEAN_ELECTION, a_controller_misses_that_the_leader_has_restarted)
def a_replica_in_doubt_leads_when_it_is_told_to(patch):
    patch.setattr(become_leader_or_follower, "may_lead", lambda state: True)
    patch.setattr(only_copies, "judge", lambda *_, takes_reports: OnlyCopy.UNAFFECTED)


@mutation(Invariant.DURABILITY, a_lower_minimum_ends_eligibility_before_the_next_commit)
def a_leader_commits_without_the_eligible_replicas(patch):
    patch.setattr(become_leader_or_follower, "carried", lambda state, kind: None)


@mutation(Invariant.CLEAN_ELECTION, another_controllers_write_voids_the_eligible_replicas)
def eligible_replicas_are_never_void(patch):
    patch.setattr(topics, "decode_eligibility", lambda data, state: Eligibility((3,), is_stored=True))


@mutation(Invariant.ISR_PROPOSED, a_leader_whose_directory_has_failed_keeps_its_isr)
def a_leader_ignores_that_its_directory_has_failed(patch):
    patch.setitem(RULES, Use.FOLLOW, lambda state, is_late: GO)
    patch.setitem(RULES, Use.BACKGROUND, lambda state, is_late: GO)


@mutation(Invariant.DURABILITY, a_follower_with_the_committed_records_takes_over)
def followers_obey_any_leader(patch):
    patch.setattr(Truncation, "disputes", lambda self, partition, log, offset, leader_high_watermark: False)


@mutation(Invariant.DURABILITY, a_false_high_watermark_deposes_nobody_who_has_committed_more)
def every_dispute_is_won(patch):
    def holders(self, dispute):
        return [broker for broker, report in self.reports.items() if report is dispute]

    patch.setattr(Ballot, "_holders", holders)


@mutation(Invariant.KEPT_COPIES, followers_set_aside_what_newer_commits_replace)
def nothing_is_set_aside(patch):
    patch.setattr(cuts, "_salvage", lambda log, segments, committed: None)


@mutation(Invariant.ADMIN_REQUESTS, followers_set_aside_what_an_unclean_election_gives_up)
def unclean_elections_are_not_stored(patch):
    real = topics.decode_eligibility
    patch.setattr(topics, "decode_eligibility", lambda data, state: replace(real(data, state), unclean_epoch=-1))


@mutation(Invariant.DURABILITY, a_leader_without_its_first_segment_deletes_nothing_and_yields)
def any_log_start_counts_as_recorded(patch):
    patch.setattr(loader, "read_recorded_start", lambda directory: (8, 0))


@mutation(Invariant.OWNED_START, a_recorded_start_outlasts_the_checkpoint)
def a_second_writer_changes_the_start(patch):
    patch.setattr(
        doubts, "stored_history", lambda log: setattr(log.start_owner, "value", log.start._replace(inherited=1))
    )


@mutation(Invariant.DURABILITY, a_recorded_start_outlasts_the_checkpoint)
def no_log_start_is_recorded(patch):
    patch.setattr(loader, "read_recorded_start", lambda directory: (0, -1))


@mutation(Invariant.DURABILITY, a_replica_without_its_first_segment_fetches_it_again)
def missing_first_segments_stay_missing(patch):
    patch.setattr(FollowerCuts, "restore", lambda self, partition, log, leader_start: True)


@mutation(Invariant.DURABILITY, a_leader_without_its_first_segment_deletes_nothing_and_yields)
def a_leader_without_its_first_segment_leads_on(patch):
    for module in (changes, replica_manager):
        patch.setattr(module, "check_front", lambda partition: None)


@mutation(Invariant.KEPT_COPIES, a_follower_behind_an_unrecorded_start_keeps_its_records)
def a_follower_starts_over_at_any_start(patch):
    def start_over(self, partition, log, leader_start, recorded_start):
        partition.truncate_fully_and_start_at(leader_start)

    patch.setattr(FollowerCuts, "start_over", start_over)


@mutation(Invariant.CLEAN_ELECTION, an_empty_replica_waits_under_weak_settings)
def a_crash_turns_a_loss_into_a_doubt(patch):
    patch.setattr(doubts, "read_losses", lambda directory: set())


@mutation(Invariant.DURABILITY, an_uncommitted_tail_does_not_make_up_for_a_lost_first_segment)
def only_the_ends_of_logs_are_compared(patch):
    patch.setattr(Ballot, "_has_lost_more", lambda self, broker, other: False)


@mutation(Invariant.DURABILITY, lost_leader_epochs_are_rebuilt)
def the_file_of_leader_epochs_is_believed(patch):
    patch.setattr(loader, "restore_epochs", lambda epochs, segments, start, end: None)
    patch.setattr(loader, "correct_epochs", lambda epochs, segments, start, flushed, end: False)


@mutation(Invariant.KEPT_COPIES, an_unclean_election_deletes_nothing_above_a_stale_high_watermark)
def nothing_above_the_high_watermark_is_set_aside(patch):
    patch.setattr(
        Truncation, "_cut_above_high_watermark", lambda self, partition, log, offset: partition.truncate_to(offset)
    )


@mutation(Invariant.CLEAN_ELECTION, elections.the_election_waits_for_a_last_leader_that_is_ahead)
def a_last_leader_says_nothing(patch):
    patch.setattr(last_run, "_uncommitted", lambda partition: None)


@mutation(Invariant.KEPT_COPIES, elections.what_a_killed_leader_took_alone_is_set_aside)
def a_kill_forgets_what_was_acknowledged_alone(patch):
    patch.setattr(Acknowledged, "load", lambda self, log: None)


@mutation(Invariant.DURABILITY, elections.a_killed_leader_that_is_back_in_time_keeps_what_it_took_alone)
def a_doubt_loses_to_a_shorter_log(patch):
    patch.setattr(Ballot, "_continues", lambda self, broker, other: False)


@mutation(Invariant.GOOD_REPLICAS_LEAD, elections.a_silent_replica_delays_the_last_leader_briefly_under_weak_settings)
def no_wait_ends_by_itself(patch):
    patch.setattr(ballots.Ballots, "come_back", lambda self, wait: None)


@mutation(Invariant.DURABILITY, power_cuts.a_leader_keeps_what_it_acknowledged_while_its_only_follower_was_restarting)
def a_leader_commits_without_its_disk(patch):
    patch.setattr(LeaderSyncs, "_reached_by_disk", lambda self, log, run=None: log.local.end)


@mutation(Invariant.COMPLETE_ISR, power_cuts.replicas_that_lose_power_together_keep_what_they_acknowledged)
def a_follower_fetches_on_without_its_disk(patch):
    patch.setattr(FollowerSyncs, "sync", lambda self: [])


@mutation(Invariant.DURABILITY, power_cuts.a_batch_that_the_leader_lost_before_its_roll_is_stored_once)
def a_recovery_keeps_what_follows_a_lost_end(patch):
    patch.setattr(loader, "is_lost_end", lambda gap, unsynced: False)


@mutation(Invariant.DURABILITY, only_replicas.a_bit_that_flips_before_a_crash_costs_one_batch)
def damage_passes_for_a_torn_tail(patch):
    patch.setattr(loader._Loader, "_keep_damage", lambda self, segment, synced: False)


@mutation(Invariant.CLEAN_ELECTION, only_replicas.a_shortened_only_replica_is_given_up)
def a_shortened_only_replica_leads(patch):
    patch.setattr(incomplete_logs, "ends_below", lambda directory, names, synced, start: False)


@mutation(Invariant.CLEAN_ELECTION, only_replicas.an_only_replica_waits_for_its_journal)
def a_missing_journal_is_ignored(patch):
    patch.setattr(journal_replay.Replay, "_apply_salvaged", lambda self, directories: [])


@mutation(Invariant.CLEAN_ELECTION, only_replicas.an_earlier_copy_does_not_replace_a_missing_only_replica)
def a_start_forgets_how_far_a_log_must_reach(patch):
    patch.setattr(incomplete_logs, "read_lost_ends", lambda directory: {})


@mutation(Invariant.DURABILITY, only_replicas.a_shortened_only_replica_is_given_up)
def giving_up_reuses_offsets(patch):
    patch.setattr(loading, "skip_lost_end", lambda log, end: None)
