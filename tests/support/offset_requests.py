"""Commits and reads the offset of a topic's partition 0 by its name, retrying while the coordinator is not ready."""

from odradek.network.protocol.messages.offset_commit import (
    OffsetCommitRequest,
    OffsetCommitRequestPartition,
    OffsetCommitRequestTopic,
)
from odradek.network.protocol.messages.offset_fetch import OffsetFetchRequest, OffsetFetchRequestTopic
from tests.support.coordinators import GROUP
from tests.support.raw_transactions import settled


def ask_coordinator(cluster, group, request, version, part=lambda response: response):
    """`part` selects what has the error code."""
    with cluster.client() as client:
        return settled(lambda: part(client.call_coordinator(group, GROUP, request, max_version=version)))


def commit_offset(cluster, group, topic, offset):
    partition = OffsetCommitRequestPartition(committed_offset=offset, committed_metadata="")
    request = OffsetCommitRequest(group_id=group, topics=[OffsetCommitRequestTopic(name=topic, partitions=[partition])])
    assert (
        ask_coordinator(cluster, group, request, 8, lambda response: response.topics[0].partitions[0]).error_code == 0
    )


def fetch_offset(cluster, group, topic):
    """The stable offset, which must agree with the list of all the group's offsets."""

    def fetch(topics):
        response = ask_coordinator(
            cluster, group, OffsetFetchRequest(group_id=group, topics=topics, require_stable=True), 7
        )
        found = [each for entry in response.topics if entry.name == topic for each in entry.partitions]
        assert not any(each.error_code for each in (response, *found)), response
        return [each.committed_offset for each in found]

    (offset,) = fetch([OffsetFetchRequestTopic(name=topic, partition_indexes=[0])])
    assert fetch(None) == ([] if offset == -1 else [offset])
    return offset
