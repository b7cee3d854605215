"""The ACL checks of the share group APIs, and what is refused without the `kafka4` feature."""

from __future__ import annotations

import pytest

from odradek.broker.security.acl.bindings import ALLOW, LITERAL, Binding, Entry, Pattern
from odradek.broker.security.authorization import Operation, ResourceType
from odradek.network.protocol.errors import ErrorCode as E
from odradek.network.protocol.messages import incremental_alter_configs as configs
from odradek.network.protocol.messages.consumer_group_describe import ConsumerGroupDescribeRequest
from odradek.network.protocol.messages.consumer_group_heartbeat import ConsumerGroupHeartbeatRequest
from odradek.network.protocol.messages.delete_groups import DeleteGroupsRequest
from odradek.network.protocol.messages.describe_groups import DescribeGroupsRequest
from odradek.network.protocol.messages.find_coordinator import FindCoordinatorRequest
from odradek.network.protocol.messages.share_group_heartbeat import ShareGroupHeartbeatRequest
from odradek.network.protocol.messages.update_features import FeatureUpdateKey, UpdateFeaturesRequest
from tests.support.kafka4 import KAFKA4, SETTINGS
from tests.support.polling import eventually
from tests.support.share_groups import alter_request, delete_request, describe_request, offsets_request
from tests.support.wire import fresh_name
from tests.unit.broker.requests.driven import driven_broker

SECURED = {
    "authorizer.class.name": "kafka.security.authorizer.AclAuthorizer",
    "super.users": "User:ANONYMOUS;User:admin",
}
SWITCH = "odradek features enable kafka4"
GROUP, TOPIC = ResourceType.GROUP, ResourceType.TOPIC
NO_GROUP, NO_TOPIC = E.GROUP_AUTHORIZATION_FAILED, E.TOPIC_AUTHORIZATION_FAILED


def join(group):
    return ShareGroupHeartbeatRequest(group_id=group, member_id="m", subscribed_topic_names=["t"])


def set_config(kind, name, key, value):
    change = configs.AlterableConfig(name=key, config_operation=0, value=value)
    resource = configs.AlterConfigsResource(resource_type=kind, resource_name=name, configs=[change])
    return configs.IncrementalAlterConfigsRequest(resources=[resource])


def first_error(struct):
    """Code and message of the first error at any depth."""
    if getattr(struct, "error_code", 0):
        return struct.error_code, struct.error_message
    lists = (getattr(struct, field.name) for field in getattr(struct, "FIELDS", ()))
    inner = (first_error(each) for items in lists if isinstance(items, list) for each in items)
    return next((each for each in inner if each[0]), (E.NONE, None))


@pytest.fixture(scope="module")
def secured(tmp_path_factory):
    settings = {**KAFKA4, **SETTINGS, **SECURED, "offsets.topic.num.partitions": "1"}
    with driven_broker(tmp_path_factory.mktemp("secured"), settings) as broker:
        broker.create_topic("t")
        broker.call(FindCoordinatorRequest(key="any"), 1)
        eventually(lambda: (found := broker.call(join("busy"), 1).assignment) and found.topic_partitions)
        yield broker


def answers(broker, request, version, *grants):
    """What a new user gets without any permission, and after each further one."""
    user = fresh_name("User:u")
    client = broker.client(user)
    for grant in (None, *grants):
        if grant is not None:
            operation, resource, name = grant
            binding = Binding(Pattern(resource, name, LITERAL), Entry(user, "*", operation, ALLOW))
            assert broker.context.acls.create_acls([binding]) == [None]
        client.send(request, version)
        broker.turn(client)
        yield client.response()


@pytest.mark.parametrize(
    ("make", "version", "of_group", "of_topic", "is_busy"),
    [
        (join, 1, Operation.READ, Operation.DESCRIBE, True),
        (describe_request, 1, Operation.DESCRIBE, Operation.DESCRIBE, True),
        (lambda group: offsets_request(group, {"t": [0]}), 1, Operation.DESCRIBE, Operation.DESCRIBE, True),
        (lambda group: alter_request(group, {"t": {0: 0}}), 0, Operation.READ, Operation.READ, False),
        (lambda group: delete_request(group, "t"), 0, Operation.DELETE, Operation.READ, False),
        (lambda group: DeleteGroupsRequest(groups_names=[group]), 3, Operation.DELETE, None, False),
    ],
    ids=["heartbeat", "describe", "describe offsets", "alter offsets", "delete offsets", "delete group"],
)
def test_permissions(secured, make, version, of_group, of_topic, is_busy):
    group = "busy" if is_busy else fresh_name()
    if not is_busy:
        assert first_error(secured.call(alter_request(group, {"t": {0: 0}}), 0))[0] == E.NONE
    grants = [(of_group, GROUP, group), *([(of_topic, TOPIC, "t")] if of_topic else [])]
    codes = [first_error(each)[0] for each in answers(secured, make(group), version, *grants)]
    assert codes == ([NO_GROUP, NO_TOPIC, E.NONE] if of_topic else [NO_GROUP, E.NONE])


