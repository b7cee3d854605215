"""Configs of many resources in one request: each is answered for itself, whatever happens to the others."""

from __future__ import annotations

import logging
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import Any, Final, Protocol, TypeVar

from odradek.broker.admin.configs import (
    BROKER_RESOURCE,
    CLIENT_METRICS_RESOURCE,
    GROUP_RESOURCE,
    LOGGER_RESOURCE,
    NO_GROUP_CONFIGS,
    TOPIC_RESOURCE,
    ConfigAdmin,
)
from odradek.broker.cluster.zookeeper_errors import client_error_of
from odradek.broker.config.group_config import ALL_GROUP_KEYS
from odradek.broker.config.keys.broker import BROKER_KEYS
from odradek.broker.config.keys.client_metrics import CLIENT_METRICS_KEYS
from odradek.broker.config.keys.topic import TOPIC_KEYS
from odradek.broker.requests.checks.access import require
from odradek.broker.requests.checks.audit import change
from odradek.broker.requests.checks.kafka4 import refuse_disabled
from odradek.broker.requests.registry import Call
from odradek.broker.security.authorization import CLUSTER_NAME, Operation, ResourceType
from odradek.controller.zk.read_ahead import in_portions
from odradek.controller.zk.znodes.configs import ConfigConflictError
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.reporting.audit import Change

logger = logging.getLogger("broker.requests.checks.config_resources")

_HIDDEN: Final = "(hidden)"
_TYPE_NAMES: Final = {
    TOPIC_RESOURCE: "topic",
    BROKER_RESOURCE: "broker",
    LOGGER_RESOURCE: "broker-logger",
    CLIENT_METRICS_RESOURCE: "client-metrics",
    GROUP_RESOURCE: "group",
}
_KEYS: Final = {
    TOPIC_RESOURCE: TOPIC_KEYS,
    GROUP_RESOURCE: ALL_GROUP_KEYS,
    CLIENT_METRICS_RESOURCE: CLIENT_METRICS_KEYS,
}


class _Resource(Protocol):
    resource_type: int
    resource_name: str


R = TypeVar("R", bound=_Resource)
A = TypeVar("A")


def alter_each(
    admin: ConfigAdmin, resources: Sequence[R], alter: Callable[[ConfigAdmin, R], None], make: Callable[..., A]
) -> list[A]:
    """Alter every resource and tell what became of it; `make` is the response's struct for one resource.

    Topics are read and written together. One that another writer has changed in between is altered again on its own.
    """
    counts = Counter((resource.resource_type, resource.resource_name) for resource in resources)

    def attempt(through: ConfigAdmin, resource: R) -> Exception | None:
        if counts[resource.resource_type, resource.resource_name] > 1:
            return ApiError(ErrorCode.INVALID_REQUEST, "Each resource must appear at most once.")
        try:
            alter(through, resource)
        except Exception as error:
            return error
        return None

    answers = []
    for portion in in_portions(resources):
        topics = {each.resource_name: at for at, each in enumerate(portion) if each.resource_type == TOPIC_RESOURCE}
        together = admin.for_topics(topics, will_write=True)
        errors = [attempt(together if each.resource_type == TOPIC_RESOURCE else admin, each) for each in portion]
        for topic, failure in together.flush().items():
            at = topics[topic]
            errors[at] = attempt(admin, portion[at]) if isinstance(failure, ConfigConflictError) else failure
        for resource, error in zip(portion, errors, strict=True):
            code, message = (ErrorCode.NONE, None) if error is None else failure_of(error, resource)
            answers.append(altered(resource, make, code, message))
    return answers


def altered(resource: _Resource, make: Callable[..., A], code: ErrorCode, message: str | None) -> A:
    """The answer for one resource: a failure always has a text."""
    return make(
        error_code=code,
        error_message=message if code is ErrorCode.NONE else message or code.message,
        resource_type=resource.resource_type,
        resource_name=resource.resource_name,
    )


def failure_of(error: Exception, resource: _Resource) -> tuple[ErrorCode, str | None]:
    """What the resource's answer says of `error`. One that nobody has foreseen is logged, for the answer hides it."""
    code, message = client_error_of(error)
    if code is ErrorCode.UNKNOWN_SERVER_ERROR and not isinstance(error, ApiError):
        logger.error("configs of %r (type %d)", resource.resource_name, resource.resource_type, exc_info=error)
    return code, message


def require_group_configs(call: Call[Any]) -> None:
    """Raises INVALID_REQUEST, as Kafka does in ZooKeeper mode, while groups have no configs."""
    if not call.broker.config_admin.serves_groups:
        refuse_disabled(call, NO_GROUP_CONFIGS, ErrorCode.INVALID_REQUEST)


def authorize_alter_configs(call: Call[Any], resource_type: int, name: str) -> None:
    """Raises INVALID_REQUEST for a type that cannot be altered, or the authorization error of the resource."""
    if resource_type == TOPIC_RESOURCE:
        require(call, Operation.ALTER_CONFIGS, ResourceType.TOPIC, name)
        return
    if resource_type == GROUP_RESOURCE:
        require_group_configs(call)
        require(call, Operation.ALTER_CONFIGS, ResourceType.GROUP, name)
        return
    if resource_type not in (BROKER_RESOURCE, CLIENT_METRICS_RESOURCE):
        raise ApiError(ErrorCode.INVALID_REQUEST, f"Unknown resource type {resource_type}")
    require(call, Operation.ALTER_CONFIGS, ResourceType.CLUSTER, CLUSTER_NAME)
    if resource_type == CLIENT_METRICS_RESOURCE and not call.broker.config_admin.serves_client_metrics:
        raise ApiError(ErrorCode.INVALID_REQUEST, "Client metrics are only supported on KRaft clusters")


def shown_values(call: Call[Any], resource_type: int, configs: Iterable[Any], code: int) -> dict[str, str | None]:
    """The configs of a request by name, with those values that DescribeConfigs would show after a result of `code`."""

    def is_shown(name: str) -> bool:
        if resource_type == BROKER_RESOURCE:
            return name in BROKER_KEYS and not call.broker.config_view.is_sensitive(name)
        return resource_type == LOGGER_RESOURCE or name in _KEYS.get(resource_type, ())

    return {each.name: each.value if not code and is_shown(each.name) else _HIDDEN for each in configs}


def config_changes(
    call: Call[Any], results: Iterable[Any], details: Callable[[Any, int], Mapping[str, Any]]
) -> Iterator[Change]:
    """The audit of a request that alters configs. `details` gets a resource of the request, and its error code."""
    for resource, result in zip(call.request.resources, results, strict=False):
        kind, name, code = resource.resource_type, resource.resource_name, result.error_code
        # A broker loads its key stores again even if their names are the same.
        reloads = kind == BROKER_RESOURCE and any(each.name.endswith("store.location") for each in resource.configs)
        if code or reloads or (kind, name) not in call.unchanged:
            found = change("alter-configs", _TYPE_NAMES.get(kind, "unknown"), name, code, **details(resource, code))
            yield found._replace(is_forced=kind == LOGGER_RESOURCE)
