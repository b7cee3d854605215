"""A leader whose disk is full hands its partitions to replicas with room, which it names, and leaves their ISRs."""

from __future__ import annotations

import logging
from collections.abc import Iterable

from odradek.controller.elections.rules import Election
from odradek.controller.events.core import ControllerCore
from odradek.controller.partitions.stalls import succeeded
from odradek.controller.state_machines.partitions import one_by_one
from odradek.controller.states import PartitionStatus
from odradek.controller.zk.znodes.payloads import PartitionState
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.replica_tags import Handover

logger = logging.getLogger("controller.broker_changes")


def take_handovers(core: ControllerCore, broker: int, handovers: Iterable[Handover]) -> None:
    """One that is outdated is ignored. The leader repeats it for as long as it applies."""
    context, wishes = core.context, {TopicPartition(each.topic, each.partition): each for each in handovers}

    def elect(partition: TopicPartition, state: PartitionState | None) -> Election:
        wish = wishes[partition]
        if state is None or (state.leader, state.leader_epoch) != (broker, wish.leader_epoch):
            return Election(None)
        able = context.online_replicas(partition).intersection(wish.successors, state.isr)
        if context.is_queued_for_deletion(partition.topic) or not context.ballots.can_commit(partition, able):
            return Election(None)
        return succeeded(context, partition, state, next(filter(able.__contains__, context.replicas(partition))))

    if granted := [each for each in wishes if elect(each, context.leadership.get(each)).state is not None]:
        logger.warning("Moving the leadership of %s from broker %d: its disk is full", list(map(str, granted)), broker)
        core.partitions.change(granted, PartitionStatus.ONLINE, one_by_one(elect))
