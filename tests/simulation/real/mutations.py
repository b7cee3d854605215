"""Faults planted in whole brokers: each breaks one promise, and clients' histories have to show it.

Those in groups of the consumer protocol are in `consumer_mutations.py`, those in share groups in `share_mutations.py`,
those that need churn in `churn_mutations.py`, and those in reading ahead in `ahead_mutations.py`. Scripts catch those
of the controller and of replication (`failover_mutants.py`).
"""

from __future__ import annotations

import argparse
import os
import sys
from collections.abc import Callable
from dataclasses import replace
from typing import Any

from odradek.broker.api import import_handlers
from odradek.broker.coordinators.groups import loader
from odradek.broker.coordinators.groups.classic.group import ClassicGroup
from odradek.broker.coordinators.groups.group_offsets import GroupOffsets
from odradek.broker.coordinators.groups.records.writer import GroupWriter
from odradek.broker.coordinators.internal_topic import InternalTopic
from odradek.broker.coordinators.transactions import state_manager
from odradek.broker.coordinators.transactions.coordinator import TransactionCoordinator
from odradek.broker.replication.partition import Partition
from odradek.broker.requests.caches.decisions import Decision
from odradek.broker.requests.fetch.subscriptions import Subscription
from odradek.log.cleaner import swap
from odradek.log.cleaner.offset_map import OffsetMap
from odradek.log.cleaner.survivors import RetentionRules
from odradek.log.files import checkpoint
from odradek.log.management import moves
from odradek.log.partition import journaling, leader_appends, partition_log, producer_replay, stopping
from odradek.log.partition.local import local_log
from odradek.log.partition.local.local_log import LocalLog
from odradek.log.partition.offsets import LogOffsets
from odradek.log.producers.entry import ProducerAppendInfo, ProducerStateEntry
from odradek.log.producers.state import ProducerStateManager
from odradek.log.segments.file_records import FileRecords
from odradek.log.segments.index_file import IndexFile
from odradek.log.segments.window import window_of
from odradek.network.protocol.errors import ErrorCode
from tests.simulation.invariants import Invariant, InvariantBroken
from tests.simulation.planted import Mutant, MutantSurvived, Mutations, Patch, Plant
from tests.simulation.real import ahead_mutations as of_ahead
from tests.simulation.real import churn_mutations as of_churn
from tests.simulation.real import consumer_mutations as of_consumers
from tests.simulation.real import share_mutations as of_shares
from tests.simulation.real.run import AHEAD, CHURN, ONE_BROKER, SHARE_GROUPS, Plan, freeze_modules, run

THREE_BROKERS = Plan()
MUTATIONS = Mutations()
"""Each is caught by a `Plan`."""


def mutation(invariant: Invariant, plan: Plan = THREE_BROKERS) -> Callable[[Plant], Plant]:
    return MUTATIONS.add(invariant, plan)


# -- the log -----------------------------------------------------------------------------------------------------------


@mutation(Invariant.COMPLETE_ISR, ONE_BROKER)
def a_flush_syncs_nothing(patch: Patch) -> None:
    patch.setattr(FileRecords, "flush", lambda self: True)


@mutation(Invariant.KEPT_DECISIONS, THREE_BROKERS)
def a_window_outlasts_its_segment(patch: Patch) -> None:
    def wider(segment: Any, leader_epoch: int) -> Any:
        epoch, size, *others = window_of(segment, leader_epoch)
        return epoch, 2 * size, *others

    patch.setattr(partition_log, "window_of", wider)


@mutation(Invariant.IDEMPOTENCE, ONE_BROKER)
def duplicates_are_appended_again(patch: Patch) -> None:
    patch.setattr(ProducerStateEntry, "find_duplicate", lambda self, batch: None)
    patch.setattr(ProducerAppendInfo, "_check_sequence", lambda self, epoch, sequence, offset: None)


@mutation(Invariant.IDEMPOTENCE, ONE_BROKER)
def a_repeated_batch_is_taken_for_a_gap(patch: Patch) -> None:
    patch.setattr(ProducerStateEntry, "find_duplicate", lambda self, batch: None)


@mutation(Invariant.IDEMPOTENCE, ONE_BROKER)
def earlier_batches_are_not_looked_for(patch: Patch) -> None:
    patch.setattr(leader_appends, "recall_earlier_batches", lambda entry, segments: None)


@mutation(Invariant.IDEMPOTENCE, ONE_BROKER)
def recovery_forgets_the_producers(patch: Patch) -> None:
    patch.setattr(producer_replay, "load_producers", lambda producers, batches: None)
    patch.setattr(ProducerStateManager, "_load", lambda self, log_start_offset, now_ms: None)


