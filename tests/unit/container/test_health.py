"""The health check reads what the broker reports."""

import socket
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest

from odradek.container import health
from odradek.container.layout import Layout
from odradek.dev.ports import free_ports
from odradek.timer.clock import ManualClock, SystemClock
from tests.support.container import health_script
from tests.support.platforms import linux_only


@pytest.fixture
def layout(tmp_path):
    made = Layout(tmp_path)
    made.runtime.mkdir(parents=True)
    return made


def test_a_report_holds_only_while_it_is_fresh(layout):
    clock = ManualClock()
    health.report(layout.status, clock, "ZooKeeper: not connected")
    assert health.problem(layout, clock) == "ZooKeeper: not connected"
    health.report(layout.status, clock, None)
    assert health.problem(layout, clock) is None
    clock.advance(health.MAX_AGE_MS + 1)
    assert "has not updated its health status" in health.problem(layout, clock)


def test_a_plaintext_listener_must_answer(layout):
    health.report(layout.status, SystemClock(), None, ("127.0.0.1", free_ports(1)[0]))
    assert "does not respond" in health.problem(layout, SystemClock())


class EarlierClock(SystemClock):
    def __init__(self, by_ms):
        super().__init__()
        now = SystemClock()
        self.monotonic_ms, self.wall_ms = lambda: now.monotonic_ms() - by_ms, lambda: now.wall_ms() - by_ms


@linux_only("the container image")
@pytest.mark.parametrize(
    ("problem", "age_ms"),
    [
        (None, 0),
        (None, health.MAX_AGE_MS // 3),
        (None, health.MAX_AGE_MS + 2000),
        (None, -60_000),
        ("registration: not registered", 0),
        ("log directories: /$(data) `is` offline", health.MAX_AGE_MS + 2000),
    ],
)
def test_both_checks_say_the_same(layout, problem, age_ms):
    health.report(layout.status, EarlierClock(age_ms), problem)
    assert health_script(layout) == health.problem(layout, SystemClock())


@linux_only("the container image")
def test_the_script_needs_a_response_from_the_listener(layout):
    with socket.create_server(("127.0.0.1", 0)) as server:
        health.report(layout.status, SystemClock(), None, server.getsockname())
        threading.Thread(target=lambda: server.accept()[0].close()).start()
        assert "does not respond" in health_script(layout)
    assert "does not respond" in health_script(layout)


@linux_only("the container image")
def test_the_script_asks_a_url(layout):
    class Handler(BaseHTTPRequestHandler):
        def do_GET(self):
            self.send_response(int(self.path[1:]))
            self.end_headers()
            self.wfile.write(b"the reason")

    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        url = f"http://127.0.0.1:{server.server_port}"
        for status, said in ((200, None), (503, f"{url}/503 is not ready: the reason")):
            threading.Thread(target=server.handle_request).start()
            assert health_script(layout, f"{url}/{status}") == said
    assert "is not ready" in health_script(layout, f"{url}/200")
