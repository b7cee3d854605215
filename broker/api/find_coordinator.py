"""FindCoordinator (key 10, versions 0-6): the coordinator of a group, a transactional id or a share partition.

The internal topic is created when it is missing, and a client's request is held until it has leaders.

Versions: 1 key type, error message and throttle time; 2 a throttled client waits by itself (KIP-219); 3 flexible;
4 many keys, each with its own answer (KIP-699); 5 TRANSACTION_ABORTABLE (KIP-890); 6 share partitions, with the
`kafka4` feature (KIP-932).
"""

from __future__ import annotations

from odradek.broker.coordinators.share.keys import coordinator_key, parse_coordinator_key
from odradek.broker.internal_topic_names import partition_for
from odradek.broker.requests.checks.access import require
from odradek.broker.requests.checks.groups import may
from odradek.broker.requests.holds.topics import create_and_hold
from odradek.broker.requests.registry import BY_HANDLER, Call, api
from odradek.broker.security.authorization import CLUSTER_NAME, Operation, ResourceType
from odradek.controller.topic_names import OFFSETS_TOPIC, SHARE_TOPIC, TRANSACTION_TOPIC
from odradek.network.protocol.api import ApiKey
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.network.protocol.messages.find_coordinator import (
    Coordinator,
    FindCoordinatorRequest,
    FindCoordinatorResponse,
)

_GROUP, _TRANSACTION, _SHARE = 0, 1, 2
_MAX_MESSAGE = 200
_TYPES = {
    _GROUP: (OFFSETS_TOPIC, ResourceType.GROUP, ErrorCode.GROUP_AUTHORIZATION_FAILED),
    _TRANSACTION: (
        TRANSACTION_TOPIC,
        ResourceType.TRANSACTIONAL_ID,
        ErrorCode.TRANSACTIONAL_ID_AUTHORIZATION_FAILED,
    ),
}


def _error_form(call: Call[FindCoordinatorRequest], code: ErrorCode, message: str | None) -> FindCoordinatorResponse:
    keys = call.request.coordinator_keys if call.version >= 4 else [call.request.key]
    return _response(call, [_failed(key, code, message) for key in keys])


@api(ApiKey.FIND_COORDINATOR, versions=(0, 6), audit=BY_HANDLER, error_form=_error_form, needs_brokers=True)
def handle(call: Call[FindCoordinatorRequest]) -> FindCoordinatorResponse | None:
    request, version = call.request, call.version
    if request.key_type == _SHARE and version >= 6:
        require(call, Operation.CLUSTER_ACTION, ResourceType.CLUSTER, CLUSTER_NAME)
        if not call.broker.features.has_kafka4:
            raise ApiError(ErrorCode.COORDINATOR_NOT_AVAILABLE, "")
        return _response(call, [_find_share_coordinator(call, key) for key in request.coordinator_keys])
    if request.key_type == _SHARE and version >= 4:
        raise ApiError(ErrorCode.INVALID_REQUEST, "")
    if request.key_type not in _TYPES:
        raise ApiError(ErrorCode.INVALID_REQUEST)
    keys = request.coordinator_keys if version >= 4 else [request.key]
    topic, resource, denied = _TYPES[request.key_type]
    allowed = {key for key in keys if may(call, Operation.DESCRIBE, resource, key)}
    if allowed and not call.broker.metadata_cache.contains_topic(topic) and create_and_hold(call, [topic]) is None:
        return None
    found = [
        _locate(call, request.key_type, topic, key, key) if key in allowed else _failed(key, denied) for key in keys
    ]
    return _response(call, found)


def _find_share_coordinator(call: Call[FindCoordinatorRequest], key: str) -> Coordinator:
    try:
        canonical = coordinator_key(parse_coordinator_key(key))
    except ValueError as error:
        return _failed(key, ErrorCode.INVALID_REQUEST, f"Invalid share coordinator key: {error}"[:_MAX_MESSAGE])
    if not call.broker.metadata_cache.contains_topic(SHARE_TOPIC):
        call.broker.auto_topic_creation.create([SHARE_TOPIC])
    return _locate(call, _SHARE, SHARE_TOPIC, key, canonical)


def _locate(call: Call[FindCoordinatorRequest], key_type: int, topic: str, key: str, hashed_key: str) -> Coordinator:
    cache = call.broker.metadata_cache
    if not cache.contains_topic(topic):
        return _failed(key, ErrorCode.COORDINATOR_NOT_AVAILABLE)
    state = cache.partition_state(topic, _partition(call, key_type, topic, hashed_key))
    node = None
    if state is not None and state.leader >= 0:
        node = cache.broker_node(state.leader, call.connection.listener_name)
    if node is None:
        return _failed(key, ErrorCode.COORDINATOR_NOT_AVAILABLE)
    return Coordinator(key=key, node_id=node.id, host=node.host, port=node.port)


def _partition(call: Call[FindCoordinatorRequest], key_type: int, topic: str, key: str) -> int:
    if key_type == _GROUP:
        return call.broker.group_coordinator.partition_for(key)
    return partition_for(key, call.broker.metadata_cache.partition_count(topic) or 1)


def _failed(key: str, error: ErrorCode, message: str | None = None) -> Coordinator:
    return Coordinator(
        key=key,
        node_id=-1,
        host="",
        port=-1,
        error_code=error,
        error_message=error.message if message is None else message,
    )


def _response(call: Call[FindCoordinatorRequest], found: list[Coordinator]) -> FindCoordinatorResponse:
    if call.version >= 4:
        return FindCoordinatorResponse(coordinators=found)
    (only,) = found
    return FindCoordinatorResponse(
        error_code=only.error_code,
        error_message=only.error_message or "NONE",
        node_id=only.node_id,
        host=only.host,
        port=only.port,
    )
