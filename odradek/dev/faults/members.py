"""When the members of a broker's groups came and went, for the reports of failed tests."""

from __future__ import annotations

import threading

from odradek.broker.coordinators.groups.classic.group import ClassicGroup
from odradek.broker.coordinators.groups.consumer.group import ConsumerGroup
from odradek.broker.coordinators.groups.group import Group
from odradek.broker.coordinators.groups.share.group import ShareGroup
from odradek.broker.requests.context import BrokerContext
from odradek.timer.clock import Clock

_MAX_MEMBERS = 10_000
Membership = tuple[str, str, int]
"""A group, a member id, and when the member was first seen, in nanoseconds."""


class Memberships:
    """Thread-safe. It looks at a group only when a new member id appears, and when it is asked."""

    def __init__(self, broker: BrokerContext, clock: Clock) -> None:
        self._broker, self._clock = broker, clock
        self._lock = threading.Lock()
        self._times: dict[tuple[str, str], tuple[int, int]] = {}
        """When each member of each group was first and last seen, in the order of the latter."""

    def note(self, group: str, member_id: str) -> None:
        """Before a member's request is handled. The first request of most members has no id yet."""
        if member_id and (group, member_id) not in self._times:
            self._see(group, [member_id, *_member_ids(self._broker.group_coordinator.owned.find(group))])

    def since(self, start_ns: int) -> list[Membership]:
        """Those that have lasted until then, or begun later."""
        for group in self._broker.group_coordinator.owned.all_groups():
            self._see(group.group_id, _member_ids(group))
        with self._lock:
            return [(*key, first) for key, (first, last) in self._times.items() if last >= start_ns]

    def _see(self, group: str, member_ids: list[str]) -> None:
        with self._lock:
            now = self._clock.monotonic_ns()
            for each in member_ids:
                first, _ = self._times.pop((group, each), (now, now))
                self._times[group, each] = first, now
            while len(self._times) > _MAX_MEMBERS:
                del self._times[next(iter(self._times))]


def _member_ids(group: Group | None) -> list[str]:
    """Copying the keys is atomic, and the group's lock could hold up the event loop."""
    return list(group.members) if isinstance(group, ClassicGroup | ConsumerGroup | ShareGroup) else []
