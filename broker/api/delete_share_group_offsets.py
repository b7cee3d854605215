"""DeleteShareGroupOffsets (key 92, version 0): delete the state of an empty share group for some topics (KIP-932).

A member that subscribes to such a topic later starts where `share.auto.offset.reset` says.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from odradek.broker.requests.checks.audit import change
from odradek.broker.requests.checks.groups import error_fields, require_group, topic_error
from odradek.broker.requests.checks.kafka4 import require_kafka4
from odradek.broker.requests.registry import Audit, Call, api
from odradek.broker.security.authorization import Operation
from odradek.network.protocol.api import ApiKey
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.network.protocol.messages.delete_share_group_offsets import (
    DeleteShareGroupOffsetsRequest,
    DeleteShareGroupOffsetsResponse,
    DeleteShareGroupOffsetsResponseTopic,
)
from odradek.network.protocol.uuids import ZERO_UUID
from odradek.reporting.audit import Change


def _audit(call: Call[DeleteShareGroupOffsetsRequest], response: DeleteShareGroupOffsetsResponse) -> Iterator[Change]:
    codes = {each.topic_name: each.error_code for each in response.responses}
    for name in dict.fromkeys(topic.topic_name for topic in call.request.topics):
        code = codes.get(name, response.error_code)
        if code not in (ErrorCode.GROUP_ID_NOT_FOUND, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION):
            yield change("delete-offset", "group", call.request.group_id, code, topic=name)


@api(ApiKey.DELETE_SHARE_GROUP_OFFSETS, versions=(0, 0), audit=Audit(_audit))
def handle(call: Call[DeleteShareGroupOffsetsRequest]) -> None:
    require_kafka4(call, "Share groups")
    require_group(call, Operation.DELETE, call.request.group_id)
    names = dict.fromkeys(topic.topic_name for topic in call.request.topics)
    denied = {name: ApiError(ErrorCode.TOPIC_AUTHORIZATION_FAILED) for name in names if topic_error(call, name)}

    def respond(outcome: Mapping[str, ApiError] | ApiError) -> None:
        if isinstance(outcome, ApiError):
            call.respond(DeleteShareGroupOffsetsResponse(**error_fields(outcome)))
            return
        errors, ids = {**outcome, **denied}, call.broker.metadata_cache.snapshot.topic_ids
        topics = [
            DeleteShareGroupOffsetsResponseTopic(
                topic_name=name,
                topic_id=ZERO_UUID if name in errors else ids.get(name, ZERO_UUID),
                **error_fields(errors.get(name)),
            )
            for name in names
        ]
        call.respond(DeleteShareGroupOffsetsResponse(responses=topics))

    allowed = [name for name in names if name not in denied]
    call.broker.group_coordinator.share.admin.delete_offsets(call.request.group_id, allowed, respond)
