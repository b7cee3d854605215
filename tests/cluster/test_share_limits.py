"""The ACLs and the fetch quota of ShareFetch and ShareAcknowledge."""

from __future__ import annotations

import contextlib

import pytest
from confluent_kafka import KafkaError, KafkaException

from odradek.broker.security.authorization import Operation, ResourceType
from odradek.network.protocol.errors import ErrorCode as E
from odradek.network.protocol.messages.alter_client_quotas import (
    AlterClientQuotasRequest,
    EntityData,
    EntryDataRequest,
    OpData,
)
from odradek.network.protocol.messages.create_acls import AclCreation
from tests.support import wire
from tests.support.kafka4 import running_kafka4
from tests.support.polling import eventually
from tests.support.secured import ALLOW, LITERAL
from tests.support.share_consumers import ConfluentConsumer, receive
from tests.support.share_member import ACCEPT, RELEASE, Queue, ranges

SETTINGS = {
    "authorizer.class.name": "kafka.security.authorizer.AclAuthorizer",
    "allow.everyone.if.no.acl.found": "true",
    "quota.window.num": "2",
}


@pytest.fixture(scope="module")
def cluster(zookeeper, tmp_path_factory):
    directory = tmp_path_factory.mktemp("share-limits")
    with running_kafka4("odradek", directory, f"{zookeeper}/{directory.name}", SETTINGS) as cluster:
        yield cluster


@pytest.fixture
def queue(cluster):
    with contextlib.ExitStack() as stack:
        yield Queue(cluster, stack)


def allow(queue, resource_type, *operations):
    """The first ACL of the queue's group or topic ends everybody's free access to it."""
    creations = [
        AclCreation(
            resource_type=resource_type,
            resource_name=queue.group if resource_type is ResourceType.GROUP else queue.topic,
            resource_pattern_type=LITERAL,
            principal="User:ANONYMOUS",
            host="*",
            operation=operation,
            permission_type=ALLOW,
        )
        for operation in operations
    ]
    queue.cluster.create_acls(*creations)


def holding_member(queue):
    """A member that holds offsets 0 and 1."""
    queue.append(2)
    member = queue.member()
    assert member.acquire() == [(0, 1, 1)]
    return member


def test_both_requests_need_read_on_the_group(queue):
    member = holding_member(queue)
    allow(queue, ResourceType.GROUP, Operation.DESCRIBE, Operation.DELETE)
    eventually(lambda: member.send_fetch().error_code == E.GROUP_AUTHORIZATION_FAILED)
    member.epoch -= 1  # a refused request does not advance the session
    queue.append(1)
    refused = member.send_fetch((0, 1, ACCEPT), epoch=member.epoch)
    assert (refused.error_code, refused.responses) == (E.GROUP_AUTHORIZATION_FAILED, [])
    assert member.acknowledge((0, 1, ACCEPT), epoch=-1) == E.GROUP_AUTHORIZATION_FAILED

    allow(queue, ResourceType.GROUP, Operation.READ)
    eventually(lambda: member.acknowledge((0, 1, RELEASE), epoch=member.epoch) == E.NONE)
    member.epoch += 1
    assert member.acquire() == [(0, 1, 2), (2, 2, 1)]


def test_both_requests_need_read_on_the_topic(queue):
    member = holding_member(queue)
    allow(queue, ResourceType.TOPIC, Operation.WRITE)
    eventually(lambda: member.fetch().error_code == E.TOPIC_AUTHORIZATION_FAILED)
    queue.append(1)
    refused = member.fetch((0, 1, ACCEPT))
    assert refused.error_code == refused.acknowledge_error_code == E.TOPIC_AUTHORIZATION_FAILED
    assert (ranges(refused), wire.records_of(refused)) == ([], [])
    assert member.fetch(topics=[]).error_code == E.TOPIC_AUTHORIZATION_FAILED, "also for the session's partitions"
    assert member.acknowledge((0, 1, ACCEPT)) == E.TOPIC_AUTHORIZATION_FAILED

    allow(queue, ResourceType.TOPIC, Operation.READ)
    eventually(lambda: member.acknowledge((0, 1, RELEASE)) == E.NONE)
    assert member.acquire() == [(0, 1, 2), (2, 2, 1)]


@pytest.mark.parametrize("resource_type", [ResourceType.GROUP, ResourceType.TOPIC], ids=lambda each: each.name)
def test_a_client_reports_the_missing_permission(queue, resource_type):
    expected = getattr(KafkaError, f"{resource_type.name}_AUTHORIZATION_FAILED")
    allow(queue, resource_type, Operation.DESCRIBE)
    config = {"bootstrap.servers": queue.broker.address, "group.id": queue.group}
    with (
        contextlib.closing(ConfluentConsumer(queue.topic, config)) as consumer,
        pytest.raises(KafkaException) as raised,
    ):
        receive(consumer)
    assert raised.value.args[0].code() == expected


def test_a_throttled_member_gets_the_records_that_were_locked_for_it(queue):
    entry = EntryDataRequest(
        entity=[EntityData(entity_type="client-id", entity_name="slow")],
        ops=[OpData(key="consumer_byte_rate", value=1000.0)],
    )
    assert wire.call(queue.broker, AlterClientQuotasRequest(entries=[entry]), 1).entries[0].error_code == E.NONE
    member = queue.member("slow")
    sent, received = [], []

    def is_throttled():
        sent.append((len(sent) * 150, len(sent) * 150 + 149, 1))
        queue.append(150)
        response = eventually(lambda: (found := member.send_fetch(max_wait_ms=500)).responses and found)
        (answer,) = response.responses[0].partitions
        assert ranges(answer) == sent[-1:]
        received.extend(record.offset for record in wire.records_of(answer))
        return response.throttle_time_ms > 0

    eventually(is_throttled, "a throttled response")
    assert received == list(range(len(sent) * 150))
    assert member.acknowledge((0, received[-1], ACCEPT)) == E.NONE
