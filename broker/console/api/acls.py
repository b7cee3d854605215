"""The cluster's ACLs, for users who have `Describe` on the cluster."""

from __future__ import annotations

from http import HTTPStatus
from typing import Any

from odradek.broker.console.access import Problem
from odradek.broker.console.question import Question
from odradek.broker.console.reading import LISTING_TIMEOUT_MS
from odradek.broker.security.acl.bindings import ANY, OPERATION_NAMES, PATTERN_NAMES, PERMISSION_NAMES, TYPE_NAMES
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.network.protocol.messages.describe_acls import DescribeAclsRequest

_UNKNOWN = "Unknown"


def acls(client: ClusterClient, _question: Question) -> Any:
    """A row for each ACL: principal, permission, operation, resource type, resource name, pattern type, host."""
    request = DescribeAclsRequest(
        resource_type_filter=ANY,
        resource_name_filter=None,
        pattern_type_filter=ANY,
        principal_filter=None,
        host_filter=None,
        operation=ANY,
        permission_type=ANY,
    )
    response = client.call_any(request, LISTING_TIMEOUT_MS)
    code = ErrorCode.of(response.error_code)
    if code is ErrorCode.SECURITY_DISABLED:
        return {"supported": False, "acls": []}
    if code is ErrorCode.CLUSTER_AUTHORIZATION_FAILED:
        raise Problem(HTTPStatus.FORBIDDEN, code.name, "Listing ACLs requires Describe on the cluster.")
    if code is not ErrorCode.NONE:
        raise ApiError(code, response.error_message)
    rows = [
        [
            acl.principal,
            PERMISSION_NAMES.get(acl.permission_type, _UNKNOWN),
            OPERATION_NAMES.get(acl.operation, _UNKNOWN),
            TYPE_NAMES.get(resource.resource_type, _UNKNOWN),
            resource.resource_name,
            PATTERN_NAMES.get(resource.pattern_type, _UNKNOWN).lower(),
            acl.host,
        ]
        for resource in response.resources
        for acl in resource.acls
    ]
    return {"supported": True, "acls": sorted(rows, key=lambda row: (row[0], row[3], row[4], row))}
