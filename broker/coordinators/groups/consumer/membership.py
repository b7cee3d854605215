"""Whether the sender of a request is the member that it says it is, at the epoch that it says.

Checks are in Kafka's order; each raises ApiError, which answers the request.
"""

from __future__ import annotations

from dataclasses import replace

from odradek.broker.coordinators.groups.assignment.assignors.spec import Partitions
from odradek.broker.coordinators.groups.assignment.model import STATIC_LEAVE_EPOCH, CurrentAssignment
from odradek.broker.coordinators.groups.consumer.changes import SetCurrent, SetMember, SetTarget, Update
from odradek.broker.coordinators.groups.consumer.group import ConsumerGroup
from odradek.network.protocol.errors import ApiError, ErrorCode


def check_epoch(current: CurrentAssignment, epoch: int, owned: Partitions | None) -> None:
    """Raise FENCED_MEMBER_EPOCH unless `epoch` is the member's current one, or the member missed a response.

    A member that missed one sends its previous epoch. It cannot have what that response gave it, so it may own only
    partitions that are still assigned to it.
    """
    if epoch == current.epoch:
        return
    missed_an_answer = epoch == current.previous_epoch and owned is not None and owned <= current.assigned
    if epoch > current.epoch or not missed_an_answer:
        raise ApiError(
            ErrorCode.FENCED_MEMBER_EPOCH,
            f"the member sent epoch {epoch}, but its current epoch is {current.epoch}: it must give up all its "
            "partitions and rejoin",
        )


def require_static(group: ConsumerGroup, member_id: str, instance_id: str) -> str:
    """The member id of an instance that must be there. Raises UNKNOWN_MEMBER_ID and FENCED_INSTANCE_ID."""
    known = group.static_members.get(instance_id)
    if known is None:
        raise ApiError(ErrorCode.UNKNOWN_MEMBER_ID, f"instance {instance_id} is not in group {group.group_id}")
    if known != member_id:
        raise ApiError(
            ErrorCode.FENCED_INSTANCE_ID,
            f"instance {instance_id} of group {group.group_id} now belongs to another member",
        )
    return known


def require_member(group: ConsumerGroup, member_id: str) -> None:
    """Raise UNKNOWN_MEMBER_ID unless the member is in the group."""
    if member_id not in group.members:
        raise ApiError(ErrorCode.UNKNOWN_MEMBER_ID, f"member {member_id} is not in group {group.group_id}")


def require_sender(group: ConsumerGroup, member_id: str, instance_id: str | None) -> None:
    """`require_static` for a request that names an instance, else `require_member`."""
    if instance_id is None:
        require_member(group, member_id)
    else:
        require_static(group, member_id, instance_id)


def enter(
    group: ConsumerGroup, update: Update, member_id: str, instance_id: str | None, owned: Partitions | None
) -> str | None:
    """Let a member that joins with epoch 0 take the place of a static member with its instance id, if there is one.

    Returns the member id that was replaced. Raises UNRELEASED_INSTANCE_ID while another member has the instance, unless
    that is a classic member: those close without leaving. `owned` does not matter: whoever joins owns nothing.
    """
    known = None if instance_id is None else group.static_members.get(instance_id)
    if known is None:
        return None
    if group.members[known].classic is None and group.current(known).epoch != STATIC_LEAVE_EPOCH:
        if known == member_id:
            return None  # the response to its join was lost, or it was fenced
        raise ApiError(
            ErrorCode.UNRELEASED_INSTANCE_ID,
            f"instance {instance_id} of group {group.group_id} has not left, so another member cannot use its "
            "group.instance.id",
        )
    replace_static(update, known, member_id, 0)
    return known


def replace_static(update: Update, old_id: str, new_id: str, epoch: int) -> None:
    """Give the place of a static member to a new member id: subscription, target and partitions stay."""
    group = update.group
    subscription, target, current = group.members[old_id], group.target(old_id), group.current(old_id)
    if old_id != new_id:
        forget(update, old_id)
    update.make(SetMember(new_id, subscription))
    update.make(SetTarget(new_id, target))
    since = {partition: max(current.assigned_at(partition), 0) for partition in current.held}
    update.make(SetCurrent(new_id, replace(current, epoch=epoch, previous_epoch=epoch, assignment_epochs=since)))


def forget(update: Update, member_id: str) -> None:
    """Remove all that is known of a member."""
    update.make(SetCurrent(member_id, None))
    update.make(SetTarget(member_id, None))
    update.make(SetMember(member_id, None))
