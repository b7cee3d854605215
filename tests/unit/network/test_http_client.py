"""GET of the shared HTTP client, against servers on the loopback interface. The OAuth tests cover POST."""

import contextlib
import selectors
import socket
import ssl
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest

from odradek.network import http_client
from odradek.timer.clock import SystemClock
from tests.support.certificates import Authority

HOST = "127.0.0.1"
LOGIN = {"Authorization": "Basic secret"}


class Handler(BaseHTTPRequestHandler):
    """`/to/URL` redirects, `/loop` for ever, `/drip` and `/drip-head` never finish; others respond with the path."""

    def do_GET(self):
        self.server.requests.append((self.path, self.headers))
        if self.path.startswith(("/to/", "/loop")):
            self.send_response(302)
            self.send_header("Location", self.path.removeprefix("/to/"))
            self.end_headers()
            return
        self.send_response(200)
        if self.path == "/drip-head":
            self.flush_headers()
        else:
            self.end_headers()
        with contextlib.suppress(OSError):
            self.wfile.write(self.path.encode())
            while self.path.startswith("/drip") and not self.server.stopped.wait(0.02):
                self.wfile.write(b".")

    def do_CONNECT(self):
        self.server.requests.append((self.path, self.headers))
        with socket.create_connection((HOST, int(self.path.rpartition(":")[2]))) as target:
            self.send_response(200)
            self.end_headers()
            peers = {target: self.connection, self.connection: target}
            with contextlib.suppress(OSError), selectors.DefaultSelector() as selector:
                for source, destination in peers.items():
                    selector.register(source, selectors.EVENT_READ, destination)
                while (ready := selector.select(30)) and (data := ready[0][0].fileobj.recv(65_536)):
                    ready[0][0].data.sendall(data)

    def log_message(self, *_):
        pass


@pytest.fixture
def serve(tmp_path, monkeypatch):
    """Starts servers. `server.tls` is a client's context for an HTTPS one."""
    for name in ("http_proxy", "https_proxy", "no_proxy"):
        monkeypatch.delenv(name, raising=False)
        monkeypatch.delenv(name.upper(), raising=False)
    servers = []

    def start(scheme="http"):
        server = ThreadingHTTPServer((HOST, 0), Handler)
        server.requests, server.stopped = [], threading.Event()
        server.url = f"{scheme}://{HOST}:{server.server_port}"
        if scheme == "https":
            authority = Authority()
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(authority.issue("server", hosts=[HOST]).pem_file(tmp_path / "server.pem"))
            server.socket = context.wrap_socket(server.socket, server_side=True)
            server.tls = ssl.create_default_context(cafile=authority.pem_file(tmp_path / "ca.pem"))
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        servers.append(server)
        return server

    yield start
    for server in servers:
        server.stopped.set()
        server.shutdown()
        server.server_close()


def get(url, tls=None, timeout_ms=30_000, max_bytes=10_000):
    return http_client.get(url, LOGIN, tls, timeout_ms, SystemClock(), max_bytes)


def test_credentials_follow_a_redirect_on_the_same_server_only(serve):
    first, second = serve(), serve()
    assert get(f"{first.url}/to//to/{second.url}/keys") == (200, b"/keys")
    assert [headers["Authorization"] for _, headers in first.requests + second.requests] == ["Basic secret"] * 2 + [
        None
    ]


def test_a_redirect_from_https_to_http_is_refused(serve):
    secure, plain = serve("https"), serve()
    with pytest.raises(OSError, match="less secure"):
        get(f"{secure.url}/to/{plain.url}/keys", secure.tls)
    assert plain.requests == []


@pytest.mark.parametrize("target", ["file:///keys.json", f"http://{HOST}:port/", "http://[/"])
def test_a_redirect_to_an_invalid_url_is_refused(serve, target):
    with pytest.raises(OSError, match="invalid"):
        get(f"{serve().url}/to/{target}")


def test_redirects_are_limited(serve):
    server = serve()
    with pytest.raises(OSError, match="more than 5 redirects"):
        get(f"{server.url}/loop")
    assert len(server.requests) == 6


@pytest.mark.parametrize("path", ["/drip", "/drip-head"])
def test_the_timeout_covers_the_whole_response(serve, path):
    with pytest.raises(TimeoutError):
        get(serve().url + path, timeout_ms=300)


def test_the_size_is_limited(serve):
    url = f"{serve().url}/123456789"
    assert get(url, max_bytes=10).body == b"/123456789"
    with pytest.raises(OSError, match="larger than 9 bytes"):
        get(url, max_bytes=9)


def test_http_uses_the_proxy_unless_it_is_excluded(serve, monkeypatch):
    proxy, server = serve(), serve()
    monkeypatch.setenv("http_proxy", proxy.url.replace("//", "//user:p%40ss@"))
    assert get(f"{server.url}/keys").body == f"{server.url}/keys".encode()
    assert proxy.requests[0][1]["Proxy-Authorization"] == "Basic dXNlcjpwQHNz"
    monkeypatch.setenv("no_proxy", HOST)
    assert get(f"{server.url}/keys").body == b"/keys"


def test_https_is_tunnelled_and_each_side_sees_its_own_credentials_only(serve, monkeypatch):
    proxy, server = serve(), serve("https")
    monkeypatch.setenv("https_proxy", proxy.url.replace("//", "//user:p%40ss@"))
    assert get(f"{server.url}/keys", server.tls) == (200, b"/keys")
    [(target, to_proxy)], [(_, to_server)] = proxy.requests, server.requests
    assert target == f"{HOST}:{server.server_port}"
    assert (to_proxy["Authorization"], to_proxy["Proxy-Authorization"]) == (None, "Basic dXNlcjpwQHNz")
    assert (to_server["Authorization"], to_server["Proxy-Authorization"]) == ("Basic secret", None)
