"""Plans that give partitions to their preferred leaders: on request, and by the automatic rebalance."""

from __future__ import annotations

import logging
from collections import Counter
from collections.abc import Callable, Collection, Mapping, Sequence
from typing import Final, Generic, TypeVar

from odradek.controller.events.core import ControllerCore
from odradek.controller.events.drains import Elections, States
from odradek.controller.events.manager import ControllerState
from odradek.controller.events.reply import Reply
from odradek.controller.events.series import Series
from odradek.log.topic_partition import TopicPartition
from odradek.reporting.plurals import first_few

logger = logging.getLogger("controller.partitions.preferred")

R = TypeVar("R")
Elect = Callable[[list[TopicPartition]], Mapping[TopicPartition, R]]

_DEFERRALS: Final = 3
"""A partition that is deferred so often in a row is worth a warning."""
_NAMED: Final = 10


class _Preferred(Series):
    def rule(self, states: States) -> Elections:
        return self._core.partitions.preferred_rule()(states)

    def begin(self, draining: Collection[TopicPartition]) -> None:
        """Elect at once those of the portion that no longer need a drain."""
        if others := [each for each in self.portion if each not in draining]:
            self.hand_over(others)

    def _needing_drains(self, partitions: Sequence[TopicPartition]) -> list[TopicPartition]:
        """Return the partitions that need a drain, and elect the others at once."""
        draining = self._core.drains.needed(partitions, self.rule)
        self.hand_over([each for each in partitions if each not in draining])
        return list(draining)


class PreferredElection(_Preferred, Generic[R]):
    """A preferred leader election that somebody has requested. `elect` checks and elects partitions at once."""

    state = ControllerState.MANUAL_LEADER_BALANCE

    def __init__(self, core: ControllerCore, wanted: Sequence[TopicPartition], elect: Elect[R]) -> None:
        super().__init__(core)
        self._wanted, self._elect = wanted, elect
        self.results: dict[TopicPartition, R] = {}

    def wanted(self) -> list[TopicPartition]:
        return self._needing_drains(self._wanted)

    def hand_over(self, partitions: list[TopicPartition]) -> None:
        self.results.update(self._elect(partitions))


class Rebalance(_Preferred):
    """The automatic rebalance of leaders to their preferred replicas."""

    state = ControllerState.AUTO_LEADER_BALANCE
    can_wait = True

    def __init__(self, core: ControllerCore, elect: Elect[object]) -> None:
        super().__init__(core)
        self._elect = elect
        self._owed: Counter[TopicPartition] = Counter()
        """The partitions that a check has chosen and that were not elected yet, with how often they were deferred."""

    def check(self) -> None:
        if self not in self._core.drains.plans:
            self.start(Reply(lambda: None))

    def wanted(self) -> list[TopicPartition]:
        """Choose the partitions of brokers with too many led elsewhere, and those that are left from earlier checks."""
        context, limit = self._core.context, self._core.config.leader_imbalance_per_broker_percentage / 100
        preferred: dict[int, list[TopicPartition]] = {}
        for partition in context.all_partitions():
            replicas = context.replicas(partition)
            if replicas and not context.is_queued_for_deletion(partition.topic):
                preferred.setdefault(replicas[0], []).append(partition)
        earlier, self._owed, draining = self._owed, Counter(), []
        for broker, partitions in sorted(preferred.items()):
            elsewhere = [each for each in partitions if (it := context.leadership.get(each)) and it.leader != broker]
            if len(elsewhere) / len(partitions) <= limit:
                elsewhere = [each for each in elsewhere if each in earlier]
            chosen = self._electable(elsewhere)
            self._owed.update({each: earlier[each] for each in {*chosen, *(earlier.keys() & elsewhere)}})
            if chosen:
                logger.info("Moving the leadership of %d partitions back to broker %d", len(chosen), broker)
                draining += self._needing_drains(sorted(chosen))
        return draining

    def _electable(self, partitions: list[TopicPartition]) -> list[TopicPartition]:
        context = self._core.context
        return [
            each
            for each in partitions
            if (state := context.leadership.get(each)) is not None
            and (first := context.replicas(each)[0]) in state.isr
            and context.is_replica_online(first, each)
        ]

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
            first_few(partitions, _NAMED),
        )
