"""Holds the response to a change of configs, quotas or credentials until this broker has applied the change."""

from __future__ import annotations

from collections.abc import Iterable
from functools import partial
from typing import Any, Final, TypeVar

from odradek.broker.admin.configs import BROKER_RESOURCE
from odradek.broker.config.honoured import plain_name
from odradek.broker.requests.hold_limits import Holds
from odradek.broker.requests.parking import Tests
from odradek.broker.requests.registry import Call

T = TypeVar("T")

_CLOSES_CONNECTIONS: Final = frozenset({"listeners", "listener.security.protocol.map", "num.network.threads"})
"""A change of these may close the connection on which it came, so its response goes first."""


def changes_so_far(holds: Holds) -> Tests:
    """The causes of a hold that ends when this broker has applied the changes that ZooKeeper has now."""
    return {each: each.catch_up(partial(holds.wake, each)) for each in holds.config_listeners}


def once_applied(call: Call[Any], response: T, results: Iterable[Any]) -> T | None:
    """Returns the response for the handler to return, or None if it is sent later. `results` have error codes."""
    holds = call.broker.holds
    if not holds.max_ms or getattr(call.request, "validate_only", False) or all(each.error_code for each in results):
        return response
    return None if holds.hold(call.raw, changes_so_far(holds), then=partial(call.respond, response)) else response


def once_configured(call: Call[Any], response: T, results: Iterable[Any], *, replaces_all: bool) -> T | None:
    """`once_applied` for the APIs that alter configs. A request that `replaces_all` also changes what it leaves out."""
    config = call.broker.config
    left_out = [*config.dynamic_broker, *config.dynamic_default] if replaces_all else []
    for resource in call.request.resources:
        names = (*left_out, *(each.name for each in resource.configs))
        if resource.resource_type == BROKER_RESOURCE and not _CLOSES_CONNECTIONS.isdisjoint(map(plain_name, names)):
            return response
    return once_applied(call, response, results)
