"""Changes of topics, ACLs and group configs, made by the super user."""

from odradek.broker.security.authorization import Operation, ResourceType
from odradek.network.protocol.messages.create_acls import CreateAclsRequest
from odradek.network.protocol.messages.create_partitions import CreatePartitionsRequest, CreatePartitionsTopic
from odradek.network.protocol.messages.create_topics import CreatableTopic, CreateTopicsRequest
from odradek.network.protocol.messages.delete_acls import DeleteAclsFilter, DeleteAclsRequest
from odradek.network.protocol.messages.delete_topics import DeleteTopicsRequest
from odradek.network.protocol.messages.describe_acls import DescribeAclsRequest
from odradek.network.protocol.messages.metadata import MetadataRequest, MetadataRequestTopic
from tests.differential.brokers import ALL, DENY, acl
from tests.differential.session import WAIT_S
from tests.support.polling import eventually

_RESOURCES = {"g": ResourceType.GROUP, "t": ResourceType.TRANSACTIONAL_ID}


def create_topics(session, **counts):
    topics = [CreatableTopic(name=session.name(t), num_partitions=n, replication_factor=1) for t, n in counts.items()]
    results = session.admin(CreateTopicsRequest(topics=topics, timeout_ms=WAIT_S * 1000), 7).topics
    session.note([{"name": each.name, "error_code": each.error_code} for each in results])
    created = {each.name[-1] for each in results if not each.error_code}
    _await_topics(session, {topic: count for topic, count in counts.items() if topic in created})


def delete_topic(session, topic):
    response = session.admin(DeleteTopicsRequest(topic_names=[session.name(topic)], timeout_ms=WAIT_S * 1000), 5)
    session.note(response)
    _await_topics(session, {topic: 0})


def recreate_topic(session, topic, count):
    delete_topic(session, topic)
    create_topics(session, **{topic: count})


def add_partition(session, topic):
    count = session.partitions.get(topic, 0) + 1
    wanted = CreatePartitionsTopic(name=session.name(topic), count=count, assignments=None)
    response = session.admin(CreatePartitionsRequest(topics=[wanted], timeout_ms=WAIT_S * 1000), 3)
    session.note(response)
    if not response.results[0].error_code:
        _await_topics(session, {topic: count})


def _await_topics(session, counts):
    def is_known(topic, count):
        request = MetadataRequest(topics=[MetadataRequestTopic(name=session.name(topic))])
        (found,) = session.admin(request, 12).topics
        if count and not found.error_code:
            session.topic_ids[topic] = found.topic_id
        return len(found.partitions) == count and (not count or all(p.leader_id >= 0 for p in found.partitions))

    for topic, count in counts.items():
        eventually(lambda topic=topic, count=count: is_known(topic, count), f"{count} partitions of {topic}", WAIT_S)
        session.partitions[topic] = count
        session.label("topic", session.topic_id(topic))
    await_metadata(session)


def await_metadata(session):
    """Kafka's coordinators learn of a change after Metadata shows it, but before the next change takes effect."""
    marker = acl(ResourceType.GROUP, session.name("marker"), Operation.READ, DENY)
    _set_acl(session, marker, marker not in session.acls)


def deny(session, resource, operation):
    """Deny the user an operation on the group `g`, the transactional id `t` or a topic."""
    kind = _RESOURCES.get(resource, ResourceType.TOPIC)
    entry = acl(kind, session.name(resource), ALL if operation == "ALL" else Operation[operation], DENY)
    if entry not in session.acls:
        _set_acl(session, entry, True)


def allow_all(session):
    for entry in list(session.acls):
        _set_acl(session, entry, False)


def _set_acl(session, entry, is_wanted):
    matching = {
        "resource_type_filter": entry.resource_type,
        "resource_name_filter": entry.resource_name,
        "pattern_type_filter": entry.resource_pattern_type,
        "principal_filter": entry.principal,
        "host_filter": entry.host,
        "operation": entry.operation,
        "permission_type": entry.permission_type,
    }
    if is_wanted:
        session.admin(CreateAclsRequest(creations=[entry]), 3)
        session.acls.append(entry)
    else:
        session.admin(DeleteAclsRequest(filters=[DeleteAclsFilter(**matching)]), 3)
        session.acls.remove(entry)
    eventually(lambda: bool(session.admin(DescribeAclsRequest(**matching), 3).resources) == is_wanted, "an ACL", WAIT_S)


def clean_up(session):
    """Delete the topics and ACLs, so that a broker can run any number of sequences."""
    allow_all(session)
    if names := session.names([topic for topic, count in session.partitions.items() if count]):
        session.admin(DeleteTopicsRequest(topic_names=names, timeout_ms=WAIT_S * 1000), 5)
