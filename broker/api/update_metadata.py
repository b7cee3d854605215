"""UpdateMetadata (key 6, versions 0-8): the controller tells this broker what the cluster looks like.

Afterwards everything is checked that waits for metadata: topic creation and deletion, elections, held requests, and
those that the start gate keeps until every partition has been described.

Versions: 1 many endpoints a broker; 2 racks; 3 listener names; 4 offline replicas; 5 the broker's epoch, by which a
request meant for its former life is refused, and partitions by topic; 6 flexible; 7 topic ids; 8 whether a KRaft
controller sends it, and whether the request names all partitions.
"""

from __future__ import annotations

from functools import partial

from odradek.broker.api.leader_and_isr import resigned
from odradek.broker.replication.become_leader_or_follower import is_of_older_controller
from odradek.broker.replication.health.activity import activity_of, listed_logs
from odradek.broker.requests.checks.cluster_action import is_stale_broker_epoch, require_broker
from odradek.broker.requests.checks.named_topics import report_internal_topics
from odradek.broker.requests.context import BrokerContext
from odradek.broker.requests.gates.start import open_gate
from odradek.broker.requests.holds.topics import on_described
from odradek.broker.requests.registry import Call, api
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.api import ApiKey
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages.update_metadata import UpdateMetadataRequest, UpdateMetadataResponse
from odradek.network.protocol.replica_tags import LogsWanted, carried, is_tagged, tags_of


@api(ApiKey.UPDATE_METADATA, versions=(0, 8), audit=None)
def handle(call: Call[UpdateMetadataRequest]) -> UpdateMetadataResponse:
    require_broker(call)
    request, broker = call.request, call.broker
    if is_stale_broker_epoch(call, request.broker_epoch):
        return UpdateMetadataResponse(error_code=ErrorCode.STALE_BROKER_EPOCH)
    manager, named = broker.replica_manager, _named(request, call.version)
    with manager.partitions.state_change_lock:
        if is_of_older_controller(request, manager.controller_epoch):
            return UpdateMetadataResponse(error_code=ErrorCode.STALE_CONTROLLER_EPOCH)
        cache = broker.metadata_cache
        alive = cache.snapshot.brokers.keys()
        broker.before_metadata_update(request.controller_epoch, request.broker_epoch)
        deleted = cache.update(request, call.version)
        manager.controller_epoch = request.controller_epoch
        manager.on_described(named)
    report_internal_topics(broker, request)
    if cache.is_complete:
        open_gate(broker)
    if alive - cache.snapshot.brokers.keys():
        manager.on_brokers_gone()
    if deleted:
        for listener in broker.partition_deletion_listeners:
            listener(deleted)
    on_described(broker, named)
    if manager.leftovers is not None:
        manager.leftovers.look_at(named, partial(_delete_leftover, broker))
    if named:
        broker.topic_purgatory_check({tp.topic for tp in named})
        for tp in named:
            manager.delayed.elect_leader.check_and_complete(tp)
    if not is_tagged(request):
        return UpdateMetadataResponse()
    if (wanted := carried(request, LogsWanted)) is not None:
        return UpdateMetadataResponse(unknown_tags=tags_of(listed_logs(manager.log_manager, set(wanted.topics))))
    written_ns, answered_ns = manager.log_manager.env.written_ns, manager.fetchers.answered_ns()
    activity = activity_of(
        manager.membership, manager.partitions, written_ns, answered_ns, manager.clock.monotonic_ns()
    )
    return UpdateMetadataResponse(unknown_tags=tags_of(activity))


def _delete_leftover(broker: BrokerContext, tp: TopicPartition, leader_epoch: int) -> None:
    broker.role_changes.delete(tp, leader_epoch, lambda *_: resigned(broker, tp.topic, tp.partition, leader_epoch))


def _named(request: UpdateMetadataRequest, version: int) -> list[TopicPartition]:
    if version < 5:
        return [TopicPartition(state.topic_name, state.partition_index) for state in request.ungrouped_partition_states]
    return [
        TopicPartition(topic.topic_name, state.partition_index)
        for topic in request.topic_states
        for state in topic.partition_states
    ]
