"""How a member gets from what it has to what it should have (KIP-848). A pure function.

A partition changes hands in three steps: its owner is told to give it up, says that it did, and only then the next
member gets it. What a member may do next depends on its state:

| state | waits for |
|---|---|
| STABLE | a newer target assignment, or a smaller one after it has unsubscribed |
| UNREVOKED_PARTITIONS | the member's word that it owns none of what is to be revoked |
| UNRELEASED_PARTITIONS | nothing: whatever became free is given at once |
| UNKNOWN | the member's word that it owns nothing, else FENCED_MEMBER_EPOCH |

and where it gets depends on what the target adds and takes away, the first that fits:

| there is | new state | epoch |
|---|---|---|
| something to revoke that the member still owns, or may own | UNREVOKED_PARTITIONS | its own |
| something of the target that others still hold | UNRELEASED_PARTITIONS, with all that is free | of the target |
| nothing of these | STABLE, with its whole target | of the target |
"""

from __future__ import annotations

from collections.abc import Callable

from odradek.broker.coordinators.groups.assignment.assignors.spec import NO_PARTITIONS, Partitions, TopicIdPartition
from odradek.broker.coordinators.groups.assignment.model import CurrentAssignment, MemberState
from odradek.network.protocol.errors import ApiError, ErrorCode


def reconcile(
    current: CurrentAssignment,
    target_epoch: int,
    target: Partitions,
    owned: Partitions | None,
    is_free: Callable[[TopicIdPartition], bool],
) -> CurrentAssignment:
    """The next assignment of a member, `current` itself where nothing changes.

    `owned` is what the member says it owns, None if it did not say. Raises ApiError(FENCED_MEMBER_EPOCH).
    """
    if current.state is MemberState.STABLE and current.epoch == target_epoch and current.assigned <= target:
        return current
    if current.is_revoking(owned):
        return current
    if current.state is MemberState.UNKNOWN and (owned is None or owned):
        raise ApiError(
            ErrorCode.FENCED_MEMBER_EPOCH,
            "the member's state is unknown to this coordinator: it must give up all its partitions and rejoin",
        )
    kept = current.assigned & target
    revoking = current.assigned - kept
    if revoking and (owned is None or owned & revoking):
        return _changed(current, current.epoch, MemberState.UNREVOKED_PARTITIONS, kept, revoking)
    wanted = target - kept
    free = frozenset(partition for partition in wanted if partition in current.revoking or is_free(partition))
    state = MemberState.STABLE if len(free) == len(wanted) else MemberState.UNRELEASED_PARTITIONS
    return _changed(current, target_epoch, state, kept | free, NO_PARTITIONS)


def _changed(
    current: CurrentAssignment, epoch: int, state: MemberState, assigned: Partitions, revoking: Partitions
) -> CurrentAssignment:
    since = {partition: current.assigned_at(partition) for partition in current.assigned & (assigned | revoking)}
    after = CurrentAssignment(epoch, current.epoch, state, assigned, revoking, since)
    return current if after == current else after
