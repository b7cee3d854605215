"""HTTP Basic login and permissions. The brokers decide both: the registry logs in to them as the user.

So super users, prefixed ACLs, denials and custom authorizers apply exactly as they do to topics.
"""

from __future__ import annotations

import asyncio
import base64
import hashlib
import logging
from collections import OrderedDict
from collections.abc import Callable, Iterable, Sequence
from concurrent.futures import Executor
from enum import IntEnum
from itertools import islice

from odradek.client.admin.permissions import TOPICS_PER_REQUEST, authorized_operations
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.protocol.errors import ApiError, ProtocolError
from odradek.network.socket_wrappers import AuthenticationFailed
from odradek.registry.errors import Code, RestError
from odradek.registry.names import split
from odradek.schemas.registry.subjects import acl_topic
from odradek.timer.clock import Clock

logger = logging.getLogger("registry.access")

SESSION_MS = 1_000
"""How long a login and its permissions are remembered, and so how long a deleted user is still served."""
MAX_SESSIONS = 1024
MAX_PENDING = 64
"""Logins and permission checks that wait for a broker."""
MAX_REMEMBERED = 1024
"""Topics whose permissions one session remembers."""

_MAX_CREDENTIALS = 2048

Connect = Callable[[str, str, str], ClusterClient]
"""Makes a client that logs in with a mechanism, a user name and a password."""


class Operation(IntEnum):
    """Lists the ACL operations that the registry checks, with Kafka's codes."""

    WRITE = 4
    DELETE = 6
    DESCRIBE = 8
    ALTER_CONFIGS = 11

    @property
    def acl_name(self) -> str:
        return self.name.title().replace("_", "")


class Caller:
    """The caller of a registry without login, who may do everything."""

    principal = "User:ANONYMOUS"

    async def allowed(self, operation: Operation, subjects: Iterable[str]) -> set[str]:
        """Those of the subjects on which the caller has the permission."""
        return set(subjects)

    async def may_describe_any(self, subjects: Iterable[str]) -> bool:
        return True

    async def require(self, operation: Operation, subject: str) -> None:
        """Raise RestError unless the caller has the permission on the subject.

        A context, and the empty string, stand for the cluster.
        """


class _User(Caller):
    def __init__(self, logins: Logins, credentials: tuple[str, str, str], cluster_operations: int) -> None:
        self._logins = logins
        self._credentials = credentials
        self.principal = f"User:{credentials[1]}"
        self._cluster_operations = cluster_operations
        self._topics: dict[str, int] = {}

    async def allowed(self, operation: Operation, subjects: Iterable[str]) -> set[str]:
        topics = {subject: acl_topic(subject) for subject in subjects}
        known = self._topics
        if missing := set(topics.values()) - known.keys():
            _, found = await self._logins.ask(self._credentials, sorted(missing))
            known = known | found
            self._topics = known if len(known) <= MAX_REMEMBERED else dict(islice(found.items(), MAX_REMEMBERED))
        return {subject for subject, topic in topics.items() if known[topic] >> operation & 1}

    async def may_describe_any(self, subjects: Iterable[str]) -> bool:
        """Whether the user may describe at least one of the subjects.

        Thousands of subjects may share a schema, so the brokers are asked only until one is allowed.
        """
        unknown = []
        for subject in subjects:
            operations = self._topics.get(acl_topic(subject))
            if operations is None:
                unknown.append(subject)
            elif operations >> Operation.DESCRIBE & 1:
                return True
        for start in range(0, len(unknown), TOPICS_PER_REQUEST):
            if await self.allowed(Operation.DESCRIBE, unknown[start : start + TOPICS_PER_REQUEST]):
                return True
        return False

    async def require(self, operation: Operation, subject: str) -> None:
        if not split(subject)[1]:
            if self._cluster_operations >> operation & 1:
                return
            needed = f"Describe and {operation.acl_name} on the cluster"
        elif await self.allowed(operation, [subject]):
            return
        else:
            also = "Describe and " if operation is Operation.ALTER_CONFIGS else ""
            needed = f"{also}{operation.acl_name} on the topic resource '{acl_topic(subject)}'"
        raise RestError(Code.FORBIDDEN, f"User '{self._credentials[1]}' needs {needed}")


