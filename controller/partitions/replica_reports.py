"""Reports of replicas about their logs and disks.

A report ends the wait for a leader, or takes a replica out of its ISR. A replica whose log directory is stalled leaves
only as far as that helps the partition.
"""

from __future__ import annotations

import logging
from collections.abc import Collection
from dataclasses import replace
from typing import Final

from odradek.controller.elections.rules import Election
from odradek.controller.events.core import ControllerCore
from odradek.controller.partitions.handovers import succeeded, take_handovers
from odradek.controller.partitions.reassignment import Reassignment
from odradek.controller.partitions.restores import void_reported
from odradek.controller.state_machines.partitions import one_by_one
from odradek.controller.states import PartitionReplica, PartitionStatus, ReplicaStatus
from odradek.controller.zk.znodes.payloads import NO_LEADER, PartitionState
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.replica_tags import EpochWish, History, Report, Reports

logger = logging.getLogger("controller.partitions.replica_reports")

_VALID_MS: Final = 5_000
"""No report says that a stall has ended."""


def take_reports(core: ControllerCore, reassignment: Reassignment, broker: int, reports: Reports | None) -> None:
    """Record a broker's reports on its replicas, and make the ISR changes and elections that they call for.

    It runs on the event thread. A report of an earlier broker epoch or leader epoch is ignored: a newer one follows.
    """
    context = core.context
    if reports is None or broker not in context.brokers or context.brokers[broker].epoch != reports.broker_epoch:
        return
    context.ballots.min_isrs.update(
        (each.topic, None if each.is_default else each.min_isr)
        for each in reports.topics
        if each.topic in context.topics
    )
    stalled = [TopicPartition(each.topic, each.partition) for each in reports.stalled]
    _remove_from_isr(core, [PartitionReplica(each, broker) for each in _take_stalls(core, broker, stalled)])
    take_handovers(core, broker, reports.handovers)
    changed: list[TopicPartition] = []
    outdated: list[TopicPartition] = []
    leaving: list[PartitionReplica] = []
    for report in reports.replicas:
        partition = TopicPartition(report.topic, report.partition)
        state = context.leadership.get(partition)
        if state is None or state.leader_epoch != report.leader_epoch or context.is_queued_for_deletion(report.topic):
            continue
        if report.history == History.NEWER and context.ballots.is_guarded(partition) and _is_unserved(state, report):
            outdated.append(partition)
            continue
        if state.leader == NO_LEADER or broker in state.eligibility.replicas:
            context.ballots.reports.setdefault(partition, {})[broker] = report
            changed.append(partition)
        if state.leader != NO_LEADER:
            leaving += _to_remove(core, partition, state, broker, report)
    void_reported(core, broker, outdated)
    _remove_from_isr(core, leaving)
    _raise_epochs(core, broker, reports.epochs)
    elect_waiting(core, reassignment, changed)
    for drained in reports.drained:
        core.drains.take_report(broker, drained)


def elect_waiting(core: ControllerCore, reassignment: Reassignment, changed: list[TopicPartition]) -> None:
    """Elect leaders where these partitions can have one now, and tell the brokers what the others wait for."""
    results = core.partitions.elect_waiting(changed)
    elected = {partition for partition, result in results.items() if isinstance(result, PartitionState)}
    if unchanged := [partition for partition in changed if partition not in elected]:
        core.send_update_metadata(unchanged)
    if elected:
        reassignment.resume(lambda partition, _: partition in elected)


def _is_unserved(state: PartitionState, report: Report) -> bool:
    """Whether a comparison of the replicas would end no leadership, or only one that the report disputes."""
    return not state.eligibility.is_restored and state.leader in (NO_LEADER, report.disputed_leader)


