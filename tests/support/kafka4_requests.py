"""Requests in the versions of Kafka 4, and short forms of their responses."""

from odradek.network.protocol.messages.api_versions import ApiVersionsRequest
from odradek.network.protocol.messages.describe_topic_partitions import (
    Cursor,
    DescribeTopicPartitionsRequest,
    TopicRequest,
)
from odradek.network.protocol.messages.offset_commit import (
    OffsetCommitRequest,
    OffsetCommitRequestPartition,
    OffsetCommitRequestTopic,
)
from odradek.network.protocol.messages.offset_fetch import (
    OffsetFetchRequest,
    OffsetFetchRequestGroup,
    OffsetFetchRequestTopics,
)

UNKNOWN_ID = b"?" * 16


def versions_request(**destination):
    return ApiVersionsRequest(client_software_name="test", client_software_version="1", **destination)


def commit_request(group, topic_ids, offset, partitions=(0,), **options):
    entries = [OffsetCommitRequestPartition(partition_index=index, committed_offset=offset) for index in partitions]
    topics = [OffsetCommitRequestTopic(topic_id=topic_id, partitions=entries) for topic_id in topic_ids]
    return OffsetCommitRequest(group_id=group, topics=topics, **options)


def commit_errors(response):
    """By topic id and partition."""
    return {(t.topic_id, p.partition_index): p.error_code for t in response.topics for p in t.partitions}


def offsets_request(group, topic_ids=None):
    """For partition 0 of these topics, or for everything."""
    topics = topic_ids and [OffsetFetchRequestTopics(topic_id=each, partition_indexes=[0]) for each in topic_ids]
    return OffsetFetchRequest(groups=[OffsetFetchRequestGroup(group_id=group, topics=topics)])


def fetched_offsets(response):
    """The group's error, and (topic id, offset, error) of each partition."""
    (group,) = response.groups
    return group.error_code, [
        (t.topic_id, p.committed_offset, p.error_code) for t in group.topics for p in t.partitions
    ]


def page_request(names, limit=2000, cursor=None):
    return DescribeTopicPartitionsRequest(
        topics=[TopicRequest(name=name) for name in names],
        response_partition_limit=limit,
        cursor=cursor and Cursor(topic_name=cursor[0], partition_index=cursor[1]),
    )


def page_of(response):
    """(name, error, partition indexes) of each topic, and the next cursor."""
    topics = [(t.name, t.error_code, [p.partition_index for p in t.partitions]) for t in response.topics]
    cursor = response.next_cursor
    return topics, cursor and (cursor.topic_name, cursor.partition_index)
