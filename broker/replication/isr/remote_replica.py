"""What a leader remembers of one follower."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Protocol

from odradek.log.partition.local.offset_metadata import UNKNOWN_OFFSET, LogOffsetMetadata
from odradek.log.topic_partition import TopicPartition

UNKNOWN_OFFSET_METADATA = LogOffsetMetadata(UNKNOWN_OFFSET)


class Rest(Protocol):
    """That a follower's fetches leave a partition out, as there is nothing to tell it: a `Subscription`."""

    @property
    def fetched_ms(self) -> int:
        """When the follower last fetched with everything."""
        ...

    def end(self, topic_partition: TopicPartition) -> None:
        """From the follower's next fetch on, and in the one that waits, the partition is looked at again."""
        ...


@dataclass(slots=True, eq=False)
class RemoteReplica:
    """Progress of one follower, as its fetches show it. Guarded by the partition's lock.

    Times are milliseconds of the wall clock.
    """

    broker_id: int
    log_end_offset_metadata: LogOffsetMetadata = UNKNOWN_OFFSET_METADATA
    log_end_offset: int = UNKNOWN_OFFSET
    log_start_offset: int = UNKNOWN_OFFSET
    last_fetch_leader_end_offset: int = 0
    last_fetch_ms: int = 0
    last_caught_up_ms: int = 0
    broker_epoch: int = -1
    rest: Rest | None = None
    full_directory: str = ""
    """Its log directory, if it has reported at `full_at_ms` that the disk is full."""
    full_at_ms: int = 0
    is_paused: bool = False
    """It is full and need not copy, so it belongs in no ISR and holds no high watermark back."""

    @property
    def caught_up_ms(self) -> int:
        """When it last had everything."""
        return self.last_caught_up_ms if self.rest is None else max(self.last_caught_up_ms, self.rest.fetched_ms)

    def end_rest(self, topic_partition: TopicPartition) -> None:
        """End the follower's `Rest`, because the partition changes, and note what its fetches would have until now."""
        rest = self.rest
        if rest is not None:
            self.rest = None
            self.last_fetch_ms = max(self.last_fetch_ms, rest.fetched_ms)
            self.last_caught_up_ms = max(self.last_caught_up_ms, rest.fetched_ms)
            rest.end(topic_partition)

    def update_fetch_state(
        self,
        fetch_offset: LogOffsetMetadata,
        log_start_offset: int,
        fetch_time_ms: int,
        leader_end_offset: int,
        broker_epoch: int,
    ) -> None:
        """Note a fetch. `leader_end_offset` is the leader's log end before the read.

        Reaching the leader's end now, or reaching at last what was the end at the previous fetch, counts as having been
        caught up at that moment: a follower that is always one step behind stays in sync.
        """
        offset = fetch_offset.message_offset
        if offset < self.log_end_offset:
            self.rest = None  # it has not everything any more
        if offset >= leader_end_offset:
            if fetch_time_ms > self.last_caught_up_ms:
                self.last_caught_up_ms = fetch_time_ms
        elif offset >= self.last_fetch_leader_end_offset and self.last_fetch_ms > self.last_caught_up_ms:
            self.last_caught_up_ms = self.last_fetch_ms
        self.log_start_offset = log_start_offset
        self.log_end_offset_metadata = fetch_offset
        self.log_end_offset = offset
        if leader_end_offset > self.last_fetch_leader_end_offset:
            self.last_fetch_leader_end_offset = leader_end_offset
        self.last_fetch_ms = fetch_time_ms
        self.broker_epoch = broker_epoch

    def reset(self, now_ms: int, epoch_start_offset: int, *, is_new_leader: bool, in_isr: bool) -> None:
        """Start over for a new leader epoch that begins at `epoch_start_offset`."""
        self.last_caught_up_ms, self.rest = now_ms if in_isr else 0, None
        if is_new_leader:
            self.log_end_offset_metadata = UNKNOWN_OFFSET_METADATA
            self.log_end_offset = UNKNOWN_OFFSET
            self.log_start_offset = UNKNOWN_OFFSET
            self.last_fetch_leader_end_offset = -1
            self.last_fetch_ms = 0
            self.broker_epoch = -1
        else:
            self.last_fetch_leader_end_offset = epoch_start_offset
            self.last_fetch_ms = now_ms if in_isr else 0

    def is_caught_up(self, leader_end_offset: int, now_ms: int, max_lag_ms: int) -> bool:
        if self.is_paused:
            return False
        return self.log_end_offset == leader_end_offset or now_ms - self.caught_up_ms <= max_lag_ms
