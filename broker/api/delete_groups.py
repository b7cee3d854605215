"""DeleteGroups (key 42, versions 0-3): forget groups without members, and their offsets or share partition state.

Versions: 1 a throttled client waits by itself (KIP-219); 2 flexible; 3 error messages.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from odradek.broker.requests.checks.audit import change
from odradek.broker.requests.checks.groups import may
from odradek.broker.requests.registry import Audit, Call, api
from odradek.broker.security.authorization import Operation, ResourceType
from odradek.network.protocol.api import ApiKey
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.network.protocol.messages.delete_groups import (
    DeletableGroupResult,
    DeleteGroupsRequest,
    DeleteGroupsResponse,
)
from odradek.reporting.audit import Change


def _error_form(call: Call[DeleteGroupsRequest], code: ErrorCode, message: str | None) -> DeleteGroupsResponse:
    return _response(dict.fromkeys(call.request.groups_names, ApiError(code, message)))


def _audit(call: Call[DeleteGroupsRequest], response: DeleteGroupsResponse) -> Iterator[Change]:
    for each in response.results:
        if each.error_code != ErrorCode.GROUP_ID_NOT_FOUND:
            yield change("delete", "group", each.group_id, each.error_code)


@api(ApiKey.DELETE_GROUPS, versions=(0, 3), audit=Audit(_audit), error_form=_error_form, kafka4_from=3)
def handle(call: Call[DeleteGroupsRequest]) -> None:
    names = call.request.groups_names
    allowed = [name for name in names if may(call, Operation.DELETE, ResourceType.GROUP, name)]
    denied = dict.fromkeys(names, ApiError(ErrorCode.GROUP_AUTHORIZATION_FAILED))
    call.broker.group_coordinator.delete_groups(allowed, lambda results: call.respond(_response(denied | results)))


def _response(results: Mapping[str, ApiError | None]) -> DeleteGroupsResponse:
    return DeleteGroupsResponse(
        results=[
            DeletableGroupResult(group_id=name)
            if error is None
            else DeletableGroupResult(group_id=name, error_code=error.code, error_message=error.message)
            for name, error in results.items()
        ]
    )
