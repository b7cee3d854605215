"""AlterConfigs (key 33, versions 0-2): replace all overrides of a resource. Any broker answers.

Versions: 1 a throttled client waits by itself (KIP-219); 2 flexible.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from functools import partial

from odradek.broker.admin.configs import CLIENT_METRICS_RESOURCE, GROUP_RESOURCE, TOPIC_RESOURCE, ConfigAdmin
from odradek.broker.requests.checks.config_resources import (
    alter_each,
    altered,
    authorize_alter_configs,
    config_changes,
    shown_values,
)
from odradek.broker.requests.holds.changes import once_configured
from odradek.broker.requests.registry import Audit, Call, api
from odradek.network.protocol.api import ApiKey
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.network.protocol.messages.alter_configs import (
    AlterConfigsRequest,
    AlterConfigsResource,
    AlterConfigsResourceResponse,
    AlterConfigsResponse,
)
from odradek.reporting.audit import Change


def _error_form(call: Call[AlterConfigsRequest], code: ErrorCode, message: str | None) -> AlterConfigsResponse:
    make = AlterConfigsResourceResponse
    return AlterConfigsResponse(responses=[altered(each, make, code, message) for each in call.request.resources])


def _audit(call: Call[AlterConfigsRequest], response: AlterConfigsResponse) -> Iterator[Change]:
    def details(resource: AlterConfigsResource, code: int) -> dict[str, object]:
        return {"replace": shown_values(call, resource.resource_type, resource.configs, code)}

    return config_changes(call, response.responses, details)


@api(ApiKey.ALTER_CONFIGS, versions=(0, 2), audit=Audit(_audit), error_form=_error_form)
def handle(call: Call[AlterConfigsRequest]) -> AlterConfigsResponse | None:
    answers = alter_each(
        call.broker.config_admin, call.request.resources, partial(_alter, call), AlterConfigsResourceResponse
    )
    return once_configured(call, AlterConfigsResponse(responses=answers), answers, replaces_all=True)


def _alter(call: Call[AlterConfigsRequest], admin: ConfigAdmin, resource: AlterConfigsResource) -> None:
    overrides: dict[str, str] = {}
    for config in resource.configs:
        if config.name in overrides:
            raise ApiError(ErrorCode.INVALID_REQUEST, "Error due to duplicate config keys")
        if config.value is None:
            raise ApiError(ErrorCode.INVALID_REQUEST, f"Null value not supported for : {config.name}")
        overrides[config.name] = config.value
    validate_only = call.request.validate_only
    authorize_alter_configs(call, resource.resource_type, resource.resource_name)
    with suppress(ApiError, ValueError):  # the write has the error for a bad name
        if admin.stored(resource.resource_type, resource.resource_name) == overrides:
            call.unchanged.add((resource.resource_type, resource.resource_name))
    if resource.resource_type == TOPIC_RESOURCE:
        admin.write_topic(resource.resource_name, overrides, validate_only=validate_only)
    elif resource.resource_type == GROUP_RESOURCE:
        admin.write_group(resource.resource_name, overrides, validate_only=validate_only)
    elif resource.resource_type == CLIENT_METRICS_RESOURCE:
        admin.write_client_metrics(resource.resource_name, overrides, validate_only=validate_only)
    else:
        admin.write_broker(resource.resource_name, overrides, validate_only=validate_only)
