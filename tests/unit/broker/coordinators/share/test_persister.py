"""The persister, with a coordinator that is local or behind the real handlers and wire format."""

import pytest

from odradek.broker.coordinators.share import outbox
from odradek.broker.coordinators.share.persister import StateSummary, StoredState
from odradek.broker.coordinators.share.routing_persister import RoutingPersister
from odradek.network.protocol.errors import ErrorCode as E
from tests.unit.broker.coordinators.share.harness import (
    KEY,
    OTHER_KEY,
    Coordinating,
    FakeCluster,
    FakeSenders,
    accepted,
    change,
    codes,
    handle,
)


class Sender:
    """The persister of a broker; broker 1 is the coordinator."""

    def __init__(self, directory, broker_id):
        self.state = state = Coordinating(directory)
        self.cluster, self.senders = FakeCluster(), FakeSenders()
        self.requests, self.outcomes, self.is_reachable = [], [], True
        self.persister = RoutingPersister(
            broker_id, state.coordinator, self.cluster, self.transport, self.senders, state.scheduler, state.clock
        )

    def transport(self, broker_id, request, version):
        if not self.is_reachable:
            raise ConnectionError("refused")
        self.requests.append(request)
        return handle(request, version, share_coordinator=self.state.coordinator)

    def start(self, method, *arguments, key=KEY):
        getattr(self.persister, method)(key, *arguments, self.outcomes.append)

    def wait(self, ms=0):
        self.senders.run()
        for _ in range(ms // 100):
            self.state.clock.advance(100)
            self.state.scheduler.tick()
            self.senders.run()
        return codes(self.outcomes)


@pytest.fixture
def remote(tmp_path):
    return Sender(tmp_path, 2)


@pytest.mark.parametrize("broker_id", [1, 2])
def test_every_operation_in_order(tmp_path, broker_id):
    sender = Sender(tmp_path, broker_id)
    sender.start("initialize", 3, 5)
    sender.start("write", change(6, accepted(8, 9, 2), state_epoch=3, complete_count=2))
    sender.start("read", 4)
    sender.start("write", change(state_epoch=3, leader_epoch=3))
    sender.start("summarize")
    sender.start("delete")
    assert len(sender.outcomes) == (6 if broker_id == 1 else 0)
    state, summary = StoredState(3, 6, [accepted(8, 9, 2)]), StateSummary(3, 4, 6, 2)
    assert sender.wait() == [None, None, state, E.FENCED_LEADER_EPOCH, summary, None]


def test_the_partitions_of_a_group_share_a_request(remote):
    for key in (KEY, KEY._replace(group_id="h"), OTHER_KEY):
        remote.start("initialize", 1, 0, key=key)
    assert remote.wait() == [None] * 3
    assert [(each.group_id, len(each.topics[0].partitions)) for each in remote.requests] == [("g", 2), ("h", 1)]


def test_the_topic_is_looked_up_once_for_all_that_wait(remote, monkeypatch):
    schedule = remote.state.scheduler.schedule
    monkeypatch.setattr(remote.state.scheduler, "schedule_once", lambda name, task, ms=0: schedule(name, task, ms + 1))
    remote.cluster.state_partitions = None
    remote.start("initialize", 1, 0)
    remote.start("initialize", 1, 0, key=OTHER_KEY)
    remote.state.clock.advance(2)
    remote.state.scheduler.tick()
    assert (remote.outcomes, remote.cluster.lookups) == ([], 1)
    remote.cluster.state_partitions = 1
    assert remote.wait(100) == [None, None]


def test_an_unreachable_then_moved_coordinator_is_retried(remote):
    remote.is_reachable = False
    remote.start("initialize", 1, 0)
    assert remote.wait(500) == []
    remote.is_reachable = True
    remote.state.elect((1, 2), leader=2)
    assert remote.wait(2_000) == []
    remote.state.elect()
    assert remote.wait(1_100) == [None]


def test_retries_end(remote):
    remote.is_reachable = False
    remote.start("summarize")
    assert remote.wait(outbox.RETRY_TIMEOUT_MS - 100) == []
    assert remote.wait(5_000) == [E.COORDINATOR_NOT_AVAILABLE]


def test_an_unknown_topic_is_retried_only_while_this_broker_knows_it(remote):
    remote.state.cluster.topics.clear()
    remote.start("summarize")
    assert remote.wait(500) == []
    remote.cluster.topics.clear()
    assert remote.wait(1_100) == [E.UNKNOWN_TOPIC_OR_PARTITION]


def test_a_full_queue_refuses(remote, monkeypatch):
    monkeypatch.setattr(outbox, "MAX_WAITING", 1)
    remote.start("delete")
    remote.start("delete")
    assert remote.wait() == [E.COORDINATOR_NOT_AVAILABLE, None]


def test_shutdown_ends_every_operation_once(remote):
    remote.start("delete")
    remote.cluster.coordinator = None
    remote.start("delete")
    remote.persister.shutdown()
    remote.start("delete")
    assert remote.wait(2_000) == [E.COORDINATOR_NOT_AVAILABLE] * 3


def test_a_failing_callback_does_not_affect_the_others(remote):
    remote.persister.delete(OTHER_KEY, lambda _: 1 / 0)
    remote.start("delete")
    assert remote.wait() == [None]
