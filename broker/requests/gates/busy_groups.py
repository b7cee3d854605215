"""Keeps the requests for a busy group from the handler threads, which the members of one large group would use up."""

from __future__ import annotations

import sys
import threading
from collections.abc import Callable
from functools import partial
from typing import Any, Final

from odradek.broker.coordinators.groups.group import Group
from odradek.broker.requests.failures import fail_call
from odradek.broker.requests.parking import NO_DEADLINE_MS, Cause, Parking, Tests, Wait
from odradek.broker.requests.registry import Call
from odradek.network.protocol.api import ApiKey
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.network.server.requests.request import Request
from odradek.timer.timer import CallTask, Timer

GATED: Final = frozenset(
    ApiKey[name].value
    for name in """OFFSET_COMMIT OFFSET_FETCH TXN_OFFSET_COMMIT JOIN_GROUP SYNC_GROUP HEARTBEAT LEAVE_GROUP
    CONSUMER_GROUP_HEARTBEAT SHARE_GROUP_HEARTBEAT""".split()  # noqa: SIM905
)
"""The requests that every member sends."""
_PATIENCE_MS: Final = 10
"""How long a handler thread waits for the lock, and how often it is tried afterwards."""
_MAX_WAIT_MS: Final = 500
"""Then the requests are dispatched again anyway: the lock's holder may be stuck behind a disk."""
_INVITED: Final = 2


class _Line:
    """The queue of one busy group. Each parked request has a number, and waits until that is called."""

    def __init__(self, served: Callable[[], Group | None]) -> None:
        self.served = served
        self.issued = self.called = 0
        self.invited: set[Request] = set()
        """Dispatched again since the group was last found busy. Only these may pass the others."""

    def let_in(self, request: Request, lasting: Tests) -> None:
        self.invited.add(request)
        request.dispatch_again()


class GroupGate:
    """Decides the order in which the requests for a busy group leave the parking. It is thread-safe.

    Each request that gets through invites two more. If all came at once, the first to find the group busy would send
    the rest back, over and over.
    """

    def __init__(self, parking: Parking) -> None:
        self._parking = parking
        self._lock = threading.Lock()
        self._lines: dict[Group, _Line] = {}

    def takes(self, call: Call[Any]) -> bool:
        """Whether the call has been refused, or waits."""
        coordinator, request = call.broker.group_coordinator, call.request
        group_id = request.group_id or next((each.group_id for each in getattr(request, "groups", ())), "")
        partition = coordinator.partition_for(group_id)
        group = coordinator.owned.served(partition, group_id)
        if group is None:
            return False
        # Lock-free: a stale answer only changes how the request waits.
        line = self._lines.get(group)
        may_try = line is None or call.raw in line.invited
        if may_try and _is_free(group, _PATIENCE_MS):
            if line is not None:
                line.invited.discard(call.raw)
                self._invite(group, line, _INVITED)
            return False
        if call.header.api_key == ApiKey.HEARTBEAT and call.broker.replica_manager.disks.holds_up(group.lock):
            return False  # a write hangs with the lock, and the handler can do without that
        if not self._parking.has_room(call.raw, Cause.BUSY_GROUP):
            fail_call(call, ApiError(ErrorCode.COORDINATOR_NOT_AVAILABLE))
            return True
        with self._lock:
            is_first = group not in self._lines
            line = self._lines.setdefault(group, _Line(partial(coordinator.owned.served, partition, group_id)))
            number = line.issued = line.issued + 1
            if may_try:
                line.invited.clear()
        until = {(line, number): lambda: line.called >= number}
        Wait(self._parking, Cause.BUSY_GROUP, until, NO_DEADLINE_MS, line.let_in).park(call.raw)
        if is_first:
            self._check(coordinator.timer, group, line, 0)
        return True

    def _check(self, timer: Timer, group: Group, line: _Line, busy_ms: int) -> None:
        if line.served() is not group:  # moved, replaced or deleted: its requests would invite no others
            self._invite(group, line, sys.maxsize)
        elif _is_free(group, 0):
            busy_ms = 0
            self._invite(group, line, _INVITED)
        elif busy_ms >= _MAX_WAIT_MS:
            self._invite(group, line, sys.maxsize)
        if self._lines.get(group) is line:
            timer.add(CallTask(_PATIENCE_MS, partial(self._check, timer, group, line, busy_ms + _PATIENCE_MS)))

    def _invite(self, group: Group, line: _Line, most: int) -> None:
        with self._lock:
            numbers = range(line.called + 1, line.issued + 1)[:most]
            line.called += len(numbers)
            if numbers and line.called == line.issued:
                del self._lines[group]
        for number in numbers:
            self._parking.wake((line, number))


def _is_free(group: Group, timeout_ms: int) -> bool:
    is_free = group.lock.acquire(timeout=timeout_ms / 1000)
    if is_free:
        group.lock.release()
    return is_free
