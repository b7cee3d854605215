"""Schema registries for tests: a folder, `odradek registry`, and a mock for the faults that it does not have."""

import contextlib
import json
import threading
import uuid
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import quote, unquote, urlsplit

from confluent_kafka.schema_registry import SchemaRegistryClient, SchemaRegistryError

from tests.support.registry import running_registry


def framed(number, payload):
    return b"\0" + number.to_bytes(4) + payload


def folder(directory, files):
    """Write files, of which those that are not text become JSON. Returns the directory's name."""
    for name, content in files.items():
        (directory / name).write_text(content if isinstance(content, str) else json.dumps(content))
    return str(directory)


@contextlib.contextmanager
def lenient_registry(cluster, directory):
    """`odradek registry` without compatibility checks, because readers must cope with any history of schemas."""
    with running_registry(cluster.bootstrap, directory) as registry:
        registry.ok("PUT", "/config", {"compatibility": "NONE"})
        yield registry


def delete_all(registry):
    """The newest schemas go first, because they may refer to older ones."""
    for each in sorted(registry.get("/schemas"), key=lambda each: -each["id"]):
        path = f"/subjects/{quote(each['subject'], safe='')}/versions/{each['version']}"
        registry.ok("DELETE", path)
        registry.ok("DELETE", f"{path}?permanent=true")


@contextlib.contextmanager
def mock_registry(login=None, *, has_guids=True):
    """Yields Confluent's in-memory client and a URL that serves its schemas.

    It responds with 401 unless the Authorization is `login`, and may lack the route for GUIDs.
    """
    client = SchemaRegistryClient.new_client({"url": "mock://"})

    def lookup(_prefix, kind, name, number, version=None):
        if name == "guids" and not has_guids:
            raise LookupError
        if name == "guids":
            return client.get_schema_by_guid(number).to_dict()
        if kind == "schemas":
            if int(number) >= 2**31:  # the route takes a Java int
                raise LookupError
            return client.get_schema(int(number)).to_dict()
        found = client.get_latest_version(name) if version == "latest" else client.get_version(name, int(version))
        return {**found.schema.to_dict(), "id": found.schema_id}

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self):
            try:
                status, body = 200, lookup(*map(unquote, urlsplit(self.path).path.split("/")[1:]))
            except SchemaRegistryError:
                status, body = 404, {"error_code": 40403, "message": "Not found"}
            except LookupError:  # no route matches
                status, body = 404, {"error_code": 404, "message": "HTTP 404 Not Found"}
            if login not in (None, self.headers["Authorization"]):
                status, body = 401, {"error_code": 401}
            self.send_response(status)
            self.end_headers()
            self.wfile.write(json.dumps(body, indent=1).encode())

        def log_message(self, *_):
            pass

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        thread = threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True)
        thread.start()
        try:
            # The registry client caches by URL, and a port may be used again.
            yield client, f"http://127.0.0.1:{server.server_address[1]}/{uuid.uuid4().hex}"
        finally:
            server.shutdown()
            thread.join()
