"""Lists, creates and deletes ACLs, in the words that commands and cluster files use for their parts."""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from typing import Any, NamedTuple

from odradek.client.admin.features import Features, features_by_broker
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.client.connection_pool import UnsupportedVersion
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.network.protocol.message import Request
from odradek.network.protocol.messages.create_acls import AclCreation, CreateAclsRequest
from odradek.network.protocol.messages.delete_acls import DeleteAclsFilter, DeleteAclsRequest
from odradek.network.protocol.messages.describe_acls import DescribeAclsRequest, DescribeAclsResource
from odradek.network.subnets import FEATURE, is_subnet, subnet_refusal

LITERAL, PREFIXED, ALLOW, DENY = "literal", "prefixed", "allow", "deny"
CLUSTER_NAME = "kafka-cluster"
EVERYBODY = "User:*"

# The codes of the protocol.
RESOURCES = {"topic": 2, "group": 3, "cluster": 4, "transactional-id": 5, "delegation-token": 6, "user": 7}
PATTERNS = {LITERAL: 3, PREFIXED: 4}
PERMISSIONS = {ALLOW: 3, DENY: 2}
OPERATIONS = {
    "all": 2, "read": 3, "write": 4, "create": 5, "delete": 6, "alter": 7, "describe": 8, "cluster-action": 9,
    "describe-configs": 10, "alter-configs": 11, "idempotent-write": 12, "create-tokens": 13, "describe-tokens": 14,
    "two-phase-commit": 15,
}  # fmt: skip
ANY = 1
_NO_ZNODE = re.compile("/|^[.]{0,2}\\Z|[\x00-\x1f\x7f-\x9f\ud800-\uf8ff\ufff0-\U0010ffff]")
_METADATA_VERSION_WITH_SUBNETS = 32
_RESOURCE_NAMES, _PATTERN_NAMES, _PERMISSION_NAMES, _OPERATION_NAMES = (
    {code: name for name, code in table.items()} for table in (RESOURCES, PATTERNS, PERMISSIONS, OPERATIONS)
)


class AclRule(NamedTuple):
    """One ACL."""

    principal: str
    resource: str
    name: str
    operation: str
    pattern: str = LITERAL
    permission: str = ALLOW
    host: str = "*"

    def __str__(self) -> str:
        how = "" if self.pattern == LITERAL else f" ({self.pattern})"
        return f"{self.resource} {self.name}{how}: {self.permission} {self.principal} {self.operation} from {self.host}"

    @classmethod
    def of(cls, kind: int, name: str, pattern: int, entry: Any) -> AclRule:
        """The ACL of a response. Raises ApiError for a code that only a later release knows."""
        try:
            return cls(
                entry.principal,
                _RESOURCE_NAMES[kind],
                name,
                _OPERATION_NAMES[entry.operation],
                _PATTERN_NAMES[pattern],
                _PERMISSION_NAMES[entry.permission_type],
                entry.host,
            )
        except KeyError as error:
            raise ApiError(ErrorCode.UNSUPPORTED_VERSION, f"an ACL of {name} has the unknown code {error}") from None

    @property
    def storage_fault(self) -> str | None:
        """Why a cluster with ZooKeeper cannot store it, although Kafka 4 or an earlier release can."""
        if is_subnet(self.host) and subnet_refusal(self.host, ()):
            return "its host is a malformed subnet"
        if _NO_ZNODE.search(self.name):
            return "ZooKeeper cannot store the name of its resource"
        return "Kafka 3.9 lacks its operation" if self.operation == "two-phase-commit" else None

    def covers(self, name: str) -> bool:
        """Whether it applies to the resource of its type that has this name."""
        return name.startswith(self.name) if self.pattern == PREFIXED else self.name in (name, "*")


