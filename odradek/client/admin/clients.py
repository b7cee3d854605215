"""The clients of all brokers, for `odradek clients list` and the console."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import Final

from odradek.network.client.cluster_client import ClusterClient
from odradek.network.client.connection_pool import UnsupportedVersion
from odradek.network.protocol.client_tags import CLIENTS_TAG, ClientList, ClientsWanted, ListedClient
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.network.protocol.messages.describe_cluster import DescribeClusterRequest
from odradek.network.protocol.replica_tags import carried, tags_of
from odradek.network.socket_wrappers import AuthenticationFailed, ConnectionFailed

NEEDS_ODRADEK: Final = "the list of clients needs Odradek, later than 0.13.0"
NEEDS_DESCRIBE: Final = "Listing clients requires Describe on the cluster."


@dataclass(slots=True)
class ClientSum:
    """A client's connections to all brokers, or those of all clients of a user."""

    names: tuple[str, ...]
    """The principal; then, unless it is a user's sum, the address, the client id, the software and its version."""
    brokers: set[int] = field(default_factory=set)
    connections: int = 0
    closed: int = 0
    bytes_in: int = 0
    bytes_out: int = 0


def list_clients(
    client: ClusterClient, timeout_ms: int, *, with_brokers: bool = False, by_user: bool = False
) -> tuple[list[ClientSum], dict[int, str]]:
    """The clients, those with the most bytes first, and why each broker that is missing from the sums is.

    `timeout_ms` is for each broker. Raises ApiError without `Describe` on the cluster, and OSError.
    """
    request = DescribeClusterRequest(unknown_tags=tags_of(ClientsWanted(with_brokers=with_brokers), CLIENTS_TAG))
    sums: dict[tuple[str, ...], ClientSum] = {}
    missing = {}
    live = client.metadata([]).brokers
    for broker in sorted(live):
        try:
            response = client.call_broker(broker, request, timeout_ms)
        except AuthenticationFailed:
            raise
        except (ConnectionFailed, ApiError, UnsupportedVersion) as error:
            missing[broker] = NEEDS_ODRADEK if isinstance(error, UnsupportedVersion) else str(error)
            continue
        if response.error_code == ErrorCode.CLUSTER_AUTHORIZATION_FAILED:
            raise ApiError(ErrorCode.CLUSTER_AUTHORIZATION_FAILED, NEEDS_DESCRIBE)
        if (listed := carried(response, ClientList, CLIENTS_TAG)) is None:
            missing[broker] = ErrorCode.of(response.error_code).name if response.error_code else NEEDS_ODRADEK
        else:
            _add(sums, broker, listed.clients, by_user)
            missing |= {each: "it is offline" for each in listed.offline if each not in live}
    return sorted(sums.values(), key=lambda each: (-each.bytes_in - each.bytes_out, each.names)), missing


def _add(sums: dict[tuple[str, ...], ClientSum], broker: int, clients: Iterable[ListedClient], by_user: bool) -> None:
    for each in clients:
        names = (each.principal, each.address, each.client_id, each.software, each.version)[: 1 if by_user else None]
        total = sums.get(names) or sums.setdefault(names, ClientSum(names))
        total.brokers.add(broker)
        total.connections += each.connections
        total.closed += each.closed
        total.bytes_in += each.bytes_in
        total.bytes_out += each.bytes_out
