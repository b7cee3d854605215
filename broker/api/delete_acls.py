"""DeleteAcls (key 31, versions 0-3): remove the ACLs that match filters, each filter with an answer of its own.

Without an authorizer that keeps ACLs each is SECURITY_DISABLED. An ACL that several filters mean is listed under the
first. A filter fails if any resource that it may match could not be read or written.

Versions: 1 pattern types (KIP-290), and a throttled client waits by itself (KIP-219); 2 flexible; 3 resources of type
USER (KIP-373).
"""

from __future__ import annotations

from collections.abc import Iterator

from odradek.broker.requests.checks.acl_codes import acl_change, check_codes, filter_of
from odradek.broker.requests.checks.cluster_action import require_cluster
from odradek.broker.requests.registry import Audit, Call, api
from odradek.broker.security.acl.bindings import ANY, LITERAL, Binding, Entry, Pattern
from odradek.broker.security.authorization import Operation
from odradek.network.protocol.api import ApiKey
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.network.protocol.messages.delete_acls import (
    DeleteAclsFilterResult,
    DeleteAclsMatchingAcl,
    DeleteAclsRequest,
    DeleteAclsResponse,
)
from odradek.reporting.audit import Change


def _error_form(call: Call[DeleteAclsRequest], code: ErrorCode, message: str | None) -> DeleteAclsResponse:
    return DeleteAclsResponse(
        filter_results=[DeleteAclsFilterResult(error_code=code, error_message=message) for _ in call.request.filters]
    )


def _audit(call: Call[DeleteAclsRequest], response: DeleteAclsResponse) -> Iterator[Change]:
    for wanted, result in zip(call.request.filters, response.filter_results, strict=True):
        if result.error_code:
            yield acl_change("delete", filter_of(wanted), result.error_code)
        for each in result.matching_acls:
            pattern = Pattern(each.resource_type, each.resource_name, each.pattern_type)
            entry = Entry(each.principal, each.host, each.operation, each.permission_type)
            yield acl_change("delete", Binding(pattern, entry), each.error_code)


@api(ApiKey.DELETE_ACLS, versions=(0, 3), audit=Audit(_audit), error_form=_error_form)
def handle(call: Call[DeleteAclsRequest]) -> DeleteAclsResponse:
    for wanted in call.request.filters:
        check_codes(
            call.version,
            wanted.resource_type_filter,
            wanted.pattern_type_filter,
            wanted.operation,
            wanted.permission_type,
            version_0_patterns=(LITERAL, ANY),
        )
    require_cluster(call, Operation.ALTER)
    acls = call.broker.acls
    if acls is None:
        raise ApiError(ErrorCode.SECURITY_DISABLED, "No Authorizer is configured.")
    removed = acls.delete_acls([filter_of(wanted) for wanted in call.request.filters])
    return DeleteAclsResponse(
        filter_results=[
            DeleteAclsFilterResult(
                error_code=ErrorCode.NONE if error is None else error.code,
                error_message=None if error is None else error.message,
                matching_acls=[_matching(*each) for each in matching],
            )
            for error, matching in removed
        ]
    )


def _matching(binding: Binding, error: ApiError | None) -> DeleteAclsMatchingAcl:
    pattern, entry = binding
    return DeleteAclsMatchingAcl(
        error_code=ErrorCode.NONE if error is None else error.code,
        error_message=None if error is None else error.message,
        resource_type=pattern.resource_type,
        resource_name=pattern.name,
        pattern_type=pattern.pattern_type,
        principal=entry.principal,
        host=entry.host,
        operation=entry.operation,
        permission_type=entry.permission,
    )
