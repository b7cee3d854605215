"""A member of a share group that sends every request by hand, for one broker."""

from __future__ import annotations

import contextlib

from odradek.network.client.connection import Connection
from odradek.network.protocol.messages import share_acknowledge, share_fetch
from odradek.network.protocol.messages.describe_configs import DescribeConfigsRequest, DescribeConfigsResource
from odradek.network.protocol.messages.find_coordinator import FindCoordinatorRequest
from odradek.network.protocol.messages.incremental_alter_configs import (
    AlterableConfig,
    AlterConfigsResource,
    IncrementalAlterConfigsRequest,
)
from odradek.network.protocol.messages.metadata import MetadataRequest, MetadataRequestTopic
from odradek.network.protocol.messages.share_group_heartbeat import ShareGroupHeartbeatRequest
from odradek.network.protocol.uuids import new_uuid, to_text
from odradek.platform.chance import SystemChance
from tests.support import wire
from tests.support.cluster import CLOCK
from tests.support.polling import eventually

GAP, ACCEPT, RELEASE, REJECT, RENEW = range(5)
GROUP_RESOURCE = 32


def new_group(broker, **configs):
    """A group that starts at the earliest offset; underscores in the names of configs stand for dots."""
    group = wire.fresh_name("queue")
    wanted = {"share.auto.offset.reset": "earliest"} | {k.replace("_", "."): str(v) for k, v in configs.items()}
    changes = [AlterableConfig(name=name, value=value) for name, value in wanted.items()]
    resource = AlterConfigsResource(resource_type=GROUP_RESOURCE, resource_name=group, configs=changes)
    (result,) = wire.call(broker, IncrementalAlterConfigsRequest(resources=[resource]), 1).responses
    assert result.error_code == 0, result.error_message
    asked = DescribeConfigsResource(resource_type=GROUP_RESOURCE, resource_name=group, configuration_keys=list(wanted))

    def applied():
        (found,) = wire.call(broker, DescribeConfigsRequest(resources=[asked]), 4).results
        return {each.name: each.value for each in found.configs} == wanted

    eventually(applied, "the group's configs")
    return group


def ranges(answer):
    """(first offset, last offset, delivery count) of what a partition's part of a response has acquired."""
    return [(each.first_offset, each.last_offset, each.delivery_count) for each in answer.acquired_records]


class ShareSession:
    """Fetches and acknowledges over one connection, under a new member id."""

    def __init__(self, connection, group, topic_id):
        self.connection, self.group, self.topic_id = connection, group, topic_id
        self.id, self.epoch = to_text(new_uuid(SystemChance())), 0

    def _next_epoch(self, epoch):
        if epoch is None:
            epoch, self.epoch = self.epoch, self.epoch + 1
        return epoch

    def fetch_request(self, *acks, epoch=None, partition=0, **fields):
        """`acks` are (first offset, last offset, type, ...)."""
        batches = [
            share_fetch.AcknowledgementBatch(first_offset=first, last_offset=last, acknowledge_types=types)
            for first, last, *types in acks
        ]
        wanted = share_fetch.FetchPartition(partition_index=partition, acknowledgement_batches=batches)
        defaults = {
            "group_id": self.group,
            "member_id": self.id,
            "share_session_epoch": self._next_epoch(epoch),
            "min_bytes": 1,
            "max_records": 500,
            "batch_size": 500,
            "topics": [share_fetch.FetchTopic(topic_id=self.topic_id, partitions=[wanted])],
        }
        return share_fetch.ShareFetchRequest(**defaults | fields)

    def send_fetch(self, *acks, **fields):
        return self.connection.call(self.fetch_request(*acks, **fields), 2)

    def fetch(self, *acks, **fields):
        """The partition's part of the response; an empty one if it is left out."""
        response = self.send_fetch(*acks, **fields)
        assert response.error_code == 0, response
        found = [each for topic in response.responses for each in topic.partitions]
        return found[0] if found else share_fetch.PartitionData()

    def acquire(self, **fields):
        """Fetch until there are records, and return their ranges."""
        return eventually(lambda: ranges(self.fetch(max_wait_ms=500, **fields)), "records")

    def acknowledge(self, *acks, epoch=None, partition=0, **fields):
        """The error code of the request, or else of the partition."""
        batches = [
            share_acknowledge.AcknowledgementBatch(first_offset=first, last_offset=last, acknowledge_types=types)
            for first, last, *types in acks
        ]
        wanted = share_acknowledge.AcknowledgePartition(partition_index=partition, acknowledgement_batches=batches)
        request = share_acknowledge.ShareAcknowledgeRequest(
            group_id=self.group,
            member_id=self.id,
            share_session_epoch=self._next_epoch(epoch),
            topics=[share_acknowledge.AcknowledgeTopic(topic_id=self.topic_id, partitions=[wanted])],
            **fields,
        )
        response = self.connection.call(request, 2)
        return response.error_code or response.responses[0].partitions[0].error_code

    def leave(self):
        """Leave the group and disconnect, which releases the member's records."""
        request = ShareGroupHeartbeatRequest(group_id=self.group, member_id=self.id, member_epoch=-1)
        assert self.connection.call(request, 1).error_code == 0
        self.close()

    def close(self):
        self.connection.close()


class ShareMember(ShareSession):
    """Joins, waits for partition 0 of the topic, and fetches it over one connection."""

    def __init__(self, broker, group, topic, client_id="share"):
        connection = Connection(broker.host, broker.port, client_id, CLOCK, socket_timeout_ms=wire.TIMEOUT_MS)
        asked = MetadataRequest(topics=[MetadataRequestTopic(name=topic)])
        super().__init__(connection, group, connection.call(asked, 12).topics[0].topic_id)
        self._member_epoch = 0
        eventually(lambda: self._is_assigned(topic), "an assignment")

    def beat(self):
        """Keep the membership, which fetches do not."""
        request = ShareGroupHeartbeatRequest(group_id=self.group, member_id=self.id, member_epoch=self._member_epoch)
        response = self.connection.call(request, 1)
        assert not response.error_code, response
        self._member_epoch = response.member_epoch

    def _is_assigned(self, topic):
        self.connection.call(FindCoordinatorRequest(coordinator_keys=[self.group]), 4)
        request = ShareGroupHeartbeatRequest(
            group_id=self.group, member_id=self.id, member_epoch=self._member_epoch, subscribed_topic_names=[topic]
        )
        response = self.connection.call(request, 1)
        if response.error_code:
            return False
        self._member_epoch = response.member_epoch
        return response.assignment is not None and bool(response.assignment.topic_partitions)


class Queue:
    """A topic of one partition and a share group."""

    def __init__(self, cluster, stack, topic_configs=None, **configs):
        self.cluster, self.broker, self._stack = cluster, cluster.brokers[0], stack
        self.topic = cluster.create_topic(configs=topic_configs)
        self.group = new_group(self.broker, **configs)

    def append(self, *sizes, **options):
        for size in sizes:
            batch = wire.batch([b"job"] * size, **options)
            eventually(lambda batch=batch: wire.produce(self.broker, self.topic, batch).error_code == 0)

    def member(self, client_id="share"):
        member = ShareMember(self.broker, self.group, self.topic, client_id)
        return self._stack.enter_context(contextlib.closing(member))