def test_share_groups_and_their_rebalances_are_counted(secured):
    metrics, names = secured.context.metrics, ("kafka.server", "group-coordinator-metrics")

    def counts():
        by_state = [metrics.value(*names, "share-group-count", state=state) for state in ("Stable", "Empty")]
        return metrics.value(*names, "group-count", protocol="share"), *by_state

    groups, stable, empty = counts()
    rebalances = metrics.get(*names, "share-group-rebalance").count
    secured.call(join("counted"), 1)
    assert counts() == (groups + 1, stable + 1, empty)
    assert metrics.get(*names, "share-group-rebalance").count == rebalances + 1


def test_all_offsets_are_only_those_of_describable_topics(secured):
    grants = (Operation.DESCRIBE, GROUP, "busy"), (Operation.DESCRIBE, TOPIC, "t")
    found = [each.groups[0] for each in answers(secured, offsets_request("busy"), 1, *grants)]
    assert [(each.error_code, len(each.topics)) for each in found] == [(NO_GROUP, 0), (0, 0), (0, 1)]


def test_describe_groups_6_does_not_reveal_whether_a_group_exists(secured):
    found = answers(secured, DescribeGroupsRequest(groups=["nope"]), 6, (Operation.DESCRIBE, GROUP, "nope"))
    assert [first_error(each)[0] for each in found] == [NO_GROUP, E.GROUP_ID_NOT_FOUND]


@pytest.fixture(scope="module")
def plain(tmp_path_factory):
    with driven_broker(tmp_path_factory.mktemp("plain")) as broker:
        broker.create_topic("t")
        yield broker


@pytest.mark.parametrize(
    ("message", "version", "code"),
    [
        (join("g"), 1, E.UNSUPPORTED_VERSION),
        (describe_request("g"), 1, E.UNSUPPORTED_VERSION),
        (offsets_request("g"), 1, E.UNSUPPORTED_VERSION),
        (alter_request("g", {}), 0, E.UNSUPPORTED_VERSION),
        (delete_request("g"), 0, E.UNSUPPORTED_VERSION),
        (ConsumerGroupHeartbeatRequest(group_id="g", member_id="m"), 1, E.UNSUPPORTED_VERSION),
        (ConsumerGroupDescribeRequest(group_ids=["g"]), 1, E.UNSUPPORTED_VERSION),
        (set_config(32, "g", "share.auto.offset.reset", "earliest"), 1, E.INVALID_REQUEST),
        (set_config(2, "t", "errors.deadletterqueue.group.enable", "true"), 1, E.INVALID_CONFIG),
    ],
    ids=lambda each: type(each).__name__,
)
def test_refusals_name_the_switch(plain, message, version, code):
    found, text = first_error(plain.call(message, version))
    assert found == code
    assert SWITCH in text


def test_only_members_are_logged_while_the_consumer_protocol_is_off(plain, caplog):
    client = plain.client()
    for request, lines in ((ConsumerGroupDescribeRequest(group_ids=["g"]), 0), (ConsumerGroupHeartbeatRequest(), 1)):
        client.send(request, 1, "logged")
        plain.turn(client)
        client.response()
        assert caplog.text.count(SWITCH) == lines


def test_group_configs_and_the_consumer_protocol_follow_the_feature_at_run_time(tmp_path):
    with driven_broker(tmp_path, SETTINGS) as broker:
        context = broker.context
        assert not context.group_coordinator.serves_consumer_protocol
        enable(broker)
        eventually(lambda: context.group_coordinator.serves_consumer_protocol)
        assert first_error(broker.call(set_config(32, "g", "share.delivery.count.limit", "3"), 1))[0] == E.NONE
        eventually(lambda: context.share_settings.of("g").delivery_count_limit == 3)


def enable(broker):
    update = FeatureUpdateKey(feature="kafka4", max_version_level=1)
    assert first_error(broker.call(UpdateFeaturesRequest(feature_updates=[update], timeout_ms=30_000), 1))[0] == E.NONE
