"""ListClientMetricsResources (key 74, versions 0-1): the names of the resources that have configs.

Kafka 4 calls it ListConfigResources. Version 0 lists the subscriptions to client metrics (KIP-1000), and is served with
`odradek.client.telemetry.enable` or the `kafka4` feature. Groups and subscriptions are listed if they have overrides;
topics, brokers and broker loggers always. Needs DESCRIBE_CONFIGS on the cluster.

Versions: 1 resources of the requested types, or of all types if the list is empty (KIP-1142).
"""

from __future__ import annotations

from collections.abc import Callable, Iterable

from odradek.broker.admin.configs import (
    BROKER_RESOURCE,
    CLIENT_METRICS_RESOURCE,
    GROUP_RESOURCE,
    LOGGER_RESOURCE,
    TOPIC_RESOURCE,
)
from odradek.broker.monitoring.telemetry.receiver import is_enabled
from odradek.broker.requests.checks.cluster_action import require_cluster
from odradek.broker.requests.registry import Call, api
from odradek.broker.security.authorization import Operation
from odradek.controller.zk.znodes import paths
from odradek.network.protocol.api import ApiKey
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.network.protocol.messages.list_client_metrics_resources import (
    ClientMetricsResource,
    ListClientMetricsResourcesRequest,
    ListClientMetricsResourcesResponse,
)

_Call = Call[ListClientMetricsResourcesRequest]


def _stored(call: _Call, entity_type: str) -> list[str]:
    return [paths.desanitize(name) for name in call.broker.zk.config_entities(entity_type)]


def _subscriptions(call: _Call) -> list[str]:
    telemetry = call.broker.telemetry
    return _stored(call, paths.CLIENT_METRICS_CONFIG) if telemetry is None else telemetry.subscriptions.names()


def _brokers(call: _Call) -> list[str]:
    return [str(node.id) for node in call.broker.metadata_cache.snapshot.nodes(call.connection.listener_name)]


_NAMES_BY_TYPE: dict[int, Callable[[_Call], Iterable[str]]] = {
    GROUP_RESOURCE: lambda call: _stored(call, paths.GROUP_CONFIG),
    CLIENT_METRICS_RESOURCE: _subscriptions,
    LOGGER_RESOURCE: _brokers,
    BROKER_RESOURCE: _brokers,
    TOPIC_RESOURCE: lambda call: call.broker.metadata_cache.snapshot.topics,
}
"""In the order of the response."""


@api(
    ApiKey.LIST_CLIENT_METRICS_RESOURCES,
    versions=(0, 1),
    audit=None,
    enabled=is_enabled,
    needs_brokers=True,
    kafka4_from=1,
    enabled_by_kafka4=True,
)
def handle(call: _Call) -> ListClientMetricsResourcesResponse:
    require_cluster(call, Operation.DESCRIBE_CONFIGS)
    wanted = set(call.request.resource_types or _NAMES_BY_TYPE) if call.version >= 1 else {CLIENT_METRICS_RESOURCE}
    if not wanted <= _NAMES_BY_TYPE.keys():
        raise ApiError(ErrorCode.UNSUPPORTED_VERSION)
    return ListClientMetricsResourcesResponse(
        client_metrics_resources=[
            ClientMetricsResource(name=name, resource_type=resource_type)
            for resource_type, names_of in _NAMES_BY_TYPE.items()
            if resource_type in wanted
            for name in names_of(call)
        ]
    )
