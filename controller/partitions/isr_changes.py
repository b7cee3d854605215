"""ISR changes: AlterPartition requests of leaders, and notifications of leaders that write the states themselves."""

from __future__ import annotations

import logging
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass

from odradek.controller.events.core import ControllerCore
from odradek.controller.partitions.reassignment import Reassignment
from odradek.controller.partitions.replica_reports import take_reports
from odradek.controller.state_machines.state_writes import write_states
from odradek.controller.zk.ops import Code
from odradek.controller.zk.znodes.payloads import RECOVERED, RECOVERING, PartitionState
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages.alter_partition import (
    AlterPartitionRequest,
    AlterPartitionResponse,
    BrokerState,
    PartitionDataResponse,
    TopicDataResponse,
)
from odradek.network.protocol.replica_tags import MARK, Guidance, Reports, carried, tags_of
from odradek.network.protocol.uuids import ZERO_UUID

logger = logging.getLogger("controller.partitions.isr_changes")


@dataclass(frozen=True, slots=True)
class _Wish:
    """One partition of an AlterPartition request; `partition` is None for an unknown topic id."""

    topic_name: str
    topic_id: bytes
    index: int
    partition: TopicPartition | None
    state: PartitionState
    epochs: Mapping[int, int]
    """Broker epochs of members of the ISR, where the leader knows them."""


class IsrChanges:
    """Handles AlterPartition requests and ISR change notifications, on the event thread."""

    def __init__(self, core: ControllerCore, reassignment: Reassignment) -> None:
        self._core = core
        self._reassignment = reassignment

    def notified(self) -> None:
        """Handle new entries in `/isr_change_notification`: read and announce the states, and complete ready moves."""
        core, context = self._core, self._core.context
        names = core.zk.isr_change_names()
        try:
            changed = [item for item in core.zk.isr_changes(names) if context.has_partition(item)]
            if changed:
                self.refresh(changed)
                core.send_update_metadata(changed)
                self._reassignment.complete_ready(changed)
        finally:
            core.zk.delete_isr_changes(names, core.fence)

    def refresh(self, partitions: Sequence[TopicPartition]) -> None:
        """Read the leadership of these partitions again."""
        for partition, state in self._core.zk.partition_states(partitions).items():
            self._core.context.set_leadership(partition, state)

    def alter_partition(self, request: AlterPartitionRequest, version: int) -> AlterPartitionResponse:
        """Check each wish against the context, write the acceptable ones, tell everyone.

        The sender is not checked for being the leader: leader epoch and partition epoch stand for that.
        """
        top_level = self._check_sender(request)
        if top_level is not ErrorCode.NONE:
            return AlterPartitionResponse(error_code=top_level)
        reports = carried(request, Reports)
        take_reports(self._core, self._reassignment, request.broker_id, reports)
        wishes = list(self._wishes(request, version))
        checked = [self._check(wish, version) for wish in wishes]
        writes = {
            wish.partition: self._successor(wish.partition, wish.state)
            for wish, outcome in zip(wishes, checked, strict=True)
            if outcome is None and wish.partition is not None
        }
        results = write_states(self._core.context, self._core.zk, writes)
        self.refresh([partition for partition, written in results.items() if written is Code.BAD_VERSION])
        answers: dict[TopicPartition | None, PartitionState | ErrorCode] = {}
        for partition, written in results.items():
            answers[partition] = _written(partition, written)
            if isinstance(written, PartitionState):
                self._core.context.set_leadership(partition, written)
        if known := [wish.partition for wish in wishes if wish.partition is not None]:
            self._core.send_update_metadata(known)
        outcomes = [answers[wish.partition] if it is None else it for wish, it in zip(wishes, checked, strict=True)]
        response = _response(wishes, outcomes)
        if reports is not None and reports.handovers:
            response.unknown_tags = MARK
        return response

    def _successor(self, partition: TopicPartition, wanted: PartitionState) -> PartitionState:
        context = self._core.context
        return context.ballots.successor(partition, context.leadership[partition], wanted)

    def after_alter_partition(self, response: AlterPartitionResponse, version: int) -> None:
        """Complete the reassignments that the accepted ISR changes allow. Call it once the response is sent."""
        successful: list[TopicPartition] = []
        for topic in response.topics:
            name = topic.topic_name if version < 2 else self._core.context.topic_names.get(topic.topic_id)
            if name is not None:
                successful.extend(
                    TopicPartition(name, item.partition_index)
                    for item in topic.partitions
                    if item.error_code == ErrorCode.NONE
                )
        self._reassignment.complete_ready(successful)

    def _check_sender(self, request: AlterPartitionRequest) -> ErrorCode:
        context = self._core.context
        if context.epoch == 0:
            return ErrorCode.NOT_CONTROLLER
        registered = context.brokers.get(request.broker_id)
        if registered is None or registered.epoch != request.broker_epoch:
            logger.info(
                "Rejected AlterPartition from broker %d with broker epoch %d; the registered epoch is %s",
                request.broker_id,
                request.broker_epoch,
                registered.epoch if registered else None,
            )
            return ErrorCode.STALE_BROKER_EPOCH
        return ErrorCode.NONE

    def _wishes(self, request: AlterPartitionRequest, version: int) -> Iterable[_Wish]:
        context = self._core.context
        for topic in request.topics:
            name = context.topic_names.get(topic.topic_id) if version >= 2 else topic.topic_name
            for item in topic.partitions:
                members = (
                    item.new_isr_with_epochs if version >= 3 else [BrokerState(broker_id=id_) for id_ in item.new_isr]
                )
                epochs = {member.broker_id: member.broker_epoch for member in members if member.broker_epoch >= 0}
                state = PartitionState(
                    leader=request.broker_id,
                    leader_epoch=item.leader_epoch,
                    isr=tuple(member.broker_id for member in members),
                    controller_epoch=context.epoch,
                    recovery_state=item.leader_recovery_state if version >= 1 else RECOVERED,
                    partition_epoch=item.partition_epoch,
                )
                partition = None if name is None else TopicPartition(name, item.partition_index)
                yield _Wish(topic.topic_name, topic.topic_id, item.partition_index, partition, state, epochs)

    def _check(self, wish: _Wish, version: int) -> PartitionState | ErrorCode | None:
        """Check a requested ISR change, and return None if it may be written.

        Otherwise it returns the error, or the current state if the change was applied already.
        """
        if wish.partition is None:
            return ErrorCode.UNKNOWN_TOPIC_ID
        current = self._core.context.leadership.get(wish.partition)
        wanted = wish.state
        if current is None:
            return ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
        if wanted.partition_epoch > current.partition_epoch or wanted.leader_epoch > current.leader_epoch:
            return ErrorCode.NOT_CONTROLLER  # this controller is behind: the leader has to look for another one
        if wanted.leader_epoch < current.leader_epoch:
            return ErrorCode.FENCED_LEADER_EPOCH
        is_older = wanted.partition_epoch < current.partition_epoch
        # With the same ISR, a leader asks to drop the eligible replicas.
        if _content(wanted) == _content(current) and (
            is_older or self._successor(wish.partition, wanted).eligibility.replicas == current.eligibility.replicas
        ):
            return current
        if is_older:
            return ErrorCode.INVALID_UPDATE_VERSION
        if wanted.recovery_state == RECOVERING and (len(wanted.isr) > 1 or current.recovery_state == RECOVERED):
            return ErrorCode.INVALID_REQUEST
        # A stopping broker joins no ISR, but stays in one until its stop has come to that partition.
        brokers, is_live = self._core.context.brokers, self._core.context.is_live
        if not all(broker in brokers if broker in current.isr else is_live(broker) for broker in wanted.isr):
            return ErrorCode.INELIGIBLE_REPLICA if version >= 2 else ErrorCode.OPERATION_NOT_ATTEMPTED
        if any(brokers[broker].epoch != epoch for broker, epoch in wish.epochs.items()):
            # It has been away since the leader found it in sync, and may have lost what it had. Apache Kafka's
            # controller checks this with KRaft only, and its leaders send epochs to no other.
            return ErrorCode.INELIGIBLE_REPLICA
        return None


