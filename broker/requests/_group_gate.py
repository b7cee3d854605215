"""Keeps the requests for a busy group from the handler threads, which the members of one large group would use up."""

from __future__ import annotations

import threading
from collections.abc import Callable
from functools import partial
from typing import Any, Final

from odradek.broker.groups.base import Group
from odradek.broker.requests.registry import Call
from odradek.network.protocol.api import ApiKey
from odradek.network.server.request import Request
from odradek.timer.timer import Timer, TimerTask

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


class _Retry(TimerTask):
    def __init__(self, check: Callable[[], None]) -> None:
        super().__init__(_PATIENCE_MS)
        self._check = check

    def run(self) -> None:
        self._check()


class GroupGate:
    """Thread-safe. A connection sends nothing else while its request waits, which bounds their number."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._waiting: dict[Group, list[Request]] = {}

    def takes(self, call: Call[Any]) -> bool:
        """Whether the call waits, and will be dispatched again."""
        coordinator, request = call.broker.group_coordinator, call.request
        group_id = request.group_id or next((each.group_id for each in getattr(request, "groups", ())), "")
        group = coordinator.owned.served(coordinator.partition_for(group_id), group_id)
        # Lock-free: a stale answer only changes how the request waits.
        if group is None or (group not in self._waiting and _is_free(group, _PATIENCE_MS)):
            return False
        if call.header.api_key == ApiKey.HEARTBEAT and call.broker.replica_manager.disks.is_slow:
            return False  # a write may hang with the lock, and the handler can do without that
        with self._lock:
            waiting = self._waiting.setdefault(group, [])
            waiting.append(call.raw)
            if len(waiting) > 1:
                return True
        self._check(coordinator.timer, group, 0)
        return True

    def _check(self, timer: Timer, group: Group, waited_ms: int) -> None:
        if waited_ms < _MAX_WAIT_MS and not _is_free(group, 0):
            timer.add(_Retry(partial(self._check, timer, group, waited_ms + _PATIENCE_MS)))
            return
        with self._lock:
            waiting = self._waiting.pop(group)
        for request in waiting:
            request.dispatch_again()


def _is_free(group: Group, timeout_ms: int) -> bool:
    is_free = group.lock.acquire(timeout=timeout_ms / 1000)
    if is_free:
        group.lock.release()
    return is_free
