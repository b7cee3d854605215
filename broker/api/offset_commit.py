"""OffsetCommit (key 8, versions 0-10): store a group's offsets.

Answered when `__consumer_offsets` has them with the required acknowledgements. Version 0 keeps them in ZooKeeper.

Versions: 1 Kafka keeps the offsets, the member, its generation, and a timestamp a partition; 2 a retention time;
3 throttle time; 4 a throttled client waits by itself (KIP-219); 5 no retention time any more (KIP-211); 6 leader epochs
(KIP-320); 7 static members (KIP-345); 8 flexible; 9 errors of the consumer protocol's members (KIP-848);
10 topic ids instead of names (KIP-848).
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from odradek.broker.groups.offsets.commits import Offsets, Results
from odradek.broker.groups.offsets.committer import Committer
from odradek.broker.groups.offsets.group_offsets import OffsetAndMetadata
from odradek.broker.groups.offsets.zookeeper import commit_to_zookeeper
from odradek.broker.requests.group_checks import (
    by_topic,
    partitions_of,
    require_group,
    require_static_members,
    sort_out,
)
from odradek.broker.requests.registry import Call, api
from odradek.broker.requests.topic_ids import fill_in_names
from odradek.broker.security.authorization import Operation
from odradek.log.config import MAX_INT64
from odradek.network.protocol.api import ApiKey
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages.offset_commit import (
    OffsetCommitRequest,
    OffsetCommitRequestPartition,
    OffsetCommitRequestTopic,
    OffsetCommitResponse,
    OffsetCommitResponsePartition,
    OffsetCommitResponseTopic,
)
from odradek.network.protocol.uuids import ZERO_UUID

FIRST_VERSION_WITH_TOPIC_IDS: Final = 10


def _error_form(call: Call[OffsetCommitRequest], code: ErrorCode, message: str | None) -> OffsetCommitResponse:
    if call.version >= FIRST_VERSION_WITH_TOPIC_IDS:
        return OffsetCommitResponse(topics=[uniform_result(topic, code) for topic in call.request.topics])
    everything = {name: code for name, _ in partitions_of(call.request.topics)}
    return response_of(everything)


@api(ApiKey.OFFSET_COMMIT, versions=(0, 10), kafka4_from=10, error_form=_error_form)
def handle(call: Call[OffsetCommitRequest]) -> None:
    request = call.request
    require_group(call, Operation.READ, request.group_id)
    require_static_members(call, request.group_instance_id)
    now = call.broker.clock.wall_ms()
    snapshot = call.broker.metadata_cache.snapshot
    topics = request.topics
    unknown: list[OffsetCommitRequestTopic] = []
    if call.version >= FIRST_VERSION_WITH_TOPIC_IDS:
        topics, unknown = fill_in_names(topics, snapshot.topic_names)
    accepted, refused = sort_out(call, topics)
    offsets: Offsets = {name: _value(call, partition, now) for name, partition in accepted.items()}

    def respond(results: Results) -> None:
        response = response_of({**refused, **results}, snapshot.topic_ids)
        if unknown:
            response.topics[:0] = [uniform_result(topic, ErrorCode.UNKNOWN_TOPIC_ID) for topic in unknown]
        call.respond(response)

    if not offsets:
        respond({})
    elif call.version == 0:
        limit = call.broker.config.get_int("offset.metadata.max.bytes")
        respond(commit_to_zookeeper(call.broker.zk, request.group_id, offsets, limit))
    else:
        committer = Committer(
            request.group_id,
            request.member_id,
            request.group_instance_id,
            request.generation_id_or_member_epoch,
            knows_epochs=call.version >= 9,
        )
        call.broker.group_coordinator.offsets.commit(committer, offsets, respond)


def _value(call: Call[OffsetCommitRequest], partition: OffsetCommitRequestPartition, now: int) -> OffsetAndMetadata:
    retention = call.request.retention_time_ms  # for ever is often the largest number; Kafka's sum goes beyond its end
    stamped = call.version == 1 and partition.commit_timestamp != -1
    return OffsetAndMetadata(
        partition.committed_offset,
        partition.committed_leader_epoch,
        partition.committed_metadata or "",
        partition.commit_timestamp if stamped else now,
        min(now + retention, MAX_INT64) if 2 <= call.version <= 4 and retention != -1 else None,
    )


def uniform_result(topic: OffsetCommitRequestTopic, code: ErrorCode) -> OffsetCommitResponseTopic:
    """The same error code for every partition that the request lists for the topic."""
    partitions = [
        OffsetCommitResponsePartition(partition_index=each.partition_index, error_code=code)
        for each in topic.partitions
    ]
    return OffsetCommitResponseTopic(name=topic.name, topic_id=topic.topic_id, partitions=partitions)


def response_of(results: Results, topic_ids: Mapping[str, bytes] | None = None) -> OffsetCommitResponse:
    """Each topic and each partition once, whatever the request repeats. Version 10 needs `topic_ids`."""
    ids = topic_ids or {}
    return OffsetCommitResponse(
        topics=[
            OffsetCommitResponseTopic(
                name=topic,
                topic_id=ids.get(topic, ZERO_UUID),
                partitions=[
                    OffsetCommitResponsePartition(partition_index=index, error_code=error)
                    for index, error in partitions
                ],
            )
            for topic, partitions in by_topic(results)
        ]
    )
