"""Runs `odradek registry` as a process, and calls its REST API."""

import base64
import contextlib
import http.client
import json
import signal
import ssl
from typing import Any, NamedTuple
from urllib.parse import quote, urlsplit

from odradek.dev.cluster.registry import READY
from odradek.platform.children.child import ManagedProcess
from odradek.platform.children.program import ODRADEK
from tests.support.polling import eventually
from tests.support.suspend import suspend


class Reply(NamedTuple):
    status: int
    body: Any

    @property
    def code(self):
        """The `error_code`, or 200."""
        return self.status if self.status == 200 else self.body["error_code"]


class Rest:
    """A client with one connection for each call. `authority` is a PEM file to trust."""

    def __init__(self, url, *, login=None, authority=None, timeout_s=60):
        self.url, self.login, self.authority, self.timeout_s = url, login, authority, timeout_s

    def connect(self):
        parts = urlsplit(self.url)
        if parts.scheme == "http":
            return http.client.HTTPConnection(parts.netloc, timeout=self.timeout_s)
        context = ssl.create_default_context(cafile=self.authority)
        return http.client.HTTPSConnection(parts.netloc, timeout=self.timeout_s, context=context)

    def call(self, method, path, body=None, headers=None):
        """A `body` of bytes is sent as it is. A response that is not JSON is returned as text."""
        sent = {"Content-Type": "application/vnd.schemaregistry.v1+json", **(headers or {})}
        if self.login:
            sent["Authorization"] = "Basic " + base64.b64encode(":".join(self.login).encode()).decode()
        data = body if body is None or isinstance(body, bytes) else json.dumps(body).encode()
        with contextlib.closing(self.connect()) as connection:
            connection.request(method, path, data, sent)
            response = connection.getresponse()
            text = response.read().decode()
        try:
            return Reply(response.status, json.loads(text))
        except ValueError:
            return Reply(response.status, text)

    def ok(self, method, path, body=None):
        """The body of a response that must be a success."""
        reply = self.call(method, path, body)
        assert reply.status == 200, f"{method} {path}: {reply}"
        return reply.body

    def get(self, path):
        return self.ok("GET", path)

    def try_register(self, subject, schema, query="", **fields):
        """`schema` is text, or a value to write as JSON."""
        body = {"schema": schema if isinstance(schema, str) else json.dumps(schema), **fields}
        return self.call("POST", f"/subjects/{quote(subject, safe='')}/versions{query}", body)

    def register(self, subject, schema, query="", **fields):
        """The schema's id."""
        reply = self.try_register(subject, schema, query, **fields)
        assert reply.status == 200, reply
        return reply.body["id"]


class Registry(Rest):
    """One instance. `start` may be repeated after `kill` or `stop`; with port 0, the URL then changes."""

    def __init__(self, bootstrap, directory, *arguments, port=0, **client):
        super().__init__(None, **client)
        self.log_file = directory / "registry.log"
        self.process = None
        self._command = [*ODRADEK, "registry", "--bootstrap-server", bootstrap, f"--port={port}", *map(str, arguments)]
        self._log_start = 0

    def launch(self):
        """Start the process without waiting."""
        self._log_start = self.log_file.stat().st_size if self.log_file.exists() else 0
        self.process = ManagedProcess("registry", self._command, self.log_file, tied=True)
        return self

    def wait_ready(self):
        def announced():
            assert self.process.is_running, self.log()
            lines = self.log().splitlines(keepends=True)
            return next((each for each in lines if each.startswith(READY) and each.endswith("\n")), None)

        self.url = eventually(announced, self.log).removeprefix(READY).strip()
        return self

    def start(self):
        return self.launch().wait_ready()

    def fail_to_start(self):
        """The output of a start that must end with an error."""
        self.launch()
        eventually(lambda: not self.process.is_running or READY in self.log(), self.log)
        self.kill()
        assert self.process.poll() > 0, self.log()
        return self.log()

    def log(self):
        """Standard output and error since the last start."""
        return self.log_file.read_bytes()[self._log_start :].decode(errors="replace")

    def stop(self):
        """SIGTERM; returns the exit code."""
        return self.process.stop()

    def kill(self):
        if self.process is not None:
            self.process.kill()

    def pause(self):
        """It stands still when this returns."""
        suspend(self.process.pid)

    def resume(self):
        self.process.signal(signal.SIGCONT)


@contextlib.contextmanager
def running_registry(bootstrap, directory, *arguments, **options):
    """A ready instance, killed at the end. `arguments` are further flags, such as `--topic=NAME`."""
    registry = Registry(bootstrap, directory, *arguments, **options)
    try:
        yield registry.start()
    finally:
        registry.kill()


def avro(name, *fields):
    """A record schema. A field is given as its name, for an int with a default, or in full."""
    listed = [{"name": each, "type": "int", "default": 0} if isinstance(each, str) else each for each in fields]
    return {"type": "record", "name": name, "fields": listed}