class Logins:
    """Checks credentials with each of `mechanisms` in turn. Used on the event loop."""

    def __init__(self, connect: Connect, mechanisms: Sequence[str], clock: Clock, executor: Executor) -> None:
        self._connect = connect
        self._mechanisms = mechanisms
        self._clock = clock
        self._executor = executor
        self._sessions: OrderedDict[bytes, tuple[int, asyncio.Task[Caller]]] = OrderedDict()
        """The end of each session, the oldest first. Concurrent requests share one login."""
        self._accepted: OrderedDict[bytes, str] = OrderedDict()
        """The mechanism of each last login. It is tried first, because the brokers delay and count every failure."""
        self._pending = 0

    async def caller(self, authorization: str) -> Caller:
        """The user of an Authorization header. Raises RestError."""
        now, sessions = self._clock.monotonic_ms(), self._sessions
        while sessions and next(iter(sessions.values()))[0] <= now:
            sessions.popitem(last=False)
        user, password = _credentials(authorization)
        key = hashlib.sha256(f"{user}:{password}".encode()).digest()
        if key not in sessions:
            login = asyncio.create_task(self._log_in(key, user, password))
            login.add_done_callback(lambda done: self._finish(key, done))
            sessions[key] = now + SESSION_MS, login
        login = sessions[key][1]
        return login.result() if login.done() else await asyncio.shield(login)

    async def ask(self, credentials: tuple[str, str, str], topics: Sequence[str]) -> tuple[int, dict[str, int]]:
        """The user's operations on the cluster and on each topic, as bit fields. Raises RestError."""
        if self._pending >= MAX_PENDING:
            raise RestError(Code.TOO_MANY_REQUESTS, "Too many logins are in progress")
        self._pending += 1
        try:
            return await asyncio.get_running_loop().run_in_executor(self._executor, self._ask, credentials, topics)
        except AuthenticationFailed:
            raise _unauthorized() from None
        except (OSError, ApiError, ProtocolError) as error:
            raise RestError(Code.STORE, f"Cannot check the login with the brokers: {error}") from None
        finally:
            self._pending -= 1

    def _finish(self, key: bytes, login: asyncio.Task[Caller]) -> None:
        """Forget a login that has failed.

        Only a successful one stays, and displaces the oldest if there are too many.
        """
        if login.cancelled() or login.exception() is not None:
            self._sessions.pop(key, None)
        elif len(self._sessions) > MAX_SESSIONS:
            self._sessions.popitem(last=False)

    async def _log_in(self, key: bytes, user: str, password: str) -> Caller:
        last = self._accepted.pop(key, None)
        for mechanism in sorted(self._mechanisms, key=lambda each: each != last):
            credentials = mechanism, user, password
            try:
                operations, _ = await self.ask(credentials, [])
            except RestError as error:
                if error.code is not Code.UNAUTHORIZED:
                    raise
            else:
                self._accepted[key] = mechanism
                if len(self._accepted) > MAX_SESSIONS:
                    self._accepted.popitem(last=False)
                return _User(self, credentials, operations)
        logger.info("a login failed")  # without the name, which may be a misplaced password
        raise _unauthorized()

    def _ask(self, credentials: tuple[str, str, str], topics: Sequence[str]) -> tuple[int, dict[str, int]]:
        with self._connect(*credentials) as client:
            return authorized_operations(client, topics)


def _credentials(authorization: str) -> tuple[str, str]:
    scheme, _, encoded = authorization.partition(" ")
    try:
        text = base64.b64decode(encoded.strip(), validate=True).decode()
    except ValueError:
        raise _unauthorized() from None
    user, _, password = text.partition(":")
    if scheme.lower() != "basic" or not (user and password) or "\0" in text or len(text) > _MAX_CREDENTIALS:
        raise _unauthorized()
    return user, password


def _unauthorized() -> RestError:
    return RestError(Code.UNAUTHORIZED, "Unauthorized: log in with the name and password of a user of the cluster")
