"""A fetcher's part while a disk is nearly full. It tells the leader, which decides: see `health/full_disks.py`.

The notice precedes the next fetch on the same connection, so the leader takes nothing more that it could commit only
with this replica. A replica that does not copy still fetches once after each notice, and drops the records. It thereby
follows the leader's deletions and truncations like any follower.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

from odradek.broker.replication.availability import Availability, has_room
from odradek.broker.replication.follower.fetch_states import PartitionFetchState
from odradek.broker.replication.follower.followed import Followed
from odradek.broker.replication.follower.leader_endpoint import LeaderEndpoint
from odradek.broker.replication.repair.peers import NO_ANSWER
from odradek.controller.topic_names import INTERNAL_TOPICS
from odradek.log.directory.space import Claim
from odradek.log.partition.partition_log import PartitionLog
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.replica_tags import DiskNotice, Duty, FullReplica
from odradek.timer.executor import Work

_REPEAT_MS: Final = 1_000
_REPEAT_BELOW: Final = 7 / 8
"""A notice is also due when the spare bytes have fallen to this part of the last one's."""
_SMALL_BYTES: Final = 4_096
"""This much is always copied for a commit, so that transactions can end."""
_RACING_APPENDS: Final = 8
"""Other processes on the same disk may have made this many such appends since the last sample."""
_CLAIMS: Final[dict[int, Claim]] = {Duty.CATCH_UP: Claim.CATCH_UP, Duty.COPY: Claim.COMMIT}


@dataclass(slots=True)
class _AssignedDuty:
    leader_epoch: int
    duty: int | None
    """None from Apache Kafka and earlier releases, which expect a follower to copy until its disk fails."""


class Room:
    """Tells the leader of a nearly full disk, and limits what the fetcher asks for.

    Only the fetcher's thread uses it, and only while `reserves.is_tight`.
    """

    def __init__(
        self, followed: Followed, leader: LeaderEndpoint, availability: Availability, max_bytes: int, wake: Work
    ) -> None:
        """`wake` has another round follow this one at once."""
        self._max_bytes = max_bytes
        self._wake = wake
        self._followed = followed
        self._leader = leader
        self._disks, self._reserves = availability.disks, availability.disks.reserves
        self._without_reserves = availability.without_reserves
        self._orders: dict[TopicPartition, _AssignedDuty] = {}
        self._dropped: dict[TopicPartition, tuple[int, int]] = {}
        """The offset and size of the records that last did not fit. They are not fetched again until they do."""
        self._full: dict[str, bool] = {}
        """Whether each full directory is exhausted too."""
        self._due_ms = self._spare = 0
        self._has_just_told = False

    def begin_round(self, now_ms: int) -> None:
        """Send the notice if it is due. Call it without the fetcher's lock."""
        full = {path: self._disks[path].state.is_exhausted for path in self._reserves.full()}
        changed = list(self._orders) if self._has_just_told else []
        spare, tightest = self._reserves.tightest()
        self._has_just_told = full != self._full or now_ms >= self._due_ms or spare < self._spare * _REPEAT_BELOW
        if self._has_just_told:
            self._full, self._spare, self._due_ms = full, spare, now_ms + _REPEAT_MS
            self._orders = self._tell(DiskNotice(tightest_directory=tightest, spare_bytes=spare))
            self._dropped = {tp: each for tp, each in self._dropped.items() if tp in self._orders}
            changed += self._orders
        if changed:
            with self._followed.lock:
                self._followed.states.changed.update(dict.fromkeys(changed))

    def _tell(self, notice: DiskNotice) -> dict[TopicPartition, _AssignedDuty]:
        with self._followed.lock:
            epochs = {tp: state.current_leader_epoch for tp, state in self._followed.states.items() if self._full}
        named = {
            tp: self._describe(log, epoch)
            for tp, epoch in epochs.items()
            if (log := self._followed.partition(tp)[1]) is not None and not has_room(log)
        }
        notice.replicas = list(named.values())
        notice.file_system = self._reserves.file_systems().get(notice.tightest_directory, "")
        try:
            answer = self._leader.send_notice(notice)
        except NO_ANSWER as error:
            self._followed.log_failure("reporting free space", error)
            return {tp: _AssignedDuty(epochs[tp], Duty.ASK_AGAIN) for tp in named}
        if answer is None:
            self._without_reserves.add(self._leader.leader_id)
        else:
            self._without_reserves.discard(self._leader.leader_id)
        duties = {} if answer is None else dict(zip(named, answer.duties, strict=True))
        return {tp: _AssignedDuty(epochs[tp], duties.get(tp)) for tp in named}

    def _describe(self, log: PartitionLog, leader_epoch: int) -> FullReplica:
        (topic, number), size = log.topic_partition, self._next_bytes(log)
        replica = FullReplica(topic=topic, partition=number, leader_epoch=leader_epoch, directory=log.parent_dir)
        replica.can_copy, replica.can_catch_up = self._fits(log, Duty.COPY, size), self._fits(log, Duty.CATCH_UP, size)
        return replica

    def max_bytes(self, log: PartitionLog, state: PartitionFetchState) -> int | None:
        """How much to ask for in this round. None leaves the partition out."""
        if has_room(log):
            return self._max_bytes
        order = self._orders.get(log.topic_partition)
        if order is None or order.leader_epoch != state.current_leader_epoch:
            self._due_ms = 0
            self._wake()
            return None
        if self._fits(log, order.duty, self._next_bytes(log)):
            return self._max_bytes
        return 1 if self._has_just_told and order.duty != Duty.ASK_AGAIN else None

    def takes(self, log: PartitionLog, size: int) -> bool:
        """Whether to append fetched records. The disk may have become full since they were asked for."""
        if size > _SMALL_BYTES and self._reserves.space(log.parent_dir).headroom < _RACING_APPENDS * size:
            self._reserves.measured(log.parent_dir)
        if has_room(log):
            return True
        if (order := self._orders.get(log.topic_partition)) is None:
            return False
        size = max(size, self._next_bytes(log))  # a fetch after a notice asks for less
        if not (fits := self._fits(log, order.duty, size)):
            self._dropped[log.topic_partition] = log.log_end_offset, size
        return fits

    def _next_bytes(self, log: PartitionLog) -> int:
        offset, size = self._dropped.get(log.topic_partition, (-1, 0))
        return size if offset == log.log_end_offset else 0

    def _fits(self, log: PartitionLog, duty: int | None, size: int) -> bool:
        if duty is None or (duty == Duty.COPY and size <= _SMALL_BYTES):
            return True
        if duty not in _CLAIMS:
            return False
        claim = Claim.UPKEEP if duty == Duty.COPY and log.topic_partition.topic in INTERNAL_TOPICS else _CLAIMS[duty]
        return not size or self._reserves.space(log.parent_dir).allows(claim, size)