def _content(state: PartitionState) -> tuple[object, ...]:
    """Return the fields by which a repeat of an applied change is recognized. The order of the ISR counts."""
    return state.leader, state.leader_epoch, state.isr, state.recovery_state


def _written(partition: TopicPartition, result: PartitionState | Code) -> PartitionState | ErrorCode:
    if isinstance(result, PartitionState):
        return result
    if result is Code.BAD_VERSION:
        return ErrorCode.INVALID_UPDATE_VERSION
    logger.error("Could not write the state of %s: %s", partition, result.name)
    return ErrorCode.UNKNOWN_SERVER_ERROR


def _response(wishes: Sequence[_Wish], outcomes: Sequence[PartitionState | ErrorCode]) -> AlterPartitionResponse:
    topics: dict[tuple[str, bytes], TopicDataResponse] = {}
    for wish, outcome in zip(wishes, outcomes, strict=True):
        name = wish.topic_name or (wish.partition.topic if wish.partition else "")
        key = (name, wish.topic_id or ZERO_UUID)
        topic = topics.setdefault(key, TopicDataResponse(topic_name=name, topic_id=key[1]))
        answer = PartitionDataResponse(partition_index=wish.index)
        if isinstance(outcome, PartitionState):
            answer.leader_id = outcome.leader
            answer.leader_epoch = outcome.leader_epoch
            answer.isr = list(outcome.isr)
            answer.leader_recovery_state = outcome.recovery_state
            answer.partition_epoch = outcome.partition_epoch
            if outcome.eligibility.replicas:
                answer.unknown_tags = tags_of(Guidance(has_eligible=True))
        else:
            answer.error_code = outcome
        topic.partitions.append(answer)
    return AlterPartitionResponse(topics=list(topics.values()))
