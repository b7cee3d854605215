"""What consumer groups and share groups have in common: an epoch, member timers, and writes that can be undone."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import TypeVar

from odradek.broker.coordinators.groups.assignment.assignors.spec import NO_PARTITIONS, Partitions
from odradek.broker.coordinators.groups.assignment.model import NOTHING_YET, CurrentAssignment
from odradek.broker.coordinators.groups.group import Group, GroupOverview
from odradek.network.protocol.errors import ErrorCode
from odradek.timer.purgatory import DelayedOperation

T = TypeVar("T")
Done = Callable[[ErrorCode], None]


class PendingWrite:
    """A batch on its way; `waiters` are told what becomes of it."""

    __slots__ = ("waiters",)

    def __init__(self, waiter: Done) -> None:
        self.waiters = [waiter]


class EpochGroup(Group):
    """A group whose partitions the coordinator assigns. All access is under `lock`.

    `epoch` grows with every change of what the assignment depends on; the target assignment was made at `target_epoch`.
    """

    members: Mapping[str, object]

    def __init__(self, group_id: str, successor_of: Group | None = None) -> None:
        super().__init__(group_id, successor_of)
        self.epoch = 0
        self.target_epoch = 0
        self.targets: dict[str, Partitions] = {}
        self.assignments: dict[str, CurrentAssignment] = {}
        # Not stored: when this coordinator last assigned, on the monotonic clock, and whether it is about to.
        self.assigned_ms: int | None = None
        self.is_assignment_scheduled = False
        # Not stored: the layout of topics that the group was compared with, timers, and the last write on its way.
        self.seen_layout: int | None = None
        self.sessions: dict[str, DelayedOperation] = {}
        self.deadlines: dict[str, DelayedOperation] = {}
        self.pending: PendingWrite | None = None
        self._is_dead = False

    def current(self, member_id: str) -> CurrentAssignment:
        """What a member has; nothing before its first answer."""
        return self.assignments.get(member_id, NOTHING_YET)

    def target(self, member_id: str) -> Partitions:
        """What a member should have."""
        return self.targets.get(member_id, NO_PARTITIONS)

    @property
    def is_dead(self) -> bool:
        return self._is_dead

    @property
    def is_empty(self) -> bool:
        return not self._is_dead and not self.members

    @property
    def weight(self) -> int:
        """Members plus partitions: what an assignment costs."""
        return len(self.members)

    def die(self) -> None:
        self._is_dead = True

    def overview(self) -> GroupOverview:
        return GroupOverview(self.group_id, self.type.value, self.state_name, self.type.value)

    def __repr__(self) -> str:
        name = type(self).__name__
        return f"{name}({self.group_id!r}, {self.state_name}, epoch={self.epoch}, members={len(self.members)})"


def put_or_remove(entries: dict[str, T], key: str, value: T | None) -> T | None:
    """Set an entry, or with None remove it; returns what was there."""
    before = entries.get(key)
    if value is None:
        entries.pop(key, None)
    else:
        entries[key] = value
    return before
