"""What the layers above need of a ZooKeeper session, the handlers it calls, and its errors.

The session itself, and what happens when it expires: `kazoo/session.py`; what the controller then does:
`controller/controller.py`."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Protocol

from odradek.controller.zk.ops import Code, Request, Response


class ZkError(Exception):
    """A ZooKeeper request failed with a code that its caller does not handle."""

    def __init__(self, code: Code, path: str = "", message: str | None = None) -> None:
        super().__init__(message or f"{code.name}{' for ' + path if path else ''}")
        self.code = code
        self.path = path


class SessionExpiredError(ZkError):
    """The session that a request belonged to is gone; the request may or may not have been applied."""

    def __init__(self, message: str = "ZooKeeper session expired") -> None:
        super().__init__(Code.SESSION_EXPIRED, message=message)


class AuthenticationFailedError(ZkError):
    """ZooKeeper refused the credentials of this client."""

    def __init__(self) -> None:
        super().__init__(Code.AUTH_FAILED, message="ZooKeeper authentication failed")


class RequestTooLargeError(ZkError):
    """A request exceeds the servers' `jute.maxbuffer`. It was not applied; others of the same batch may have been."""

    error_name = "INVALID_REQUEST"
    """The error code for a client whose request led to it."""

    def __init__(self, path: str, size: int) -> None:
        message = (
            f"ZooKeeper refuses the request of {size} bytes for {path[:300]}: it exceeds the servers' jute.maxbuffer "
            "(1048575 bytes by default)"
        )
        super().__init__(Code.OTHER, path, message)


class ConnectTimeoutError(Exception):
    """No ZooKeeper server answered within `zookeeper.connection.timeout.ms`."""


def _nothing() -> None:
    return None


@dataclass(frozen=True, slots=True)
class DataHandler:
    """The callbacks for changes of the znode at `path`. They run on the watch thread, and must only enqueue."""

    path: str
    on_created: Callable[[], None] = _nothing
    on_deleted: Callable[[], None] = _nothing
    on_changed: Callable[[], None] = _nothing


@dataclass(frozen=True, slots=True)
class ChildHandler:
    """The callback for when a child of `path` comes or goes. It runs on the watch thread, and must only enqueue."""

    path: str
    on_children: Callable[[], None]


@dataclass(frozen=True, slots=True)
class SessionHandler:
    """The callbacks before and after a new session replaces an expired one.

    They run on the session's own thread, and may block, since nothing else is going on.
    """

    name: str
    before_new_session: Callable[[], None] = _nothing
    after_new_session: Callable[[], None] = _nothing


class Session(Protocol):
    """Access to ZooKeeper through one session after another.

    Handlers survive a session; watches and requests do not.
    """

    @property
    def session_id(self) -> int:
        """Id of the current session; 0 before the first."""
        ...

    @property
    def is_connected(self) -> bool:
        """Whether there is a session and it has a connection at this moment."""
        ...

    def waited_ns(self) -> int:
        """How long the calling thread has been in `submit` altogether, since the thread began."""
        ...

    def submit(self, requests: Sequence[Request]) -> list[Response]:
        """Pipeline `requests` and wait for all answers, in the order of the requests.

        Requests that a lost connection interrupted are sent again after the reconnect, so each may have been applied
        before. Raises `SessionExpiredError` when the session ends first, `AuthenticationFailedError` and
        `RequestTooLargeError`.
        """
        ...

    def register_data_handler(self, handler: DataHandler) -> None:
        """Register a handler without contacting ZooKeeper. The next read of its path leaves the watch."""
        ...

    def unregister_data_handler(self, path: str) -> None: ...

    def register_child_handler(self, handler: ChildHandler) -> None:
        """Register a handler without contacting ZooKeeper. The next listing of its path leaves the watch."""
        ...

    def unregister_child_handler(self, path: str) -> None: ...

    def register_session_handler(self, handler: SessionHandler) -> None: ...

    def unregister_session_handler(self, name: str) -> None: ...

    def close(self) -> None:
        """End the session: its ephemeral znodes go away at once. Idempotent."""
        ...
