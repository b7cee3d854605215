"""What consumer groups and share groups have in common: an epoch, member timers, and writes that can be undone."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Generic, TypeVar

from odradek.broker.coordinators.groups.assignment.assignors.spec import NO_PARTITIONS, Partitions
from odradek.broker.coordinators.groups.assignment.model import NOTHING_YET, CurrentAssignment
from odradek.broker.coordinators.groups.group import Group, GroupOverview
from odradek.network.protocol.errors import ErrorCode
from odradek.timer.purgatory import DelayedOperation, Purgatory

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


E = TypeVar("E", bound=EpochGroup)
Expired = Callable[[E, str], None]


class MemberTimer(DelayedOperation, Generic[E]):
    """Runs `expired` with group and member unless it is cancelled before."""

    __slots__ = ("_expired", "_group", "_timers", "member_id")

    def __init__(
        self,
        group: E,
        member_id: str,
        timers: dict[str, DelayedOperation],
        timeout_ms: int,
        expired: Expired[E],
    ) -> None:
        super().__init__(timeout_ms, group.lock)
        self._group = group
        self._timers = timers
        self._expired = expired
        self.member_id = member_id

    @property
    def is_current(self) -> bool:
        return self._timers.get(self.member_id) is self

    def try_complete(self) -> bool:
        return not self.is_current and self.force_complete()

    def on_complete(self) -> None:
        pass

    def on_expiration(self) -> None:
        with self._group.lock:
            if self.is_current and not self._group.is_dead:
                del self._timers[self.member_id]
                self._expired(self._group, self.member_id)


class MemberTimers:
    """Starts and cancels timers; all methods are called under the group's lock.

    What follows when one runs out is decided by the group's coordinator. Both are operations of the purgatory that the
    sessions of classic groups use, one a member, under the group's lock.
    """

    def __init__(self, purgatory: Purgatory[DelayedOperation]) -> None:
        self._purgatory = purgatory

    def start_session(self, group: E, member_id: str, timeout_ms: int, expired: Expired[E]) -> None:
        """Start or restart the member's session timer."""
        self._start(group, member_id, group.sessions, timeout_ms, expired)

    def start_deadline(self, group: E, member_id: str, timeout_ms: int, expired: Expired[E]) -> None:
        """Start the timer within which the member must do what it was told."""
        self._start(group, member_id, group.deadlines, timeout_ms, expired)

    def end_deadline(self, group: EpochGroup, member_id: str) -> None:
        """Cancel the member's deadline."""
        self._end(group, member_id, group.deadlines)

    def end(self, group: EpochGroup, member_id: str) -> None:
        """Cancel the member's session timer and its deadline."""
        self._end(group, member_id, group.sessions)
        self._end(group, member_id, group.deadlines)

    def _start(
        self, group: E, member_id: str, timers: dict[str, DelayedOperation], timeout_ms: int, expired: Expired[E]
    ) -> None:
        running = timers.get(member_id)
        if running is not None and self._purgatory.restart(running, timeout_ms):
            return
        timer = timers[member_id] = MemberTimer(group, member_id, timers, timeout_ms, expired)
        self._purgatory.try_complete_else_watch(timer, ((group.group_id, member_id),))

    def _end(self, group: EpochGroup, member_id: str, timers: dict[str, DelayedOperation]) -> None:
        if timers.pop(member_id, None) is not None:
            self._purgatory.check_and_complete((group.group_id, member_id))
