"""Which fetches a follower serves, and how long they wait there."""

import pytest

from odradek.broker.replication.leader.replica_selector import RACK_AWARE_CLASS, make_selector
from odradek.broker.replication.results import DEBUGGING_REPLICA_ID, FUTURE_REPLICA_ID
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages.fetch import FetchPartition, FetchRequest, FetchTopic
from tests.unit.broker.requests.fetch.serving import Link, Server
from tests.unit.log.harness import batch

NOT_LEADER = ErrorCode.NOT_LEADER_OR_FOLLOWER
WAIT_MS = 500


@pytest.fixture
def server(tmp_path):
    """It follows in epoch 1, and has three records, of which it knows the first to be committed."""
    server = Server(tmp_path, 2)
    for number in range(2):
        server.assign(number, 2, [1, 2], 1)
        for offset in range(3):
            server.at(number).append_as_follower(offset.to_bytes(8) + bytes(batch(b"x"))[8:])
        server.at(number).log.offsets.update_high_watermark(1)
    return server


def send(server, link, offset=0, epochs=(-1,), session=(0, -1), **fields):
    rows = [
        FetchPartition(partition=number, fetch_offset=offset, partition_max_bytes=1 << 20, current_leader_epoch=epoch)
        for number, epoch in enumerate(epochs)
    ]
    request = FetchRequest(
        session_id=session[0], session_epoch=session[1], topics=[FetchTopic(topic="t", partitions=rows)],
        **{"max_wait_ms": WAIT_MS, "min_bytes": 1, **fields},
    )  # fmt: skip
    server.ask((link, request, 11))


def outcomes(link):
    return [(each.error_code, bool(each.records)) for topic in link.said.pop().responses for each in topic.partitions]


def commit(server, offset):
    server.at(0).log.offsets.update_high_watermark(offset)
    server.delayed.check_all(server.at(0).topic_partition)


@pytest.mark.parametrize("epoch", [-1, 0], ids=["connection", "session"])
def test_a_consumer_without_rack_and_leader_epoch_is_sent_to_the_leader(server, epoch):
    send(server, link := Link(), epochs=(-1, 1), session=(0, epoch))
    assert outcomes(link) == [(NOT_LEADER, False), (0, True)]


@pytest.mark.parametrize(
    "fields",
    [{"rack_id": "a"}, {"epochs": (1,)}, {"replica_id": DEBUGGING_REPLICA_ID}, {"replica_id": FUTURE_REPLICA_ID}],
    ids=["rack", "epoch", "inspection", "repair"],
)
def test_others_are_served(server, fields):
    send(server, link := Link(), **fields)
    assert outcomes(link) == [(0, True)]


def test_a_follower_with_a_selector_serves_everybody(server):
    server.manager.selector = make_selector(RACK_AWARE_CLASS, server.cache, 1, server.clock)
    server.manager.selects_replicas = True
    send(server, link := Link())
    assert outcomes(link) == [(0, True)]


def test_a_connection_that_drops_its_rack_is_judged_again(server):
    link = Link()
    for rack, expected in (("a", 0), ("", NOT_LEADER), ("a", 0)):
        send(server, link, 1, rack_id=rack, max_wait_ms=0)
        assert outcomes(link) == [(expected, False)]


@pytest.mark.parametrize("epoch", [-1, 0], ids=["connection", "session"])
@pytest.mark.parametrize("min_bytes", [1, 10_000])
def test_a_former_leader_ends_the_wait_of_such_a_consumer(server, epoch, min_bytes):
    server.assign(0, 1, [1], 2)
    send(server, link := Link(), 3, session=(0, epoch), min_bytes=min_bytes)
    assert not link.said
    server.assign(0, 2, [1, 2], 3)
    assert outcomes(link) == [(NOT_LEADER, False)]


@pytest.mark.parametrize("isolation", [0, 1])
@pytest.mark.parametrize("min_bytes", [1, 2])
def test_a_fetch_above_the_high_watermark_waits_for_its_records(server, isolation, min_bytes):
    send(server, link := Link(), 2, rack_id="a", isolation_level=isolation, min_bytes=min_bytes)
    assert not link.said
    commit(server, 2)
    assert not link.said
    commit(server, 3)
    assert outcomes(link) == [(0, True)]


def test_a_fetch_above_the_high_watermark_waits_for_its_time(server):
    send(server, link := Link(), 3, rack_id="a")
    server.pass_time(WAIT_MS - 1)
    assert not link.said
    server.pass_time(1)
    assert outcomes(link) == [(0, False)]


def test_a_truncation_below_its_offset_ends_that_wait(server):
    send(server, link := Link(), 3, rack_id="a")
    assert not link.said
    server.at(0).truncate_to(2)
    server.delayed.check_all(server.at(0).topic_partition)
    assert outcomes(link) == [(ErrorCode.OFFSET_OUT_OF_RANGE, False)]
