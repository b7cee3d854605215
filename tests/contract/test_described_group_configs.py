"""A broker uses the group configs that it describes, also if their notification is still on its way."""

import pytest

from odradek.controller.zk.znodes import paths
from odradek.controller.zk.znodes.payloads import encode_config
from odradek.network.protocol.messages.describe_configs import DescribeConfigsRequest, DescribeConfigsResource
from tests.support import wire
from tests.support.share_member import GROUP_RESOURCE
from tests.support.zookeeper import zookeeper_client

RESET = "share.auto.offset.reset"


@pytest.mark.parametrize("kafka4", ["odradek"], indirect=True)
def test_a_described_offset_reset_applies_to_the_first_fetch(kafka4, new_queue):
    queue = new_queue()
    queue.group = wire.fresh_name("unannounced")
    queue.append(3)
    with zookeeper_client(kafka4.zookeeper) as client:
        client.create(paths.config_entity(paths.group_config(queue.group)), encode_config({RESET: "earliest"}))
    asked = DescribeConfigsResource(resource_type=GROUP_RESOURCE, resource_name=queue.group, configuration_keys=[RESET])
    (found,) = wire.call(queue.broker, DescribeConfigsRequest(resources=[asked]), 4).results
    assert found.configs[0].value == "earliest"
    assert queue.member().acquire() == [(0, 2, 1)]
