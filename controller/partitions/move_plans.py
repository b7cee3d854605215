"""The plans with which a reassignment replaces a live leader, and the rules that it shares with them."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence

from odradek.controller.context import ControllerContext
from odradek.controller.elections.rules import Election
from odradek.controller.events.core import ControllerCore
from odradek.controller.events.drains import Elections, Plan, States
from odradek.controller.events.manager import ControllerState
from odradek.controller.states import PartitionStatus
from odradek.controller.zk.znodes.payloads import NO_LEADER, PartitionState, ReplicaAssignment
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.errors import ErrorCode


def refusal_of(
    context: ControllerContext, current: ReplicaAssignment, target: Sequence[int], may_change_factor: bool
) -> tuple[ErrorCode, str] | None:
    """Return the error code and message with which a reassignment to `target` is refused, or None if it is valid."""
    invalid = ErrorCode.INVALID_REPLICA_ASSIGNMENT
    if not target:
        return invalid, "Empty replica list specified in partition reassignment."
    if any(broker < 0 for broker in target):
        return invalid, "Invalid broker id in replica list."
    if len(set(target)) != len(target):
        return invalid, "Duplicate replica ids in partition reassignment replica list."
    adding = current.reassign_to(target).adding
    live = context.live_ids
    if not live.issuperset(adding):
        return invalid, (
            f"Replica assignment has brokers that are not alive. Replica list: {list(adding)}, "
            f"live broker list: {sorted(live)}"
        )
    # During a reassignment, the replication factor is that of its target. An unknown partition has none.
    factor = len(current.target)
    if may_change_factor or factor in (0, len(target)):
        return None
    return ErrorCode.INVALID_REPLICATION_FACTOR, f"The replication factor is changed from {factor} to {len(target)}"


def keeps_leader(context: ControllerContext, partition: TopicPartition, move: ReplicaAssignment) -> bool:
    """Whether the partition keeps its leader in phase B."""
    state = context.leadership.get(partition)
    leader = NO_LEADER if state is None else state.leader
    return leader in move.target and context.is_replica_online(leader, partition)


class ReadyMoves(Plan):
    """Moves whose leader is alive and does not stay. They enter phase B, by `finish`, once it has drained."""

    state = ControllerState.ALTER_PARTITION_REASSIGNMENT

    def __init__(
        self, core: ControllerCore, ready: Collection[TopicPartition], finish: Callable[[list[TopicPartition]], None]
    ) -> None:
        self._core, self._ready, self._finish = core, ready, finish

    def partitions(self) -> Collection[TopicPartition]:
        return self._ready

    def rule(self, states: States) -> Elections:
        context = self._core.context
        moving = (each for each in states if each in context.reassigning)
        leaving = {each: states[each] for each in moving if not keeps_leader(context, each, context.assignment(each))}
        return self._core.partitions.reassignment_rule()(leaving)

    def hand_over(self, partitions: list[TopicPartition]) -> None:
        self._finish(partitions)


class DroppedLeaders(Plan):
    """The plan that replaces leaders which a cancelled or replaced move is about to drop.

    It precedes the request, and concerns new replicas that lead by now.
    """

    state = ControllerState.ALTER_PARTITION_REASSIGNMENT

    def __init__(
        self, core: ControllerCore, targets: Mapping[TopicPartition, Sequence[int] | None], may_change_factor: bool
    ) -> None:
        self._core, self._targets, self._may_change_factor = core, targets, may_change_factor

    def partitions(self) -> Iterable[TopicPartition]:
        return filter(self._core.context.reassigning.__contains__, self._targets)

    def rule(self, states: States) -> Elections:
        return {each: self._elect(each, state) for each, state in states.items()}

    def _elect(self, partition: TopicPartition, state: PartitionState) -> Election | Exception:
        context = self._core.context
        current, target = context.assignment(partition), self._targets[partition]
        unneeded = set(current.adding).difference(target or ())
        if state.leader not in unneeded or (
            target is not None and refusal_of(context, current, target, self._may_change_factor)
        ):
            return Election(None)
        return self._core.partitions.handover_rule(unneeded)({partition: state})[partition]

    def hand_over(self, partitions: list[TopicPartition]) -> None:
        core = self._core
        core.partitions.change(list(core.drains.needed(partitions, self.rule)), PartitionStatus.ONLINE, self.rule)
