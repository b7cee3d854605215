"""LeaderAndIsr (key 4, versions 0-7): the controller tells this broker which partitions it leads and follows.

In Odradek's tagged field, a request without partitions announces planned changes of leader.

Versions: 1 whether a replica is new: only then is it made while a log directory is offline (KIP-112); 2 the broker's
epoch, by which a request meant for its former life is refused, and partitions by topic; 3 replicas that a reassignment
adds and removes; 4 flexible; 5 topic ids, and whether the request names all partitions (KIP-516); 6 leader recovery
state (KIP-704); 7 whether a KRaft controller sends it.
"""

from __future__ import annotations

import logging

from odradek.broker.replication.become_leader_or_follower import (
    is_of_older_controller,
    leader_and_isr_error,
    leader_and_isr_states,
)
from odradek.broker.replication.partition import Partition
from odradek.broker.requests.checks.cluster_action import is_stale_broker_epoch, require_broker
from odradek.broker.requests.checks.named_topics import report_internal_topics
from odradek.broker.requests.context import BrokerContext
from odradek.broker.requests.registry import Call, api
from odradek.network.protocol.api import ApiKey
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages.leader_and_isr import LeaderAndIsrRequest, LeaderAndIsrResponse
from odradek.network.protocol.replica_tags import PlannedChanges, Reports, carried, tags_of

logger = logging.getLogger("broker.api.leader_and_isr")


def _error_form(call: Call[LeaderAndIsrRequest], code: ErrorCode, message: str | None) -> LeaderAndIsrResponse:
    return leader_and_isr_error(call.request, call.version, code)


@api(ApiKey.LEADER_AND_ISR, versions=(0, 7), audit=None, error_form=_error_form)
def handle(call: Call[LeaderAndIsrRequest]) -> LeaderAndIsrResponse:
    require_broker(call)
    request, broker = call.request, call.broker
    if is_stale_broker_epoch(call, request.broker_epoch):
        return leader_and_isr_error(request, call.version, ErrorCode.STALE_BROKER_EPOCH)
    if (planned := carried(request, PlannedChanges)) is not None:
        return _take_plan(call, planned)
    report_internal_topics(broker, request)

    def on_leadership_change(leaders: list[Partition], followers: list[Partition]) -> None:
        for partition in leaders:
            elected(broker, partition.topic_partition.topic, partition.topic_partition.partition, partition)
        for partition in followers:
            resigned(
                broker,
                partition.topic_partition.topic,
                partition.topic_partition.partition,
                partition.leader_epoch,
            )

    broker.isolation.expect_roles(state.replicas for _, _, state in leader_and_isr_states(request, call.version))
    response = broker.role_changes.become_leader_or_follower(request, call.version, on_leadership_change)
    if not response.error_code:
        broker.isolation.note_roles(request.broker_epoch)
    broker.replica_manager.drains.review(request.controller_epoch)
    return response


def _take_plan(call: Call[LeaderAndIsrRequest], planned: PlannedChanges) -> LeaderAndIsrResponse:
    """Start the drains for the controller's planned leader changes, and return the response.

    The response does not wait for a drain, since an election after a failure may be queued behind it.
    """
    request, manager = call.request, call.broker.replica_manager
    if is_of_older_controller(request, manager.controller_epoch):
        return leader_and_isr_error(request, call.version, ErrorCode.STALE_CONTROLLER_EPOCH)
    assert manager.reporter is not None, "a broker that a controller reaches has a channel to it"
    wake, report = call.broker.holds.wake, manager.reporter.report_drained
    manager.drains.take(manager.broker_id, request.controller_epoch, planned, wake, report)
    return LeaderAndIsrResponse(unknown_tags=tags_of(Reports(broker_epoch=request.broker_epoch, is_draining=True)))


def elected(broker: BrokerContext, topic: str, index: int, partition: Partition) -> None:
    """Tell the coordinator that lives in a partition of its topic that this broker leads it now."""
    hooks = broker.coordinator_hooks.get(topic)
    if hooks is not None:
        try:
            hooks.on_election(index, partition.leader_epoch)
        except Exception:  # the request has other partitions
            logger.exception("%s-%d: the coordinator cannot take over", topic, index)


def resigned(broker: BrokerContext, topic: str, index: int, leader_epoch: int | None) -> None:
    """Tell the coordinator that this broker does not lead the partition any more; `None`: whatever the epoch."""
    hooks = broker.coordinator_hooks.get(topic)
    if hooks is not None:
        try:
            hooks.on_resignation(index, leader_epoch)
        except Exception:  # the request has other partitions
            logger.exception("%s-%d: the coordinator cannot resign", topic, index)
