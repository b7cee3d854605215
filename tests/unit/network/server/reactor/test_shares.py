"""One connection's pipelined requests get a bounded share of a turn."""

import pytest

from odradek.network.server.requests.inline import InlineRule
from tests.support.sockets import EchoBroker, api_versions_frame, produce_frame

FLOOD, OTHER = 1_000, 77_777


@pytest.mark.parametrize(
    "frame", [api_versions_frame, lambda number: produce_frame(number, 1)], ids=["alone", "grouped"]
)
def test_a_flood_lets_another_client_in_and_is_answered_in_order(servers, frame):
    def group(requests):
        for request in requests:
            broker(request)
        return []

    def interrupt(request):
        if request.header.correlation_id == 0:
            other.send(api_versions_frame(OTHER))

    broker = EchoBroker()
    server = servers.start(broker, inline=InlineRule({18: None}, {0: group}))
    flooding, other = servers.connect(server), servers.connect(server)
    for client in (flooding, other):
        client.send(api_versions_frame(-1))
        assert client.correlation_id() == -1
    broker.hook = interrupt
    flooding.send(*map(frame, range(FLOOD)))
    assert [flooding.correlation_id() for _ in range(FLOOD)] == list(range(FLOOD))
    assert other.correlation_id() == OTHER
    assert [each.header.correlation_id for each in broker.requests].index(OTHER) < 200
