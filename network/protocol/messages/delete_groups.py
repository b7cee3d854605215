"""DeleteGroups (key 42, versions 0 to 3): delete empty groups."""

from __future__ import annotations

from odradek.network.protocol.fields import array, int16, int32, string
from odradek.network.protocol.message import Request, Response, Struct


class DeleteGroupsRequest(Request, key=42, versions=(0, 3), flexible=2):
    groups_names: list[str] = array(string)


class DeletableGroupResult(Struct):
    group_id: str = string()
    error_code: int = int16()
    error_message: str | None = string("3+", nullable="3+", default=None, ignorable=True)


class DeleteGroupsResponse(Response, key=42, versions=(0, 3), flexible=2):
    throttle_time_ms: int = int32()
    results: list[DeletableGroupResult] = array(DeletableGroupResult)
