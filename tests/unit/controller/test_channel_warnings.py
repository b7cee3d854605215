import pytest

from odradek.controller.channel_manager import BrokerChannel
from odradek.controller.zk.payloads import BrokerInfo
from odradek.network.protocol.messages.update_metadata import UpdateMetadataRequest
from odradek.timer.clock import ManualClock
from odradek.timer.metrics import NULL_METRICS


@pytest.mark.parametrize(("broker", "warnings"), [(1, [0, 1, 1]), (2, [1, 1, 1])])
def test_only_the_first_failure_to_reach_the_controllers_own_broker_is_expected(caplog, broker, warnings):
    def refuse(_):
        raise ConnectionRefusedError

    channel = BrokerChannel(1, BrokerInfo(broker, ()), refuse, ManualClock(), NULL_METRICS)
    channel.put(UpdateMetadataRequest(controller_id=1), 8, None)
    for expected in warnings:
        channel.step()
        assert caplog.text.count("retrying the request") == expected
