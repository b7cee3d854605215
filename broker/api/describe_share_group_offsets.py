"""DescribeShareGroupOffsets (key 90, versions 0-1): the start offsets of share groups (KIP-932).

A partition without state has the start offset -1. When all topics are asked for, those that the caller may not describe
are left out.

Versions: 1 the lag (KIP-1226).
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

from odradek.broker.coordinators.groups.share.admin import ShareOffset, ShareOffsets
from odradek.broker.coordinators.groups.share.gather import gather
from odradek.broker.requests.checks.groups import by_topic, error_fields, may, require_group, topic_error
from odradek.broker.requests.checks.kafka4 import require_kafka4
from odradek.broker.requests.registry import Call, api
from odradek.broker.security.authorization import Operation, ResourceType
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.api import ApiKey
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.network.protocol.messages.describe_share_group_offsets import (
    DescribeShareGroupOffsetsRequest,
    DescribeShareGroupOffsetsResponse,
    DescribeShareGroupOffsetsResponseGroup,
    DescribeShareGroupOffsetsResponsePartition,
    DescribeShareGroupOffsetsResponseTopic,
)
from odradek.network.protocol.uuids import ZERO_UUID

_Call = Call[DescribeShareGroupOffsetsRequest]
_DENIED = ShareOffset(error=ApiError(ErrorCode.TOPIC_AUTHORIZATION_FAILED))


def _error_form(call: _Call, code: ErrorCode, message: str | None) -> DescribeShareGroupOffsetsResponse:
    error = ApiError(code, message)
    return DescribeShareGroupOffsetsResponse(groups=[_failed(each.group_id, error) for each in call.request.groups])


@api(ApiKey.DESCRIBE_SHARE_GROUP_OFFSETS, versions=(0, 1), audit=None, error_form=_error_form)
def handle(call: _Call) -> None:
    require_kafka4(call, "Share groups")
    gather(
        range(len(call.request.groups)),
        partial(_describe, call),
        lambda groups: call.respond(DescribeShareGroupOffsetsResponse(groups=list(groups.values()))),
    )


def _describe(call: _Call, index: int, on_done: Callable[[DescribeShareGroupOffsetsResponseGroup], None]) -> None:
    group_id, topics = call.request.groups[index].group_id, call.request.groups[index].topics
    admin = call.broker.group_coordinator.share.admin
    allowed: list[TopicPartition] = []
    denied: list[TopicPartition] = []
    try:
        require_group(call, Operation.DESCRIBE, group_id)
        if topics is None:
            for name, partitions in admin.partitions(group_id).items():
                if may(call, Operation.DESCRIBE, ResourceType.TOPIC, name, explicit=False):
                    allowed += partitions
        for topic in topics or ():
            named = denied if topic_error(call, topic.topic_name, Operation.DESCRIBE) else allowed
            named += (TopicPartition(topic.topic_name, number) for number in topic.partitions)
        admin.describe_offsets(
            group_id,
            allowed,
            lambda offsets: on_done(_group(call, group_id, offsets | dict.fromkeys(denied, _DENIED))),
            with_lag=call.version >= 1,
        )
    except ApiError as error:
        on_done(_failed(group_id, error))


def _failed(group_id: str, error: ApiError) -> DescribeShareGroupOffsetsResponseGroup:
    return DescribeShareGroupOffsetsResponseGroup(group_id=group_id, **error_fields(error))


def _group(call: _Call, group_id: str, offsets: ShareOffsets) -> DescribeShareGroupOffsetsResponseGroup:
    ids = call.broker.metadata_cache.snapshot.topic_ids
    topics = [
        DescribeShareGroupOffsetsResponseTopic(
            topic_name=name,
            topic_id=ZERO_UUID if partitions[0][1] is _DENIED else ids.get(name, ZERO_UUID),
            partitions=[
                DescribeShareGroupOffsetsResponsePartition(
                    partition_index=number,
                    start_offset=offset.start_offset,
                    leader_epoch=offset.leader_epoch,
                    lag=offset.lag,
                    **error_fields(offset.error),
                )
                for number, offset in partitions
            ],
        )
        for name, partitions in by_topic(offsets)
    ]
    return DescribeShareGroupOffsetsResponseGroup(group_id=group_id, topics=topics)
