"""Brokers that went and came back while nobody was the controller.

A controller takes the leaderships of a broker that it misses, and takes it out of the ISRs: its power may have gone,
and with it records that were not synced. If the broker was the controller itself, the next one may find it registered
again and nothing changed, and it would lead on with a log that is too short. The transaction ids of ZooKeeper tell: a
member of an ISR that registered after the state was written last has been away since.

Apache Kafka's controller sees this only if its picture of the cluster is older than the return (KIP-380).
"""

from __future__ import annotations

import logging
from collections.abc import Mapping
from dataclasses import replace

from odradek.controller.context import ControllerContext
from odradek.controller.zk.client import ZkClient
from odradek.controller.zk.ops import Code
from odradek.controller.zk.znodes.payloads import NO_LEADER, PartitionState
from odradek.log.topic_partition import TopicPartition

logger = logging.getLogger("controller.brokers.missed_returns")


def make_up_for(context: ControllerContext, zk: ZkClient, written: Mapping[TopicPartition, int]) -> None:
    """Write, and put into the context, what the return of a broker should have changed. For a new controller, before it
    tells anybody of the partitions.

    `written` has the zxid of the last write of each state. Raises `ControllerMovedError`.
    """
    epochs = {broker: info.epoch for broker, info in context.brokers.items()}
    while written:
        changes: dict[TopicPartition, PartitionState] = {}
        for partition, zxid in written.items():
            state = context.leadership[partition]
            if context.ballots.is_guarded(partition) and not _has_stayed(state, zxid, epochs):
                # The replicas' reports decide. A leader that is gone is removed with the other offline replicas.
                has_leader = state.leader != NO_LEADER and any(broker in epochs for broker in state.isr)
                changed = replace(state, leader=NO_LEADER, leader_epoch=state.leader_epoch + 1) if has_leader else None
            elif len(state.isr) == 1 < len(context.replicas(partition)) and epochs.get(state.leader, -1) > zxid:
                # The last controller may have stopped its followers, and only a new epoch starts them again.
                changed = replace(state, leader_epoch=state.leader_epoch + 1)
            else:
                changed = without_returned(state, context.replicas(partition), zxid, epochs)
            if changed is not None:
                # After an outage of all brokers, those that seem to have stayed are sessions that have yet to expire.
                changes[partition] = context.ballots.successor(partition, state, changed, keeps_all=True)
        written = _write(context, zk, changes)


def _has_stayed(state: PartitionState, zxid: int, epochs: Mapping[int, int]) -> bool:
    """Whether an ISR member has been live since the state, with a leader, was written."""
    return state.leader != NO_LEADER and any(epochs.get(broker, zxid + 1) <= zxid for broker in state.isr)


def _write(
    context: ControllerContext, zk: ZkClient, changes: Mapping[TopicPartition, PartitionState]
) -> dict[TopicPartition, int]:
    """Write these states, and read again those that have changed meanwhile. Returns the zxids of the latter.

    A state can also differ because only the response to our own write was lost.
    """
    if not changes:
        return {}
    logger.info(
        "Updating the state of %d partitions whose in-sync replicas re-registered while there was no controller",
        len(changes),
    )
    other: list[TopicPartition] = []
    for partition, result in zk.set_partition_states(changes, context.epoch_zk_version).items():
        if isinstance(result, PartitionState):
            context.set_leadership(partition, result)
        elif result is Code.BAD_VERSION:
            other.append(partition)
        else:
            logger.error("Could not write the state of partition %s: %s", partition, result.name)
    found = zk.partition_states_written(other)
    for partition, (state, _) in found.items():
        context.set_leadership(partition, state)
    return {partition: zxid for partition, (_, zxid) in found.items()}


def without_returned(
    state: PartitionState, replicas: tuple[int, ...], zxid: int, epochs: Mapping[int, int]
) -> PartitionState | None:
    """Return the state without the ISR members that have registered again since `zxid`; None if nothing changes.

    Where all of several have been away, all are as good and stay. They get a new leader epoch all the same: without a
    write, the next controller could not tell who of them has been away once more. `epochs` are of live brokers.
    """
    returned = [epochs.get(broker, -1) > zxid for broker in state.isr]
    if not any(returned):
        return None
    if len(state.isr) > 1 and all(returned):
        return replace(state, leader_epoch=state.leader_epoch + 1)
    stayed = tuple(broker for broker in state.isr if epochs.get(broker, zxid + 1) <= zxid)
    leader = state.leader if state.leader in stayed else next((each for each in replicas if each in stayed), None)
    if leader is None:
        return None
    return replace(state, leader=leader, isr=stayed, leader_epoch=state.leader_epoch + 1)
