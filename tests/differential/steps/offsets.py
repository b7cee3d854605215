"""Committed offsets, and the administration of groups. Partitions are written as "x0 y1"."""

from odradek.network.protocol.messages import offset_commit, offset_delete, offset_fetch
from odradek.network.protocol.messages.consumer_group_describe import ConsumerGroupDescribeRequest
from odradek.network.protocol.messages.delete_groups import DeleteGroupsRequest
from odradek.network.protocol.messages.describe_groups import DescribeGroupsRequest
from odradek.network.protocol.messages.list_groups import ListGroupsRequest
from tests.differential.session import Member


def by_topic(partitions):
    found = {}
    for each in partitions.split():
        found.setdefault(each[0], []).append(int(each[1:]))
    return found.items()


def committer(session, slot, epochs_ago):
    """Member id, instance id and epoch of the slot's client, or of an administrator for None."""
    member = Member("admin") if slot is None else session.member(slot)
    return member.id, member.instance, member.epoch - (epochs_ago if slot else 0)


def named(session, topic, by_id):
    return {"topic_id": session.topic_id(topic)} if by_id else {"name": session.name(topic)}


def commit(session, slot, partitions, offset, version=9, epochs_ago=0, metadata=""):
    member_id, instance, epoch = committer(session, slot, epochs_ago)
    topics = [
        offset_commit.OffsetCommitRequestTopic(
            **named(session, topic, version >= 10),
            partitions=[
                offset_commit.OffsetCommitRequestPartition(
                    partition_index=number, committed_offset=offset, committed_metadata=metadata
                )
                for number in numbers
            ],
        )
        for topic, numbers in by_topic(partitions)
    ]
    request = offset_commit.OffsetCommitRequest(
        group_id=session.group,
        generation_id_or_member_epoch=epoch,
        member_id=member_id,
        group_instance_id=instance if version >= 7 else None,
        topics=topics,
    )
    session.ask(request, version)


def fetch_request(session, partitions=None, version=9, slot=None, epochs_ago=0, stable=False):
    wanted = None if partitions is None else by_topic(partitions)
    if version < 8:
        kind = offset_fetch.OffsetFetchRequestTopic
        topics = wanted and [kind(name=session.name(topic), partition_indexes=each) for topic, each in wanted]
        return offset_fetch.OffsetFetchRequest(group_id=session.group, topics=topics, require_stable=stable)
    kind = offset_fetch.OffsetFetchRequestTopics
    topics = wanted and [kind(**named(session, t, version >= 10), partition_indexes=each) for t, each in wanted]
    group = offset_fetch.OffsetFetchRequestGroup(group_id=session.group, topics=topics)
    if slot is not None and version >= 9:
        group.member_id, _, group.member_epoch = committer(session, slot, epochs_ago)
    return offset_fetch.OffsetFetchRequest(groups=[group], require_stable=stable)


def fetch_offsets(session, version, **options):
    session.ask(fetch_request(session, version=version, **options), version)


def delete_offsets(session, partitions):
    topics = [
        offset_delete.OffsetDeleteRequestTopic(
            name=session.name(topic),
            partitions=[offset_delete.OffsetDeleteRequestPartition(partition_index=number) for number in numbers],
        )
        for topic, numbers in by_topic(partitions)
    ]
    session.ask(offset_delete.OffsetDeleteRequest(group_id=session.group, topics=topics), 0)


def delete_group(session, version=2):
    session.ask(DeleteGroupsRequest(groups_names=[session.group]), version)


def describe_group(session, version):
    session.ask(DescribeGroupsRequest(groups=[session.group], include_authorized_operations=True), version)


def describe_consumer_group(session):
    session.ask(ConsumerGroupDescribeRequest(group_ids=[session.group], include_authorized_operations=True), 1)


def list_groups(session, states=(), types=()):
    response = session.call(ListGroupsRequest(states_filter=list(states), types_filter=list(types)), 5)
    response.groups = [each for each in response.groups if each.group_id == session.group]
    session.note(response)
