"""A live leader finishes before another begins: a planned election waits until the leader has drained the partition.

| step     | the controller sends the changes to | it goes on when                         | or after       |
|----------|-------------------------------------|-----------------------------------------|----------------|
| announce | the successors                      | all have responded                      | `_ANNOUNCE_MS` |
| drain    | the leaders                         | they report, each partition by itself   | `LIMIT_MS`     |

The announcement comes first, so that no write is held while a successor is busy with earlier requests. A partition
whose leader epoch or successor has changed meanwhile goes through both steps again, within the same limit. Whatever is
left at the limit gets its election without a drain. `broker/replication/_leader/drains.py` has the brokers' part.

Nothing is stored, and the event thread never waits. Only the event thread calls this module.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Collection, Iterable
from dataclasses import dataclass, field
from functools import partial
from itertools import count
from typing import Final, NamedTuple

from odradek.controller import outgoing_requests
from odradek.controller.broker_channels import BrokerChannels
from odradek.controller.config import ControllerConfig
from odradek.controller.context import ControllerContext
from odradek.controller.event_manager import ControllerState
from odradek.controller.leader_election_rules import Election
from odradek.controller.partition_state_machine import Rule
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol._replica_tags import Drained, PlannedChange, PlannedChanges, Reports, carried, tags_of
from odradek.network.protocol.messages.leader_and_isr import LeaderAndIsrResponse

logger = logging.getLogger("controller.election_requests")

_ANNOUNCE_MS: Final = 250
LIMIT_MS: Final = 1_500
"""From the start of a plan. Only a leader that does not respond takes this long."""
DRAIN_MS: Final = 1_000
"""A leader takes writes again after this long."""
PATIENCE_MS: Final = 750
"""It reports a partition that has not drained by then, so that the election still comes before those writes."""
EXPECT_MS: Final = LIMIT_MS + DRAIN_MS
"""A successor expects its role for this long."""


class _Change(NamedTuple):
    leader: int
    leader_epoch: int
    successor: int


Changes = dict[TopicPartition, _Change]


@dataclass(slots=True, eq=False)
class _Plan:
    """The elections of one request."""

    state: ControllerState
    rule: Rule
    hand_over: Callable[[list[TopicPartition]], object]
    then: Callable[[], object]
    abandon: Callable[[], object]
    number: int = 0
    """Of its current round, so that the responses and reports of an earlier one are ignored."""
    asked: Changes = field(default_factory=dict)
    unaware: set[int] = field(default_factory=set)
    """The successors that the leaders' step waits for."""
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
        self._plans: list[_Plan] = []
        self._numbers = count(1)

    def needed(self, partitions: Iterable[TopicPartition], rule: Rule) -> Changes:
        """Those in which `rule` would replace a leader that can drain."""
        states = {each: self._context.leadership[each] for each in partitions if self._can_drain(each)}
        return {
            each: _Change(states[each].leader, states[each].leader_epoch, election.state.leader)
            for each, election in rule(states).items()
            if isinstance(election, Election) and election.state and election.state.leader != states[each].leader
        }

    def begin(
        self,
        state: ControllerState,
        changes: Changes,
        rule: Rule,
        hand_over: Callable[[list[TopicPartition]], object],
        then: Callable[[], object] = lambda: None,
        abandon: Callable[[], object] = lambda: None,
    ) -> bool:
        """Drain what `rule` has `needed`. Returns False, and calls nothing, if that is empty.

        Later events pass each partition to `hand_over` once, which must check it again, and call `then` after the last.
        If the term ends first, `abandon` is called instead.
        """
        if changes:
            plan = _Plan(state, rule, hand_over, then, abandon)
            self._plans.append(plan)
            self._later(plan, "DrainEnded", partial(self._give_up, plan), LIMIT_MS)
            self._announce(plan, dict(changes))
        return bool(changes)

    def take_report(self, broker: int, drained: Drained) -> None:
        if drained.controller_epoch == self._context.epoch:
            for plan in [each for each in self._plans if each.number == drained.number]:
                self._settle(plan, broker, {TopicPartition(each.topic, each.partition) for each in drained.changes})

    def without_draining(self, partitions: Iterable[TopicPartition]) -> list[TopicPartition]:
        """A stopping leader counts as offline, but its plan replaces it for as long as it is alive."""
        planned = {each for plan in self._plans for each in (*plan.asked, *plan.overtaken)}
        return [each for each in partitions if not (each in planned and self._can_drain(each))]

    def abandon_all(self) -> None:
        plans, self._plans = self._plans, []
        for plan in plans:
            plan.abandon()

    def _can_drain(self, partition: TopicPartition) -> bool:
        """Its leader is alive, and no replica is on Apache Kafka."""
        context = self._context
        return (
            (state := context.leadership.get(partition)) is not None
            and context.is_replica_online(state.leader, partition, or_shutting_down=True)
            and context.ballots.is_guarded(partition)
            and not context.is_queued_for_deletion(partition.topic)
        )

    def _announce(self, plan: _Plan, changes: Changes) -> None:
        number = plan.number = next(self._numbers)
        plan.asked, plan.overtaken, plan.unaware = changes, [], {each.successor for each in changes.values()}
        self._later(plan, "DrainAnnounced", partial(self._note_aware, plan, number, set(plan.unaware)), _ANNOUNCE_MS)
        self._send(plan, lambda change: change.successor, lambda broker, _: self._note_aware(plan, number, {broker}))

    def _note_aware(self, plan: _Plan, number: int, successors: set[int]) -> None:
        if plan.number == number and plan.unaware:
            plan.unaware -= successors
            if not plan.unaware:
                self._send(plan, lambda change: change.leader, partial(self._note_leader, plan, number))

    def _note_leader(self, plan: _Plan, number: int, broker: int, response: LeaderAndIsrResponse) -> None:
        """An earlier release ignores the changes, and so will not report."""
        reports = carried(response, Reports)
        if plan.number == number and not (reports is not None and reports.is_draining):
            self._settle(plan, broker, plan.asked)

    def _settle(self, plan: _Plan, broker: int, partitions: Collection[TopicPartition]) -> None:
        """The leader of these partitions has done what it can."""
        drained = {each: it for each, it in plan.asked.items() if it.leader == broker and each in partitions}
        changes = self.needed(drained, plan.rule)
        ready: list[TopicPartition] = []
        for partition, change in drained.items():
            del plan.asked[partition]
            (ready if changes.get(partition, change) == change else plan.overtaken).append(partition)
        if ready:
            plan.hand_over(ready)
        if plan.asked:
            return
        again = self.needed(plan.overtaken, plan.rule)
        if needless := [each for each in plan.overtaken if each not in again]:
            plan.hand_over(needless)
        if again:
            self._announce(plan, again)
        else:
            self._end(plan)

    def _give_up(self, plan: _Plan) -> None:
        try:
            if left := [*plan.asked, *plan.overtaken]:
                logger.warning("Electing leaders for %d partitions that were not drained in time", len(left))
                plan.hand_over(left)
        finally:
            self._end(plan)

    def _end(self, plan: _Plan) -> None:
        self._plans.remove(plan)
        plan.then()

    def _send(
        self, plan: _Plan, recipient: Callable[[_Change], int], answered: Callable[[int, LeaderAndIsrResponse], None]
    ) -> None:
        """In LeaderAndIsr requests without partitions."""
        version = self._config.leader_and_isr_version
        by_broker: dict[int, list[PlannedChange]] = {}
        for (topic, index), change in plan.asked.items():
            by_broker.setdefault(recipient(change), []).append(
                PlannedChange(
                    topic=topic, partition=index, leader_epoch=change.leader_epoch, successor=change.successor
                )
            )

        def on_response(broker: int, response: LeaderAndIsrResponse) -> None:
            self._enqueue(plan, f"DrainResponseReceived({broker})", partial(answered, broker, response))

        for broker in sorted(by_broker.keys() & self._context.brokers.keys()):
            request = outgoing_requests.leader_and_isr(version, self._config, self._context, broker, ())
            request.unknown_tags = tags_of(PlannedChanges(number=plan.number, changes=by_broker[broker]))
            self._channels.send(broker, request, version, partial(on_response, broker))

    def _later(self, plan: _Plan, name: str, process: Callable[[], None], delay_ms: int) -> None:
        def enqueue() -> None:
            if plan in self._plans:
                self._enqueue(plan, name, process)

        self._context.ballots.timing.call_in(delay_ms, enqueue)

    def _enqueue(self, plan: _Plan, name: str, process: Callable[[], None]) -> None:
        """For any thread. The event does nothing once the plan is over."""
        self._put(name, plan.state, lambda: process() if plan in self._plans else None)