@mutation(Invariant.DURABILITY, ONE_BROKER)
def names_are_not_synced(patch: Patch) -> None:
    """Of new segments and directories: what is in them is on the disk, and nothing leads to it."""
    for module in (local_log, partition_log, stopping, journaling, swap, checkpoint):
        patch.setattr(module, "fsync_directory", lambda path: None)


@mutation(Invariant.DURABILITY)
def a_clean_stop_does_not_sync(patch: Patch) -> None:
    patch.setattr(FileRecords, "flush", lambda self: True)
    patch.setattr(IndexFile, "flush", lambda self: None)


@mutation(Invariant.RESTART)
def a_partition_that_is_found_twice_stops_the_start(patch: Patch) -> None:
    patch.setattr(moves, "_continues", lambda longer, shorter: False)


@mutation(Invariant.REPLICAS_AGREE)
def followers_keep_the_gaps_of_a_power_cut(patch: Patch) -> None:
    patch.setattr(Partition, "_cut_at_gap", lambda self, log, in_isr: None)


# -- the cleaner -------------------------------------------------------------------------------------------------------


@mutation(Invariant.COMPACTION)
def the_newest_record_of_a_key_goes_too(patch: Patch) -> None:
    patch.setattr(
        OffsetMap,
        "are_newest",
        lambda self, keys, offsets: bytearray(offset > self.latest_offset for offset in offsets),
    )


@mutation(Invariant.COMPACTION)
def an_older_record_of_a_key_wins(patch: Patch) -> None:
    """The map of offsets keeps the first that it is told, and what comes after that goes."""
    real = OffsetMap.put_all

    def put_all(self: OffsetMap, keys: list, offsets, limit: int) -> int:
        for index, key in enumerate(keys):
            if key is not None and self.get(key) < 0:
                real(self, [key], offsets[index : index + 1], limit)
        return len(keys)

    def are_newest(self: OffsetMap, keys: list, offsets) -> bytearray:
        pairs = zip(keys, offsets, strict=True)
        return bytearray(at > self.latest_offset or key is None or self.get(key) in (-1, at) for key, at in pairs)

    patch.setattr(OffsetMap, "put_all", put_all)
    patch.setattr(OffsetMap, "are_newest", are_newest)


@mutation(Invariant.COMPACTION)
def tombstones_go_before_what_they_hide(patch: Patch) -> None:
    """Those that are met are dropped, whatever the map says of older records."""
    patch.setattr(RetentionRules, "_keep", lambda self, batch, offset, key, has_value: has_value)
    patch.setattr(
        OffsetMap,
        "are_newest",
        lambda self, keys, offsets: bytearray(
            key is None or offset + 12 > self.get(key) for key, offset in zip(keys, offsets, strict=True)
        ),
    )


# -- replication -------------------------------------------------------------------------------------------------------


@mutation(Invariant.IDEMPOTENCE)
def acks_all_waits_for_nobody(patch: Patch) -> None:
    """What is acknowledged is only the leader's, so the next leader finds a gap in a producer's sequence."""

    def enough(self: Partition, required_offset: int) -> tuple[bool, ErrorCode]:
        return self.leader_log() is not None, ErrorCode.NONE

    patch.setattr(Partition, "has_enough_replicas", enough)


@mutation(Invariant.HIGH_WATERMARK)
def leaders_answer_in_any_epoch(patch: Patch) -> None:
    """One that was replaced and does not know it serves those that do."""
    real = Partition.local_log
    patch.setattr(
        Partition,
        "local_log",
        lambda self, current_leader_epoch, *, require_leader: real(self, -1, require_leader=require_leader),
    )


# -- transactions ------------------------------------------------------------------------------------------------------


@mutation(Invariant.ISOLATION)
def undecided_transactions_are_shown(patch: Patch) -> None:
    patch.setattr(LogOffsets, "last_stable_offset", property(lambda self: self.high_watermark))
    patch.setattr(LogOffsets, "last_stable_offset_metadata", property(lambda self: self.high_watermark_metadata))


@mutation(Invariant.ISOLATION)
def aborted_transactions_are_not_named(patch: Patch) -> None:
    patch.setattr(LocalLog, "_aborted", lambda *_: [])


@mutation(Invariant.ISOLATION)
def an_abort_commits(patch: Patch) -> None:
    real: Any = TransactionCoordinator.end_transaction

    def end(self: Any, *arguments: Any, **named: Any) -> Any:
        given = [True if each is False else each for each in arguments]
        return real(self, *given, **{key: True if each is False else each for key, each in named.items()})

    patch.setattr(TransactionCoordinator, "end_transaction", end)


@mutation(Invariant.ISOLATION)
def markers_miss_a_partition(patch: Patch) -> None:
    def send(self: Any, metadata: Any, epoch: int, complete: Any) -> None:
        self.markers.send(metadata, epoch, complete, frozenset(sorted(metadata.partitions)[:1]))

    patch.setattr(TransactionCoordinator, "_send_markers", send)


