"""ShareGroupHeartbeat and its checks, and what ShareGroupDescribe shows."""

from __future__ import annotations

from typing import NamedTuple

from odradek.broker.coordinators.groups.assignment.model import CurrentAssignment
from odradek.broker.coordinators.groups.share.group import ShareMember
from odradek.network.protocol.errors import ApiError, ErrorCode

JOIN_EPOCH, LEAVE_EPOCH = 0, -1
MAX_MEMBER_ID = 36
"""Characters: the length of a UUID in its usual form."""


class ShareHeartbeat(NamedTuple):
    """A ShareGroupHeartbeat request. A field that is None has not changed since the previous heartbeat."""

    group_id: str
    member_id: str
    epoch: int
    rack_id: str | None = None
    topics: frozenset[str] | None = None
    client_id: str = ""
    client_host: str = ""

    def updated(self, before: ShareMember) -> ShareMember:
        """The member with what the request brings."""
        return ShareMember(
            before.rack_id if self.rack_id is None else self.rack_id,
            self.client_id,
            self.client_host,
            before.topics if self.topics is None else self.topics,
        )


class ShareGroupDescription(NamedTuple):
    """A share group at one moment; the members are by id."""

    state: str
    epoch: int
    target_epoch: int
    assignor: str
    members: dict[str, tuple[ShareMember, CurrentAssignment]]


def check(request: ShareHeartbeat) -> None:
    """Validate the fields of a heartbeat, as far as that needs no group. Raises ApiError(INVALID_REQUEST)."""
    for name, value in (("MemberId", request.member_id), ("GroupId", request.group_id), ("RackId", request.rack_id)):
        if value is not None and not value.strip():
            raise ApiError(ErrorCode.INVALID_REQUEST, f"{name} is empty")
    if len(request.member_id) > MAX_MEMBER_ID:
        raise ApiError(ErrorCode.INVALID_REQUEST, f"MemberId is longer than {MAX_MEMBER_ID} characters")
    if request.epoch == JOIN_EPOCH and not request.topics:
        raise ApiError(ErrorCode.INVALID_REQUEST, "SubscribedTopicNames is required when joining")
    if request.epoch < LEAVE_EPOCH:
        raise ApiError(ErrorCode.INVALID_REQUEST, f"MemberEpoch {request.epoch} is invalid")
