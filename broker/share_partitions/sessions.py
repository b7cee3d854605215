"""Share sessions: the partitions that a member fetches from this broker, and the order of its requests.

A session ends with a request of the final epoch or with its connection. Its records are then released.
"""

from __future__ import annotations

import threading
from collections.abc import Iterable
from dataclasses import dataclass, field

from odradek.broker.coordinators.share.persister import ShareKey
from odradek.network.protocol.errors import ApiError, ErrorCode

INITIAL_EPOCH, FINAL_EPOCH = 0, -1
_MAX_EPOCH = 2**31 - 1


@dataclass(eq=False, slots=True)
class ShareSession:
    """One member's session. `partitions` is replaced, never changed, so it can be read without a lock."""

    group_id: str
    member_id: str
    connection_id: str = ""
    epoch: int = 1
    """The epoch that the next request must have."""
    partitions: tuple[ShareKey, ...] = field(default=())
    is_open: bool = True

    def update(self, added: Iterable[ShareKey], forgotten: Iterable[ShareKey]) -> list[ShareKey]:
        """Change the partitions; returns those that are new."""
        kept = dict.fromkeys(self.partitions)
        new = [key for key in dict.fromkeys(added) if key not in kept]
        kept.update(dict.fromkeys(new))
        for key in forgotten:
            kept.pop(key, None)
        self.partitions = tuple(kept)
        return new

    def rotated(self) -> tuple[ShareKey, ...]:
        """The partitions, beginning with another one at each request, so that none is starved."""
        partitions = self.partitions
        first = self.epoch % len(partitions) if partitions else 0
        return partitions[first:] + partitions[:first]


class ShareSessions:
    """The sessions of one broker, at most `limit`. Thread-safe."""

    def __init__(self, limit: int) -> None:
        self._limit = limit
        self._lock = threading.Lock()
        self._sessions: dict[tuple[str, str], ShareSession] = {}

    def all(self) -> list[ShareSession]:
        with self._lock:
            return list(self._sessions.values())

    def get(self, group_id: str, member_id: str) -> ShareSession | None:
        return self._sessions.get((group_id, member_id))

    def open(self, group_id: str, member_id: str, connection_id: str) -> ShareSession:
        """Start the member's session, or restart it; the records that it holds stay. Raises ApiError at the limit."""
        with self._lock:
            session = self._sessions.get((group_id, member_id))
            if session is None:
                if len(self._sessions) >= self._limit:
                    raise ApiError(
                        ErrorCode.SHARE_SESSION_LIMIT_REACHED,
                        f"The broker has {self._limit} share sessions, the limit of group.share.max.share.sessions.",
                    )
                session = self._sessions[group_id, member_id] = ShareSession(group_id, member_id)
            session.connection_id, session.epoch, session.partitions = connection_id, 1, ()
            return session

    def advance(self, group_id: str, member_id: str, epoch: int) -> ShareSession:
        """The session of a request that does not start one; the final epoch ends it. Raises ApiError."""
        if epoch == INITIAL_EPOCH:
            raise ApiError(ErrorCode.INVALID_SHARE_SESSION_EPOCH)
        with self._lock:
            session = self._sessions.get((group_id, member_id))
            if session is None:
                raise ApiError(ErrorCode.SHARE_SESSION_NOT_FOUND)
            if epoch == FINAL_EPOCH:
                self._close(session)
            elif epoch == session.epoch:
                session.epoch = epoch % _MAX_EPOCH + 1
            else:
                raise ApiError(ErrorCode.INVALID_SHARE_SESSION_EPOCH)
            return session

    def disconnect(self, connection_id: str) -> list[ShareSession]:
        """End the sessions that were started on a connection, and return them."""
        with self._lock:
            ended = [session for session in self._sessions.values() if session.connection_id == connection_id]
            for session in ended:
                self._close(session)
            return ended

    def _close(self, session: ShareSession) -> None:
        session.is_open = False
        del self._sessions[session.group_id, session.member_id]
