"""Aligns a follower's logs with their leader's, before the first fetch and when a response shows a difference.

This module asks the leader and moves the fetch states. `decision.py`, `cuts.py` and `histories.py` decide what
happens to the records.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from functools import partial
from typing import TypeVar

from odradek.broker.replication.follower.fetch_states import FetchPhase, NextFetch, PartitionFetchState
from odradek.broker.replication.follower.followed import Followed, SupersededError
from odradek.broker.replication.follower.leader_endpoint import LeaderEndpoint
from odradek.broker.replication.follower.truncation.copies import CopyComparisons
from odradek.broker.replication.follower.truncation.decision import Truncation, prepare_cuts
from odradek.broker.replication.follower.truncation.histories import Histories, ReadBatch, set_history
from odradek.broker.replication.follower.truncation.starts import FollowerCuts, epoch_to_compare
from odradek.broker.replication.follower.truncation.target import truncation_target
from odradek.broker.replication.partition import Partition
from odradek.broker.replication.repair.peers import NO_ANSWER
from odradek.broker.replication.results import EpochEndOffset
from odradek.log.deletion.holders import has_held_segment
from odradek.log.partition.partition_log import PartitionLog
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.network.protocol.replica_tags import History

logger = logging.getLogger("broker.replication.follower.truncation.alignment")

T = TypeVar("T")

LATEST, EARLIEST = -1, -2
_COMPARING = FetchPhase.COMPARING


Diverged = tuple[TopicPartition, PartitionFetchState, EpochEndOffset, int]
"""A partition has this state, and its leader has sent this end of an epoch and this high watermark."""


class Alignment:
    """Truncates a fetcher's logs where they differ from the leader's.

    Only the fetcher's thread uses it. `settle` takes the fetcher's lock, and the other entry points need it held.
    """

    def __init__(
        self,
        followed: Followed,
        leader: LeaderEndpoint,
        truncation: Truncation,
        read: ReadBatch,
        copies: CopyComparisons,
    ) -> None:
        self._followed = followed
        self._lock, self._states = followed.lock, followed.states
        self._leader = leader
        self._truncation = truncation
        self._cuts = FollowerCuts(truncation)
        self._histories = Histories(followed.unlocking(read), truncation)
        self._copies = copies

    def settle(self, wanted: NextFetch, now: int) -> bool:
        """Truncates and compares the logs that are due. Returns whether another round should follow at once."""
        asked: dict[TopicPartition, tuple[int, int]] = {}
        compared: dict[TopicPartition, int] = {}
        with self._lock:
            for tp, state in wanted.unsettled():
                if not state.is_truncating(now):
                    if state.state is _COMPARING and not state.is_delayed(now):
                        compared[tp] = state.current_leader_epoch
                    continue
                if self._states.get(tp) is not state:
                    continue
                _, log = self._followed.partition(tp)
                latest = None if log is None else epoch_to_compare(log)
                if latest is not None:
                    asked[tp] = (state.current_leader_epoch, latest)
                else:
                    with suppress(SupersededError):
                        self._truncate_one(tp, state, EpochEndOffset(-1, -1))
        if compared:
            self._copies.begin_round()
            if ready := {tp: epoch for tp, epoch in compared.items() if self._admit_copy(tp, epoch)}:
                self._ask("listing offsets", partial(self._leader.list_offsets, ready, EARLIEST), ready, self._restore)
        if asked:
            request = partial(self._leader.epoch_end_offsets, asked)
            epochs = {tp: current for tp, (current, _) in asked.items()}
            self._ask("requesting leader epoch end offsets", request, epochs, self._truncate_one)
        return bool(compared)

    def _admit_copy(self, tp: TopicPartition, epoch: int) -> bool:
        """A `FOREIGN` log that equals the leader's becomes this replica's own. Returns False until that is decided."""
        if tp not in self._followed.held:
            return False
        partition, log = self._followed.partition(tp)
        if partition is None or log is None or partition.replica.state.history is not History.FOREIGN:
            return True
        try:
            is_copy = self._copies.is_copy(partition, log, epoch)
        except NO_ANSWER as error:
            self._followed.log_failure("comparing a log with the leader's", error)
            with self._lock:
                self._followed.delay(tp)
            return False
        with self._lock:
            if is_copy and tp in self._states and self._states[tp].current_leader_epoch == epoch:
                logger.info("%s: the log had no topic id, but leader %s has all its batches", tp, partition.leader_id)
                set_history(partition, History.OWN)
        if is_copy is None:
            self._followed.retries.come_back(0)
        return is_copy is not None

    def _ask(
        self,
        what: str,
        request: Callable[[], Mapping[TopicPartition, T | ErrorCode]],
        epochs: Mapping[TopicPartition, int],
        use: Callable[[TopicPartition, PartitionFetchState, T], None],
    ) -> None:
        """Ask the leader without the lock, and `use` the answers for the partitions that are still in their epochs."""
        try:
            answers = request()
        except NO_ANSWER as error:
            self._followed.log_failure(what, error)
            answers = {}
        with self._lock:
            for tp, epoch in epochs.items():
                state, answer = self._states.get(tp), answers.get(tp, ErrorCode.NETWORK_EXCEPTION)
                if state is not None and state.current_leader_epoch == epoch:
                    with suppress(SupersededError), self._followed.asking_leader(tp, epoch):
                        if isinstance(answer, ErrorCode):
                            raise ApiError(answer)
                        use(tp, state, answer)

    def _restore(self, tp: TopicPartition, state: PartitionFetchState, leader_start: int) -> None:
        partition, log = self._followed.partition(tp)
        if partition is None or log is None:
            self._followed.mark_failed(tp)
            return
        truncations = partition.truncations
        may_follow = self._histories.compare(partition, log)
        if partition.replica.state.history.stays_out:
            logger.error(
                "%s: the log in %s is ahead of that of leader %s, so it keeps its files and stays out of the ISR; "
                "`odradek cluster health` names the remedy",
                tp, log.directory, partition.leader_id,
            )  # fmt: skip
            self._followed.mark_failed(tp)
        elif not (may_follow and self._cuts.restore(partition, partition.log or log, leader_start)):
            self._followed.delay(tp)
        elif partition.truncations != truncations or state.fetch_offset > log.log_end_offset:
            # An earlier attempt may have cut the log, and then have ended in a question.
            log = partition.log or log
            self._followed.restart_at(
                tp, state, log, log.log_end_offset, 1, self._followed.first_state(log.latest_epoch)
            )
        else:
            self._states.put_last(tp, state.with_(state=self._followed.first_state(log.latest_epoch)))

    def truncate_diverged(self, found: Iterable[Diverged]) -> None:
        """Cut the logs that a response has shown to differ from the leader's."""
        diverged = [each for each in found if self._states.get(each[0]) is each[1]]
        prepare_cuts((self._followed.partition(tp)[0], state.fetch_offset, leader) for tp, state, leader, _ in diverged)
        for tp, state, leader, high_watermark in diverged:
            try:
                if self._states.get(tp) is state:
                    self._truncate_one(tp, state, leader, high_watermark)
            except SupersededError:
                continue
            except Exception:
                logger.exception("%s: truncation failed", tp)
                self._followed.mark_failed(tp)

    def _truncate_one(
        self, tp: TopicPartition, state: PartitionFetchState, leader: EpochEndOffset, leader_high_watermark: int = -1
    ) -> None:
        partition, log = self._followed.partition(tp)
        if partition is None or log is None:
            self._followed.mark_failed(tp)
            return
        target = truncation_target(log, state.fetch_offset, leader)
        is_cut = False
        with self._followed.asking_leader(tp, state.current_leader_epoch):
            is_cut = self._cut(partition, log, target.offset, leader_high_watermark)
        if not is_cut:
            self._followed.delay(tp)
            return
        log = partition.log or log
        self._followed.restart_at(tp, state, log, min(target.offset, log.log_end_offset), state.lag)

    def _cut(self, partition: Partition, log: PartitionLog, offset: int, leader_high_watermark: int) -> bool:
        """Truncate the log at `offset`. Returns False if it keeps its records for now."""
        if self._histories.finds_reused_epoch(partition, log, offset):
            tp = partition.topic_partition
            self._states.put_last(tp, self._states[tp].with_(state=_COMPARING))
            return False
        if has_held_segment(log, above=offset):
            return False
        return self._truncation.truncate(partition, log, offset, leader_high_watermark)

    def on_out_of_range(self, tp: TopicPartition, state: PartitionFetchState, recorded_start: int) -> None:
        """Handle an offset that the leader lacks: it is an unclean leader, or its log starts after this one ends."""
        partition, log = self._followed.partition(tp)
        if partition is None or log is None:
            self._followed.mark_failed(tp)
            return
        epoch = state.current_leader_epoch
        with self._followed.asking_leader(tp, epoch):
            leader_end = self._truncation.leader.offset(tp, LATEST, epoch)
            if leader_end < log.log_end_offset:
                end = log.log_end_offset
                if not self._cut(partition, log, leader_end, -1):
                    self._followed.delay(tp)
                    return
                logger.warning(
                    "%s: the leader's log end offset %d is below this replica's log end offset %d", tp, leader_end, end
                )
                log = partition.log or log
                self._followed.restart_at(tp, state, log, log.log_end_offset, lag=leader_end - log.log_end_offset)
                return
            leader_start = self._truncation.leader.offset(tp, EARLIEST, epoch)
            offset = max(leader_start, log.log_end_offset)
            if leader_start > log.log_end_offset:
                if has_held_segment(log):
                    self._followed.delay(tp)
                    return
                self._cuts.start_over(partition, log, leader_start, recorded_start)
            elif (latest := log.latest_epoch or 0) > epoch and not self._truncation.doubt_last_epoch(log):
                if self._followed.failures.is_new(tp, latest):
                    logger.error("%s: this replica has leader epoch %d, but the leader is in %d", tp, latest, epoch)
                self._followed.delay(tp)
                return
            self._followed.restart_at(tp, state, partition.log or log, offset, lag=max(0, leader_end - offset))
