"""A live leader finishes before another begins: a planned election waits until the leader has drained the partition.

| step     | the controller sends the changes to | it goes on when                         | or after       |
|----------|-------------------------------------|-----------------------------------------|----------------|
| announce | the successors                      | all have responded                      | `_ANNOUNCE_MS` |
| drain    | the leaders                         | they report, each partition by itself   | `LIMIT_MS`     |

The announcement comes first, so that no write is held while a successor is busy with earlier requests. A partition
whose leader epoch or successor has changed meanwhile goes through both steps again, within the same limit. Whatever is
left at the limit gets its election without a drain. `broker/replication/leader/drains.py` has the brokers' part.

A plan that `can_wait` elects only what has drained and is still paused, and defers the rest. Its announcement also goes
to the leaders, and has a `LIMIT_MS` of its own, so it pauses nothing beside a broker that is stalled or still busy.

Nothing is stored, and the event thread never waits. Only the event thread calls this module.

The changes travel in a tagged LeaderAndIsr request without partitions. The leader responds at once, because a
failure's election may be queued behind that request, and reports later in a tagged AlterPartition request.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import dataclass, field
from functools import partial
from itertools import count
from operator import attrgetter
from typing import Any, ClassVar, Final, NamedTuple

from odradek.controller.channel import requests
from odradek.controller.channel.interface import BrokerChannels
from odradek.controller.config import ControllerConfig
from odradek.controller.context import ControllerContext
from odradek.controller.elections.rules import Election
from odradek.controller.events.manager import ControllerState
from odradek.controller.events.reply import Reply
from odradek.controller.state_machines.partitions import Rule
from odradek.controller.zk.znodes.payloads import PartitionState
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.messages.leader_and_isr import LeaderAndIsrResponse
from odradek.network.protocol.replica_tags import (
    Drained,
    DrainOutcome,
    PlannedChange,
    PlannedChanges,
    Reports,
    carried,
    tags_of,
)
from odradek.reporting.metrics import NULL_METRICS, Metrics

logger = logging.getLogger("controller.events.drains")

_ANNOUNCE_MS: Final = 250
LIMIT_MS: Final = 1_500
"""From the start of a plan. Only a leader that does not respond takes this long."""
DRAIN_MS: Final = 1_000
"""A leader takes writes again after this long."""
PATIENCE_MS: Final = 750
"""It reports a partition that has not drained by then, so that the election still comes before those writes."""
_ELECTION_MS: Final = 200
"""A report is late if less of the pause is left for the election."""
EXPECT_MS: Final = LIMIT_MS + DRAIN_MS
"""A successor expects its role for this long."""
assert PATIENCE_MS + _ELECTION_MS < DRAIN_MS <= LIMIT_MS - _ANNOUNCE_MS

_SAFE: Final = DrainOutcome.DRAINED, DrainOutcome.UNKNOWN
"""A leader that refuses to drain cannot do better, however long an election waits."""

States = dict[TopicPartition, PartitionState]
Elections = dict[TopicPartition, Election | Exception]


class Plan:
    """The elections that one request wants. Its methods are called in this order."""

    state: ClassVar[ControllerState]
    can_wait: ClassVar[bool] = False

    def partitions(self) -> Iterable[TopicPartition]:
        """Return the partitions that may get another leader. This may refuse the request by raising."""
        raise NotImplementedError

    def rule(self, states: States) -> Elections:
        """Who would lead them now. It changes nothing."""
        raise NotImplementedError

    def begin(self, draining: Collection[TopicPartition]) -> None:
        """Learn which partitions have leaders to drain, before the drains begin."""

    def hand_over(self, partitions: list[TopicPartition]) -> None:
        """Elect the new leaders of partitions whose drain is over.

        It gets each draining partition at most once, and must check it again.
        """
        raise NotImplementedError

    def defer(self, partitions: list[TopicPartition]) -> None:
        """Put off the elections of partitions that have not drained. Only a plan that `can_wait` is asked to."""
        raise NotImplementedError


class _Change(NamedTuple):
    leader: int
    leader_epoch: int
    successor: int


Changes = dict[TopicPartition, _Change]
_Role = Callable[[_Change], int]
_LEADER: Final[_Role] = attrgetter("leader")
_SUCCESSOR: Final[_Role] = attrgetter("successor")


@dataclass(slots=True, eq=False)
class _Progress:
    plan: Plan
    reply: Reply[Any]
    number: int = 0
    """Of its current round, so that the responses and reports of an earlier one are ignored."""
    asked: Changes = field(default_factory=dict)
    unaware: set[int] = field(default_factory=set)
    """The brokers that the leaders' step waits for."""
    ordered_ms: int = 0
    """When that step began. No leader has got its order earlier."""
    overtaken: list[TopicPartition] = field(default_factory=list)
    """These wait for the next round."""


