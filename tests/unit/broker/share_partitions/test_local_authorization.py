"""A broker that is itself the leader or coordinator needs the same ACLs as for a request to another broker."""

import contextlib

import pytest

from odradek.broker.assembly.coordinators.group_lag import high_watermarks
from odradek.broker.assembly.coordinators.transactions import PeerConnections
from odradek.broker.coordinators.share.persister import ShareKey
from odradek.broker.security.authorization import CLUSTER_NAME, Operation, ResourceType
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages.create_acls import AclCreation, CreateAclsRequest
from odradek.network.server.connections.connection_info import ANONYMOUS, ConnectionInfo
from tests.support import wire
from tests.support.polling import eventually
from tests.support.share_member import REJECT, ShareMember, new_group
from tests.unit.broker.in_process import KAFKA4, in_process_broker

SETTINGS = KAFKA4 | {
    "authorizer.class.name": "kafka.security.authorizer.AclAuthorizer",
    "allow.everyone.if.no.acl.found": "true",
    "errors.deadletterqueue.auto.create.topics.enable": "true",
}
LETTERS = TopicPartition("dlq.jobs", 0)
LITERAL, DENY, ALLOW, ALL = 3, 2, 3, 2


@pytest.fixture
def broker(tmp_path, chroot):
    with in_process_broker(tmp_path, chroot, SETTINGS) as started:
        started.create("jobs")
        assert wire.produce(started, "jobs", wire.batch([b"job"])).error_code == ErrorCode.NONE
        yield started


def deny(broker, operation, resource, name):
    """Deny only this operation to the principal that the clients and the broker share."""
    common = {"resource_type": resource, "resource_name": name, "resource_pattern_type": LITERAL, "host": "*"}
    creations = [
        AclCreation(**common, principal=ANONYMOUS, operation=code, permission_type=permission)
        for code, permission in ((ALL, ALLOW), (operation, DENY))
    ]
    assert not any(each.error_code for each in broker.call(CreateAclsRequest(creations=creations), 2).results)
    eventually(lambda: not broker.context.authorizer.authorize(ConnectionInfo(""), operation, resource, name))


def reject(broker):
    group = new_group(broker, errors_deadletterqueue_topic_name=LETTERS.topic)
    with contextlib.closing(ShareMember(broker, group, "jobs")) as member:
        member.acquire()
        assert member.acknowledge((0, 0, REJECT)) == ErrorCode.NONE
    return group


def letters(broker):
    log = broker.server.log_manager.get_log(LETTERS)
    return 0 if log is None else log.log_end_offset


def is_refused(broker, caplog):
    eventually(lambda: letters(broker) or "could not write the dead letters" in caplog.text, "an outcome")
    return not letters(broker) and "TOPIC_AUTHORIZATION_FAILED" in caplog.text


def test_with_the_acls_the_topic_is_created_and_written(broker):
    reject(broker)
    eventually(lambda: letters(broker) == 1, "the dead letter")


def test_a_dead_letter_needs_write(broker, caplog):
    broker.create(LETTERS.topic, configs={"errors.deadletterqueue.group.enable": "true"})
    deny(broker, Operation.WRITE, ResourceType.TOPIC, LETTERS.topic)
    reject(broker)
    assert is_refused(broker, caplog)


def test_a_new_dead_letter_topic_needs_create(broker, caplog):
    deny(broker, Operation.CREATE, ResourceType.TOPIC, LETTERS.topic)
    deny(broker, Operation.CREATE, ResourceType.CLUSTER, CLUSTER_NAME)
    reject(broker)
    assert is_refused(broker, caplog)
    assert not broker.context.zk.topic_exists(LETTERS.topic)


def test_share_state_needs_cluster_action(broker):
    key, outcomes = ShareKey(reject(broker), broker.context.metadata_cache.topic_id("jobs"), 0), []
    eventually(lambda: letters(broker), "the dead letter")
    deny(broker, Operation.CLUSTER_ACTION, ResourceType.CLUSTER, CLUSTER_NAME)
    broker.context.share_persister.summarize(key, outcomes.append)
    assert eventually(lambda: outcomes)[0].code is ErrorCode.CLUSTER_AUTHORIZATION_FAILED


def test_lag_needs_describe(broker):
    jobs = TopicPartition("jobs", 0)
    with contextlib.closing(PeerConnections(broker.context, "test")) as peers:
        ask = high_watermarks(broker.context, peers, lambda: False, lambda: None)
        assert ask([jobs]) == {jobs: 1}
        deny(broker, Operation.DESCRIBE, ResourceType.TOPIC, "jobs")
        assert ask([jobs]) == {}