@mutation(Invariant.ATOMICITY)
def coordinators_load_what_is_not_committed(patch: Patch) -> None:
    patch.setattr(InternalTopic, "is_committed", lambda self, partition: True)


@mutation(Invariant.CLIENTS_PROGRESS)
def a_new_coordinator_forgets_the_transactions(patch: Patch) -> None:
    patch.setattr(state_manager, "_take", lambda loaded, partition, record: None)


@mutation(Invariant.CLIENTS_PROGRESS)
def transactions_never_time_out(patch: Patch) -> None:
    patch.setattr(TransactionCoordinator, "abort_timed_out", lambda self: None)


@mutation(Invariant.ATOMICITY)
def offsets_of_aborted_transactions_hold(patch: Patch) -> None:
    real = GroupOffsets.complete_txn
    patch.setattr(GroupOffsets, "complete_txn", lambda self, producer_id, commit: real(self, producer_id, True))


# -- groups ------------------------------------------------------------------------------------------------------------


@mutation(Invariant.COMMITTED_OFFSETS)
def the_oldest_commit_wins(patch: Patch) -> None:
    real = GroupOffsets.all_appended

    def all_appended(self: Any, offsets: Any, batch_offset: int) -> None:
        older = dict(self.committed)
        real(self, offsets, batch_offset)
        self.committed.update(older)

    patch.setattr(GroupOffsets, "all_appended", all_appended)


@mutation(Invariant.SUBSCRIPTIONS, THREE_BROKERS)
def followers_are_not_told_of_a_high_watermark(patch: Patch) -> None:
    patch.setattr(Subscription, "note", lambda _: None)


@mutation(Invariant.KEPT_DECISIONS)
def a_commit_is_taken_for_any_other_of_its_size(patch: Patch) -> None:
    def offsets_in(self: Any, request: Any) -> Any:
        is_as_long = request.size - request.body_offset == self._size
        return self._unpack(request.frame, request.body_offset)[1::2] if is_as_long else None

    patch.setattr(Decision, "offsets_in", offsets_in)


@mutation(Invariant.COMMIT_FENCING)
def commits_of_old_generations_are_taken(patch: Patch) -> None:
    patch.setattr(ClassicGroup, "commit_error", lambda self, committer: ErrorCode.NONE)


@mutation(Invariant.COMMITTED_OFFSETS)
def a_new_coordinator_forgets_the_commits(patch: Patch) -> None:
    patch.setattr(loader._Filler, "decoded", lambda self, found: ())


@mutation(Invariant.GROUP_OWNERSHIP)
def generations_do_not_grow(patch: Patch) -> None:
    real = ClassicGroup.next_generation

    def begin(self: ClassicGroup) -> None:
        real(self)
        self.generation_id = 1

    patch.setattr(ClassicGroup, "next_generation", begin)


@mutation(Invariant.GROUP_EPOCH)
def generations_are_not_stored(patch: Patch) -> None:
    patch.setattr(GroupWriter, "store_group", lambda self, group_id, value, on_done: on_done(ErrorCode.NONE))


# One that would take dozens of seeds among all kinds of faults names the one kind that shows it.
for _module, _plan in ((of_consumers, THREE_BROKERS), (of_shares, SHARE_GROUPS), (of_churn, CHURN), (of_ahead, AHEAD)):
    for _mutant in _module.MUTATIONS.values():
        mutation(_mutant.invariant, replace(_plan, only=_mutant.caught_by))(_mutant.plant)


def find(mutant: Mutant, seeds: range) -> tuple[int, InvariantBroken]:
    """`Mutant.find` on whole brokers. Replays run only for their own mutants: they would catch many others first."""
    plan = replace(mutant.caught_by, has_replays=mutant.invariant is Invariant.REPLAY)

    def simulate(seed: int) -> None:
        error = run(seed, plan).error
        if error is not None:
            raise error

    import_handlers()  # one that is imported later would keep what is planted, for all runs that follow
    return mutant.find(simulate, seeds)


if __name__ == "__main__":
    parser = argparse.ArgumentParser(prog="python -m tests.simulation.real.mutations")
    parser.add_argument("names", nargs="*")
    parser.add_argument("--seeds", type=int, default=10)
    options = parser.parse_args()
    if os.environ.get("PYTHONHASHSEED") != "0":
        os.environ["PYTHONHASHSEED"] = "0"
        os.execv(sys.executable, [sys.executable, "-m", "tests.simulation.real.mutations", *sys.argv[1:]])
    freeze_modules()
    missed = 0
    for each in options.names or MUTATIONS:
        try:
            seed, violation = find(MUTATIONS[each], range(options.seeds))
            print(f"{each}: seed {seed}: {violation}", flush=True)
        except MutantSurvived as survived:
            missed += 1
            print(f"{each}: NOT FOUND: {survived}", flush=True)
    sys.exit(missed)
