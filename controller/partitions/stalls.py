"""Replicas whose log directory is stalled leave their ISRs, as far as that helps the partition.

A broker repeats its report every second. Only a repeated one counts, so that disks which stall together, as on shared
storage, are all known before a replica is removed.
"""

from __future__ import annotations

import logging
from collections.abc import Collection
from dataclasses import replace
from typing import Final

from odradek.controller.context import ControllerContext
from odradek.controller.elections.rules import Election
from odradek.controller.events.core import ControllerCore
from odradek.controller.state_machines.partitions import one_by_one
from odradek.controller.states import PartitionStatus
from odradek.controller.zk.znodes.payloads import PartitionState
from odradek.log.topic_partition import TopicPartition

logger = logging.getLogger("controller.broker_changes")

_VALID_MS: Final = 5_000
"""No report says that a stall has ended."""


def succeeded(context: ControllerContext, partition: TopicPartition, state: PartitionState, successor: int) -> Election:
    """The leader leaves the ISR, and follows its successor."""
    isr = tuple(each for each in state.isr if each != state.leader)
    elected = replace(state, leader=successor, isr=isr, leader_epoch=state.leader_epoch + 1)
    return Election(elected, tuple(sorted(context.online_replicas(partition, or_shutting_down=True))))


def take_stalls(core: ControllerCore, broker: int, stalled: Collection[TopicPartition]) -> list[TopicPartition]:
    """Move the leadership to members with responsive disks. Returns the partitions in which a follower is to leave."""
    if not stalled:
        return []
    context, ballots = core.context, core.context.ballots
    now = ballots.timing.now_ms()
    ballots.stalls = {each: report for each, report in ballots.stalls.items() if now - report[0] <= _VALID_MS}
    _, earlier = ballots.stalls.get(broker, (now, frozenset()))
    ballots.stalls[broker] = now, frozenset(stalled)

    def responsive(partition: TopicPartition, state: PartitionState) -> list[int]:
        """Members of the ISR, in the order of the assignment."""
        able = context.online_replicas(partition) - {
            each for each, (_, it) in ballots.stalls.items() if partition in it
        }
        return [each for each in context.replicas(partition) if each in able and each in state.isr]

    def hand_over(partition: TopicPartition, state: PartitionState) -> Election:
        if state.leader != broker or not (successors := responsive(partition, state)):
            return Election(None)
        return succeeded(context, partition, state, successors[0])

    led: list[TopicPartition] = []
    followed: list[TopicPartition] = []
    for partition in filter(earlier.__contains__, stalled):
        state = context.leadership.get(partition)
        if state is None or broker not in state.isr or context.is_queued_for_deletion(partition.topic):
            continue
        others = responsive(partition, state)
        if others and (state.leader == broker or ballots.can_commit(partition, others)):
            (led if state.leader == broker else followed).append(partition)
    if led or followed:
        names = [str(each) for each in (*led, *followed)]
        logger.warning("Removing replica %d from the ISR of %s: its log directory is stalled", broker, names)
    core.partitions.change(led, PartitionStatus.ONLINE, one_by_one(hand_over))
    return followed
