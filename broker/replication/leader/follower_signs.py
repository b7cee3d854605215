"""When each follower was last known to be there, by its fetches.

A fetch may have been queued for any time, in a frozen process or a broken network. But a follower sends it only after
it has the previous response, so the fetch proves that the follower was there at the time of that response. If that was
recent, the fetch counts from its arrival, or a follower with a backlog or a slow disk would never give a sign in time.
The time for which the leader then keeps the fetch waiting, up to its `max_wait_ms`, is added: the follower cannot speak
meanwhile.
"""

from __future__ import annotations

from typing import Final

from odradek.network.server.requests.connection_info import ConnectionInfo
from odradek.network.server.requests.request import Request

NEVER_NS: Final = -(1 << 62)
_MS: Final = 1_000_000


def counts_from(sent_ns: int, arrived_ns: int, limit_ns: int) -> int:
    """The time of a sign that cannot have been sent before `sent_ns`."""
    return arrived_ns if arrived_ns - sent_ns <= limit_ns else sent_ns


class FollowerSigns:
    """Lock-free: a connection has one fetch at a time, and an entry that is lost is only a sign less."""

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
