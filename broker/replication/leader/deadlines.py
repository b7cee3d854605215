"""The rule of isolation, as pure functions from a leader's signs and the time to its deadlines.

A sign says that the leader has not been replaced yet. Only ZooKeeper's silence says that it can be. With T for the
session timeout:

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

from odradek.broker.replication.leader.follower_signs import NEVER_NS

LEASE_MS: Final = 1_500
"""With a fetch that waits for the default 500 ms, writes stop at most two seconds after a cut."""
HOLD_MS: Final = 1_500
"""A leader closes no connection sooner after it has missed a sign. That gives a thawed process the time to ask."""
TICK_MS: Final = 250
"""The signs are collected at this interval."""
FOREVER_NS: Final = 1 << 62
_MS: Final = 1_000_000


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
