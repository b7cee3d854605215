"""What the log has of ZooKeeper servers that are away: a line that names each one, not a line for each try."""

from __future__ import annotations

import logging
from collections import Counter
from typing import Any

from kazoo.protocol.serialization import Connect

from odradek.timer.clock import Clock
from odradek.timer.news import News, of_error

logger = logging.getLogger("controller.zk.kazoo.outages")

_HANDSHAKE = "handshake"
_REFUSALS = 3
"""A server that starts or stops may close fewer connections in a row."""
# Lines of kazoo that stand here or in `handle.py` with an address or a session, or that say nothing new.
_TOLD_BETTER = (
    "Connection dropped: %s",
    "Connection time-out: %s",
    "Transition to CONNECTING",
    "Failed connecting to Zookeeper within the connection retry policy.",
)


class ServerNews:
    """Logs when servers become unreachable and return, over all sessions of one client. It is thread-safe."""

    def __init__(self, clock: Clock) -> None:
        self._news = News(clock)
        self._kazoos_lines = News(clock)
        self._clock = clock
        self.heard_ns = clock.monotonic_ns()
        """When a server last responded. Lock-free: it is replaced as a whole."""
        self.handshake_timeouts = 0
        """Since a session was last opened. Lock-free: one connection at a time opens a session."""
        self._refusals: Counter[str] = Counter()  # lock-free, for the same reason

    def failed(self, server: str, error: Exception) -> None:
        """Log that the server (`host:port`) cannot be reached, unless that is known already."""
        del self._refusals[server]
        if self._news.is_new(server, of_error(error)):
            reason = getattr(error, "strerror", None) or error
            logger.warning("ZooKeeper at %s cannot be reached, retrying: %s", server, reason)

    def refused(self, server: str) -> None:
        """Count a connection that the server closed instead of resuming the session, and warn if that repeats."""
        self._refusals[server] += 1
        if self._refusals[server] >= _REFUSALS and self._news.is_new(server, _HANDSHAKE):
            logger.warning(
                "ZooKeeper at %s accepts connections, but does not resume the session. It has no quorum, or it has "
                "lost data that this client has seen, as on an empty disk; in that case, restore it",
                server,
            )

    def heard(self) -> None:
        self.heard_ns = self._clock.monotonic_ns()

    def connected(self, server: str) -> None:
        """Note a connection to the server, and log it if the server was unreachable."""
        self.heard()
        self._refusals.clear()
        self._kazoos_lines = News(self._clock)  # or the next outage would not name a cause that this one had
        if self._news.is_over(server):
            logger.info("ZooKeeper at %s is reachable again", server)

    def handshake_timed_out(self, limit_ms: float) -> None:
        """Count a connection on which no session was opened within `limit_ms`, and warn if that repeats."""
        self.handshake_timeouts += 1
        if self.handshake_timeouts > 1 and self._news.is_new(_HANDSHAKE, limit_ms):
            logger.warning(
                "ZooKeeper has accepted %d connections without opening a session, the last for %.0f ms. "
                "Its servers are overloaded or paused, or their disks sync slowly",
                self.handshake_timeouts, limit_ms,
            )  # fmt: skip

    def session_opened(self) -> None:
        self.handshake_timeouts = 0
        self._news.is_over(_HANDSHAKE)

    def is_new(self, text: str) -> bool:
        """Whether a line of kazoo's was not there lately, since the last connection."""
        return self._kazoos_lines.is_new(text)


class KazooLog(logging.LoggerAdapter[logging.Logger]):
    """kazoo's logger, without what it repeats while a server is away, and without the passwords of sessions."""

    def __init__(self, news: ServerNews) -> None:
        super().__init__(logging.getLogger("kazoo.client"))
        self._news = news

    def log(self, level: int, msg: object, *args: Any, **kwargs: Any) -> None:
        if "session_passwd" in str(msg) or any(isinstance(each, Connect) for each in args):
            return
        if level == logging.WARNING and (
            msg in _TOLD_BETTER or not self._news.is_new(str(msg) % args if args else str(msg))
        ):
            level = logging.DEBUG
        super().log(level, msg, *args, **kwargs)
