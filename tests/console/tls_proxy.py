"""An HTTPS reverse proxy that acts as nginx does by default: it rewrites Host, and has its own page for a 502."""

import contextlib
import http.client
import ssl
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from tests.support.certificates import Authority
from tests.support.cluster import HOST


class _Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        body = self.rfile.read(int(self.headers.get("content-length", 0)))
        headers = {name: value for name, value in self.headers.items() if name.lower() != "host"}
        with contextlib.closing(http.client.HTTPConnection(HOST, self.server.target, timeout=60)) as upstream:
            try:
                upstream.request(self.command, self.path, body or None, headers)
                response = upstream.getresponse()
            except OSError:
                self.send_error(502)
                return
            self.send_response(response.status)
            for name, value in response.getheaders():
                if name.lower() not in ("connection", "transfer-encoding"):
                    self.send_header(name, value)
            self.end_headers()
            while data := response.read1():
                self.wfile.write(data)

    do_POST = do_GET

    def log_message(self, *_):
        pass


class _Server(ThreadingHTTPServer):
    request_queue_size = 64

    def handle_error(self, *_):
        """A browser drops the connections of a view that it leaves."""


@contextlib.contextmanager
def tls_proxy(port, directory):
    """The address of the console that is served on a port, behind the proxy."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(Authority().issue().pem_file(directory / "proxy.pem"))
    with _Server((HOST, 0), _Handler) as server:
        server.target = port
        server.socket = context.wrap_socket(server.socket, server_side=True, do_handshake_on_connect=False)
        thread = threading.Thread(target=server.serve_forever)
        thread.start()
        try:
            yield f"https://{HOST}:{server.server_port}/console/"
        finally:
            server.shutdown()
            thread.join()
