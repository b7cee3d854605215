"""The HTTP client for OAuth tokens, signing keys and schema registries: bounded in time and bytes.

`http.client` with a socket whose deadline is that of the whole response: its own timeout applies to each read, so a
server could hold a caller for as long as it likes.

urllib3 2.8 has the same timeout, and reads no proxy from the environment. Written on urllib3 with the same rules, this
module is 5 lines shorter and takes 30 ms and 2.3 MB more to import, and Spark's zip must carry the library.
"""

from __future__ import annotations

import base64
import http.client
import io
import re
import socket
import ssl
import urllib.request
from collections.abc import Mapping
from typing import TYPE_CHECKING, Any, NamedTuple
from urllib.parse import SplitResult, unquote, urljoin, urlsplit

from odradek.network.version import SOFTWARE_NAME, VERSION
from odradek.platform.sockets import connect

if TYPE_CHECKING:
    from odradek.timer.clock import Clock

MAX_BYTES = 128 << 10
MAX_REDIRECTS = 5
_REDIRECTS = (301, 302, 303, 307, 308)
_PORTS = {"http": 80, "https": 443}


class Answer(NamedTuple):
    """Status and body."""

    status: int
    body: bytes

    def __repr__(self) -> str:
        return f"Answer({self.status})"


class Timeouts(NamedTuple):
    """Milliseconds: to connect, with the handshake of TLS, and from the request to the end of the answer."""

    connect_ms: int
    read_ms: int


def post(
    url: str, headers: Mapping[str, str], body: bytes, tls: ssl.SSLContext | None, timeouts: Timeouts, clock: Clock
) -> Answer:
    """Send a POST request that holds a secret, and return the response.

    Uses no proxy and follows no redirect: the body is a secret, and goes where it was meant to go or nowhere.

    Raises OSError, also for a response that is not HTTP or too large.
    """
    return _Exchange(urlsplit(url), None, tls, clock).run("POST", headers, body, timeouts, MAX_BYTES)[0]


def get(
    url: str, headers: Mapping[str, str], tls: ssl.SSLContext | None, timeout_ms: int, clock: Clock, max_bytes: int
) -> Answer:
    """Send a GET request, and return the response.

    Uses the proxy of the environment and follows redirects, which share the timeout. Raises as `post`.

    A redirect never leads from HTTPS to HTTP, and credentials do not follow one to another server.
    """
    deadline = clock.monotonic_ms() + timeout_ms
    parts = urlsplit(url)
    for _ in range(MAX_REDIRECTS + 1):
        exchange = _Exchange(parts, _proxy(parts), tls, clock, deadline)
        answer, location = exchange.run("GET", headers, None, Timeouts(timeout_ms, timeout_ms), max_bytes)
        if answer.status not in _REDIRECTS or location is None:
            return answer
        try:
            target = urlsplit(urljoin(parts.geturl(), location))
            is_allowed = target.scheme in (parts.scheme, "https") and all(_address(target))
        except (KeyError, ValueError):
            is_allowed = False
        if not is_allowed:
            raise OSError("the response redirects to an invalid or less secure URL")
        if _address(target) != _address(parts):
            headers = {name: value for name, value in headers.items() if name.lower() != "authorization"}
        parts = target
    raise OSError(f"more than {MAX_REDIRECTS} redirects")


def send(
    method: str,
    url: str,
    headers: Mapping[str, str],
    body: bytes | None,
    tls: ssl.SSLContext | None,
    timeout_ms: int,
    clock: Clock,
    max_bytes: int,
) -> Answer:
    """A request that changes something. Uses the proxy of the environment and follows no redirect. Raises as `post`."""
    parts = urlsplit(url)
    exchange = _Exchange(parts, _proxy(parts), tls, clock, clock.monotonic_ms() + timeout_ms)
    return exchange.run(method, headers, body, Timeouts(timeout_ms, timeout_ms), max_bytes)[0]


def basic_credentials(user: str, password: str) -> str:
    """The value of an Authorization header."""
    return "Basic " + base64.b64encode(f"{user}:{password}".encode()).decode()


def _address(parts: SplitResult) -> tuple[str, int]:
    return parts.hostname or "", parts.port or _PORTS[parts.scheme]


def _proxy(parts: SplitResult) -> SplitResult | None:
    proxies = urllib.request.getproxies()
    url = proxies.get(parts.scheme)
    is_off = "*" in map(str.strip, proxies.get("no", "").split(","))  # urllib takes `*` only as the whole list
    if not url or is_off or urllib.request.proxy_bypass(parts.netloc):
        return None
    proxy = urlsplit(url if "://" in url else f"http://{url}")
    if proxy.scheme not in _PORTS:
        raise OSError(f"{parts.scheme}_proxy: {proxy.scheme} proxies are not supported")
    return proxy


