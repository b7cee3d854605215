"""DeleteTopics (key 20, versions 0-6): controller only.

Every entry of the request has its answer, in the request's order, also when two mean the same topic. An answer to a
name carries no id; none has a message, for which version 5 made room.

Versions: 1 throttle time; 2 a throttled client waits by itself (KIP-219); 3 TOPIC_DELETION_DISABLED, for which older
versions get INVALID_REQUEST; 4 flexible; 5 room for error messages, and a mutation quota refuses the request (KIP-599);
6 topics by id (KIP-516).
"""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial

from odradek.broker.admin.topics import free
from odradek.broker.requests.checks.access import require_controller
from odradek.broker.requests.checks.audit import change, record_stored
from odradek.broker.requests.checks.groups import topic_error
from odradek.broker.requests.registry import Audit, Call, api
from odradek.broker.security.authorization import Operation
from odradek.network.protocol.api import ApiKey
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.network.protocol.messages.delete_topics import (
    DeletableTopicResult,
    DeleteTopicsRequest,
    DeleteTopicsResponse,
)
from odradek.network.protocol.uuids import ZERO_UUID, to_text
from odradek.reporting.audit import Change


def _error_form(call: Call[DeleteTopicsRequest], code: ErrorCode, message: str | None) -> DeleteTopicsResponse:
    if call.version >= 6:
        answers = [
            DeletableTopicResult(name=topic.name, topic_id=topic.topic_id, error_code=code, error_message=None)
            for topic in call.request.topics
        ]
    else:
        answers = [
            DeletableTopicResult(name=name, error_code=code, error_message=None) for name in call.request.topic_names
        ]
    return DeleteTopicsResponse(responses=answers)


def _audit(call: Call[DeleteTopicsRequest], response: DeleteTopicsResponse) -> Iterator[Change]:
    for each in response.responses:
        is_unknown = each.error_code in (ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, ErrorCode.UNKNOWN_TOPIC_ID)
        name = each.name or call.broker.metadata_cache.topic_name(each.topic_id) or ""
        if not is_unknown:
            yield _line(name, each.topic_id, each.error_code)


def _line(name: str, topic_id: bytes, code: int) -> Change:
    return change("delete", "topic", name, code, topic_id=None if topic_id == ZERO_UUID else to_text(topic_id))


@api(ApiKey.DELETE_TOPICS, versions=(0, 6), audit=Audit(_audit), error_form=_error_form, needs_brokers=True)
def handle(call: Call[DeleteTopicsRequest]) -> None:
    require_controller(call)
    request, broker = call.request, call.broker
    if not broker.config.get_bool("delete.topic.enable"):
        code = ErrorCode.TOPIC_DELETION_DISABLED if call.version >= 3 else ErrorCode.INVALID_REQUEST
        raise ApiError(code)
    entries: list[DeletableTopicResult] = []
    good: dict[str, list[DeletableTopicResult]] = {}
    for name, topic_id in _asked(call):
        entry = DeletableTopicResult(name=name, topic_id=topic_id, error_message=None)
        entries.append(entry)
        error = _refusal(call, name, by_id=topic_id != ZERO_UUID)
        if error is not None:
            entry.error_code = error
            if name is not None and topic_id != ZERO_UUID and topic_error(call, name, Operation.DESCRIBE):
                entry.name = None
        else:
            assert name is not None
            good.setdefault(name, []).append(entry)

    def respond(errors: dict[str, ErrorCode]) -> None:
        for name, error in errors.items():
            for entry in good[name]:
                entry.error_code = error
        call.respond(DeleteTopicsResponse(responses=entries))

    def on_stored(errors: dict[str, ErrorCode]) -> None:
        record_stored(call, (_line(name, good[name][0].topic_id, error) for name, error in errors.items()))

    charge = partial(call.charge_mutations, strict=call.version >= 5) if call.has_quotas else free
    broker.topic_admin.delete(list(good), request.timeout_ms, respond, charge, on_stored)


def _asked(call: Call[DeleteTopicsRequest]) -> list[tuple[str | None, bytes]]:
    request = call.request
    if call.version < 6:
        return [(name, ZERO_UUID) for name in request.topic_names]
    asked: list[tuple[str | None, bytes]] = []
    for topic in request.topics:
        if topic.name is not None and topic.topic_id != ZERO_UUID:
            raise ApiError(ErrorCode.INVALID_REQUEST, "Topic name and topic ID can not both be specified.")
        if topic.name is not None:
            asked.append((topic.name, ZERO_UUID))
        else:
            asked.append((call.broker.metadata_cache.topic_name(topic.topic_id), topic.topic_id))
    return asked


def _refusal(call: Call[DeleteTopicsRequest], name: str | None, *, by_id: bool) -> ErrorCode | None:
    if name is None:
        return ErrorCode.UNKNOWN_TOPIC_ID if by_id else ErrorCode.TOPIC_AUTHORIZATION_FAILED
    if (by_id and topic_error(call, name, Operation.DESCRIBE)) or topic_error(call, name, Operation.DELETE):
        return ErrorCode.TOPIC_AUTHORIZATION_FAILED
    if not call.broker.metadata_cache.contains_topic(name):
        return ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
    return None
