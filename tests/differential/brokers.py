"""One broker of each kind with the same settings: small groups, an authorizer, and no timer that expires in a test."""

import contextlib

from odradek.broker.security.authorization import Operation, ResourceType
from odradek.dev.ports import free_ports
from odradek.network.protocol.messages.create_acls import AclCreation, CreateAclsRequest
from odradek.network.protocol.messages.find_coordinator import FindCoordinatorRequest
from tests.reference.kraft import KraftCluster
from tests.support import kafka4, sasl, wire
from tests.support.cluster import KAFKA4, Cluster
from tests.support.polling import eventually

MAX_MEMBERS = 3
TIMEOUT_MS = 900_000
"""Of sessions, rebalances, transactions and locks."""
USER = "alice"
"""Sends the compared requests. The plain listener's anonymous user is a super user, who prepares and inspects."""
LITERAL, DENY, ALLOW, ALL = 3, 2, 3, 2

SETTINGS = {
    **kafka4.SETTINGS,
    "super.users": "User:ANONYMOUS",
    "sasl.enabled.mechanisms": "PLAIN",
    "auto.create.topics.enable": "false",
    "log.cleaner.backoff.ms": "15000",
    "log.index.size.max.bytes": "4096",
    "log.segment.delete.delay.ms": "1000",
    "offset.metadata.max.bytes": "10",
    "group.consumer.assignors": "range,uniform",
    "group.share.delivery.count.limit": "3",
    **{f"group.{kind}max.size": str(MAX_MEMBERS) for kind in ("", "consumer.", "share.")},
    **{
        f"group.{name}.ms": str(TIMEOUT_MS)
        for bound in ("", "max.")
        for name in (
            f"consumer.{bound}session.timeout",
            f"share.{bound}session.timeout",
            f"share.{bound}record.lock.duration",
        )
    },
}


def acl(resource_type, name, operation, permission):
    """An ACL of `USER`."""
    return AclCreation(
        resource_type=resource_type,
        resource_name=name,
        resource_pattern_type=LITERAL,
        principal=f"User:{USER}",
        host="*",
        operation=operation,
        permission_type=permission,
    )


def running_odradek(directory, zookeeper):
    """A context manager for Odradek's broker."""
    settings = {**KAFKA4, "authorizer.class.name": "kafka.security.authorizer.AclAuthorizer"}
    return _running(Cluster(["odradek"], directory, zookeeper, settings))


def running_kafka(directory):
    """A context manager for Apache Kafka's broker."""
    settings = {**kafka4.KAFKA_ONLY, "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer"}
    cluster = KraftCluster(directory, settings)
    cluster.brokers[0].settings["listener.security.protocol.map"] += f",{sasl.LISTENER}:{sasl.LISTENER}"
    return _running(cluster)


@contextlib.contextmanager
def _running(cluster):
    (broker,) = cluster.brokers
    secured = sasl.sasl_settings(broker.port, *free_ports(1))
    listeners = f"{broker.settings['listeners']},{secured['listeners'].partition(',')[2]}"
    broker.settings.update({**secured, **SETTINGS, "listeners": listeners})
    try:
        cluster.start()
        _prepare(broker)
        yield broker
    finally:
        cluster.kill()


def _prepare(broker):
    """Allow `USER` everything, and create the internal topics."""
    kinds = (ResourceType.TOPIC, ResourceType.GROUP, ResourceType.TRANSACTIONAL_ID)
    creations = [acl(kind, "*", ALL, ALLOW) for kind in kinds]
    creations.append(acl(ResourceType.CLUSTER, "kafka-cluster", Operation.IDEMPOTENT_WRITE, ALLOW))
    assert not any(each.error_code for each in wire.call(broker, CreateAclsRequest(creations=creations), 3).results)
    for key_type, key in enumerate(("group", "transaction", f"group:{'A' * 21}Q:0")):
        request = FindCoordinatorRequest(key_type=key_type, coordinator_keys=[key])
        eventually(lambda request=request: not wire.call(broker, request, 6).coordinators[0].error_code, key)