class _Exchange:
    """One request and its response, on a connection of their own."""

    def __init__(
        self,
        url: SplitResult,
        proxy: SplitResult | None,
        tls: ssl.SSLContext | None,
        clock: Clock,
        deadline_ms: int | None = None,
    ) -> None:
        self._url = url
        self._proxy = proxy
        self._tls = tls
        self._clock = clock
        self._deadline_ms = deadline_ms
        self._proxy_login: dict[str, str] = {}
        if proxy is not None and proxy.username:
            login = basic_credentials(unquote(proxy.username), unquote(proxy.password or ""))
            self._proxy_login["Proxy-Authorization"] = login

    def run(
        self, method: str, headers: Mapping[str, str], body: bytes | None, timeouts: Timeouts, max_bytes: int
    ) -> tuple[Answer, str | None]:
        """The response, and its Location header."""
        url = self._url
        target = (url.path or "/") + (f"?{url.query}" if url.query else "")
        if re.search(r"[^!-~]", target):
            raise OSError("the URL has a space or another character that must be percent-encoded")
        deadline = self._after(timeouts.connect_ms)
        sock = connect(_address(self._proxy or url), _left(deadline, self._clock))
        try:
            if url.scheme == "https":
                if self._proxy is not None:
                    self._tunnel(sock, deadline)
                sock.settimeout(_left(deadline, self._clock))
                sock = (self._tls or ssl.create_default_context()).wrap_socket(sock, server_hostname=url.hostname)
            elif self._proxy is not None:
                target, headers = f"http://{url.netloc}{target}", {**headers, **self._proxy_login}
            response = self._send(sock, self._after(timeouts.read_ms), method, target, headers, body)
            data = response.read(max_bytes + 1)
            if len(data) > max_bytes:
                raise OSError(f"the response is larger than {max_bytes} bytes")
            if response.length:  # `read` with a limit does not notice a missing rest
                raise OSError("the response is truncated")
            return Answer(response.status, data), response.getheader("Location")
        except http.client.HTTPException as error:
            # Its text may hold the address, or what somebody else responded.
            raise OSError(f"the response is not valid HTTP: {type(error).__name__}") from None
        finally:
            sock.close()

    def _after(self, duration_ms: int) -> int:
        end = self._clock.monotonic_ms() + duration_ms
        return end if self._deadline_ms is None else min(end, self._deadline_ms)

    def _tunnel(self, sock: socket.socket, deadline_ms: int) -> None:
        host, port = _address(self._url)
        target = f"[{host}]:{port}" if ":" in host else f"{host}:{port}"
        status = self._send(sock, deadline_ms, "CONNECT", target, {"Host": target, **self._proxy_login}, None).status
        if status != 200:
            raise OSError(f"the proxy responded with status {status}")

    def _send(
        self,
        sock: socket.socket,
        deadline_ms: int,
        method: str,
        target: str,
        headers: Mapping[str, str],
        body: bytes | None,
    ) -> http.client.HTTPResponse:
        connection = http.client.HTTPConnection(*_address(self._url))
        connection.default_port = _PORTS[self._url.scheme]  # is left out of the Host header
        connection.sock = _Bounded(sock, deadline_ms, self._clock)
        connection.request(method, target, body, {"User-Agent": f"{SOFTWARE_NAME}/{VERSION}", **headers})
        return connection.getresponse()


def _left(deadline_ms: int, clock: Clock) -> float:
    left = deadline_ms - clock.monotonic_ms()
    if left <= 0:
        raise TimeoutError("timed out")
    return left / 1000


class _Bounded(io.RawIOBase):
    """What `http.client` needs of a socket and of its file, with one deadline for everything.

    Closing it leaves the socket open, which is closed by who made it.
    """

    def __init__(self, sock: socket.socket, deadline_ms: int, clock: Clock) -> None:
        self._socket = sock
        self._deadline_ms = deadline_ms
        self._clock = clock

    def sendall(self, data: bytes) -> None:
        self._socket.settimeout(_left(self._deadline_ms, self._clock))
        self._socket.sendall(data)

    def makefile(self, mode: str) -> io.BufferedReader:
        assert mode == "rb"
        return io.BufferedReader(_Bounded(self._socket, self._deadline_ms, self._clock))

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        self._socket.settimeout(_left(self._deadline_ms, self._clock))
        return self._socket.recv_into(buffer)
