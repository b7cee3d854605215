"""An ACL for a subnet applies to the clients in it, and is refused wherever it would be ignored."""

from dataclasses import replace

import pytest

from odradek.broker.security.acl.bindings import ALL_OPERATIONS, ALLOW, DENY, LITERAL, Entry, Pattern
from odradek.broker.security.acl.index import AclIndex
from odradek.broker.security.authorization import Operation, ResourceType
from odradek.controller.zk.znodes import paths
from odradek.controller.zk.znodes.payloads import BrokerInfo, EndPoint, encode_broker
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages.create_acls import AclCreation, CreateAclsRequest
from odradek.network.protocol.messages.metadata import MetadataRequest, MetadataRequestTopic
from odradek.network.server.connections.connection_info import java_host
from tests.support.cluster_files import RISKY, Applier
from tests.unit.broker.in_process import in_process_broker

TOPIC = ResourceType.TOPIC
SETTINGS = {
    "authorizer.class.name": "kafka.security.authorizer.AclAuthorizer",
    "allow.everyone.if.no.acl.found": "true",
}
FILE = """
users:
  ANONYMOUS:
    acls:
      - {topic: secret, operations: [all]}
      - {topic: secret, operations: [all], permission: deny, host: "%s"}
"""


@pytest.mark.parametrize(
    ("subnet", "inside", "outside"),
    [
        ("10.1.0.0/16", ["10.1.0.0", "10.1.255.255", "::ffff:10.1.2.3"], ["10.0.255.255", "10.2.0.0", "::a01:0"]),
        ("10.1.2.3/16", ["10.1.9.9"], ["10.2.2.3"]),
        ("10.1.2.3/32", ["10.1.2.3"], ["10.1.2.2"]),
        ("0.0.0.0/0", ["255.255.255.255"], ["::1"]),
        ("2001:DB8::/32", ["2001:db8::", "2001:db8:ffff::1"], ["2001:db9::", "32.1.13.184"]),
        ("fe80::/10", ["fe80::1%eth0"], ["fec0::1"]),
    ],
)
def test_a_subnet_contains_its_addresses_until_its_last_acl_goes(subnet, inside, outside):
    index, entries = AclIndex(), frozenset({Entry("User:*", subnet, Operation.READ, ALLOW)})

    def allowed():
        return [it for it in inside + outside if index.decide("User:a", java_host(it), Operation.READ, TOPIC, "a")]

    for name in "ab":
        index.put(Pattern(TOPIC, name), entries)
    index.put(Pattern(TOPIC, "b"), frozenset())
    assert allowed() == inside
    index.put(Pattern(TOPIC, "a"), frozenset())
    assert allowed() == []


@pytest.fixture
def broker(tmp_path, chroot):
    with in_process_broker(tmp_path, chroot, SETTINGS) as started:
        started.create("secret")
        yield started


def deny(broker, host):
    acl = AclCreation(
        resource_type=TOPIC, resource_name="secret", resource_pattern_type=LITERAL, principal="User:*", host=host,
        operation=ALL_OPERATIONS, permission_type=DENY,
    )  # fmt: skip
    return broker.call(CreateAclsRequest(creations=[acl]), 3).results[0]


def is_denied(broker):
    (topic,) = broker.call(MetadataRequest(topics=[MetadataRequestTopic(name="secret")]), 9).topics
    return topic.error_code == ErrorCode.TOPIC_AUTHORIZATION_FAILED


def test_a_denied_subnet_cannot_reach_the_topic(broker, tmp_path):
    applier = Applier(tmp_path, "-b", f"{broker.host}:{broker.port}")
    applier.ensure(FILE % "10.0.0.0/8")
    assert not is_denied(broker)
    done = applier.run("acls", "add", "--principal", "User:*", "--operation", "all", "--topic", "secret", "--deny",
                       "--host", "127.0.0.0/8")  # fmt: skip
    assert (done.code, is_denied(broker)) == (0, True)


def test_a_malformed_subnet_is_refused(broker, tmp_path):
    for host in (
        "10.0.0.0/33",
        "10.0.0.0/",
        "10.0.0.0/+8",
        "10/8",
        "localhost/8",
        "10.0.0.0/255.0.0.0",
        "::ffff:10.0.0.0/104",
    ):
        assert deny(broker, host).error_code == ErrorCode.INVALID_REQUEST, host
    done = Applier(tmp_path, "-b", f"{broker.host}:{broker.port}").apply(FILE % "10.0.0.0/33", *RISKY)
    assert (done.code, "nothing was changed" in done.err, "is not a subnet" in done.err) == (1, True, True)


def test_a_broker_refuses_a_subnet_while_an_earlier_one_is_registered(broker):
    earlier = BrokerInfo(7, (EndPoint("OTHER", broker.host, broker.port, "PLAINTEXT"),))
    broker.context.zk.create_recursive(paths.broker_id(7), encode_broker(earlier, 0))
    result = deny(broker, "127.0.0.0/8")
    assert (result.error_code, "127.0.0.0/8: 7." in result.error_message) == (ErrorCode.UNSUPPORTED_VERSION, True)
    assert not deny(broker, "10.0.0.1").error_code


def test_the_commands_send_no_acl_to_a_cluster_that_would_accept_a_subnet_and_ignore_it(broker, tmp_path):
    broker.context.features = replace(broker.context.features, supported={})
    applier = Applier(tmp_path, "-b", f"{broker.host}:{broker.port}")
    hosts = ("--host", "10.0.0.1", "--host", "127.0.0.0/8")
    added = applier.run("acls", "add", "--principal", "User:*", "--operation", "all", "--topic", "secret", *hosts)
    for done in (added, *(applier.apply(FILE % "127.0.0.0/8", *options) for options in (RISKY, ["--dry-run"]))):
        assert (done.code, "would ignore the ACL" in done.err) == (1, True), done
    assert applier.run("acls", "list").out == ""
