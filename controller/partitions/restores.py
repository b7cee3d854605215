"""Voids the partition states of a ZooKeeper that has gone back to a backup. Event thread only.

A voided partition has no leader until its replicas have been compared (`controller/elections/eligibility.py`).

A restore takes leader epochs back, and a recreated topic reuses them, so truncation by epochs cannot tell two such
logs apart. A state is therefore voided if a broker's data is newer than it. Its leader epoch then rises by 1,000.
"""

from __future__ import annotations

import logging
from collections.abc import Collection, Mapping
from dataclasses import replace

from odradek.controller.elections.eligibility import voided
from odradek.controller.events.core import ControllerCore
from odradek.controller.state_machines.state_writes import write_states
from odradek.controller.states import PartitionReplica, PartitionStatus, ReplicaStatus
from odradek.controller.topics.young import end_youth
from odradek.controller.zk.ops import Code, Delete
from odradek.controller.zk.znodes.payloads import PartitionState
from odradek.controller.zk.znodes.restore_mark import RESTORE_MARK
from odradek.log.topic_partition import TopicPartition
from odradek.reporting.plurals import counted

logger = logging.getLogger("controller.partitions.restores")


def void_declared(core: ControllerCore, written: Mapping[TopicPartition, int]) -> Mapping[TopicPartition, int]:
    """For a new controller, before it tells any broker: void the states that are older than an operator's mark.

    `written` has the zxid of the last write of each state; the result has those that stay. A voided state is newer
    than the mark, so the next controller continues where a crash has interrupted this. One that a starting broker has
    voided only lacks the operator's word. States that cannot be written are announced without a leader until
    `void_remaining` succeeds.
    """
    if (mark := core.zk.read(RESTORE_MARK)) is None:
        return written
    by_brokers = (each for each, state in core.context.leadership.items() if state.eligibility.is_restored)
    older = {each for each, zxid in written.items() if zxid < mark[1].mzxid}
    older.update(each for each in by_brokers if not core.context.leadership[each].eligibility.is_declared)
    _void_marked(core, older)
    return {partition: zxid for partition, zxid in written.items() if partition not in older}


def void_remaining(core: ControllerCore) -> None:
    """Try again to void the states that the mark still waits for. The replicas are told, and report."""
    context = core.context
    partitions = set(context.unvoided)
    _void_marked(core, partitions)
    _announce(
        core, sorted(each for each in partitions - context.unvoided if each.topic not in context.topics_to_delete)
    )
    core.partitions.trigger_online()


def _void_marked(core: ControllerCore, partitions: Collection[TopicPartition]) -> None:
    failed = _void(core, partitions, "ZooKeeper is marked as restored", is_declared=True)
    core.context.unvoided = set(core.zk.partition_states(failed))  # a state that is gone needs no voiding
    if not core.context.unvoided:
        core.zk.fenced([Delete(RESTORE_MARK)], core.fence)


def void_reported(core: ControllerCore, broker: int, partitions: Collection[TopicPartition]) -> None:
    """Void the states that `broker` has reported to be older than its logs. The replicas are told, and report."""
    if partitions:
        end_youth(core, core.context.young)
    _void(core, partitions, f"ZooKeeper is older than the data of broker {broker}", is_declared=False)
    _announce(core, partitions)


def _announce(core: ControllerCore, partitions: Collection[TopicPartition]) -> None:
    context = core.context
    core.partitions.change([each for each in partitions if each not in context.without_leader], PartitionStatus.OFFLINE)
    replicas = [PartitionReplica(each, other) for each in partitions for other in sorted(context.online_replicas(each))]
    core.replicas.change(replicas, ReplicaStatus.ONLINE)


def _void(
    core: ControllerCore, partitions: Collection[TopicPartition], reason: str, *, is_declared: bool
) -> list[TopicPartition]:
    """Write the voided states of these partitions, and return those that could not be written."""
    context, left, failed = core.context, sorted(partitions), {}
    if left:
        logger.warning(
            "%s; %s will get a leader by a comparison of the replicas", reason, counted(len(left), "partition")
        )
    while left:
        states = {each: replace(context.leadership[each], controller_epoch=context.epoch) for each in left}
        writes = {each: voided(state, state.leader_epoch, is_declared=is_declared) for each, state in states.items()}
        changed = []
        for partition, result in write_states(context, core.zk, writes).items():
            if isinstance(result, PartitionState):
                context.set_leadership(partition, result)
            elif result is Code.BAD_VERSION:
                changed.append(partition)
            else:
                failed[partition] = result.name
        found = core.zk.partition_states(changed)
        for partition, state in found.items():
            context.set_leadership(partition, state)
        left = list(found)
    if failed:
        count = counted(len(failed), "partition")
        logger.error("Could not write the state of %s, the first being %s: %s", count, *min(failed.items()))
    return list(failed)
