"""Where the time of requests goes, added up between two samples, while somebody looks.

It stands where the request log stands: a processor asks once a second whether anybody is to be told of each finished
request, and tells nobody as long as nobody looks on.
"""

from __future__ import annotations

import threading
from collections.abc import Callable
from heapq import heappush, heappushpop
from typing import TYPE_CHECKING, Any

from odradek.network.server.requests.metrics import parts_ns

if TYPE_CHECKING:
    from odradek.network.server.requests.metrics import RequestLog
    from odradek.network.server.requests.request import Request

PARTS = ("queue", "local", "remote", "throttle", "response_queue", "send")
SLOWEST = 8
"""Single requests that are kept of each sample."""
_MAX_CLIENT_ID = 120
_MS = 1_000_000
SLOW_FETCH_NS = 100 * _MS
"""A Fetch that took this long apart from its wait for records is slow, however long it waited."""


class RequestWatch:
    """Adds up the times of finished requests by API, and keeps the slowest.

    It is thread-safe. The socket server asks `current` whom to tell.
    """

    def __init__(self, log: RequestLog) -> None:
        """Wrap the request log, which goes on as it is."""
        self._request_log = log
        self._lock = threading.Lock()
        self._looks = False
        self._by_api: dict[str, list[int]] = {}
        self._slowest: list[tuple[int, int, dict[str, Any]]] = []
        self._number = 0

    def look(self, on: bool) -> None:
        """Begin to add up, or stop."""
        with self._lock:
            self._looks = on
            self._by_api, self._slowest = {}, []

    def current(self) -> Callable[[Request, int], None] | None:
        """Who is to be told of finished requests now."""
        log = self._request_log()
        if not self._looks:
            return log
        if log is None:
            return self.note

        def both(request: Request, done_ns: int) -> None:
            log(request, done_ns)
            self.note(request, done_ns)

        return both

    def note(self, request: Request, done_ns: int) -> None:
        """Add the times of a request whose response was sent at `done_ns`."""
        if not self._looks:
            return
        parts = parts_ns(request, done_ns)
        total = done_ns - request.received_ns
        name = request.spec.name
        with self._lock:
            sums = self._by_api.get(name)
            if sums is None:
                sums = self._by_api[name] = [0, 0, *([0] * len(PARTS))]
            sums[0] += 1
            sums[1] = max(sums[1], total)
            for place, part in enumerate(parts, 2):
                sums[place] += part
            if is_idle_poll(name, total, parts[PARTS.index("remote")]):
                return
            self._number += 1
            if len(self._slowest) < SLOWEST:
                heappush(self._slowest, (total, self._number, _one(request, parts)))
            elif total > self._slowest[0][0]:
                heappushpop(self._slowest, (total, self._number, _one(request, parts)))

    def take(self) -> dict[str, Any]:
        """What has been added up since the last call; times are ms, of an API the sums of each part."""
        with self._lock:
            by_api, self._by_api = self._by_api, {}
            slowest, self._slowest = self._slowest, []
        return {
            "apis": {
                name: {"count": count, "max": longest / _MS, "parts": [part / _MS for part in parts]}
                for name, (count, longest, *parts) in sorted(by_api.items())
            },
            "slowest": [one for _, _, one in sorted(slowest, reverse=True)],
        }


def is_idle_poll(api: str, total_ns: int, remote_ns: int) -> bool:
    """Whether a request is a Fetch whose time is the wait for records that its client asked for (`max_wait_ms`)."""
    return api == "Fetch" and total_ns - remote_ns < min(remote_ns, SLOW_FETCH_NS)


def _one(request: Request, parts: tuple[int, ...]) -> dict[str, Any]:
    return {
        "api": request.spec.name,
        "version": request.header.api_version,
        "client": (request.header.client_id or "")[:_MAX_CLIENT_ID],
        "parts": [part / _MS for part in parts],
    }
