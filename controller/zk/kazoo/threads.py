"""What kazoo asks its handler of threads for: sockets, and when they can be read. Ours belong to one session only, and
may be TLS.

kazoo has TLS of its own, with other files than Kafka's and two gaps: a broker's choice of protocols is lost, and an
answer that came in one TLS record with the one before waits until something else comes, for it is no longer in the
socket.
"""

from __future__ import annotations

import atexit
import contextlib
import errno
import selectors
import socket
import ssl
import threading
from collections.abc import Callable, Iterator
from functools import partial
from typing import Any

from kazoo.handlers.threading import KazooTimeoutError, SequentialThreadingHandler

from odradek.controller.zk.kazoo.outages import ServerNews
from odradek.timer.clock import SystemClock

TlsContext = Callable[[], ssl.SSLContext]


class _Wakeup:
    """Both ends of kazoo's socket pair, with a `send` that never blocks.

    kazoo writes one byte for each request, and only its connection thread reads them, while it is connected. A real
    socket pair is full after a few hundred writes. This one counts the bytes and holds at most one.
    """

    def __init__(self) -> None:
        self._reader, self._writer = socket.socketpair()
        self._lock = threading.Lock()
        self._count = 0

    def fileno(self) -> int:
        """Return a descriptor that is readable while more was sent than received."""
        return self._reader.fileno()

    def send(self, data: bytes) -> int:
        with self._lock:
            if not self._count:
                self._writer.send(b"\0")
            self._count += len(data)
        return len(data)

    def recv(self, size: int) -> bytes:
        with self._lock:
            taken = min(size, self._count)
            self._count -= taken
            if taken and not self._count:
                self._reader.recv(1)
        return bytes(taken)

    def close(self) -> None:
        with self._lock:
            self._count = 0
            self._reader.close()
            self._writer.close()


