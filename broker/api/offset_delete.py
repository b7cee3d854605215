"""OffsetDelete (key 47, version 0): forget offsets of topics that a group does not read any more."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial

from odradek.broker.coordinators.groups.offsets.commits import Results
from odradek.broker.requests.checks.audit import change
from odradek.broker.requests.checks.groups import (
    by_topic,
    note_offsets,
    partition_error,
    partitions_of,
    require_group,
    topic_error,
)
from odradek.broker.requests.registry import Audit, Call, api
from odradek.broker.security.authorization import Operation
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.api import ApiKey
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages.offset_delete import (
    OffsetDeleteRequest,
    OffsetDeleteResponse,
    OffsetDeleteResponsePartition,
    OffsetDeleteResponseTopic,
)
from odradek.reporting.audit import Change


def _audit(call: Call[OffsetDeleteRequest], response: OffsetDeleteResponse) -> Iterator[Change]:
    deletion = partial(change, "delete-offset", "group", call.request.group_id)
    if response.error_code not in (ErrorCode.NONE, ErrorCode.GROUP_ID_NOT_FOUND):
        yield deletion(response.error_code)
    for tp, each in partitions_of(response.topics):
        if each.error_code or tp in call.found:
            yield deletion(each.error_code, **tp._asdict(), previous=call.found.get(tp))


@api(ApiKey.OFFSET_DELETE, versions=(0, 0), audit=Audit(_audit))
def handle(call: Call[OffsetDeleteRequest]) -> OffsetDeleteResponse:
    request = call.request
    require_group(call, Operation.DELETE, request.group_id)
    results: Results = {}
    for topic in request.topics:
        denied = topic_error(call, topic.name)
        for partition in topic.partitions:
            name = TopicPartition(topic.name, partition.partition_index)
            results[name] = denied if denied is not ErrorCode.NONE else partition_error(call, name)
    wanted = [partition for partition, error in results.items() if error is ErrorCode.NONE]
    note_offsets(call, request.group_id, wanted)
    error, deleted = call.broker.group_coordinator.offsets.delete(request.group_id, wanted)
    if error is not ErrorCode.NONE:
        return OffsetDeleteResponse(error_code=error)
    results.update(deleted)
    return OffsetDeleteResponse(
        topics=[
            OffsetDeleteResponseTopic(
                name=topic,
                partitions=[
                    OffsetDeleteResponsePartition(partition_index=index, error_code=code) for index, code in partitions
                ],
            )
            for topic, partitions in by_topic(results)
        ]
    )
