"""A member's signs of life in requests whose sender is not yet known to have `Read` on the group."""

from typing import Any

from odradek.broker.coordinators.groups.presence import Sign
from odradek.broker.requests.checks.groups import may
from odradek.broker.requests.gates.busy_groups import GATED
from odradek.broker.requests.registry import Call
from odradek.broker.security.authorization import Operation, ResourceType


def note_member(call: Call[Any], group_id: str, member_id: str | None) -> None:
    """Record the request as a sign of life of the member, if its sender may read the group."""
    departures = call.broker.group_coordinator.departures
    if departures and member_id and may(call, Operation.READ, ResourceType.GROUP, group_id, explicit=False):
        departures.note(Sign.OTHER, call.connection, group_id, member_id)


def note_unserved(call: Call[Any]) -> None:
    """Record the signs of life in a request that a gate keeps, possibly for longer than the member's grace."""
    if call.header.api_key in GATED:
        for each in getattr(call.request, "groups", (call.request,)):  # OffsetFetch names members only in `groups`
            note_member(call, each.group_id, each.member_id)