class OneSessionThreads(SequentialThreadingHandler):  # type: ignore[misc]
    """kazoo's threads, but once the session is `lost` no connection is ever made again."""

    def __init__(self, tls: TlsContext | None, news: ServerNews, socket_path: str | None = None) -> None:
        super().__init__()
        self.lost = False
        self.server = ""
        """The last one that a connection was made to, or tried."""
        self.tls_error = ""
        """Why the last connection could not be secured; empty when it could."""
        self._tls = tls
        self._socket_path = socket_path
        self.news = news
        self._clock = SystemClock()  # sockets wait in real time
        self._socket: Any = None
        self._silence_limit_ms: float | None = None
        self._heard_ms = 0
        self._waits = 0
        self._is_waiting = False
        self._markers_run = {"zk-watch-thread": 0, "zk-completion-thread": 0}

    def start(self) -> None:
        super().start()
        atexit.unregister(self.stop)  # it joins the threads, so a stuck one would keep the process from exiting

    def limit_silence(self, limit_ms: float) -> None:
        """From now on, connecting and `select` fail once the server has sent nothing for this long."""
        self._silence_limit_ms = limit_ms
        self._heard_ms = self._clock.monotonic_ms()

    @contextlib.contextmanager
    def waiting_for_network(self) -> Iterator[None]:
        """Mark the connection thread as not stuck during a `with` block, whose wait ends by a timeout."""
        self._waits += 1
        self._is_waiting = True
        try:
            yield
        finally:
            self._is_waiting = False

    def progress(self) -> dict[str, object]:
        """For each thread that has work, a value that keeps changing unless the thread is stuck."""
        if not self.running:
            return {}
        for name, queue in zip(self._markers_run, (self.callback_queue, self.completion_queue), strict=True):
            queue.put(partial(self._run_marker, name))
        return {**self._markers_run} if self._is_waiting else {**self._markers_run, "zk-connection-thread": self._waits}

    def _run_marker(self, name: str) -> None:
        self._markers_run[name] += 1

    def create_socket_pair(self) -> tuple[_Wakeup, _Wakeup]:
        wakeup = _Wakeup()
        return wakeup, wakeup

    def create_connection(self, *args: Any, **kwargs: Any) -> Any:
        if self.lost:
            raise OSError("this client's ZooKeeper session has ended")
        host, (_, port) = kwargs["hostname"], kwargs["address"]
        self.server = f"{host}:{port}"
        try:
            with self.waiting_for_network():
                timeout_s = self._capped(kwargs.get("timeout"))
                if self._socket_path is None:
                    made = super().create_connection(*args, **{**kwargs, "timeout": timeout_s})
                else:
                    made = _connect_unix(self._socket_path, timeout_s)
                if self._tls is not None:
                    made.settimeout(self._capped(made.gettimeout()))
                    made = self._secure(made, host, self._tls())
        except Exception as error:
            self.news.failed(self.server, error)
            raise
        self._socket = made
        return made

    def select(self, readers: Any, writers: Any, failing: Any, timeout: float | None = None) -> Any:
        """Wait for sockets as `select.select` does, counting data that is already decrypted as readable.

        Raises `KazooTimeoutError` for a silent server.
        """
        decrypted = [each for each in readers if isinstance(each, ssl.SSLSocket) and each.pending()]
        # Unlike the epoll that kazoo would create for each call, poll needs no file descriptor.
        kind = getattr(selectors, "PollSelector", selectors.DefaultSelector)
        with self.waiting_for_network(), kind() as selector:
            for each in {*readers, *writers}:
                events = selectors.EVENT_READ * (each in readers) | selectors.EVENT_WRITE * (each in writers)
                selector.register(each, events)
            ready = {key.fileobj: events for key, events in selector.select(0 if decrypted else self._capped(timeout))}
        readable = [each for each in readers if each in decrypted or ready.get(each, 0) & selectors.EVENT_READ]
        writable = [each for each in writers if ready.get(each, 0) & selectors.EVENT_WRITE]
        now_ms = self._clock.monotonic_ms()
        if self._socket in readable:
            self._heard_ms = now_ms
        elif self._silence_limit_ms is not None and now_ms - self._heard_ms >= self._silence_limit_ms and not writable:
            error = KazooTimeoutError(f"no response in {self._silence_limit_ms:.0f} ms")
            self.news.failed(self.server, error)
            raise error
        return readable, writable, []

    def _capped(self, timeout_s: float | None) -> float | None:
        """The timeout, or the time left of the silence limit if that is less."""
        if self._silence_limit_ms is None:
            return timeout_s
        left_s = max(1, self._heard_ms + self._silence_limit_ms - self._clock.monotonic_ms()) / 1000
        return left_s if timeout_s is None else min(timeout_s, left_s)

    def _secure(self, plain: Any, host: str, context: ssl.SSLContext) -> ssl.SSLSocket:
        """Wrap a socket in TLS, within the timeout that the socket has."""
        try:
            secured = context.wrap_socket(plain, server_hostname=host)
        except OSError as error:
            plain.close()
            self.tls_error = _cause(host, error)
            raise OSError(errno.EPROTO, self.tls_error) from error  # kazoo logs the text that stands beside a number
        self.tls_error = ""
        return secured


def _connect_unix(path: str, timeout_s: float | None) -> socket.socket:
    made = socket.socket(socket.AF_UNIX)
    try:
        made.settimeout(timeout_s)
        made.connect(path)
    except OSError:
        made.close()
        raise
    return made


def _cause(host: str, error: OSError) -> str:
    if isinstance(error, ssl.SSLCertVerificationError):
        return f"cannot verify the certificate of ZooKeeper on {host}: {error.verify_message}"
    # Which of the two SSL errors an unexpected end raises depends on the patch release of Python.
    closed = isinstance(error, ssl.SSLEOFError | ssl.SSLZeroReturnError | ConnectionError)
    if closed or getattr(error, "reason", "") == "WRONG_VERSION_NUMBER":
        return f"ZooKeeper on {host} aborted the TLS handshake; check that zookeeper.connect uses its secureClientPort"
    reason = str(getattr(error, "reason", None) or error)
    if "ALERT" in reason and "CERTIFICATE" in reason:
        return f"ZooKeeper on {host} rejected this broker's certificate, or requires one: {reason}"
    return f"TLS connection to ZooKeeper on {host} failed: {reason}"
