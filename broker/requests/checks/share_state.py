"""What the handlers of the five share state APIs have in common. Only brokers may send them."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from odradek.broker.coordinators.groups.share.gather import gather
from odradek.broker.coordinators.share.persister import ShareKey
from odradek.broker.coordinators.share.wire import StateApi
from odradek.broker.requests.checks.cluster_action import require_broker
from odradek.broker.requests.registry import Call, ErrorForm
from odradek.network.protocol.errors import ApiError, ErrorCode


def error_form(api: StateApi) -> ErrorForm:
    """The API's error form, which gives every partition the same error."""

    def form(call: Call[Any], code: ErrorCode, message: str | None) -> Any:
        return _response(api, dict.fromkeys(_partitions(call.request), ApiError(code, message)))

    return form


def serve(api: StateApi, call: Call[Any]) -> None:
    """Pass each partition to the share coordinator, and respond when all have an outcome."""
    require_broker(call)
    request = call.request
    if not (request.group_id and request.topics and all(topic.partitions for topic in request.topics)):
        call.respond(api.response())  # as in Kafka
        return
    partitions = _partitions(request)
    operation = getattr(call.broker.share_coordinator, api.method)

    def start(key: ShareKey, done: Callable[[object], None]) -> None:
        operation(key, *api.decode_arguments(partitions[key]), done)

    gather(partitions, start, lambda outcomes: call.respond(_response(api, outcomes)))


def _partitions(request: Any) -> dict[ShareKey, Any]:
    """The request's partitions by share key. Of a partition that is listed twice, the last entry counts."""
    return {
        ShareKey(request.group_id, topic.topic_id, data.partition): data
        for topic in request.topics
        for data in topic.partitions
    }


def _response(api: StateApi, outcomes: dict[ShareKey, object]) -> Any:
    by_topic: dict[bytes, list[Any]] = {}
    for key, outcome in outcomes.items():
        if isinstance(outcome, ApiError):
            fields = {"error_code": outcome.code, "error_message": str(outcome)}
        else:
            fields = api.encode_result(outcome)
        by_topic.setdefault(key.topic_id, []).append(api.response_partition(partition=key.partition, **fields))
    return api.response(results=[api.response_topic(topic_id=id_, partitions=found) for id_, found in by_topic.items()])
