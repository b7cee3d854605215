"""Which replicas have every committed record, and which of them leads a partition that has no leader. Pure functions.

The *candidates* of a partition are its ISR and its eligible replicas (KIP-966): those that left the ISR after the last
commit. Each had every committed record. Whether it still has them, only its report tells. Candidates in doubt that
share a machine count as one, because they lose the same records.

| reports                                                               | leader                                       |
|-----------------------------------------------------------------------|----------------------------------------------|
| a follower has committed records that the last leader lacks           | the best replica that has them               |
| a candidate is not in doubt                                           | the best, or an ISR member that continues it |
| all replicas; each candidate has lost records, and one its whole log  | none: wait for its disk, or for an operator  |
| enough candidates to include a complete one, or all replicas          | the best of them                             |
| otherwise                                                             | none: wait for the other replicas            |

The best log is the one whose last record has the highest leader epoch, and then the longest. A replica whose `History`
keeps it out of the ISR does not lead (`barred_of`). These waits end by themselves:

| awaited                                                               | at most                                      |
|-----------------------------------------------------------------------|----------------------------------------------|
| a running replica that has not reported, and could change the result  | `BRIEF_WAIT_MS`                              |
| with `min.insync.replicas=1`, a second candidate                      | `BRIEF_WAIT_MS`                              |
| the same after a restore of ZooKeeper, which voids the candidates     | the long wait                                |
| a last leader that has acknowledged records which the next one lacks  | the long wait; brief if that is in the ISR   |
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, field, replace
from functools import cached_property

from odradek.controller.elections.quorum import Machines, spanned, suffice
from odradek.controller.zk.znodes.payloads import NO_LEADER, Eligibility, PartitionState
from odradek.controller.zk.znodes.registrations import LogEnd
from odradek.network.protocol.replica_tags import Doubt, History, Report

BRIEF_WAIT_MS = 10_000
EPOCH_MARGIN = 1_000
"""How far a restore raises a leader epoch past a known one, since an absent replica may have later ones."""
MAX_EPOCH = 2**31 - 2**20


def voided(state: PartitionState, used_epoch: int, *, is_declared: bool = False) -> PartitionState:
    """Return a state from a backup without its leader, marked as restored, and with an epoch beyond `used_epoch`.

    The backup's leader and ISR may lack committed records, and its next epochs were used.
    """
    is_declared = is_declared or state.eligibility.is_declared
    eligibility = replace(state.eligibility, replicas=(), is_restored=True, is_declared=is_declared, deleted=())
    return replace(state, leader=NO_LEADER, leader_epoch=used_epoch + EPOCH_MARGIN, eligibility=eligibility)


def is_restore_between(earlier_epoch: int, later_epoch: int) -> bool:
    """Whether a state was voided between these leader epochs. The backup's epoch may lie below the earlier one."""
    return later_epoch - earlier_epoch >= EPOCH_MARGIN // 2


def with_eligibility(
    before: PartitionState,
    after: PartitionState,
    replicas: Collection[int],
    min_isr: int,
    machines: Machines | None = None,
) -> PartitionState:
    """`after` with the replicas that stay eligible: all candidates, unless the leader can commit without them."""
    known = before.eligibility
    unclean_epoch = max(known.unclean_epoch, after.eligibility.unclean_epoch)
    can_commit = after.leader != NO_LEADER and suffice(after.isr, min_isr, len(replicas), machines)
    eligible: tuple[int, ...] = ()
    if not can_commit and unclean_epoch == known.unclean_epoch and not known.is_restored:
        eligible = tuple(each for each in candidates_of(before, replicas) if each not in after.isr)
    forked_epoch = max(known.forked_epoch, after.eligibility.forked_epoch)
    if after.leader != NO_LEADER and set(replicas) <= set(after.isr):
        unclean_epoch = forked_epoch = -1  # no replica has records of the abandoned history any more
    is_restored = known.is_restored and after.leader == NO_LEADER
    deleted = after.eligibility.deleted if before.leader == NO_LEADER else ()
    found = Eligibility(
        eligible, unclean_epoch, known.is_stored, is_restored, is_restored and known.is_declared, forked_epoch, deleted
    )
    return after if found == after.eligibility else replace(after, eligibility=found)


def candidates_of(state: PartitionState, replicas: Collection[int]) -> list[int]:
    """The ISR, then the eligible replicas, each in the order of the assignment. After a restore, all replicas."""
    if state.eligibility.is_restored:
        return list(replicas)
    return [each for group in (state.isr, state.eligibility.replicas) for each in replicas if each in group]


