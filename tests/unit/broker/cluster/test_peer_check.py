"""A connection between brokers sends no request to another broker than the one that it was meant for."""

import select
from contextlib import closing

import pytest

from odradek.broker.api import api_versions
from odradek.broker.assembly.coordinators.transactions import PeerConnections
from odradek.broker.cluster.metadata_cache import Node
from odradek.network.client.peer_check import PeerCheck
from odradek.network.client.peer_connection import PeerConnection
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages.api_versions import ApiVersionsRequest
from odradek.network.protocol.messages.metadata import MetadataRequest
from odradek.network.protocol.messages.stop_replica import StopReplicaRequest
from odradek.network.socket_wrappers import ConnectionFailed
from odradek.timer.clock import SystemClock
from tests.unit.broker.in_process import KAFKA4, in_process_broker


@pytest.fixture
def broker(request, tmp_path, chroot, monkeypatch):
    """An earlier release knows no tag, and KIP-1242 only with the kafka4 feature."""
    kind = getattr(request, "param", "today")
    if kind != "today":
        monkeypatch.setattr(api_versions, "is_tagged", lambda request: False)
    with in_process_broker(tmp_path, chroot, KAFKA4 if kind == "KIP-1242" else {}) as started:
        yield started


def connect(broker, check, broker_id):
    return PeerConnection(broker.host, broker.port, "test", SystemClock(), check=check, broker_id=broker_id)


@pytest.mark.parametrize("broker", ["today", "KIP-1242"], indirect=True)
def test_another_broker_or_cluster_gets_no_request_and_is_logged_once(broker, caplog):
    context = broker.context
    for check, meant in [(context.peer_check, 77), (PeerCheck("another", SystemClock()), context.broker_id)]:
        caplog.clear()
        for _ in range(3):
            connection = connect(broker, check, meant)
            with pytest.raises(ConnectionFailed, match=f"of broker {meant} leads to"):
                connection.call(MetadataRequest(), 9)
            assert connection.closed
        assert sum("leads to" in message for message in caplog.messages) == 1
    with connect(broker, context.peer_check, context.broker_id) as connection:
        assert connection.call(MetadataRequest(), 9).cluster_id == context.cluster_id


def test_a_new_feature_closes_the_connections_of_clients_and_not_of_peers(broker):
    context = broker.context
    with connect(broker, context.peer_check, context.broker_id) as peer, connect(broker, None, -1) as client:
        peer.call(MetadataRequest(), 9)
        client.call(ApiVersionsRequest(client_software_name="test", client_software_version="1"), 3)
        broker.server.socket_server.close_negotiated()
        assert select.select([client], [], [], 30)[0]
        assert peer.call(MetadataRequest(), 9).cluster_id == context.cluster_id


def test_the_coordinators_check_their_peers(broker, monkeypatch):
    crossed = Node(77, broker.host, broker.port, None)
    monkeypatch.setattr(broker.context.metadata_cache, "broker_node", lambda *_: crossed)
    with closing(PeerConnections(broker.context, "test")) as peers, pytest.raises(ConnectionFailed, match="leads to"):
        peers.call(77, MetadataRequest(), 9)


@pytest.mark.parametrize("broker", ["cannot tell"], indirect=True)
def test_a_peer_that_cannot_tell_is_used_until_it_refuses_a_broker_epoch(broker):
    with connect(broker, broker.context.peer_check, 77) as connection:
        assert connection.call(MetadataRequest(), 9).cluster_id == broker.context.cluster_id
        assert connection.call(StopReplicaRequest(broker_epoch=1), 3).error_code == ErrorCode.STALE_BROKER_EPOCH
        assert connection.closed
