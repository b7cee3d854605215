"""IncrementalAlterConfigs (key 44, versions 0-1): set, delete, append to and subtract from overrides of a resource.

Logger resources are applied at once and not stored. A request without resources can change `TopicOrigins`.

Versions: 1 flexible.
"""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial

from odradek.broker.admin.configs import (
    APPEND,
    DELETE,
    LOGGER_RESOURCE,
    SET,
    SUBTRACT,
    ConfigAdmin,
    Operation,
)
from odradek.broker.config.dynamic import loggers
from odradek.broker.requests.checks.cluster_action import require_cluster
from odradek.broker.requests.checks.config_resources import (
    alter_each,
    altered,
    authorize_alter_configs,
    config_changes,
    shown_values,
)
from odradek.broker.requests.checks.origins import alter_origins, origin_changes
from odradek.broker.requests.holds.changes import once_configured
from odradek.broker.requests.registry import Audit, Call, api
from odradek.broker.security.authorization import Operation as AclOperation
from odradek.network.protocol.api import ApiKey
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.network.protocol.messages.incremental_alter_configs import (
    AlterConfigsResource,
    AlterConfigsResourceResponse,
    IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResponse,
)
from odradek.network.protocol.origin_tags import TopicOrigins
from odradek.network.protocol.replica_tags import carried, tags_of
from odradek.reporting.audit import Change


def _error_form(
    call: Call[IncrementalAlterConfigsRequest], code: ErrorCode, message: str | None
) -> IncrementalAlterConfigsResponse:
    make = AlterConfigsResourceResponse
    answers = [altered(each, make, code, message) for each in call.request.resources]
    return IncrementalAlterConfigsResponse(responses=answers)


def _audit(call: Call[IncrementalAlterConfigsRequest], response: IncrementalAlterConfigsResponse) -> Iterator[Change]:
    def details(resource: AlterConfigsResource, code: int) -> dict[str, object]:
        found: dict[str, object] = {}
        for kind, word in ((SET, "set"), (APPEND, "append"), (SUBTRACT, "subtract"), (DELETE, "delete")):
            configs = [each for each in resource.configs if each.config_operation == kind]
            values = shown_values(call, resource.resource_type, configs, code)
            found[word] = (list(values) if kind == DELETE else values) or None
        return found

    yield from config_changes(call, response.responses, details)
    yield from origin_changes(call, carried(response, TopicOrigins))


@api(ApiKey.INCREMENTAL_ALTER_CONFIGS, versions=(0, 1), audit=Audit(_audit), error_form=_error_form)
def handle(call: Call[IncrementalAlterConfigsRequest]) -> IncrementalAlterConfigsResponse | None:
    if not call.request.resources and (wanted := carried(call.request, TopicOrigins)) is not None:
        return IncrementalAlterConfigsResponse(unknown_tags=tags_of(alter_origins(call, wanted)))
    answers = alter_each(
        call.broker.config_admin, call.request.resources, partial(_alter, call), AlterConfigsResourceResponse
    )
    return once_configured(call, IncrementalAlterConfigsResponse(responses=answers), answers, replaces_all=False)


def _operations(resource: AlterConfigsResource) -> list[Operation]:
    names = [config.name for config in resource.configs]
    if len(set(names)) != len(names):
        raise ApiError(ErrorCode.INVALID_REQUEST, "Error due to duplicate config keys")
    operations = []
    for config in resource.configs:
        if config.config_operation not in (SET, DELETE, APPEND, SUBTRACT):
            raise ApiError(ErrorCode.INVALID_REQUEST, f"Unknown operation type {config.config_operation}")
        if config.value is None and config.config_operation != DELETE:
            raise ApiError(ErrorCode.INVALID_REQUEST, f"Null value not supported for : {config.name}")
        operations.append(Operation(config.name, config.config_operation, config.value))
    return operations


def _alter(call: Call[IncrementalAlterConfigsRequest], admin: ConfigAdmin, resource: AlterConfigsResource) -> None:
    operations = _operations(resource)
    name, validate_only = resource.resource_name, call.request.validate_only
    if resource.resource_type == LOGGER_RESOURCE:
        expected = f"Expected {call.broker.broker_id}"
        admin.check_own_broker(name, "Node", f"Unexpected node id. {expected}, but received")
        require_cluster(call, AclOperation.ALTER_CONFIGS)
        before = loggers.levels()
        _alter_loggers(operations, validate_only=validate_only)
        differs = loggers.levels() != before
    else:
        authorize_alter_configs(call, resource.resource_type, name)
        differs = admin.alter(resource.resource_type, name, operations, validate_only=validate_only)
    (call.unchanged.discard if differs else call.unchanged.add)((resource.resource_type, name))


def _alter_loggers(operations: list[Operation], *, validate_only: bool) -> None:
    for name, kind, value in operations:
        if kind in (APPEND, SUBTRACT):
            what = "APPEND" if kind == APPEND else "SUBTRACT"
            raise ApiError(ErrorCode.INVALID_REQUEST, f"{what} operation is not allowed for the BROKER_LOGGER resource")
        loggers.check(name)
        if kind == SET:
            loggers.check_level(name, value or "")
        elif name == loggers.ROOT:
            raise ApiError(ErrorCode.INVALID_REQUEST, "Removing the log level of the root logger is not allowed")
    if not validate_only:
        for name, kind, value in operations:
            loggers.set_level(name, value if kind == SET else None)
