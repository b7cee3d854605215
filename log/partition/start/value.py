"""Where a log starts, and why.

Three offsets divide the front of a log into four parts:

    0 ... deleted ... deleted_below ... passed ... recorded ... hidden ... offset ... served ...

- A record is *deleted* if retention or DeleteRecords has removed it, on this replica or on a leader.
- A record is *passed* if the log has given it up because its file was missing. It is never served again, but nobody
  has asked to delete it.
- A record is *hidden* if nothing explains why the log starts after it. Its file may be lost, or Kafka's checkpoint may
  be wrong. The record is served again once another copy shows that it should be.

These invariants hold, and `tests/simulation/starts/sequences.py` asserts them:

1. The offsets keep their order: `deleted_below <= recorded <= offset`, and `offset` is at most the log end offset.
2. Only a deletion raises `deleted_below`, and a file is deleted only if all its records lie below that offset.
3. A log passes only records that no replica had, or that an earlier release had stopped serving.
4. While a log is open, `deleted_below` and `recorded` fall only if it is cut below them.
"""

from __future__ import annotations

from typing import NamedTuple

from odradek.log.files.missing_front import NO_FRONT


class Stored(NamedTuple):
    """The contents of `recorded-log-start` and `missing-log-front`. `front` is None if the latter is damaged."""

    recorded: int = 0
    front: range | None = NO_FRONT
    epoch: int = -1

    @property
    def deleted_below(self) -> int:
        if self.front is None:
            return 0
        if not self.front or self.recorded > self.front.stop:  # an earlier release deletes without changing the front
            return self.recorded
        return min(self.front.start, self.recorded)

    def towards(self, wanted: Stored) -> Stored:
        """The contents after one more file is written. A crash there must not make passed records look deleted."""
        if wanted.recorded < self.recorded or wanted.front == self.front:
            return wanted._replace(front=self.front)
        return self._replace(front=wanted.front)


class Front(NamedTuple):
    """What a replica sees of its first files, and the role that it has."""

    stored_from: int
    """The files begin here, or at the recorded start if that is later."""
    local_start: int
    is_damaged: bool
    is_leader: bool
    replicas: int


class Start(NamedTuple):
    deleted_below: int = 0
    """A leader's fetch responses give this offset to its followers."""
    recorded: int = 0
    offset: int = 0
    """Clients see this as the log start offset."""
    missing_below: int = 0
    """A follower has missed its files below this offset, and has yet to hear whether its leader has passed them."""
    inherited: int = -1
    """Kafka or an early release has left this log start offset, without a record of its cause."""
    shared: int = 0
    """A leader has no deletion below this offset to tell ZooKeeper of."""
    has_local_front: bool = False
    """The log is tiered, and neither a local deletion nor the store explains why its first segment begins so late."""
    epoch: int = -1
    """The log was in this leader epoch when `recorded` last moved, so the start says nothing about later records."""

    @property
    def passed(self) -> range:
        return range(self.deleted_below, self.recorded)

    @property
    def hidden(self) -> range:
        return range(self.recorded, self.offset)

    @property
    def is_inherited(self) -> bool:
        return self.offset == self.inherited

    @property
    def to_store(self) -> Stored:
        return Stored(self.recorded, range(self.deleted_below, max(self.recorded, self.missing_below)), self.epoch)

    def last_epoch(self, end: int) -> int | None:
        """The leader epoch that stands in for those of the records, if the log ends at its recorded start."""
        return self.epoch if 0 < self.recorded == end and self.epoch >= 0 else None

    def drops(self, segment_end: int) -> bool:
        """Whether a closed segment leaves the log. It is set aside if it has `undeleted` records, and else deleted."""
        return segment_end <= self.recorded

    def undeleted(self, offsets: range) -> range:
        return range(max(offsets.start, self.deleted_below), offsets.stop)

    def overtaken(self, files: range, leader_deleted: int) -> range:
        """What a follower sets aside when its leader starts after its end. Hidden records may be last copies too."""
        return self.undeleted(range(max(files.start, leader_deleted), files.stop))

    def lacking(self, other_start: int) -> range:
        """The hidden offsets that another replica serves. A follower fetches them again, and a leader resigns."""
        return range(max(other_start, self.recorded), self.offset)

    def asks_copies(self, front: Front) -> bool:
        """Whether first files are gone, and the replica has to ask all other copies for them."""
        if not front.replicas or front.stored_from <= self.recorded:
            return False
        if self.has_local_front:
            return True  # only the store can tell a follower that these are missing
        if front.local_start > self.offset:
            return False  # the store has them
        return front.is_damaged or (front.is_leader and not (self.is_inherited and front.replicas > 1))

    def misses_files(self, front: Front) -> bool:
        """Whether a follower lacks first files that its leader may have passed."""
        is_unexplained = bool(self.hidden) and not self.is_inherited
        return (is_unexplained and front.stored_from > self.recorded) or self.asks_copies(front)

    def asks_leader(self, front: Front) -> bool:
        """Whether a follower misses files, or has missed some that have returned since."""
        return self.missing_below > self.recorded or self.misses_files(front)


NEW = Start()
"""Thousands of logs that start at 0 share this object."""
