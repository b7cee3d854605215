"""One ZooKeeper session over one kazoo client: pipelined requests, one-shot watches, no recipes.

kazoo drops its watches when the connection breaks and would open a new session by itself after an expiry. Neither is
wanted here: `connection.py` restores the watches after a reconnect of the same session, and after the session is
lost this client never connects again.
"""

from __future__ import annotations

import logging
import threading
from collections.abc import Callable
from typing import Any

from kazoo import exceptions as kazoo_errors
from kazoo.client import KazooClient
from kazoo.protocol import serialization
from kazoo.protocol.states import KazooState, KeeperState, ZnodeStat
from kazoo.security import CREATOR_ALL_ACL, OPEN_ACL_UNSAFE, READ_ACL_UNSAFE

from odradek.controller.zk.kazoo.connection import FailoverConnection
from odradek.controller.zk.kazoo.handlers import Change, HandlerTable
from odradek.controller.zk.kazoo.meters import SessionMeters
from odradek.controller.zk.kazoo.multi_read import MultiRead
from odradek.controller.zk.kazoo.outages import KazooLog, ServerNews
from odradek.controller.zk.kazoo.threads import OneSessionThreads, TlsContext
from odradek.controller.zk.kazoo.watches import Watches, WatchKind
from odradek.controller.zk.ops import (
    Check,
    Code,
    Create,
    Delete,
    Exists,
    GetChildren,
    GetData,
    GetMany,
    Multi,
    Request,
    Response,
    SetData,
    Stat,
    Sync,
)
from odradek.controller.zk.session import AuthenticationFailedError, ConnectTimeoutError, SessionExpiredError

logger = logging.getLogger("controller.zk.kazoo.handle")

_SENSITIVE_PREFIXES = ("/config/users", "/config/brokers", "/delegation_token/tokens")

_CODES = {code.value: code for code in Code}
# A waiter looks at the state of the handle this often, in case kazoo dropped its request without an answer.
_RECHECK_SECONDS = 1.0
_CLOSE_SECONDS = 5.0
_STOP_CHECK_MS = 500
_REQUEST_HEADER_BYTES = 8


