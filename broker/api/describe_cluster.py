"""DescribeCluster (key 60, versions 0-2): the brokers of the cluster and its controller.

Odradek's tagged fields also describe a broker's machine, and list its clients.

Versions: 1 whether brokers or controllers are asked for, of which a broker knows brokers only (KIP-919); 2 fenced
brokers on request (KIP-1073): there are none, as a broker's registration ends with its ZooKeeper session.
"""

from __future__ import annotations

from odradek.broker.requests.checks.access import operations_on_cluster
from odradek.broker.requests.checks.cluster_action import require_cluster
from odradek.broker.requests.registry import Call, api
from odradek.broker.security.authorization import CLUSTER_NAME, NOT_ASKED, Operation, ResourceType
from odradek.broker.security.broker_clients import is_broker
from odradek.controller.zk.znodes.machines import processes_beside
from odradek.network.protocol.api import ApiKey
from odradek.network.protocol.client_tags import CLIENTS_TAG, ClientList, ClientsWanted, ListedClient
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.machine_tags import Machine, WhichMachine
from odradek.network.protocol.messages.describe_cluster import (
    DescribeClusterBroker,
    DescribeClusterRequest,
    DescribeClusterResponse,
)
from odradek.network.protocol.replica_tags import TAG, carried, is_tagged, tags_of
from odradek.network.server.connections.connection_info import ConnectionInfo
from odradek.network.server.connections.traffic import Client

_BROKERS, _CONTROLLERS = 1, 2


@api(ApiKey.DESCRIBE_CLUSTER, versions=(0, 2), audit=None, kafka4_from=2, needs_brokers=True)
def handle(call: Call[DescribeClusterRequest]) -> DescribeClusterResponse:
    request, broker = call.request, call.broker
    if request.endpoint_type == _CONTROLLERS:
        return _refused(
            ErrorCode.MISMATCHED_ENDPOINT_TYPE,
            "The request was sent to an endpoint of type BROKER, but we wanted an endpoint of type CONTROLLER",
        )
    if request.endpoint_type != _BROKERS:
        code = ErrorCode.INVALID_REQUEST if call.version == 0 else ErrorCode.UNSUPPORTED_ENDPOINT_TYPE
        return _refused(code, f"Unsupported endpoint type {request.endpoint_type}")
    if (wanted := carried(request, ClientsWanted, CLIENTS_TAG)) is not None:
        return DescribeClusterResponse(unknown_tags=tags_of(_clients(call, wanted), CLIENTS_TAG))
    operations = operations_on_cluster(call) if request.include_cluster_authorized_operations else NOT_ASKED
    nodes = broker.metadata_cache.snapshot.nodes(call.connection.listener_name)
    controller = broker.metadata_cache.controller_id
    return DescribeClusterResponse(
        cluster_id=broker.cluster_id,
        controller_id=-1 if controller is None else controller,
        brokers=[
            DescribeClusterBroker(broker_id=node.id, host=node.host, port=node.port, rack=node.rack) for node in nodes
        ],
        cluster_authorized_operations=operations,
        unknown_tags=tags_of(machine) if is_tagged(request) and (machine := _machine(call)) else None,
    )


def _clients(call: Call[DescribeClusterRequest], wanted: ClientsWanted) -> ClientList:
    require_cluster(call, Operation.DESCRIBE)
    broker, snapshot = call.broker, call.broker.metadata_cache.snapshot
    assigned = {each for topic in snapshot.topics.values() for state in topic.values() for each in state.replicas}

    def is_of_client(client: Client) -> bool:
        connection = ConnectionInfo("", client.listener, principal=client.principal, client_host=client.address)
        return not is_broker(broker.config, broker.authorizer, connection, client.client_id, client.is_control)

    return ClientList(
        clients=[
            ListedClient(
                principal=client.principal,
                address=client.address,
                client_id=client.client_id,
                software=client.software,
                version=client.version,
                **usage._asdict(),
            )
            for client, usage in broker.traffic.usages().items()
            if wanted.with_brokers or is_of_client(client)
        ],
        offline=sorted(assigned - snapshot.brokers.keys()),
    )


def _machine(call: Call[DescribeClusterRequest]) -> Machine | None:
    if question := (call.request.unknown_tags or {})[TAG]:
        require_cluster(call, Operation.DESCRIBE)
        return Machine(brokers=processes_beside(call.broker.zk, WhichMachine.decode(question, 0).broker))
    own = call.broker.machine
    if own is None or call.broker.authorizer.authorize(
        call.connection, Operation.DESCRIBE, ResourceType.CLUSTER, CLUSTER_NAME, explicit=False
    ):
        return own
    return Machine(brokers=own.brokers, may_share=own.may_share, port_offsets=own.port_offsets)


def _refused(code: ErrorCode, message: str) -> DescribeClusterResponse:
    return DescribeClusterResponse(error_code=code, error_message=message, cluster_id="", controller_id=-1)
