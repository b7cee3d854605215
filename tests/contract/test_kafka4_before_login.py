"""ApiVersions 5 on a SASL listener before authentication. Odradek only: Kafka 4.4 skips the destination check there."""

import pytest

from odradek.network.protocol.api import ApiKey
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.header import RequestHeader, encode_request
from odradek.network.protocol.messages.api_versions import ApiVersionsResponse
from odradek.network.protocol.messages.describe_cluster import DescribeClusterRequest
from tests.support import wire
from tests.support.guarded import OPEN, running_guarded
from tests.support.kafka4 import KAFKA4
from tests.support.kafka4_requests import versions_request
from tests.support.sockets import RawClient


def ask(guarded, answered_in, **destination):
    client = RawClient(guarded.ports[0][OPEN])
    try:
        client.send(encode_request(RequestHeader(ApiKey.API_VERSIONS, 5, 1, "test"), versions_request(**destination)))
        return ApiVersionsResponse.decode(client.frame(), answered_in, 4)
    finally:
        client.close()


def test_the_destination_is_checked(zookeeper, tmp_path):
    with running_guarded(["odradek"], tmp_path, f"{zookeeper}/{wire.fresh_name()}", **KAFKA4) as guarded:
        cluster_id, node = wire.call(guarded.broker, DescribeClusterRequest(), 2).cluster_id, guarded.broker.broker_id
        assert ask(guarded, 5, cluster_id=cluster_id, node_id=node + 1).error_code == ErrorCode.REBOOTSTRAP_REQUIRED
        assert ask(guarded, 5, cluster_id=cluster_id, node_id=node).error_code == 0


@pytest.mark.without_kafka4
def test_without_the_feature_the_answer_is_in_version_0(zookeeper, tmp_path):
    with running_guarded(["odradek"], tmp_path, f"{zookeeper}/{wire.fresh_name()}") as guarded:
        response = ask(guarded, 0)
    assert (response.error_code, response.api_keys[0].max_version) == (ErrorCode.UNSUPPORTED_VERSION, 4)
