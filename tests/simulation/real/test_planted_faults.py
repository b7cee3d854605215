"""Faults planted in whole brokers are found within the seeds that are stated here.

`python -m tests.simulation.real.mutations` tries all of them on as many seeds as it is given; here are some of each
kind, those that take the fewest.
"""

from __future__ import annotations

import subprocess
import sys

import pytest

from odradek.broker.coordinators.transactions.coordinator import TransactionCoordinator
from tests.simulation.invariants import Invariant
from tests.simulation.planted import Mutant
from tests.simulation.real.mutations import find
from tests.simulation.real.run import Plan

SEEDS = 40
"""An upper bound, far above what they take: any change to the product changes what each seed does."""
FOUND_SOON = (
    "a_flush_syncs_nothing",
    "a_window_outlasts_its_segment",
    "followers_are_not_told_of_a_high_watermark",
    "duplicates_are_appended_again",
    "a_repeated_batch_is_taken_for_a_gap",
    "undecided_transactions_are_shown",
    "aborted_transactions_are_not_named",
    "an_abort_commits",
    "acks_all_waits_for_nobody",
    "recovery_forgets_the_producers",
    "names_are_not_synced",
    "the_newest_record_of_a_key_goes_too",
    "an_older_record_of_a_key_wins",
    "generations_do_not_grow",
    "the_oldest_commit_wins",
    "partitions_are_given_before_they_are_given_up",
    "silence_gives_partitions_up",
    "members_of_any_epoch_may_commit",
    "share_state_is_confirmed_before_it_is_replicated",
    "share_state_in_use_is_pruned",
    "acquired_records_are_delivered_again",
    "the_start_offset_passes_released_records",
    "the_delivery_limit_is_ignored",
    "releases_are_not_stored",
    "the_window_has_no_limit",
    "share_groups_get_aborted_records",
    "deleted_pending_offsets_get_no_tombstone",
    "the_transaction_version_is_not_stored",
    "instance_ids_are_not_loaded",
    "share_updates_are_not_replayed",
    "offsets_are_known_by_topic_name",
    "a_starting_broker_knows_no_topics",
    "a_closed_classic_member_keeps_its_instance_id",
    "responses_leave_when_they_are_ready",
    "a_write_in_the_handler_pool_is_overtaken",
    "a_fetch_overtakes_commits",
    "an_earlier_commit_ends_the_later_ones",
    "more_batches_wait_than_a_retry_finds",
    "a_closed_connection_keeps_its_memory",
)


def test_planted_faults_are_found() -> None:
    command = [sys.executable, "-m", "tests.simulation.real.mutations", "--seeds", str(SEEDS), *FOUND_SOON]
    tried = subprocess.run(command, capture_output=True, text=True)
    assert tried.returncode == 0, tried.stdout + tried.stderr
    assert [line.split(":")[0] for line in tried.stdout.splitlines()] == list(FOUND_SOON)


def test_a_wrong_signature_fails_although_the_broker_survives_it() -> None:
    def outdated(patch):
        patch.setattr(TransactionCoordinator, "end_transaction", lambda self: None)

    with pytest.raises(TypeError, match="argument"):
        find(Mutant(outdated, Invariant.CLIENTS_PROGRESS, Plan(duration_ms=4_000, faults=frozenset())), range(3))