class KazooHandle:
    """A session from its start to its end. Once `lost`, every request raises `SessionExpiredError`."""

    def __init__(
        self,
        hosts: str,
        chroot: str,
        *,
        session_timeout_ms: int,
        handlers: HandlerTable,
        on_lost: Callable[[KazooHandle], None],
        news: ServerNews,
        secure_acls: bool = False,
        tls: TlsContext | None = None,
        client_options: dict[str, Any] | None = None,
        meters: SessionMeters | None = None,
        socket_path: str | None = None,
        on_disconnect: Callable[[], None] = lambda: None,
    ) -> None:
        self._meters = meters or SessionMeters()
        self._uses_sasl = bool((client_options or {}).get("sasl_options"))
        self._chroot = chroot
        self._handlers = handlers
        self._on_lost = on_lost
        self._on_disconnect = on_disconnect
        self._news = news
        self._secure_acls = secure_acls
        self._state_changed = threading.Condition()
        self._connected = False
        self._closing = False
        self.lost = False
        self.auth_failed = False
        self.session_id = 0
        self.password = b""
        self.timeout_ms = session_timeout_ms
        # Whether the servers know multiRead (3.6 and newer); found out by the first one.
        self.reads_many = True
        self.has_read_many = False
        self._watches = Watches()
        self._threads = OneSessionThreads(tls, news, socket_path)
        self._client = KazooClient(
            hosts=hosts,
            timeout=session_timeout_ms / 1000,
            handler=self._threads,
            logger=KazooLog(news),
            connection_retry={"max_tries": -1, "delay": 0.05, "backoff": 2, "max_delay": 1.0, "max_jitter": 0.2},
            **(client_options or {}),
        )
        self._connection = FailoverConnection(
            self._client, session_timeout_ms, self._watches, self._on_event, self._on_connected
        )
        self._client.add_listener(self._on_state)

    def start(self, timeout_ms: int, must_stop: Callable[[], bool] = lambda: False) -> None:
        """Connect; raises `ConnectTimeoutError` or `AuthenticationFailedError`, and `SessionExpiredError` if
        `must_stop` ends the wait."""
        self._connection.limit_first_connect(timeout_ms)
        self._client.start_async()
        with self._state_changed:
            for waited_ms in range(0, timeout_ms, _STOP_CHECK_MS):
                wait_s = min(_STOP_CHECK_MS, timeout_ms - waited_ms) / 1000
                if self._state_changed.wait_for(lambda: self._connected or self.lost, wait_s) or must_stop():
                    break
            if self._connected:
                return
        self.close()
        if must_stop():
            raise SessionExpiredError("stopped while connecting to ZooKeeper")
        if self.auth_failed:
            raise AuthenticationFailedError
        cause = self._threads.tls_error
        text = f"Timed out waiting for connection to ZooKeeper after {timeout_ms} ms" + (f": {cause}" if cause else "")
        raise ConnectTimeoutError(text)

    def close(self) -> None:
        """End the session if it still lives, and free threads and sockets. Not to be called from a callback.

        kazoo joins its threads without a timeout, so that is left to a thread that can be abandoned.
        """
        self._closing = True
        closer = self._threads.spawn(self._close_client)
        closer.join(_CLOSE_SECONDS)
        if closer.is_alive():
            logger.warning("The ZooKeeper client did not close in %g s; its session will expire", _CLOSE_SECONDS)
        with self._state_changed:
            self.lost = True
            self._state_changed.notify_all()

    def _close_client(self) -> None:
        try:
            self._client.stop()
        finally:
            self._client.close()

    def progress(self) -> dict[str, object]:
        """For each of kazoo's threads that has work, a value that keeps changing unless the thread is stuck."""
        return {} if self.lost else self._threads.progress()

    @property
    def is_connected(self) -> bool:
        """Whether it has a connection at this moment."""
        return self._connected

    def wait_connected(self) -> None:
        """Block until the connection is there; raises if the session ended meanwhile."""
        with self._state_changed:
            while not self._connected:
                self._raise_if_over()
                self._state_changed.wait(_RECHECK_SECONDS)
            self._raise_if_over()

    def issue(self, request: Request) -> Any:
        """Put a request on the wire without waiting; hand what this returns to `await_response`."""
        client = self._client
        match request:
            case GetData(path):
                return client.get_async(self._full(path), watch=self._data_watch(path))
            case Exists(path):
                return client.exists_async(self._full(path), watch=self._data_watch(path))
            case GetChildren(path, watch):
                watcher = self._on_event if watch and self._handlers.watches_children(path) else None
                return client.get_children_async(self._full(path), watch=watcher, include_data=True)
            case Create(path, data, ephemeral, sequential):
                return client.create_async(
                    self._full(path), data, _acl_for(path, self._secure_acls), ephemeral, sequential
                )
            case Delete(path, version):
                return client.delete_async(self._full(path), version)
            case SetData(path, data, version):
                return client.set_async(self._full(path), data, version)
            case Sync(path):
                return client.sync_async(self._full(path))
            case Multi() | GetMany():
                pending = self._threads.async_result()
                # kazoo's own entry for requests: every request of its public methods goes through it.
                client._call(self._wire(request), pending)
                return pending

    def await_response(self, request: Request, pending: Any) -> Response:
        """Wait for the answer. A request whose fate is unknown is answered with `CONNECTION_LOSS`."""
        while not pending.wait(_RECHECK_SECONDS):
            if self.lost and not pending.ready():
                raise SessionExpiredError
        try:
            return self._response(request, pending.get(block=False))
        except (kazoo_errors.SessionExpiredError, kazoo_errors.ConnectionClosedError):
            raise SessionExpiredError from None
        except kazoo_errors.AuthFailedError:
            raise AuthenticationFailedError from None
        except kazoo_errors.ZookeeperError as error:
            return Response(_code_of(error))

    def probe(self, path: str, on_confirmed: Callable[[], None]) -> None:
        """Ask the quorum whether the session lives and the znode exists, as `KazooSession.probe` describes.

        A server answers reads and pings by itself, but a multi only with the quorum.
        """
        request = Multi((Check(path, -1),))

        def on_response(pending: Any) -> None:
            if pending.successful() and self._response(request, pending.value).ok:
                on_confirmed()

        self.issue(request).rawlink(on_response)

    def frame_bytes(self, request: Request) -> int:
        """The size that a server compares with its `jute.maxbuffer`."""
        return _REQUEST_HEADER_BYTES + len(self._wire(request).serialize())

    def forget(self, path: str) -> None:
        """Drop the watches of a path that have no handler any more, so that a reconnect does not restore them."""
        if not self._handlers.watches_data(path):
            self._watches.remove(self._full(path), WatchKind.DATA, WatchKind.EXISTS)
        if not self._handlers.watches_children(path):
            self._watches.remove(self._full(path), WatchKind.CHILDREN)

    def create_absolute(self, path: str) -> Code:
        """Create a persistent znode with null data outside of the chroot, and wait."""
        request = Create(path)
        pending = self._client.create_async(path, None, _acl_for(path, self._secure_acls))
        return self.await_response(request, pending).code

    def _response(self, request: Request, value: Any) -> Response:
        match request:
            case GetData():
                data, stat = value
                return Response(Code.OK, data=data, stat=_stat(stat))
            case Exists():
                return Response(Code.OK, stat=_stat(value)) if value else Response(Code.NO_NODE)
            case GetChildren():
                children, stat = value
                return Response(Code.OK, children=children, stat=_stat(stat))
            case Create():
                return Response(Code.OK, path=self._relative(value))
            case Delete() | Sync():
                return Response(Code.OK)
            case SetData():
                return Response(Code.OK, stat=_stat(value))
            case GetMany():
                self.has_read_many = True
                return Response(Code.OK, results=tuple(_read_result(item) for item in value))
            case Multi():
                results = tuple(self._multi_result(item) for item in value)
                code = next((item.code for item in results if not item.ok), Code.OK)
                return Response(code, results=results)

    def _multi_result(self, item: Any) -> Response:
        if isinstance(item, Exception):
            return Response(_code_of(item))
        if isinstance(item, ZnodeStat):
            return Response(Code.OK, stat=_stat(item))
        if isinstance(item, str):
            return Response(Code.OK, path=self._relative(item))
        return Response(Code.OK)

    def _wire(self, request: Request | Check) -> Any:
        # kazoo's own transaction builder refuses null data, so the wire forms are made here.
        match request:
            case Create(path, data, ephemeral, sequential):
                flags = (1 if ephemeral else 0) | (2 if sequential else 0)
                return serialization.Create(self._full(path), data, _acl_for(path, self._secure_acls), flags)
            case Delete(path, version):
                return serialization.Delete(self._full(path), version)
            case SetData(path, data, version):
                return serialization.SetData(self._full(path), data, version)
            case Check(path, version):
                return serialization.CheckVersion(self._full(path), version)
            case Multi(ops):
                return serialization.Transaction([self._wire(op) for op in ops])
            case GetMany(paths):
                return MultiRead(tuple(self._full(path) for path in paths))
            case GetData(path) | Exists(path) | GetChildren(path) | Sync(path):
                return serialization.Exists(self._full(path), None)  # for its size: each is a path and at most a flag

    def _data_watch(self, path: str) -> Callable[[Change, str], None] | None:
        return self._on_event if self._handlers.watches_data(path) else None

    def _full(self, path: str) -> str:
        if not self._chroot:
            return path
        return self._chroot if path == "/" else self._chroot + path

    def _relative(self, path: str) -> str:
        return path[len(self._chroot) :] or "/"

    # -- called on kazoo's threads: nothing here waits -------------------------------------------------------------

    def _on_event(self, change: Change, path: str) -> None:
        if not self.lost and not self._closing:
            self._handlers.fire(change, self._relative(path))

    def _on_connected(self) -> None:
        self.session_id, self.password = self._client.client_id
        self.timeout_ms = self._connection.timeout_ms
        self._news.connected(self._threads.server)
        self._meters.connects.mark()
        if self._uses_sasl:
            self._meters.sasl_authentications.mark()
        self._set_connected(True)

    def _on_state(self, state: str) -> None:
        if self._connected and state != KazooState.CONNECTED:
            self._on_disconnect()
        if state == KazooState.SUSPENDED:
            logger.warning(
                "Connection to ZooKeeper at %s lost, session %#x may still be alive",
                self._threads.server,
                self.session_id,
            )
            self._set_connected(False)
            self._meters.disconnects.mark()
        elif state == KazooState.LOST and not self._closing:
            self._threads.lost = True
            self.auth_failed = self._client.client_state == KeeperState.AUTH_FAILED
            (self._meters.auth_failures if self.auth_failed else self._meters.expires).mark()
            with self._state_changed:
                self.lost = True
                self._connected = False
                self._state_changed.notify_all()
            self._on_lost(self)

    def _set_connected(self, connected: bool) -> None:
        with self._state_changed:
            self._connected = connected
            self._state_changed.notify_all()

    def _raise_if_over(self) -> None:
        if self.auth_failed:
            raise AuthenticationFailedError
        if self.lost:
            raise SessionExpiredError


def _acl_for(path: str, secure: bool) -> list[object]:
    """The ACL entries for a new znode at `path` (below the chroot). They are never changed afterwards.

    With `secure` (`zookeeper.set.acl`), secrets are for the creator only and everything else can be read by anyone,
    except `/consumers` itself, where old clients created their own znodes.
    """
    if not secure or path == "/consumers":
        return list(OPEN_ACL_UNSAFE)
    acl: list[object] = list(CREATOR_ALL_ACL)
    if not path.startswith(_SENSITIVE_PREFIXES):
        acl += READ_ACL_UNSAFE
    return acl


def _stat(stat: ZnodeStat) -> Stat:
    return Stat(
        stat.czxid, stat.mzxid, stat.ctime, stat.version, stat.ephemeralOwner, stat.cversion, stat.pzxid,
        stat.numChildren, stat.mtime,
    )  # fmt: skip


def _read_result(item: Any) -> Response:
    if isinstance(item, int):
        return Response(_CODES.get(item, Code.OTHER))
    data, stat = item
    return Response(Code.OK, data=data, stat=_stat(stat))


def _code_of(error: Exception) -> Code:
    return _CODES.get(int(getattr(error, "code", Code.OTHER) or 0), Code.OTHER)
