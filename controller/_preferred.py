"""Plans that give partitions to their preferred leaders: on request, and by the automatic rebalance."""

from __future__ import annotations

import logging
from collections import Counter, deque
from collections.abc import Callable, Collection, Mapping, Sequence
from typing import Final, Generic, TypeVar

from odradek.controller._drains import Elections, Plan, States
from odradek.controller._reply import Reply
from odradek.controller.core import ControllerCore
from odradek.controller.event_manager import ControllerState
from odradek.log.topic_partition import TopicPartition

logger = logging.getLogger("controller.election_requests")

R = TypeVar("R")
Elect = Callable[[list[TopicPartition]], Mapping[TopicPartition, R]]

_PORTION: Final = 100
"""The election of so many partitions fits into their drain."""
_DEFERRALS: Final = 3
"""A partition that is deferred so often in a row is worth a warning."""
_NAMED: Final = 10


class PreferredElection(Plan, Generic[R]):
    """A requested one. `elect` checks and elects partitions at once."""

    state = ControllerState.MANUAL_LEADER_BALANCE

    def __init__(self, core: ControllerCore, wanted: Sequence[TopicPartition], elect: Elect[R]) -> None:
        self._core, self._wanted, self._elect = core, wanted, elect
        self.results: dict[TopicPartition, R] = {}

    def partitions(self) -> Sequence[TopicPartition]:
        return self._wanted

    def rule(self, states: States) -> Elections:
        return self._core.partitions.preferred_rule()(states)

    def begin(self, draining: Collection[TopicPartition]) -> None:
        self.hand_over([each for each in self._wanted if each not in draining])

    def hand_over(self, partitions: list[TopicPartition]) -> None:
        self.results.update(self._elect(partitions))


class Rebalance(Plan):
    """The automatic one. Its plan is the current portion; the next begins when that has ended."""

    state = ControllerState.AUTO_LEADER_BALANCE
    can_wait = True

    def __init__(self, core: ControllerCore, elect: Elect[object]) -> None:
        self._core, self._elect = core, elect
        self._portions: deque[list[TopicPartition]] = deque()
        """Those of the current check that have yet to begin. Each has one preferred leader."""
        self._is_draining = False
        self._owed: Counter[TopicPartition] = Counter()
        """The partitions that a check has chosen and that were not elected yet, with how often they were deferred."""

    def check(self) -> None:
        """Choose the partitions of brokers with too many led elsewhere, and those that are left from earlier checks."""
        if self._is_draining:
            return
        context, limit = self._core.context, self._core.config.leader_imbalance_per_broker_percentage / 100
        preferred: dict[int, list[TopicPartition]] = {}
        for partition in context.all_partitions():
            replicas = context.replicas(partition)
            if replicas and not context.is_queued_for_deletion(partition.topic):
                preferred.setdefault(replicas[0], []).append(partition)
        earlier, self._owed, self._portions = self._owed, Counter(), deque()
        for broker, partitions in sorted(preferred.items()):
            elsewhere = [each for each in partitions if (it := context.leadership.get(each)) and it.leader != broker]
            if len(elsewhere) / len(partitions) <= limit:
                elsewhere = [each for each in elsewhere if each in earlier]
            chosen = self._electable(elsewhere)
            self._owed.update({each: earlier[each] for each in {*chosen, *(earlier.keys() & elsewhere)}})
            if chosen:
                logger.info("Moving the leadership of %d partitions back to broker %d", len(chosen), broker)
                draining = list(self._core.drains.needed(chosen, self.rule))
                self.hand_over(sorted(set(chosen).difference(draining)))
                self._portions += (draining[at : at + _PORTION] for at in range(0, len(draining), _PORTION))
        self._go_on()

    def _go_on(self) -> None:
        self._stop()
        while self._portions and not self._is_draining:
            self._is_draining = bool(self._core.drains.begin(self, Reply(self._go_on, refuse=self._stop)))

    def _stop(self, *_: object) -> None:
        self._is_draining = False

    def _electable(self, partitions: list[TopicPartition]) -> list[TopicPartition]:
        context = self._core.context
        return [
            each
            for each in partitions
            if (state := context.leadership.get(each)) is not None
            and (first := context.replicas(each)[0]) in state.isr
            and context.is_replica_online(first, each)
        ]

    def partitions(self) -> list[TopicPartition]:
        return self._portions.popleft()

    def rule(self, states: States) -> Elections:
        return self._core.partitions.preferred_rule()(states)

    def hand_over(self, partitions: list[TopicPartition]) -> None:
        for partition in self._elect(self._electable(partitions)):
            del self._owed[partition]

    def defer(self, partitions: list[TopicPartition]) -> None:
        self._owed.update(partitions)
        lasts = max(self._owed[each] for each in partitions) >= _DEFERRALS
        logger.log(
            logging.WARNING if lasts else logging.INFO,
            "%d partitions were not drained%s, so they keep their leaders until the next check: %s",
            len(partitions),
            " in several checks" if lasts else "",
            ", ".join(map(str, partitions[:_NAMED])),
        )
