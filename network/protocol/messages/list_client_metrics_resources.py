"""ListClientMetricsResources (key 74, versions 0 to 1): the names of resources that have configs.

Version 0 lists subscriptions to client metrics (KIP-1000). Since version 1, which lists any type, Kafka calls the API
ListConfigResources (KIP-1142).
"""

from __future__ import annotations

from odradek.network.protocol.fields import array, int8, int16, int32, string
from odradek.network.protocol.message import Request, Response, Struct


class ListClientMetricsResourcesRequest(Request, key=74, versions=(0, 1), flexible=0):
    resource_types: list[int] = array(int8, "1+")


class ClientMetricsResource(Struct):
    name: str = string()
    resource_type: int = int8("1+", default=16, ignorable=True)


class ListClientMetricsResourcesResponse(Response, key=74, versions=(0, 1), flexible=0):
    throttle_time_ms: int = int32()
    error_code: int = int16()
    client_metrics_resources: list[ClientMetricsResource] = array(ClientMetricsResource)