def acl_filter(
    principal: str | None = None,
    resource: str | None = None,
    name: str | None = None,
    operation: str | None = None,
    pattern: str | None = None,
    permission: str | None = None,
    host: str | None = None,
) -> DeleteAclsFilter:
    """The filter for the ACLs with these parts. The pattern `match` finds all that apply to the name."""
    return DeleteAclsFilter(
        resource_type_filter=ANY if resource is None else RESOURCES[resource],
        resource_name_filter=name,
        pattern_type_filter=ANY if pattern is None else (PATTERNS | {"match": 2})[pattern],
        principal_filter=principal,
        host_filter=host,
        operation=ANY if operation is None else OPERATIONS[operation],
        permission_type=ANY if permission is None else PERMISSIONS[permission],
    )


def describe_acls(call: Callable[[Request], Any], wanted: DeleteAclsFilter | None = None) -> list[DescribeAclsResource]:
    """The ACLs of `list_acls` by resource and in the protocol's codes, even unknown ones."""
    wanted = wanted or acl_filter()
    response = call(DescribeAclsRequest(**{field.name: getattr(wanted, field.name) for field in wanted.FIELDS}))
    if response.error_code:
        raise ApiError(ErrorCode.of(response.error_code), response.error_message)
    return list(response.resources)


def list_acls(call: Callable[[Request], Any], wanted: DeleteAclsFilter | None = None) -> set[AclRule]:
    """The ACLs that match the filter, or all, according to the broker that `call` reaches. Raises ApiError."""
    return {
        AclRule.of(each.resource_type, each.resource_name, each.pattern_type, entry)
        for each in describe_acls(call, wanted)
        for entry in each.acls
    }


def has_authorizer(client: ClusterClient) -> bool:
    """Whether the brokers manage ACLs, even if the user may not list them. Raises OSError."""
    try:
        describe_acls(client.call_any, acl_filter(resource="cluster"))
    except ApiError as error:
        return error.code is not ErrorCode.SECURITY_DISABLED
    except UnsupportedVersion:
        return False
    return True


def subnet_refusals(client: ClusterClient, rules: Sequence[AclRule]) -> list[ApiError | None]:
    """Why each ACL's subnet is malformed or would be ignored. Earlier brokers accept such an ACL without a word."""
    brokers = features_by_broker(client) if any(is_subnet(each.host) for each in rules) else {}
    lacking = [broker for broker, features in brokers.items() if not _matches_subnets(features)]
    return [subnet_refusal(each.host, lacking) if is_subnet(each.host) else None for each in rules]


def _matches_subnets(features: Features) -> bool:
    _, level = features.enabled.get("metadata.version", (0, 0))
    return level >= _METADATA_VERSION_WITH_SUBNETS or FEATURE in features.supported


def create_acls(client: ClusterClient, rules: Sequence[AclRule]) -> list[tuple[int, str | None]]:
    """Create ACLs, and return the error code and message of each.

    If a subnet is refused, it raises ApiError and creates none, so that no grant takes effect without its denial.
    """
    for refusal in filter(None, subnet_refusals(client, rules)):
        raise refusal
    creations = [
        AclCreation(
            resource_type=RESOURCES[rule.resource],
            resource_name=rule.name,
            resource_pattern_type=PATTERNS[rule.pattern],
            principal=rule.principal,
            host=rule.host,
            operation=OPERATIONS[rule.operation],
            permission_type=PERMISSIONS[rule.permission],
        )
        for rule in rules
    ]
    results = client.call_any(CreateAclsRequest(creations=creations)).results
    return [(each.error_code, each.error_message) for each in results]


class AclDeletion(NamedTuple):
    """The result of one filter: its first error, if any, and the ACLs that were deleted."""

    code: int
    message: str | None
    deleted: list[AclRule]


def delete_acls(call: Callable[[Request], Any], filters: Sequence[DeleteAclsFilter]) -> list[AclDeletion]:
    """Delete the ACLs that match each filter."""
    found = []
    for result in call(DeleteAclsRequest(filters=list(filters))).filter_results:
        failed = next((each for each in (result, *result.matching_acls) if each.error_code), result)
        deleted = [
            AclRule.of(each.resource_type, each.resource_name, each.pattern_type, each)
            for each in result.matching_acls
            if not each.error_code
        ]
        found.append(AclDeletion(failed.error_code, failed.error_message, deleted))
    return found
