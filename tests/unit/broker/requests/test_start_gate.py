"""What waits for the controller's first word, and for how long."""

from __future__ import annotations

from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from odradek.broker.api import import_handlers
from odradek.broker.requests import parking
from odradek.broker.requests.gates.start import HOLD_MS, close_gate, open_gate, takes
from odradek.broker.requests.registry import HANDLERS
from odradek.network.protocol.api import ApiKey
from odradek.timer.clock import ManualClock
from odradek.timer.scheduler import ManualScheduler
from tests.unit.broker.requests.parked import open_parking


@pytest.fixture
def clock() -> ManualClock:
    return ManualClock()


@pytest.fixture
def scheduler(clock: ManualClock) -> ManualScheduler:
    return ManualScheduler(clock)


@pytest.fixture
def broker():
    return SimpleNamespace(parking=open_parking(), awaits_metadata=False, served=[])


def call_of(broker, number=0):
    return Mock(broker=broker, raw=Mock(size=0, parsed=None, dispatch_again=lambda: broker.served.append(number)))


def test_it_is_open_unless_it_is_closed(broker, scheduler):
    assert not takes(call_of(broker))
    close_gate(broker, scheduler)
    assert takes(call_of(broker))


def test_what_was_held_is_served_once_in_its_order(broker, clock, scheduler):
    close_gate(broker, scheduler)
    for number in range(3):
        assert takes(call_of(broker, number))
    assert broker.served == []
    open_gate(broker)
    open_gate(broker)
    assert broker.served == [0, 1, 2]
    assert not takes(call_of(broker, 3))
    clock.advance(2 * HOLD_MS)
    scheduler.tick()
    assert broker.served == [0, 1, 2]


def test_a_cluster_without_a_controller_is_answered_after_a_while(broker, clock, scheduler, caplog):
    close_gate(broker, scheduler)
    assert takes(call_of(broker))
    clock.advance(HOLD_MS - 1)
    scheduler.tick()
    assert not broker.served
    clock.advance(2)
    scheduler.tick()
    assert broker.served == [0]
    assert "no metadata received from a controller yet" in caplog.text


def test_a_request_without_room_is_not_answered_from_half_a_view(broker, scheduler, monkeypatch):
    monkeypatch.setattr(parking, "MAX_BYTES", 1)
    close_gate(broker, scheduler)
    calls = call_of(broker, 0), call_of(broker, 1)
    assert [(takes(each), each.close_connection.called) for each in calls] == [(True, False), (True, True)]
    open_gate(broker)
    assert broker.served == [0]


def test_who_waits() -> None:
    """Answers about brokers wait; what brings the first word, and what brokers ask each other, must not."""
    import_handlers()
    waiting = {ApiKey(key) for key, handler in HANDLERS.items() if handler.needs_brokers}
    assert waiting == {
        ApiKey.METADATA,
        ApiKey.DESCRIBE_CLUSTER,
        ApiKey.LIST_CLIENT_METRICS_RESOURCES,
        ApiKey.DESCRIBE_TOPIC_PARTITIONS,
        ApiKey.FIND_COORDINATOR,
        ApiKey.CREATE_TOPICS,
        ApiKey.CREATE_PARTITIONS,
        ApiKey.DELETE_TOPICS,
    }
