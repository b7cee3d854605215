"""CreatePartitions (key 37, versions 0-3): controller only; grow topics.

Versions: 1 a throttled client waits by itself (KIP-219); 2 flexible; 3 a mutation quota refuses the request in place of
slowing it down (KIP-599).
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from functools import partial

from odradek.broker.admin.topics import free
from odradek.broker.requests.checks.access import require_controller
from odradek.broker.requests.checks.audit import change, record_stored
from odradek.broker.requests.registry import Audit, Call, api
from odradek.broker.security.authorization import Operation, ResourceType
from odradek.controller.zk.client import ZkClient
from odradek.controller.zk.session import SessionExpiredError
from odradek.controller.zk.znodes import paths
from odradek.network.protocol.api import ApiKey
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.network.protocol.messages.create_partitions import (
    CreatePartitionsRequest,
    CreatePartitionsResponse,
    CreatePartitionsTopic,
    CreatePartitionsTopicResult,
)
from odradek.reporting.audit import Change


def _error_form(call: Call[CreatePartitionsRequest], code: ErrorCode, message: str | None) -> CreatePartitionsResponse:
    names = dict.fromkeys(topic.name for topic in call.request.topics)
    return CreatePartitionsResponse(results=[_failed(name, code, message) for name in names])


def _failed(name: str, code: ErrorCode, message: str | None = None) -> CreatePartitionsTopicResult:
    return CreatePartitionsTopicResult(name=name, error_code=code, error_message=message)


def _is_being_deleted(zk: ZkClient, name: str) -> bool:
    try:
        return zk.topic_marked_for_deletion(name)
    except SessionExpiredError:
        raise ApiError(ErrorCode.NOT_CONTROLLER) from None


def _audit(call: Call[CreatePartitionsRequest], response: CreatePartitionsResponse) -> Iterator[Change]:
    counts = {topic.name: topic.count for topic in call.request.topics}
    for each in response.results:
        has_them = call.broker.metadata_cache.partition_count(each.name) == counts[each.name]
        if not (has_them and each.error_code == ErrorCode.INVALID_PARTITIONS):
            yield _line(each, counts[each.name])


def _line(result: CreatePartitionsTopicResult, count: int) -> Change:
    return change("add-partitions", "topic", result.name, result.error_code, partitions=count)


@api(ApiKey.CREATE_PARTITIONS, versions=(0, 3), audit=Audit(_audit), error_form=_error_form, needs_brokers=True)
def handle(call: Call[CreatePartitionsRequest]) -> None:
    require_controller(call)
    zk = call.broker.zk.reading_ahead(paths.delete_topic(each.name) for each in call.request.topics)
    request, broker = call.request, call.broker
    counts = Counter(topic.name for topic in request.topics)
    failed: dict[str, CreatePartitionsTopicResult] = {}
    good: dict[str, CreatePartitionsTopic] = {}
    for topic in request.topics:
        name = topic.name
        if not paths.can_hold(name):
            raise ApiError(ErrorCode.UNKNOWN_SERVER_ERROR)  # for the request as a whole, as by Kafka
        if counts[name] > 1:
            failed[name] = _failed(name, ErrorCode.INVALID_REQUEST, "Duplicate topic in request.")
        elif not broker.authorizer.authorize(call.connection, Operation.ALTER, ResourceType.TOPIC, name):
            failed[name] = _failed(name, ErrorCode.TOPIC_AUTHORIZATION_FAILED)
        elif _is_being_deleted(zk, name):
            # Kafka 4 has no such state: there, the topic is gone when DeleteTopics returns.
            code = ErrorCode.UNKNOWN_TOPIC_OR_PARTITION if broker.has_kafka4() else ErrorCode.INVALID_TOPIC_EXCEPTION
            failed[name] = _failed(name, code, "The topic is queued for deletion.")
        else:
            good[name] = topic

    def respond(results: dict[str, CreatePartitionsTopicResult]) -> None:
        call.respond(CreatePartitionsResponse(results=list({**failed, **results}.values())))

    def on_stored(results: dict[str, CreatePartitionsTopicResult]) -> None:
        record_stored(call, (_line(each, good[name].count) for name, each in results.items()))

    charge = partial(call.charge_mutations, strict=call.version >= 3) if call.has_quotas else free
    broker.topic_admin.create_partitions(
        [*good.values()], request.timeout_ms, request.validate_only, respond, charge, on_stored
    )
