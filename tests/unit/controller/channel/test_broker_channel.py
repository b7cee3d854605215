"""The controller's warning about a broker that it cannot reach."""

from types import SimpleNamespace

import pytest

from odradek.controller.channel.manager import BrokerChannel
from odradek.network.protocol.messages.update_metadata import UpdateMetadataRequest
from odradek.reporting.metrics import NULL_METRICS
from odradek.timer.clock import ManualClock


def channel_that_fails(error, clock):
    def connect(_):
        raise error

    channel = BrokerChannel(0, SimpleNamespace(id=1), connect, clock, NULL_METRICS)
    channel.put(UpdateMetadataRequest(), 7, None)
    return channel


@pytest.mark.parametrize("error", [ConnectionRefusedError("refused"), ConnectionResetError("closed by the peer")])
def test_a_broker_has_time_to_listen_or_to_leave(caplog, error):
    clock = ManualClock()
    channel = channel_that_fails(error, clock)
    for elapsed_ms, warnings in ((0, 0), (4_999, 0), (1, 1), (100, 1)):
        clock.advance(elapsed_ms)
        channel.step()
        assert len(caplog.messages) == warnings


@pytest.mark.parametrize("error", [TimeoutError("timed out"), OSError("certificate verify failed")])
def test_other_failures_are_reported_at_once(caplog, error):
    channel_that_fails(error, ManualClock()).step()
    assert caplog.messages == [f"Controller's connection to broker 1 failed, retrying the request: {error}"]