def barred_of(reports: Mapping[int, Report], replicas: Collection[int], state: PartitionState) -> frozenset[int]:
    """The replicas that must not lead: those that stay out of the ISR.

    An operator's word admits one that is `AHEAD`. If no replica has another log, all that can lead are admitted.
    """
    kinds = [each for each in History if each.stays_out]
    out = {broker: report.history for broker, report in reports.items() if report.history in kinds}
    if state.eligibility.is_declared:
        out = {broker: history for broker, history in out.items() if history != History.AHEAD}
    has_others = len(out) < len(replicas)
    return frozenset(broker for broker, history in out.items() if has_others or history == History.MISMATCHED)


@dataclass(frozen=True, slots=True)
class Verdict:
    """A leader with its ISR, or the replicas to wait for."""

    leader: int = NO_LEADER
    isr: tuple[int, ...] = ()
    ends_dispute: bool = False
    awaited: tuple[int, ...] = ()
    wait_ms: int | None = None
    """How long the wait may still last, if it ends by itself."""
    is_lost: bool = False
    """No replica has the complete log, so the partition waits for a disk, an operator or an unclean election."""


@dataclass(frozen=True)
class Ballot:
    """What is known about a partition without a leader. `reports` are those of the `online` replicas."""

    replicas: tuple[int, ...]
    state: PartitionState
    online: Collection[int]
    reports: Mapping[int, Report]
    min_isr: int
    is_disputed: bool = False
    acknowledged: Mapping[int, LogEnd] = field(default_factory=dict)
    """Of replicas that stopped cleanly as the leader: the last record that they acknowledged, if it is uncommitted."""
    ages_ms: Mapping[int, int] = field(default_factory=dict)
    """How long ago each replica's broker started or stopped."""
    open_ms: int = 0
    """For how long this controller has been asking for reports."""
    long_wait_ms: int = 0
    barred: frozenset[int] = frozenset()
    """See `barred_of`. Their `reports` are those of replicas that have lost their logs."""
    machines: Machines | None = None

    @cached_property
    def candidates(self) -> list[int]:
        return candidates_of(self.state, self.replicas)

    @property
    def silent(self) -> tuple[int, ...]:
        """Online replicas that have not reported."""
        return tuple(each for each in self.replicas if each in self.online and each not in self.reports)

    def verdict(self) -> Verdict:
        choice = self.choice
        if wait := self._wait_for_reports():
            return wait
        return choice if choice.leader == NO_LEADER else self._wait_for_last_leader(choice.leader) or choice

    @cached_property
    def choice(self) -> Verdict:
        """The verdict if no other replica were running, and only committed records counted."""
        dispute = self._dispute()
        if dispute is not None and (holders := self._holders(dispute)):
            leader = self._best(holders)
            return Verdict(leader, (leader,), ends_dispute=True)
        if trusted := self._trusted:
            leader = self._best(trusted)
            isr = tuple(each for each in self.state.isr if each in trusted) if leader in self.state.isr else (leader,)
            if leader not in self.state.isr and dispute is None:
                leader = next((each for each in self.state.isr if self._continues(each, leader)), leader)
                isr = (leader,)
            return Verdict(leader, isr, ends_dispute=dispute is not None)
        if (awaited := self._awaited()) and (left := self._left_for_others()) != 0:
            return Verdict(awaited=awaited, wait_ms=left)
        leader = self._best_in_doubt()
        if leader in self.barred:
            return Verdict()
        return Verdict(is_lost=True) if self._awaits_missing_log() else Verdict(leader, (leader,))

    def unclean_wait(self) -> Verdict | None:
        """What an unclean election waits for, unless an operator asks for it."""
        if wait := self._wait_for_reports():
            return wait
        if self.choice.leader != NO_LEADER:
            return None
        if self.state.eligibility.is_restored and (left := self._left(BRIEF_WAIT_MS, self._running_ms)):
            return Verdict(awaited=self._absent, wait_ms=left)
        hopes = tuple(each for each in self.silent if each in self.candidates)
        return Verdict(awaited=hopes) if hopes and not self._may_be_complete(self._heard) else None

    def fallback(self, *, is_forced: bool) -> int:
        """The leader of an unclean election, or `NO_LEADER`.

        While another replica may still have records, only an operator elects a log that was lost whole.
        """
        if self.choice.leader != NO_LEADER:
            return self.choice.leader
        admitted = [each for each in self.reports if each not in self.barred]
        best = self._best(admitted) if admitted else NO_LEADER
        is_hollow = best == NO_LEADER or (self.reports[best].doubt == Doubt.LOST and self._is_empty(best))
        if self.choice.is_lost or not is_hollow:
            return best
        return next(iter(self.silent), best) if is_forced else NO_LEADER

    @property
    def is_forked(self) -> bool:
        """Whether the logs may have used the same leader epochs for other records."""
        return any(each.history in (History.NEWER, History.AHEAD, History.FOREIGN) for each in self.reports.values())

    @property
    def used_epoch(self) -> int:
        """The leader epoch that the next one must exceed. After a restore, the logs may know of later ones."""
        later = self.reports.values() if self.state.eligibility.is_restored or self.is_forked else ()
        epochs = [each.last_epoch + EPOCH_MARGIN for each in later if each.last_epoch < MAX_EPOCH]
        return max([self.state.leader_epoch, *epochs])

    def missing(self, broker: int) -> int:
        """How many offsets before its end a reported log lacks for no recorded reason."""
        report = self.reports[broker]
        return max(0, report.recorded_start + report.missing_front - self._deleted) + report.missing_inside

    # -- waits ---------------------------------------------------------------------------------------------------------

    def _decisive(self) -> tuple[int, ...]:
        """The silent replicas that could change the result: all, unless the choice is a candidate that will do."""
        is_chosen = self.choice.leader != NO_LEADER and not self.is_disputed
        if is_chosen and (self._trusted or self._reliable_leader() is not None):
            return tuple(each for each in self.silent if each in self.candidates)
        return self.silent

    def _wait_for_reports(self) -> Verdict | None:
        left = {each: ms for each in self._decisive() if (ms := self._left(BRIEF_WAIT_MS, self._asked_ms(each)))}
        return Verdict(awaited=tuple(left), wait_ms=min(left.values())) if left else None

    def _wait_for_last_leader(self, leader: int) -> Verdict | None:
        end = LogEnd(self.reports[leader].last_epoch, self.reports[leader].end_offset)
        ahead = [each for each in self._absent if each in self.candidates and self.acknowledged.get(each, end) > end]
        if not ahead:
            return None
        able_ms = max(map(self._age_ms, self._trusted), default=min(map(self._age_ms, self.reports)))
        limit_ms = min(BRIEF_WAIT_MS, self.long_wait_ms) if leader in self.state.isr else self.long_wait_ms
        left = self._left(limit_ms, min(able_ms, *map(self._age_ms, ahead)))
        return Verdict(awaited=tuple(ahead), wait_ms=left) if left else None

    def _awaited(self) -> tuple[int, ...]:
        """Return the replicas that an election waits for when every candidate that has reported is in doubt.

        It assumes that at most `min.insync.replicas` - 1 replicas have lost data, or one if that is more. So any
        `min.insync.replicas` candidates, and at least two, include a complete log. That many must have reported, and
        one of them without a known loss. After a restore, any `min.insync.replicas` replicas may have been the last
        ISR, and one of them must have reported.
        """
        heard, absent = self._heard, self._absent
        absent_candidates = tuple(each for each in absent if each in self.candidates)
        if absent_candidates and not self._has_heard(max(2, self.min_isr), self.candidates):
            return absent_candidates
        lost = [each for each in heard if self.reports[each].doubt == Doubt.LOST]
        if self.state.eligibility.is_restored and len(absent) + len(lost) >= self.min_isr:
            return absent
        if self._has_heard(min(self.min_isr, len(self.replicas)), self.replicas) and self._may_be_complete(heard):
            return ()
        return absent_candidates or absent

    def _has_heard(self, count: int, among: Iterable[int]) -> bool:
        """Whether `count` candidates have reported, from as many machines or from all machines of `among`."""
        machines = min(count, spanned(among, self.machines))
        return len(self._heard) >= count and spanned(self._heard, self.machines) >= machines

    def _left_for_others(self) -> int | None:
        """Return how much longer to wait for the other replicas, or None if the wait has no limit.

        With `min.insync.replicas=1`, a candidate that knows of no loss does not wait for ever.
        """
        if self.min_isr > 1 or not self._may_be_complete(self._heard):
            return None
        return self._left(self.long_wait_ms if self.state.eligibility.is_restored else BRIEF_WAIT_MS, self._running_ms)

    @property
    def _running_ms(self) -> int:
        whole = (each for each in self._heard if self.reports[each].doubt != Doubt.LOST)
        return max(map(self._asked_ms, whole), default=self.open_ms)

    def _age_ms(self, broker: int) -> int:
        return self.ages_ms.get(broker, 0)

    def _asked_ms(self, broker: int) -> int:
        return min(self.open_ms, self._age_ms(broker))

    @staticmethod
    def _left(limit_ms: int, passed_ms: int) -> int:
        return max(0, limit_ms - passed_ms)

    # -- comparing the logs --------------------------------------------------------------------------------------------

    @cached_property
    def _heard(self) -> list[int]:
        return [each for each in self.candidates if each in self.reports]

    @cached_property
    def _absent(self) -> tuple[int, ...]:
        return tuple(each for each in self.replicas if each not in self.reports)

    @cached_property
    def _trusted(self) -> list[int]:
        if self.state.eligibility.is_restored:
            return []
        return [each for each in self._heard if self.reports[each].doubt == Doubt.NONE]

    def _dispute(self) -> Report | None:
        """The lowest dispute. It counts only if its leader can tell what it has committed."""
        if self.state.eligibility.is_restored:
            return None  # an absent replica may have more than either
        deposed = {broker for broker, report in self.reports.items() if report.led_up_to >= 0}
        found = [report for report in self.reports.values() if report.disputed_leader in deposed]
        return min(found, key=lambda report: report.dispute_offset, default=None)

    def _holders(self, dispute: Report) -> list[int]:
        """The replicas with the disputed records; none if the leader may have committed others in their place."""
        if self.reports[dispute.disputed_leader].led_up_to > dispute.dispute_offset:
            return []
        return [
            broker
            for broker, report in self.reports.items()
            if broker != dispute.disputed_leader
            and (report.high_watermark > dispute.dispute_offset or report.last_epoch == dispute.last_epoch)
        ]

    def _continues(self, broker: int, other: int) -> bool:
        """Whether `broker` has all that `other` has, and more. Its doubt then does not matter."""
        longer, shorter = self.reports.get(broker), self.reports[other]
        if longer is None or longer.doubt == Doubt.LOST or self.missing(broker) > self.missing(other):
            return False
        before = [each.epoch for each in longer.epochs if each.start_offset < shorter.end_offset]
        return longer.end_offset > shorter.end_offset and shorter.last_epoch in (-1, longer.last_epoch, *before[-1:])

    def _reliable_leader(self) -> int | None:
        """The best candidate in doubt, if they can be relied on: another replica may end in uncommitted records."""
        if not self._has_heard(2, self.replicas) or not self._may_be_complete(self._heard):
            return None
        leader = self._best_candidate()
        return None if self._is_empty(leader) else leader

    def _best_candidate(self) -> int:
        heard = self._heard
        return self._best(each for each in heard if not any(self._has_lost_more(each, other) for other in heard))

    def _best_in_doubt(self) -> int:
        reports = self.reports
        if (leader := self._reliable_leader()) is not None:
            return leader
        if not self._may_be_complete(self._heard):
            return self._best([*self._heard, *reports])
        leader = self._best_candidate()
        return self._best(
            [leader, *(each for each in reports if reports[each].end_offset > reports[leader].end_offset)]
        )

    def _awaits_missing_log(self) -> bool:
        """Whether a candidate's missing log may be the only one that has every committed record."""
        heard = self._heard
        return not self._may_be_complete(heard) and any(self.reports[each].lacks_log for each in heard)

    def _has_lost_more(self, broker: int, other: int) -> bool:
        """Whether `broker` has lost earlier records that `other` has. A longer log does not make up for that."""
        lacking, having = self.reports[broker], self.reports[other]
        is_whole = having.doubt != Doubt.LOST and having.end_offset >= lacking.high_watermark
        return is_whole and self.missing(other) < self.missing(broker)

    @cached_property
    def _deleted(self) -> int:
        """The highest recorded start."""
        return max(report.recorded_start for report in self.reports.values())

    def _may_be_complete(self, brokers: Iterable[int]) -> bool:
        return any(self.reports[each].doubt != Doubt.LOST for each in brokers)

    def _is_empty(self, broker: int) -> bool:
        return self.reports[broker].end_offset == 0

    def _best(self, brokers: Iterable[int]) -> int:
        """Return the broker with the best reported log, and the first of equals.

        A log whose records have all been deleted has no last epoch, but is ahead of one that ends among them. One that
        was found `AHEAD` stays so, whatever epochs the others have reached since.
        """

        def rank(broker: int) -> tuple[int, ...]:
            report = self.reports[broker]
            reaches = report.end_offset >= self._deleted
            is_relied_on = report.doubt != Doubt.LOST and broker in self.candidates
            log = reaches, report.last_epoch, report.end_offset, -self.missing(broker)
            return broker not in self.barred, report.history == History.AHEAD, *log, is_relied_on, -report.doubt

        return max(brokers, key=rank)
