"""Leaders whose disks are full or slow hand their partitions to replicas that they name, and leave the ISRs.

An outdated handover is ignored. The leader repeats it for as long as it applies.
"""

from __future__ import annotations

import logging
from collections.abc import Collection, Iterable
from dataclasses import replace

from odradek.controller.context import ControllerContext
from odradek.controller.elections.rules import Election
from odradek.controller.events.core import ControllerCore
from odradek.controller.events.drains import Elections, Plan, States
from odradek.controller.events.manager import ControllerState
from odradek.controller.state_machines.partitions import one_by_one
from odradek.controller.states import PartitionStatus
from odradek.controller.zk.znodes.payloads import PartitionState
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.replica_tags import Handover

logger = logging.getLogger("controller.partitions.handovers")


def take_handovers(core: ControllerCore, broker: int, handovers: Collection[Handover]) -> None:
    """Elect the successors: at once for a full disk, which takes no writes, and otherwise after a drain."""
    if not handovers:
        return
    full = Handovers(core, broker, (each for each in handovers if not each.must_drain), "full")
    full.hand_over(list(full.partitions()))
    if not any(isinstance(each, Handovers) and each.broker == broker for each in core.drains.plans):
        core.drains.begin(Handovers(core, broker, (each for each in handovers if each.must_drain), "slow"))


class Handovers(Plan):
    """The handovers that one leader has asked for. `trouble` says what its disk is."""

    state = ControllerState.ISR_CHANGE

    def __init__(self, core: ControllerCore, broker: int, handovers: Iterable[Handover], trouble: str) -> None:
        self.broker = broker
        self._core = core
        self._wishes = {TopicPartition(each.topic, each.partition): each for each in handovers}
        self._trouble = trouble

    def partitions(self) -> Collection[TopicPartition]:
        return self._wishes

    def rule(self, states: States) -> Elections:
        return one_by_one(self._elect)(states)

    def hand_over(self, partitions: list[TopicPartition]) -> None:
        leadership = self._core.context.leadership
        if granted := [each for each in partitions if self._elect(each, leadership.get(each)).state is not None]:
            names = list(map(str, granted))
            logger.warning(
                "Moving the leadership of %s from broker %d: its disk is %s", names, self.broker, self._trouble
            )
            self._core.partitions.change(granted, PartitionStatus.ONLINE, self.rule)

    def _elect(self, partition: TopicPartition, state: PartitionState | None) -> Election:
        context, wish = self._core.context, self._wishes[partition]
        if state is None or (state.leader, state.leader_epoch) != (self.broker, wish.leader_epoch):
            return Election(None)
        able = context.online_replicas(partition).intersection(wish.successors, state.isr)
        if context.is_queued_for_deletion(partition.topic) or not context.ballots.can_commit(partition, able):
            return Election(None)
        return succeeded(context, partition, state, next(filter(able.__contains__, context.replicas(partition))))


def succeeded(context: ControllerContext, partition: TopicPartition, state: PartitionState, successor: int) -> Election:
    """The election in which the leader leaves the ISR, and follows its successor."""
    isr = tuple(each for each in state.isr if each != state.leader)
    elected = replace(state, leader=successor, isr=isr, leader_epoch=state.leader_epoch + 1)
    return Election(elected, tuple(sorted(context.online_replicas(partition, or_shutting_down=True))))
