"""When an operation of the test cluster returns, the next request finds its effect on every broker."""

import pytest

from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages.delete_acls import DeleteAclsFilter
from odradek.network.protocol.messages.describe_acls import DescribeAclsRequest
from tests.support import wire
from tests.support.configs import TOPIC
from tests.support.replication import seen_partitions
from tests.support.rules_in_force import permissions

SETTINGS = {
    "authorizer.class.name": "kafka.security.authorizer.AclAuthorizer",
    "super.users": "User:ANONYMOUS",
    "auto.leader.rebalance.enable": "false",
}
ANY, READ = 1, 3
EVERY_ACL = {
    **dict.fromkeys(("resource_type_filter", "pattern_type_filter", "operation", "permission_type"), ANY),
    **dict.fromkeys(("resource_name_filter", "principal_filter", "host_filter")),
}


@pytest.mark.parametrize("kind", ["odradek", "kafka"])
def test_each_operation_is_applied_when_it_returns(make_cluster, kind):
    cluster = make_cluster([kind] * 2, settings=SETTINGS)

    def seen():
        first, second = (seen_partitions(broker, "t") for broker in cluster.brokers)
        assert first == second
        return first

    def acl_counts():
        return [len(wire.call(broker, DescribeAclsRequest(**EVERY_ACL), 3).resources) for broker in cluster.brokers]

    for _ in range(3):
        cluster.create_topic("t", [[1]])
        assert seen() == {0: (1, {1}, {1})}
        for limit, error in (("100", ErrorCode.MESSAGE_TOO_LARGE), (None, ErrorCode.NONE)):
            cluster.alter_configs(TOPIC, "t", {"max.message.bytes": limit})
            assert wire.produce(cluster.brokers[1], "t", wire.batch([bytes(200)])).error_code == error
        cluster.add_partitions("t", 2)
        assert seen().keys() == {0, 1}
        cluster.reassign("t", 0, [0, 1])
        assert seen()[0] == (1, {0, 1}, {0, 1})
        cluster.elect("t", 0)
        assert seen()[0] == (0, {0, 1}, {0, 1})
        cluster.create_acls(*permissions("alice", (TOPIC, "t", READ)))
        assert acl_counts() == [1, 1]
        assert cluster.delete_acls(DeleteAclsFilter(**EVERY_ACL)) == 1
        assert acl_counts() == [0, 0]
        cluster.delete_topic("t")
        assert seen() == {}
    with pytest.raises(AssertionError, match="INVALID_REPLICATION_FACTOR"):
        cluster.create_topic(replication_factor=3)
