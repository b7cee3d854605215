"""What a client says while it waits."""

import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from odradek.network.client import long_waits
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.client.cluster_metadata import BrokerAddress
from odradek.network.client.long_waits import LongWaits
from odradek.timer.clock import ManualClock
from tests.support.polling import eventually
from tests.support.sockets import produce
from tests.unit.network.client.test_cluster_client import Cluster

BOOTSTRAP, ADVERTISED, OTHER = (BrokerAddress(0, name, 9092) for name in "abc")


def warnings_of(seconds, step):
    clock, said = ManualClock(), []
    waits = LongWaits(clock, said.append, [BOOTSTRAP])
    for second in range(seconds):
        step(waits, second)
        clock.advance(1000)
    return said


def test_a_wait_is_reported_soon_and_then_rarely():
    said = warnings_of(60, lambda waits, _: waits.note(BOOTSTRAP, "refused"))
    assert said == [f"still waiting for a:9092 after {each} s: refused" for each in (4, 34)]


def test_short_and_abandoned_waits_are_not_reported():
    assert not warnings_of(60, lambda waits, second: (waits.note if second % 4 else waits.responded)(BOOTSTRAP))
    assert not warnings_of(60, lambda waits, second: second % 20 or waits.note(BOOTSTRAP))


@pytest.mark.parametrize(("failure", "count"), [(None, 0), ("reset", 1)])
def test_the_time_between_sends_is_a_wait_only_after_a_failure(failure, count):
    """A producer with a slow source sends several requests before it reads a response."""

    def step(waits, _):
        with waits.on(BOOTSTRAP):
            waits.note(BOOTSTRAP, failure)  # without a failure, this is the thread's tick

    assert len(warnings_of(10, step)) == count


@pytest.mark.parametrize(
    ("responding", "has_advice"), [([], [False]), ([BOOTSTRAP], [False, True]), ([BOOTSTRAP, OTHER], [False])]
)
def test_the_listeners_are_named_once_only_the_bootstrap_address_has_responded(responding, has_advice):
    def step(waits, second):
        for address in responding if second == 10 else ():
            waits.responded(address)
        waits.note(ADVERTISED)

    assert ["advertised.listeners" in each for each in warnings_of(20, step)] == has_advice


@pytest.mark.parametrize(
    ("bootstrap", "hanging", "leader", "expected"),
    [
        (1, {0}, 0, "waiting for 127.0.0.1:{0}"),
        (2, {0, 1}, 0, "waiting for 127.0.0.1:{1}"),
        (1, {1}, 1, "127.0.0.1:{1} in the broker's advertised.listeners"),
        (1, set(), -1, "t-0 has no leader"),
    ],
)
def test_a_call_is_reported_while_it_blocks(servers, monkeypatch, bootstrap, hanging, leader, expected):
    monkeypatch.setattr(long_waits, "FIRST_MS", 0)
    monkeypatch.setattr(long_waits, "_TICK_MS", 10)
    cluster, said = Cluster(servers), []
    cluster.hanging, cluster.leader = hanging, leader
    addresses = [f"127.0.0.1:{each}" for each in cluster.ports[:bootstrap]]
    client = ClusterClient(addresses, "tool", cluster.clock, request_timeout_ms=3_600_000, warn=said.append)
    others = set(threading.enumerate())
    with ThreadPoolExecutor() as pool, client:
        call = pool.submit(client.call_leader, "t", 0, produce())
        eventually(lambda: expected.format(*cluster.ports) in " ".join(said), lambda: str(said))
        assert not call.done()
    eventually(lambda: all(each.name != "long-waits" for each in set(threading.enumerate()) - others))
