"""Lists the groups of a cluster, for which every broker has to be asked."""

from __future__ import annotations

from collections.abc import Collection, Iterable
from typing import NamedTuple

from odradek.client.admin.configs import GROUP_RESOURCE
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.client.connection_pool import UnsupportedVersion
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.network.protocol.messages.list_client_metrics_resources import ListClientMetricsResourcesRequest
from odradek.network.protocol.messages.list_groups import ListedGroup, ListGroupsRequest


class ErrorResponse(ApiError):
    """The failure of a broker that has responded, but with an error code."""


class Listing(NamedTuple):
    """The groups by their names, the broker that has listed each, and why other brokers may have more."""

    groups: dict[str, ListedGroup]
    coordinators: dict[str, int]
    failures: dict[int, Exception]

    def complete(self, tolerated: Collection[ErrorCode] = ()) -> dict[str, ListedGroup]:
        """Return the groups, or raise the first failure that has none of these codes."""
        for failure in self.failures.values():
            if not (isinstance(failure, ApiError) and failure.code in tolerated):
                raise failure
        return self.groups


def list_groups(
    client: ClusterClient,
    states: Iterable[str] = (),
    timeout_ms: int | None = None,
    caught: tuple[type[Exception], ...] = (ApiError, OSError),
) -> Listing:
    """Ask each live broker for its groups, or for those in these states. Raises OSError if no broker is known.

    An exception of a call counts as that broker's failure if its class is among `caught`, and is raised otherwise.
    """
    found, request = Listing({}, {}, {}), ListGroupsRequest(states_filter=list(states))
    for broker in sorted(client.brokers()):
        try:
            answer = client.call_broker(broker, request, timeout_ms)
        except caught as error:
            found.failures[broker] = error
            continue
        if answer.error_code:
            found.failures[broker] = ErrorResponse(
                ErrorCode.of(answer.error_code), f"broker {broker} cannot list its groups"
            )
        for each in answer.groups:
            found.groups[each.group_id], found.coordinators[each.group_id] = each, broker
    return found


def configured_groups(client: ClusterClient) -> set[str]:
    """Return the groups that may have configs: those that exist, and with Kafka 4's features all that have some."""
    found = set(list_groups(client).complete(tolerated=set(ErrorCode)))
    try:
        response = client.call_any(ListClientMetricsResourcesRequest(), max_version=1)
    except UnsupportedVersion:
        return found
    return found | {each.name for each in response.client_metrics_resources if each.resource_type == GROUP_RESOURCE}
