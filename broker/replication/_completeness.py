"""Whether a replica can vouch for its log, and what the controller has said about that.

A doubt begins at a start that cannot show the log to be that of the last clean stop, or when the replica gives up
records. It ends when the replica has left the ISR and joined it again, or has been elected in spite of it.
"""

from __future__ import annotations

from enum import IntEnum
from typing import NamedTuple

from odradek.network.protocol._replica_tags import Doubt, Guidance

GUARDED = Guidance()
UNGUARDED = Guidance(is_guarded=False)
"""Under Kafka's controller or an earlier release's, beside their replicas, or as the only replica."""


class Dispute(NamedTuple):
    """`leader` lacks committed records that this replica has from `offset` on."""

    leader: int
    offset: int


class StoreWait(IntEnum):
    """How long a new leader of a tiered partition refuses requests while it cannot compare its log with the store."""

    NONE = 0
    """It has made that comparison, or has followed a leader that had."""
    ONE_ATTEMPT = 1
    """Its log is that of a clean stop. Only a copy of the whole cluster can be behind."""
    BRIEF = 2
    """After a crash. Uploaded records were flushed, so only files from a backup can be behind."""
    UNTIL_COMPARED = 3


class Completeness:
    """Of one partition. Guarded by the partition's lock."""

    __slots__ = (
        "dispute", "doubt", "guidance", "has_eligible",
        "is_listed", "led_from", "led_up_to", "store_wait", "unclean_epoch", "wanted_epoch", "was_out",
    )  # fmt: skip

    def __init__(self, doubt: Doubt = Doubt.NONE) -> None:
        self.doubt = doubt
        self.guidance = UNGUARDED
        self.is_listed = False
        """Whether the ISR had this replica when the controller last told."""
        self.was_out = False
        """Whether it has been outside the ISR since the doubt began."""
        self.has_eligible = False
        """Of a leader: replicas outside the ISR count as complete, so the high watermark must not move."""
        self.dispute: Dispute | None = None
        self.led_from = 0
        """Of a leader: its log end offset when it took over. An earlier leader may have committed all below it."""
        self.led_up_to = -1
        """Of the last leader of a partition that has none: what it may have committed."""
        self.store_wait = StoreWait.ONE_ATTEMPT
        self.wanted_epoch = -1
        """Of a leader: the leader epoch that it needs, because the remote store has seen those before it."""
        self.unclean_epoch = -1
        """The last one that it has heard of. The controller forgets it once all replicas are in sync."""

    def note_isr(self, *, is_listed: bool, leads: bool = False) -> None:
        """From LeaderAndIsr; and from UpdateMetadata, which alone tells a follower that it has joined."""
        self.is_listed = is_listed
        if not is_listed:
            self.was_out = True
        elif self.was_out:
            # One that was elected from outside the ISR has caught up with nobody.
            self.store_wait = self._needed_wait if leads else StoreWait.NONE
            self.doubt, self.was_out = Doubt.NONE, False

    def lose(self) -> None:
        """The replica lacks records, or is about to give some up."""
        self.doubt, self.was_out = Doubt.LOST, not self.is_listed

    def take_lead(self, *, is_tiered: bool, wins: bool, may_be_stored: bool = False) -> None:
        """Its doubt ends, apart from what only the store can tell. It `wins` over the store by an unclean election.

        A topic that is not tiered `may_be_stored` all the same, if ZooKeeper has gone back.
        """
        needed, self.doubt = self._needed_wait, Doubt.NONE
        if is_tiered:
            self.store_wait = min(needed, StoreWait.BRIEF) if wins else needed
        else:
            has_lost = needed is StoreWait.UNTIL_COMPARED
            self.store_wait = StoreWait.BRIEF if may_be_stored and has_lost else StoreWait.NONE

    @property
    def _needed_wait(self) -> StoreWait:
        by_doubt = {Doubt.UNSURE: StoreWait.BRIEF, Doubt.LOST: StoreWait.UNTIL_COMPARED}
        return max(self.store_wait, by_doubt.get(self.doubt, StoreWait.NONE))

    @property
    def lasting_doubt(self) -> Doubt:
        """What the next start must know."""
        return Doubt.LOST if self.store_wait is StoreWait.UNTIL_COMPARED else self.doubt

    @property
    def resigns(self) -> bool:
        """Whether the controller counts on this replica, and must not."""
        return self.doubt is not Doubt.NONE and self.is_listed and self.guidance.is_guarded

    @property
    def may_lead(self) -> bool:
        return self.doubt is Doubt.NONE or self.guidance.is_chosen or not self.guidance.is_guarded
