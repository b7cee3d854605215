"""Computes when a leader that is cut off must stop serving, so that it acknowledges few writes that will be lost.

Such a leader cannot learn that it has been replaced. It relies on *signs* that it has not been yet: a fetch of an
in-sync follower, or ZooKeeper's confirmation of its session. Only ZooKeeper's silence says that it can be replaced.
Pure functions turn the signs and the time into three deadlines. With T for the session timeout:

| from          | which is                                           | the leader                                |
|---------------|----------------------------------------------------|-------------------------------------------|
| `writes`      | `LEASE_MS` after the last sign                     | holds writes to replicated partitions     |
| `offsets`     | `slow_limit_ms` after it                           | gives no offset that may have been passed |
| `connections` | T after it, or T/3 once ZooKeeper was silent for T | is isolated, and closes connections       |

Holding a write is harmless, but closing a connection makes its client repeat the writes that were under way. So that
waits until there can be a successor to go to.
"""

from __future__ import annotations

from typing import Final, NamedTuple

from odradek.network.server.connections.connection_info import ConnectionInfo
from odradek.network.server.requests.request import Request

NEVER_NS: Final = -(1 << 62)

_MS: Final = 1_000_000

LEASE_MS: Final = 1_500
"""With a fetch that waits for the default 500 ms, writes stop at most two seconds after a cut."""
HOLD_MS: Final = 1_500
"""A leader closes no connection sooner after it has missed a sign. That gives a thawed process the time to ask."""
TICK_MS: Final = 250
"""The signs are collected at this interval."""
FOREVER_NS: Final = 1 << 62


def counts_from(sent_ns: int, arrived_ns: int, limit_ns: int) -> int:
    """The time of a sign that cannot have been sent before `sent_ns`."""
    return arrived_ns if arrived_ns - sent_ns <= limit_ns else sent_ns


class FollowerSigns:
    """Lock-free: a connection has one fetch at a time, and an entry that is lost is only a sign less.

    A fetch may have been queued for any time, in a frozen process or a broken network. But a follower sends it only
    after it has the previous response, so the fetch proves that the follower was there at the time of that response. If
    that was recent, the fetch counts from its arrival, or a follower with a backlog or a slow disk would never give a
    sign in time. The time for which the leader then keeps the fetch waiting, up to its `max_wait_ms`, is added: the
    follower cannot speak meanwhile.
    """

    def __init__(self) -> None:
        self._last: dict[ConnectionInfo, tuple[Request, int, int, int]] = {}
        """A connection's last fetch with its replica id and `max_wait_ms`, and the time of the response before it."""

    def note(self, fetch: Request, replica_id: int, max_wait_ms: int) -> None:
        before = self._last.get(fetch.connection)
        self._last[fetch.connection] = fetch, replica_id, max_wait_ms, before[0].response_ready_ns if before else 0

    def by_replica(self, now_ns: int, max_age_ns: int, slow_limit_ns: int) -> dict[int, int]:
        """Returns the monotonic time of each follower's last sign. It forgets connections that were silent too long."""
        signs: dict[int, int] = {}
        for connection, (fetch, replica_id, max_wait_ms, proven_ns) in self._last.copy().items():
            ended_ns = fetch.response_ready_ns or now_ns
            if now_ns - ended_ns > max_age_ns:
                self._last.pop(connection, None)
            elif proven_ns:
                waited_ns = max(0, min(ended_ns - fetch.received_ns, max_wait_ms * _MS))
                sign_ns = counts_from(proven_ns, fetch.received_ns, slow_limit_ns) + waited_ns
                signs[replica_id] = max(sign_ns, signs.get(replica_id, NEVER_NS))
        return signs


class Signs(NamedTuple):
    """All times are of the monotonic clock."""

    valid_ns: int
    """The last sign that still counts. An expiry or a newer leader epoch can void signs."""
    latest_ns: int
    """The last sign that ever counted, or when the leader began to need one."""
    heard_ns: int
    """ZooKeeper's last response."""
    missed_ns: int
    """When the leader saw that its lease had ended; `FOREVER_NS` while the lease lasts."""


class Deadlines(NamedTuple):
    writes_ns: int
    offsets_ns: int
    connections_ns: int


def slow_limit_ms(session_ms: int) -> int:
    """A sign that took at most this long counts from its arrival.

    A client of ZooKeeper may be silent for a third of its session timeout, so a successor can exist two thirds of it
    after a cut. The lease of a slow sign has to end before that.
    """
    return max(0, min(session_ms // 3, 2 * session_ms // 3 - LEASE_MS - TICK_MS))


def deadlines_of(signs: Signs, session_ms: int) -> Deadlines:
    session_ns = session_ms * _MS
    replaceable_ns = min(signs.latest_ns, signs.heard_ns) + session_ns
    return Deadlines(
        signs.valid_ns + LEASE_MS * _MS,
        signs.valid_ns + max(LEASE_MS, slow_limit_ms(session_ms)) * _MS,
        max(replaceable_ns, signs.latest_ns + session_ns // 3, signs.missed_ns + HOLD_MS * _MS),
    )


def updated(before: Signs | None, sign_ns: int, heard_ns: int, now_ns: int, session_ms: int) -> Signs:
    """The signs once the leader has looked again. `before` is None if it has needed none so far."""
    before = before or Signs(NEVER_NS, now_ns, heard_ns, FOREVER_NS)
    has_lease = now_ns < sign_ns + LEASE_MS * _MS
    is_isolated = not has_lease and now_ns >= deadlines_of(before, session_ms).connections_ns
    return Signs(
        sign_ns,
        max(before.latest_ns, sign_ns),
        before.heard_ns if is_isolated else heard_ns,  # a new session is no sign, so it ends no isolation
        FOREVER_NS if has_lease else min(before.missed_ns, now_ns),
    )
