"""A member of a share group that sends its heartbeats by hand, and the administration of share groups."""

from __future__ import annotations

from odradek.network.protocol.errors import ErrorCode as E
from odradek.network.protocol.messages import alter_share_group_offsets as altering
from odradek.network.protocol.messages import delete_share_group_offsets as deleting
from odradek.network.protocol.messages import describe_share_group_offsets as describing
from odradek.network.protocol.messages.share_group_describe import ShareGroupDescribeRequest
from odradek.network.protocol.messages.share_group_heartbeat import ShareGroupHeartbeatRequest
from tests.support.polling import eventually
from tests.support.wire import TIMEOUT_MS, fresh_name


class RawShareMember:
    """`owned` has the (topic id, partition) pairs of the last assignment."""

    def __init__(self, connection, group, *topics):
        self.connection, self.group, self.topics = connection, group, list(topics)
        self.member_id, self.epoch, self.owned = fresh_name("member"), 0, set()

    def send(self, epoch, **fields):
        fields = {"group_id": self.group, "member_id": self.member_id, **fields}
        response = self.connection.call(ShareGroupHeartbeatRequest(member_epoch=epoch, **fields), 1, TIMEOUT_MS)
        if not response.error_code:
            self.epoch = response.member_epoch
            if response.assignment is not None:
                topics = response.assignment.topic_partitions
                self.owned = {(topic.topic_id, number) for topic in topics for number in topic.partitions}
        return response

    def join(self, **fields):
        return self.send(0, **{"subscribed_topic_names": self.topics, **fields})

    def beat(self):
        response = self.send(self.epoch)
        assert not response.error_code, response
        return response

    def leave(self):
        return self.send(-1)

    def wait_for(self, count):
        """Join if need be, and beat until so many partitions are assigned."""
        if self.epoch <= 0:
            assert not self.join().error_code
        eventually(lambda: self.beat() and len(self.owned) == count, f"{count} assigned partitions")
        return self


def describe_request(group):
    return ShareGroupDescribeRequest(group_ids=[group])


def offsets_request(group, topics=None):
    """`topics` has partition numbers by name; None asks for all."""
    named = topics and [
        describing.DescribeShareGroupOffsetsRequestTopic(topic_name=name, partitions=numbers)
        for name, numbers in topics.items()
    ]
    wanted = describing.DescribeShareGroupOffsetsRequestGroup(group_id=group, topics=named)
    return describing.DescribeShareGroupOffsetsRequest(groups=[wanted])


def alter_request(group, offsets):
    """`offsets` has start offsets by partition number by name."""
    topics = [
        altering.AlterShareGroupOffsetsRequestTopic(
            topic_name=name,
            partitions=[
                altering.AlterShareGroupOffsetsRequestPartition(partition_index=number, start_offset=offset)
                for number, offset in of_topic.items()
            ],
        )
        for name, of_topic in offsets.items()
    ]
    return altering.AlterShareGroupOffsetsRequest(group_id=group, topics=topics)


def delete_request(group, *names):
    topics = [deleting.DeleteShareGroupOffsetsRequestTopic(topic_name=name) for name in names]
    return deleting.DeleteShareGroupOffsetsRequest(group_id=group, topics=topics)


def describe(connection, group):
    return connection.call(describe_request(group), 1, TIMEOUT_MS).groups[0]


def wait_for_coordinators(cluster, connection, unused_groups):
    """Until `__consumer_offsets` exists and the only broker has loaded the partitions of these groups."""
    with cluster.client() as client:
        client.coordinator("any")
    for group in unused_groups:
        eventually(lambda group=group: describe(connection, group).error_code == E.GROUP_ID_NOT_FOUND)


def offsets(connection, group, topics=None, version=1):
    """(start offset, lag) by (topic, partition)."""
    (found,) = connection.call(offsets_request(group, topics), version, TIMEOUT_MS).groups
    assert not found.error_code, found
    return {
        (topic.topic_name, each.partition_index): E(each.error_code) or (each.start_offset, each.lag)
        for topic in found.topics
        for each in topic.partitions
    }


def alter(connection, group, wanted):
    """The error of the request, or that of each (topic, partition)."""
    response = connection.call(alter_request(group, wanted), 0, TIMEOUT_MS)
    return E(response.error_code) or {
        (topic.topic_name, each.partition_index): E(each.error_code)
        for topic in response.responses
        for each in topic.partitions
    }


def delete_offsets(connection, group, *names):
    """The error of the request, or that of each topic."""
    response = connection.call(delete_request(group, *names), 0, TIMEOUT_MS)
    return E(response.error_code) or {topic.topic_name: E(topic.error_code) for topic in response.responses}
