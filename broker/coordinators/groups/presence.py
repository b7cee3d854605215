"""What a member's requests and connections tell about its life. `departures.py` has the rule that uses it."""

from __future__ import annotations

import threading
from collections.abc import Callable
from enum import Enum, auto
from typing import Final

from odradek.network.server.connections.connection_info import ConnectionInfo
from odradek.timer.clock import Clock
from odradek.timer.timer import CallTask, Timer

RECONNECT_MS: Final = 1_500
"""The grace exceeds the heartbeat interval by this much, since some clients notice a close only at a heartbeat."""
_ASSUMED_INTERVAL_MS: Final = 5_000
"""Until the interval is known. An idle kafkajs consumer sends a heartbeat only after a fetch, which takes this long."""
_GAPS: Final = 3
"""The longest of this many gaps between heartbeats counts as the interval, so that one long pause is forgotten."""


class Sign(Enum):
    """The kinds of request that name a member."""

    JOIN = auto()
    SYNC = auto()
    HEARTBEAT = auto()
    OTHER = auto()
    """A request for offsets, or any that is not served yet. Its connection need not be the consumer's own."""


class Presence:
    """The signs of life of one member: its requests, and whether its connections are open.

    Thread-safe without the group's lock, for which an event loop must not wait.

    It watches the connection of the member's latest request, and the newest with a join, sync or heartbeat. The peer
    must have closed both, because a commit can come from a producer that ends before its consumer.
    """

    def __init__(self, clock: Clock, timer: Timer, grace_ms: int, check: Callable[[], None]) -> None:
        """Create a presence that runs `check` on the timer's thread when the grace may be over."""
        self._now_ms = clock.monotonic_ms
        self._timer = timer
        self._grace_ms = grace_ms
        self._check = check
        self._lock = threading.Lock()
        self._task: CallTask | None = None
        self._connections: tuple[ConnectionInfo, ...] = ()
        self._heard_ms = 0
        self._previous = Sign.JOIN, 0
        self._gaps_ms: tuple[int, ...] = ()
        self._knows_interval = False
        self._close_before_join_ms: int | None = None

    def note(self, sign: Sign, connection: ConnectionInfo, interval_ms: int | None) -> None:
        """Record a request of the member. `interval_ms` is the heartbeat interval, if the coordinator chooses it."""
        with self._lock:
            self._heard_ms = self._now_ms()
            own = self._connections[0] if self._connections else connection
            is_older = connection.opened_ns < own.opened_ns  # its request may have been overtaken
            if not is_older or connection.hung_up_ms is None:
                keeps_own = sign is Sign.OTHER or (is_older and own.hung_up_ms is None)
                self._watch(own if keeps_own else connection, connection)
            if interval_ms is not None:
                self._gaps_ms, self._knows_interval = (interval_ms,), True
            elif sign is not Sign.OTHER:
                self._measure(sign)
        self.review()  # the connection may have closed before it was watched

    def _measure(self, sign: Sign) -> None:
        """Record the gap since the previous heartbeat, to estimate the member's heartbeat interval.

        Some clients send a heartbeat right after a sync, so that gap serves only as a first estimate.
        """
        previous, previous_ms = self._previous
        self._previous = sign, self._heard_ms
        if sign is Sign.HEARTBEAT and (previous is Sign.HEARTBEAT or (previous is Sign.SYNC and not self._gaps_ms)):
            self._gaps_ms = (*self._gaps_ms, self._heard_ms - previous_ms)[-_GAPS:]
            self._knows_interval |= previous is Sign.HEARTBEAT

    def _watch(self, *connections: ConnectionInfo) -> None:
        before, self._connections = self._connections, connections
        for each in connections:
            each.on_hang_up[self] = self.review
        for each in before:
            if each not in connections:
                each.on_hang_up.pop(self, None)

    def end(self) -> None:
        """Stop watching the connections of a member that has gone."""
        with self._lock:
            self._watch()

    def note_newcomer(self) -> None:
        """Record that another member has joined. The caller holds the group's lock."""
        if (closed_ms := self._closed_ms()) != self._close_before_join_ms:
            self._close_before_join_ms = closed_ms
            self.review()

    @property
    def has_successor(self) -> bool:
        """Whether another member has joined since the close."""
        return self._close_before_join_ms is not None and self._close_before_join_ms == self._closed_ms()

    def _closed_ms(self) -> int | None:
        connections = self._connections  # lock-free: it is replaced as a whole
        times = [each.hung_up_ms for each in connections if each.hung_up_ms is not None]
        return max(times, default=None) if len(times) == len(connections) else None

    @property
    def grace_ms(self) -> int:
        gaps_ms = self._gaps_ms if self._knows_interval else (*self._gaps_ms, _ASSUMED_INTERVAL_MS)
        return max(self._grace_ms, max(gaps_ms) + RECONNECT_MS)

    def left_ms(self) -> int | None:
        """The rest of the grace, which is 0 once it is over, and None unless the peer has closed the connections."""
        if (closed_ms := self._closed_ms()) is None:
            return None
        return max(0, max(closed_ms, self._heard_ms) + self.grace_ms - self._now_ms())

    def review(self) -> None:
        """If the peer has closed the connections, have the member checked as soon as its grace is over."""
        with self._lock:
            if (left_ms := self.left_ms()) is None:
                return
            task = CallTask(max(1, left_ms), self._check)
            earlier, self._task = self._task, task
        if earlier is not None:
            earlier.cancel()
        self._timer.add(task)
