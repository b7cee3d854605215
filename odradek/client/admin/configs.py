"""Describes and changes the configs of topics, brokers and other resources."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any

from odradek.client.sizes import parse_size
from odradek.client.times import parse_duration
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.protocol.message import Request
from odradek.network.protocol.messages.describe_configs import DescribeConfigsRequest, DescribeConfigsResource
from odradek.network.protocol.messages.incremental_alter_configs import (
    AlterableConfig,
    AlterConfigsResource,
    IncrementalAlterConfigsRequest,
)

TOPIC_RESOURCE, BROKER_RESOURCE, LOGGER_RESOURCE, GROUP_RESOURCE = 2, 4, 8, 32
DEFAULT_CONFIG = 5
"""The source of a value that nobody has set."""
_SET, _DELETE = 0, 1


def describe_configs(
    client: ClusterClient,
    kind: int,
    names: list[str],
    keys: list[str] | None = None,
    timeout_ms: int | None = None,
    *,
    broker: int | None = None,
    **include: Any,
) -> list[Any]:
    """The result for each resource, with its error code. A broker has to be described alone.

    `broker` is the one to ask, in place of any.
    """
    resources = [DescribeConfigsResource(resource_type=kind, resource_name=n, configuration_keys=keys) for n in names]
    request = DescribeConfigsRequest(resources=resources, **include)
    if not names:
        return []
    if broker is None:
        return list(_call(client, kind, names[0], request, timeout_ms).results)
    return list(client.call_broker(broker, request, timeout_ms).results)


def alter_configs(
    client: ClusterClient,
    kind: int,
    name: str,
    changes: Iterable[tuple[str, str | None]],
    timeout_ms: int | None = None,
    *,
    validate_only: bool = False,
) -> tuple[int, str | None]:
    """Set configs, and delete those without a value. Returns the error code and message."""
    request = IncrementalAlterConfigsRequest(resources=[_resource(kind, name, changes)], validate_only=validate_only)
    (result,) = _call(client, kind, name, request, timeout_ms).responses
    return result.error_code, result.error_message


def alter_many_configs(
    client: ClusterClient, changes: Mapping[tuple[int, str], Mapping[str, str | None]], *, validate_only: bool = False
) -> list[tuple[int, str | None]]:
    """Change the configs of several topics and groups, by kind and name, in one request.

    The results are in the order of `changes`.
    """
    resources = [_resource(kind, name, values.items()) for (kind, name), values in changes.items()]
    response = client.call_any(IncrementalAlterConfigsRequest(resources=resources, validate_only=validate_only))
    results = {(it.resource_type, it.resource_name): (it.error_code, it.error_message) for it in response.responses}
    return [results[each] for each in changes]


def _resource(kind: int, name: str, changes: Iterable[tuple[str, str | None]]) -> AlterConfigsResource:
    configs = [AlterableConfig(name=k, config_operation=_DELETE if v is None else _SET, value=v) for k, v in changes]
    return AlterConfigsResource(resource_type=kind, resource_name=name, configs=configs)


def _call(client: ClusterClient, kind: int, name: str, request: Request, timeout_ms: int | None) -> Any:
    """Send a request about a resource to a broker that can serve it.

    Only a broker itself has its configs and loggers.
    """
    if kind in (BROKER_RESOURCE, LOGGER_RESOURCE) and name:
        return client.call_broker(int(name), request, timeout_ms)
    return client.call_any(request, timeout_ms)


def config_value(key: str, text: str) -> str:
    """The value to send to a broker. A key that ends in `.ms` or `.bytes` may have a value such as `1h` or `64MiB`."""
    parse = {"ms": parse_duration, "bytes": parse_size}.get(key.rpartition(".")[2])
    number = None if parse is None else parse(text)
    return text if number is None else str(number)
