"""The cluster's ACLs, for users who have `Describe` on the cluster."""

from __future__ import annotations

from functools import partial
from http import HTTPStatus
from typing import Any

from odradek.broker.console.access import Problem
from odradek.broker.console.question import Question
from odradek.broker.console.reading import LISTING_TIMEOUT_MS
from odradek.broker.security.acl.bindings import OPERATION_NAMES, PATTERN_NAMES, PERMISSION_NAMES, TYPE_NAMES
from odradek.client.admin.acls import describe_acls
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.protocol.errors import ApiError, ErrorCode

_UNKNOWN = "Unknown"


def acls(client: ClusterClient, _question: Question) -> Any:
    """A row for each ACL: principal, permission, operation, resource type, resource name, pattern type, host."""
    try:
        resources = describe_acls(partial(client.call_any, timeout_ms=LISTING_TIMEOUT_MS))
    except ApiError as error:
        if error.code is ErrorCode.SECURITY_DISABLED:
            return {"supported": False, "acls": []}
        if error.code is ErrorCode.CLUSTER_AUTHORIZATION_FAILED:
            raise Problem(
                HTTPStatus.FORBIDDEN, error.code.name, "Listing ACLs requires Describe on the cluster."
            ) from None
        raise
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
        for resource in resources
        for acl in resource.acls
    ]
    return {"supported": True, "acls": sorted(rows, key=lambda row: (row[0], row[3], row[4], row))}
