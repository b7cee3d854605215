"""The authorized operations that the description of a group reports."""

from __future__ import annotations

from typing import Any

from odradek.broker.requests.group_checks import may
from odradek.broker.requests.registry import Call
from odradek.broker.security.authorization import NOT_ASKED, Operation, ResourceType, authorized_operations


def group_operations(call: Call[Any], group_id: str) -> int:
    """The authorized operations of a group, if requested. With `kafka4` they include those on its configs."""
    if not call.request.include_authorized_operations:
        return NOT_ASKED
    bits = authorized_operations(call.broker.authorizer, call.connection, ResourceType.GROUP, group_id)
    if call.broker.features.has_kafka4:
        for operation in (Operation.DESCRIBE_CONFIGS, Operation.ALTER_CONFIGS):
            bits |= may(call, operation, ResourceType.GROUP, group_id, explicit=False) << operation
    return bits