class Drains:
    """The plans of the active controller."""

    def __init__(
        self,
        config: ControllerConfig,
        context: ControllerContext,
        channels: BrokerChannels,
        enqueue: Callable[[str, ControllerState, Callable[[], None]], None],
    ) -> None:
        self._config = config
        self._context = context
        self._channels = channels
        self._put = enqueue
        self._plans: list[_Progress] = []
        self._numbers = count(1)
        self.count_in(NULL_METRICS)

    def count_in(self, metrics: Metrics) -> None:
        meter = partial(metrics.meter, "kafka.controller", "ControllerStats", "DrainsPerSec")
        self._outcomes = {each: meter(outcome=each.name.lower()) for each in DrainOutcome}

    def needed(self, partitions: Iterable[TopicPartition], rule: Rule) -> Changes:
        """Return the leader changes of those partitions in which `rule` would replace a leader that can drain."""
        states = {each: self._context.leadership[each] for each in partitions if self._can_drain(each)}
        return {
            each: _Change(states[each].leader, states[each].leader_epoch, election.state.leader)
            for each, election in rule(states).items()
            if isinstance(election, Election) and election.state and election.state.leader != states[each].leader
        }

    def begin(self, plan: Plan, reply: Reply[Any] | None = None) -> Collection[TopicPartition]:
        """Start a plan, and return the partitions that drain.

        If there are any, `reply` is sent after the last, or is abandoned.
        """
        changes = self.needed(plan.partitions(), plan.rule)
        plan.begin(changes.keys())
        if changes:
            run = _Progress(plan, reply or Reply(lambda: None))
            self._plans.append(run)
            if not plan.can_wait:
                self._later(run, "DrainEnded", partial(self._give_up, run), LIMIT_MS)
            self._announce(run, dict(changes))
        return changes.keys()

    def take_report(self, broker: int, drained: Drained) -> None:
        if drained.controller_epoch == self._context.epoch:
            for run in [each for each in self._plans if each.number == drained.number]:
                waited_ms = self._context.ballots.timing.now_ms() - run.ordered_ms
                self._settle(run, broker, {_partition(each): _outcome(each, waited_ms) for each in drained.changes})

    @property
    def plans(self) -> list[Plan]:
        """The running plans, which wait for a broker."""
        return [run.plan for run in self._plans]

    def suspend(self, plan: Plan, reply: Reply[Any]) -> Callable[[], None]:
        """Keep a plan running while it waits for something other than a drain.

        Any thread may call the returned function, which ends the wait and has `reply` sent.
        """
        self._plans.append(run := _Progress(plan, reply))
        return partial(self._enqueue, run, "PlanResumed", partial(self._end, run))

    def abandon_all(self) -> None:
        plans, self._plans = self._plans, []
        for run in plans:
            run.reply.abandon()

    def _can_drain(self, partition: TopicPartition) -> bool:
        """Whether a partition's leader is alive, no replica is on Apache Kafka, and its topic is not being deleted."""
        context = self._context
        return (
            (state := context.leadership.get(partition)) is not None
            and context.is_replica_online(state.leader, partition, or_shutting_down=True)
            and context.ballots.is_guarded(partition)
            and not context.is_queued_for_deletion(partition.topic)
        )

    def _announce(self, run: _Progress, changes: Changes) -> None:
        number = run.number = next(self._numbers)
        run.asked, run.overtaken, run.unaware = changes, [], {each.successor for each in changes.values()}
        if run.plan.can_wait:
            run.unaware.update(each.leader for each in changes.values())
        limit_ms = LIMIT_MS if run.plan.can_wait else _ANNOUNCE_MS
        self._later(run, "DrainAnnounced", partial(self._end_announcement, run, number), limit_ms)
        self._send(run, run.unaware, _SUCCESSOR, lambda broker, _: self._note_aware(run, number, broker))

    def _note_aware(self, run: _Progress, number: int, broker: int) -> None:
        if run.number == number and run.unaware:
            run.unaware.discard(broker)
            if not run.unaware:
                self._order(run)

    def _end_announcement(self, run: _Progress, number: int) -> None:
        if run.number == number and run.unaware:
            silent, run.unaware = run.unaware, set()
            if run.plan.can_wait:
                self._lose(run, [each for each, it in run.asked.items() if silent & {it.leader, it.successor}])
            if run.asked:
                self._order(run)
            else:
                self._end(run)

    def _order(self, run: _Progress) -> None:
        run.ordered_ms = self._context.ballots.timing.now_ms()
        if run.plan.can_wait:
            self._later(run, "DrainEnded", partial(self._give_up, run), LIMIT_MS)
        leaders = {each.leader for each in run.asked.values()}
        self._send(run, leaders, _LEADER, partial(self._note_leader, run, run.number))

    def _note_leader(self, run: _Progress, number: int, broker: int, response: LeaderAndIsrResponse) -> None:
        """Stop waiting for a leader whose response does not say that it is draining.

        It has refused the request, as one for an earlier broker epoch, and so will not report.
        """
        reports = carried(response, Reports)
        if run.number == number and not (reports is not None and reports.is_draining):
            self._settle(run, broker, dict.fromkeys(run.asked, DrainOutcome.UNKNOWN))

    def _settle(self, run: _Progress, broker: int, outcomes: Mapping[TopicPartition, DrainOutcome]) -> None:
        """Hand over, defer or announce again the partitions for which a leader has reported the end of its drain."""
        plan = run.plan
        reported = {each: it for each, it in run.asked.items() if it.leader == broker and each in outcomes}
        changes = self.needed(reported, plan.rule)
        ready: list[TopicPartition] = []
        deferred: list[TopicPartition] = []
        for partition, change in reported.items():
            del run.asked[partition]
            self._outcomes[outcomes[partition]].mark()
            if changes.get(partition, change) != change:
                run.overtaken.append(partition)
            else:
                (deferred if plan.can_wait and outcomes[partition] not in _SAFE else ready).append(partition)
        if deferred:
            plan.defer(deferred)
        if ready:
            plan.hand_over(ready)
        if run.asked:
            return
        again = self.needed(run.overtaken, plan.rule)
        if needless := [each for each in run.overtaken if each not in again]:
            plan.hand_over(needless)
        if again:
            self._announce(run, again)
        else:
            self._end(run)

    def _give_up(self, run: _Progress) -> None:
        try:
            self._lose(run, [*run.asked, *run.overtaken])
        finally:
            self._end(run)

    def _lose(self, run: _Progress, partitions: list[TopicPartition]) -> None:
        """Give up the drains that a broker has not responded to in time, and defer or elect their partitions."""
        if not partitions:
            return
        for partition in partitions:
            run.asked.pop(partition, None)
        self._outcomes[DrainOutcome.UNANSWERED].mark(len(partitions))
        if run.plan.can_wait:
            run.plan.defer(partitions)
        else:
            logger.warning("Electing leaders for %d partitions that were not drained in time", len(partitions))
            run.plan.hand_over(partitions)

    def _end(self, run: _Progress) -> None:
        self._plans.remove(run)
        run.reply.send()

    def _send(
        self, run: _Progress, brokers: set[int], role: _Role, answered: Callable[[int, LeaderAndIsrResponse], None]
    ) -> None:
        """Each of the brokers gets the changes in which it has this role, in a LeaderAndIsr without partitions."""
        by_broker: dict[int, list[PlannedChange]] = {each: [] for each in brokers}
        for (topic, index), change in run.asked.items():
            by_broker[role(change)].append(
                PlannedChange(
                    topic=topic, partition=index, leader_epoch=change.leader_epoch, successor=change.successor
                )
            )

        def on_response(broker: int, response: LeaderAndIsrResponse) -> None:
            self._enqueue(run, f"DrainResponseReceived({broker})", partial(answered, broker, response))

        for broker in sorted(by_broker.keys() & self._context.brokers.keys()):
            request = requests.leader_and_isr(self._config, self._context, broker, ())
            planned = PlannedChanges(number=run.number, changes=by_broker[broker], can_wait=run.plan.can_wait)
            request.unknown_tags = tags_of(planned)
            self._channels.send(broker, request, requests.LEADER_AND_ISR_VERSION, partial(on_response, broker))

    def _later(self, run: _Progress, name: str, process: Callable[[], None], delay_ms: int) -> None:
        def enqueue() -> None:
            if run in self._plans:
                self._enqueue(run, name, process)

        self._context.ballots.timing.call_in(delay_ms, enqueue)

    def _enqueue(self, run: _Progress, name: str, process: Callable[[], None]) -> None:
        """Enqueue an event that does nothing once the plan is over. Any thread may call this."""
        self._put(name, run.plan.state, lambda: process() if run in self._plans else None)


def _partition(change: PlannedChange) -> TopicPartition:
    return TopicPartition(change.topic, change.partition)


def _outcome(change: PlannedChange, waited_ms: int) -> DrainOutcome:
    """Return the reported outcome of a drain, or `EXPIRED` if its pause would end before the election.

    A report may have been under way or queued for long, and a second plan finds a pause that is partly over.
    """
    if change.outcome == DrainOutcome.DRAINED and waited_ms + _ELECTION_MS > change.pause_ms:
        return DrainOutcome.EXPIRED
    return next((each for each in DrainOutcome if each == change.outcome), DrainOutcome.UNKNOWN)