def _raise_epochs(core: ControllerCore, broker: int, wishes: list[EpochWish]) -> None:
    """Elect the same leaders again, in the epochs that they ask for."""
    context, by_partition = core.context, {TopicPartition(each.topic, each.partition): each for each in wishes}

    def is_granted(partition: TopicPartition, state: PartitionState | None) -> bool:
        wish = by_partition[partition]
        if state is None or context.is_queued_for_deletion(partition.topic):
            return False
        return state.leader == broker and state.leader_epoch == wish.leader_epoch < wish.wanted

    def elect(partition: TopicPartition, state: PartitionState) -> Election:
        if not is_granted(partition, state):
            return Election(None)
        wanted = by_partition[partition].wanted
        logger.warning("Raising the leader epoch of %s to %d, past the one in the remote store", partition, wanted)
        return Election(replace(state, leader_epoch=wanted), tuple(sorted(context.online_replicas(partition))))

    granted = [each for each in by_partition if is_granted(each, context.leadership.get(each))]
    core.partitions.change(granted, PartitionStatus.ONLINE, one_by_one(elect))


def _to_remove(
    core: ControllerCore, partition: TopicPartition, state: PartitionState, broker: int, report: Report
) -> list[PartitionReplica]:
    if report.disputed_leader == state.leader:
        logger.error(
            "Deposing leader %d of %s: replica %d has committed records from offset %d on that the leader lacks",
            state.leader, partition, broker, report.dispute_offset,
        )  # fmt: skip
        core.context.ballots.disputed.add(partition)
        return [PartitionReplica(partition, state.leader)]
    if report.lacks_only_copy and broker == state.leader:
        return [PartitionReplica(partition, broker)]
    if report.resigns and (broker in state.isr or report.lacks_log):  # that one follows only when it is told again
        logger.warning("Removing replica %d from the ISR of %s: it may have lost records", broker, partition)
        return [PartitionReplica(partition, broker)]
    return []


def _remove_from_isr(core: ControllerCore, replicas: list[PartitionReplica]) -> None:
    """Remove replicas from their ISRs as if each had restarted.

    A leader among them has no successor until the replicas have reported.
    """
    context = core.context
    led = [each.partition for each in replicas if context.leadership[each.partition].leader == each.replica]
    core.partitions.change(led, PartitionStatus.OFFLINE)
    core.replicas.change(replicas, ReplicaStatus.OFFLINE)
    online = [each for each in replicas if context.is_replica_online(each.replica, each.partition)]
    core.replicas.change(online, ReplicaStatus.ONLINE)


def _take_stalls(core: ControllerCore, broker: int, stalled: Collection[TopicPartition]) -> list[TopicPartition]:
    """Move the leadership to members with responsive disks. Returns the partitions in which a follower is to leave.

    A broker repeats its report every second. Only a repeated one counts, so that disks which stall together, as on
    shared storage, are all known before a replica is removed.
    """
    if not stalled:
        return []
    context, ballots = core.context, core.context.ballots
    now = ballots.timing.now_ms()
    ballots.stalls = {each: report for each, report in ballots.stalls.items() if now - report[0] <= _VALID_MS}
    _, earlier = ballots.stalls.get(broker, (now, frozenset()))
    ballots.stalls[broker] = now, frozenset(stalled)

    def responsive(partition: TopicPartition, state: PartitionState) -> list[int]:
        """Return the online ISR members whose disks have not stalled, in the order of the assignment."""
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
        if not (others := responsive(partition, state)):
            continue
        if state.leader == broker:
            # The others need not suffice. A stalled leader serves nothing, whereas a successor below
            # `min.insync.replicas` still serves reads and writes with `acks=1`, and has every committed record.
            led.append(partition)
        elif ballots.can_commit(partition, others):
            followed.append(partition)
    if led or followed:
        names = [str(each) for each in (*led, *followed)]
        logger.warning("Removing replica %d from the ISR of %s: its log directory is stalled", broker, names)
    core.partitions.change(led, PartitionStatus.ONLINE, one_by_one(hand_over))
    return followed
