"""The health check reads what the broker reports."""

import pytest

from odradek.container import health
from odradek.container.layout import Layout
from odradek.dev.processes import free_ports
from odradek.timer.clock import ManualClock, SystemClock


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
