"""Which replicas have every committed record, and which of them leads a partition that has no leader. Pure functions.

The *candidates* of a partition are its ISR and its eligible replicas (KIP-966): those that left the ISR after the last
commit. Each had every committed record. Whether it still has them, only its report tells.

| reports                                                               | leader                                       |
|-----------------------------------------------------------------------|----------------------------------------------|
| a follower has committed records that the last leader lacks           | the best replica that has them               |
| a candidate is not in doubt                                           | the best such candidate                      |
| enough candidates to include a complete one, or all replicas          | the best of them                             |
| otherwise                                                             | none: wait for the other replicas            |

The best log is the one whose last record has the highest leader epoch, and then the longest.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, replace
from functools import cached_property

from odradek.controller.zk.payloads import NO_LEADER, PartitionState, _Eligibility
from odradek.network.protocol._replica_tags import Doubt, Report


def with_eligibility(
    before: PartitionState, after: PartitionState, replicas: Collection[int], min_isr: int
) -> PartitionState:
    """`after` with the replicas that stay eligible: all candidates, unless the leader can commit without them."""
    unclean_epoch = max(before._eligibility.unclean_epoch, after._eligibility.unclean_epoch)
    can_commit = after.leader != NO_LEADER and len(after.isr) >= min(min_isr, len(replicas))
    eligible: tuple[int, ...] = ()
    if not can_commit and unclean_epoch == before._eligibility.unclean_epoch:
        eligible = tuple(each for each in candidates_of(before, replicas) if each not in after.isr)
    if unclean_epoch >= 0 and after.leader != NO_LEADER and set(replicas) <= set(after.isr):
        unclean_epoch = -1  # no replica has records of the abandoned history any more
    found = _Eligibility(eligible, unclean_epoch, before._eligibility.is_stored)
    return after if found == after._eligibility else replace(after, _eligibility=found)


def candidates_of(state: PartitionState, replicas: Collection[int]) -> list[int]:
    """The ISR, then the eligible replicas, each in the order of the assignment."""
    return [each for group in (state.isr, state._eligibility.replicas) for each in replicas if each in group]


@dataclass(frozen=True, slots=True)
class Verdict:
    """A leader with its ISR, or the replicas to wait for."""

    leader: int = NO_LEADER
    isr: tuple[int, ...] = ()
    ends_dispute: bool = False
    awaited: tuple[int, ...] = ()


@dataclass(frozen=True)
class Ballot:
    """What is known about a partition without a leader. `reports` are those of the `online` replicas."""

    replicas: tuple[int, ...]
    state: PartitionState
    online: Collection[int]
    reports: Mapping[int, Report]
    min_isr: int
    is_disputed: bool = False

    @property
    def candidates(self) -> list[int]:
        return candidates_of(self.state, self.replicas)

    @property
    def silent(self) -> tuple[int, ...]:
        """Online replicas whose report is on its way."""
        return tuple(each for each in self.replicas if each in self.online and each not in self.reports)

    def verdict(self) -> Verdict:
        reports, silent = self.reports, self.silent
        trusted = [each for each in self.candidates if each in reports and reports[each].doubt == Doubt.NONE]
        if silent and (self.is_disputed or not trusted or not set(silent).isdisjoint(self.state.isr)):
            return Verdict(awaited=silent)
        dispute = self._dispute()
        if dispute is not None and (holders := self._holders(dispute)):
            leader = self._best(holders)
            return Verdict(leader, (leader,), ends_dispute=True)
        if trusted:
            leader = self._best(trusted)
            isr = tuple(each for each in self.state.isr if each in trusted) if leader in self.state.isr else (leader,)
            return Verdict(leader, isr, ends_dispute=dispute is not None)
        if awaited := self._awaited():
            return Verdict(awaited=awaited)
        leader = self._best_in_doubt()
        return Verdict(leader, (leader,))

    def fallback(self, *, is_forced: bool) -> int:
        """The leader of an unclean election, or `NO_LEADER`. Only an operator elects a log that was lost whole."""
        best = self._best(self.reports) if self.reports else NO_LEADER
        if best != NO_LEADER and not (self.reports[best].doubt == Doubt.LOST and self._is_empty(best)):
            return best
        return next(iter(self.silent), best) if is_forced else NO_LEADER

    def _dispute(self) -> Report | None:
        """The lowest dispute. It counts only if its leader can tell what it has committed."""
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

    def _awaited(self) -> tuple[int, ...]:
        """Where every candidate that has reported is in doubt: those to wait for.

        Fewer than `min.insync.replicas` replicas may have lost data, and at least one may. So one more than that must
        include a complete one. That takes as many candidates, and one that does not know of a loss.
        """
        candidates, reports = self.candidates, self.reports
        absent = tuple(each for each in self.replicas if each not in reports)
        absent_candidates = tuple(each for each in absent if each in candidates)
        heard = [each for each in candidates if each in reports]
        if len(heard) < max(2, self.min_isr) and absent_candidates:
            return absent_candidates
        if len(heard) >= min(self.min_isr, len(self.replicas)) and self._may_be_complete(heard):
            return ()
        return absent_candidates or absent

    def _best_in_doubt(self) -> int:
        """A candidate, if they can be relied on: another replica may end in records that were never committed."""
        reports = self.reports
        heard = [each for each in self.candidates if each in reports]
        if not self._may_be_complete(heard):
            return self._best([*heard, *reports])
        leader = self._best(each for each in heard if not any(self._has_lost_more(each, other) for other in heard))
        if len(heard) > 1 and not self._is_empty(leader):
            return leader
        return self._best(
            [leader, *(each for each in reports if reports[each].end_offset > reports[leader].end_offset)]
        )

    def _has_lost_more(self, broker: int, other: int) -> bool:
        """Whether `broker` has lost earlier records that `other` has. A longer log does not make up for that."""
        lacking, having = self.reports[broker], self.reports[other]
        is_whole = having.doubt != Doubt.LOST and having.end_offset >= lacking.high_watermark
        return is_whole and self._missing(other) < self._missing(broker)

    @cached_property
    def _deleted(self) -> int:
        """The highest recorded start."""
        return max(report.recorded_start for report in self.reports.values())

    def _missing(self, broker: int) -> int:
        report = self.reports[broker]
        return max(0, report.recorded_start + report.missing_front - self._deleted) + report.missing_inside

    def _may_be_complete(self, brokers: Iterable[int]) -> bool:
        return any(self.reports[each].doubt != Doubt.LOST for each in brokers)

    def _is_empty(self, broker: int) -> bool:
        return self.reports[broker].end_offset == 0

    def _best(self, brokers: Iterable[int]) -> int:
        """The first of equals. A log whose records have all been deleted has no last epoch, but is ahead of one that
        ends among them."""

        def rank(broker: int) -> tuple[int, ...]:
            report = self.reports[broker]
            reaches = report.end_offset >= self._deleted
            return reaches, report.last_epoch, report.end_offset, -self._missing(broker), -report.doubt

        return max(brokers, key=rank)
