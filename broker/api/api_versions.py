"""ApiVersions (key 18, versions 0-5): what this broker serves.

Answers from the handler table, in ascending order of keys, so nothing unbuilt is advertised. A version that is not
served is answered in version 0 with UNSUPPORTED_VERSION and the one range a client needs to try again. From version 3
the client names its software, which is remembered with the connection. After its login, another broker can ask for
this one's `Identity`.

Versions: 1 throttle time; 2 a throttled client waits by itself (KIP-219); 3 flexible, the client's software (KIP-511)
and features (KIP-584); 4 features whose lowest level is 0; 5 the cluster and node that the client expects, and
REBOOTSTRAP_REQUIRED if it has reached another (KIP-1242).
"""

from __future__ import annotations

import re
from functools import lru_cache
from typing import TYPE_CHECKING

from odradek.broker.requests.contract import QUICK_BYTES
from odradek.broker.requests.registry import Call, api, at_most
from odradek.controller.feature_levels import IMPLIED
from odradek.network.protocol.api import ApiKey
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.network.protocol.messages.api_versions import (
    ApiVersion,
    ApiVersionsRequest,
    ApiVersionsResponse,
    FinalizedFeatureKey,
    SupportedFeatureKey,
)
from odradek.network.protocol.replica_tags import Identity, is_tagged, tags_of

if TYPE_CHECKING:
    from odradek.broker.requests.context import BrokerContext
    from odradek.network.server.connections.connection_info import ConnectionInfo

_SOFTWARE = re.compile(r"[a-zA-Z0-9](?:[a-zA-Z0-9\-.]*[a-zA-Z0-9])?")


@api(ApiKey.API_VERSIONS, versions=(0, 5), audit=None, kafka4_from=5, is_quick=at_most(QUICK_BYTES))
def handle(call: Call[ApiVersionsRequest | None]) -> ApiVersionsResponse:
    broker, request = call.broker, call.request
    response = answer(broker, call.connection, call.version, request)
    if request is not None and is_tagged(request):
        response.unknown_tags = tags_of(Identity(cluster_id=broker.cluster_id, broker_id=broker.broker_id))
    return response


def answer(
    broker: BrokerContext, connection: ConnectionInfo, version: int, request: ApiVersionsRequest | None
) -> ApiVersionsResponse:
    """Build the ApiVersions response, also for a client that has not authenticated yet. Raises `ApiError`."""
    low, high = broker.served_versions[ApiKey.API_VERSIONS]
    if request is None or version > high:  # the network layer sends this error in version 0
        return ApiVersionsResponse(
            error_code=ErrorCode.UNSUPPORTED_VERSION,
            api_keys=[ApiVersion(api_key=ApiKey.API_VERSIONS, min_version=low, max_version=high)],
        )
    if version >= 3:
        for text in (request.client_software_name, request.client_software_version):
            if _SOFTWARE.fullmatch(text) is None:
                raise ApiError(ErrorCode.INVALID_REQUEST)
        _check_destination(broker, request)
        if not is_tagged(request):  # a peer's check negotiates nothing, so new features need not close its connection
            connection.software_name = request.client_software_name
            connection.software_version = request.client_software_version
    features = broker.features
    implied = IMPLIED if features.has_kafka4 else {}
    levels, supported = {**features.levels, **implied}, {**features.supported, **implied}
    return ApiVersionsResponse(
        api_keys=list(_entries(tuple(broker.served_versions.items()))),
        supported_features=[
            SupportedFeatureKey(name=name, min_version=0 if version >= 4 else 1, max_version=level)
            for name, level in sorted(supported.items())
        ],
        finalized_features_epoch=features.epoch,
        finalized_features=[
            FinalizedFeatureKey(name=name, max_version_level=level, min_version_level=level)
            for name, level in sorted(levels.items())
        ],
    )


@lru_cache(maxsize=2)
def _entries(served: tuple[tuple[int, tuple[int, int]], ...]) -> tuple[ApiVersion, ...]:
    """The response's list of APIs and versions. It is cached, because every new connection asks for it."""
    return tuple(ApiVersion(api_key=key, min_version=low, max_version=high) for key, (low, high) in sorted(served))


def _check_destination(broker: BrokerContext, request: ApiVersionsRequest) -> None:
    """Raises `ApiError` unless the client names this cluster and this node, or neither a cluster nor a node."""
    if (request.cluster_id is None) != (request.node_id == -1):
        raise ApiError(ErrorCode.INVALID_REQUEST)
    if request.cluster_id is not None and (request.cluster_id, request.node_id) != (
        broker.cluster_id,
        broker.broker_id,
    ):
        raise ApiError(ErrorCode.REBOOTSTRAP_REQUIRED)
