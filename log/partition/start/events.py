"""What can happen to the start of a log. `machine.py` needs only an event and the latest leader epoch."""

from __future__ import annotations

from typing import NamedTuple

from odradek.log.partition.start.value import Front, Start, Stored

# ---- opening a log


class Loaded(NamedTuple):
    """The directory has been read and recovered."""

    stored: Stored
    begins: int
    """The log begins here according to its segments, its remote part and Kafka's checkpoint."""
    end: int
    is_rewritten: bool
    """Records of a later leader epoch lie below the stored start, so another release has cut the log there."""
    vouched: int = 0
    """A program that opens the log without a broker says that the records below this offset are deleted."""
    local_front: int = 0
    """The first segment of a tiered log begins here, and no deletion of local segments is recorded."""


class Inherited(NamedTuple):
    """Kafka or a release before 0.4.0 has run last. They record no start, but cut the leader epochs at theirs."""

    first_segment: range
    epochs_from: int | None
    is_inside_epoch: bool
    """The record before `epochs_from` has the same leader epoch as the one there."""


class Moved(NamedTuple):
    """The log is a copy in another log directory, and takes the place of the one with this start."""

    source: Start


# ---- any replica


class Deleted(NamedTuple):
    """Retention, DeleteRecords, the leader or the remote manifest has deleted the records below this offset."""

    offset: int


class Passed(NamedTuple):
    """The log that this one copies has passed the records below this offset."""

    offset: int


class Found(NamedTuple):
    """Another copy serves the records from this offset on, and this log can read or repair them."""

    offset: int


class Cutting(NamedTuple):
    """The log is about to be cut here. The later offsets get new records, which nothing has asked to delete."""

    offset: int


class Placed(NamedTuple):
    """The log begins here after a cut, or because the log that it copies does."""

    offset: int


class CopiesAnswered(NamedTuple):
    """Every copy has answered a replica that `asks_copies`."""

    stored_from: int
    others_from: tuple[int, ...]
    high_watermark: int
    is_in_store: bool

    @property
    def gone_below(self) -> int:
        """The offset below which no replica has the files, and the records were committed."""
        return min(self.stored_from, self.high_watermark, *self.others_from)


# ---- a leader


class Elected(NamedTuple):
    """The replica is about to lead. ZooKeeper knows of a deletion below `offset`, which is within the log."""

    offset: int
    is_rewritten: bool
    """An unclean election has given that offset to records of a later leader epoch."""


class FollowersFetched(NamedTuple):
    """The followers have told their log start offsets. That of one which has not fetched yet is -1."""

    starts: tuple[int, ...]


class DeletionChecked(NamedTuple):
    """The leader has looked at who has its deletion below `offset`. The tuples hold log start offsets."""

    offset: int
    following: tuple[int, ...]
    absent: tuple[int, ...]


# ---- a follower


class Following(NamedTuple):
    """The replica is about to follow. The controller reports the leader epoch of an unclean election, or -1."""

    unclean_epoch: int


class StartedOver(NamedTuple):
    """The follower has emptied its log, and begins where its leader does, which has deleted below this offset."""

    deleted_below: int
    leader_epoch: int


# ---- a follower that `asks_leader`


class LeaderAsked(NamedTuple):
    front: Front


class LeaderPassed(NamedTuple):
    """The leader's answer says that it has passed these offsets."""

    offsets: range
    high_watermark: int


class LeaderAnswered(NamedTuple):
    """The follower has applied the whole answer."""

    front: Front


Event = (
    Loaded | Inherited | Moved | Deleted | Passed | Found | Cutting | Placed | CopiesAnswered
    | Elected | FollowersFetched | DeletionChecked
    | Following | StartedOver | LeaderAsked | LeaderPassed | LeaderAnswered
)  # fmt: skip
