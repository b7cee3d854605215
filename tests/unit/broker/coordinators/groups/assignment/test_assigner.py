"""When and where assignments are computed (KIP-1263)."""

import itertools
import threading
from collections import deque
from dataclasses import replace
from functools import partial
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from odradek.broker.config.kafka_config import KafkaConfig
from odradek.broker.config.pace import Pace
from odradek.broker.config.share_settings import ShareGroupSettings, ShareSettings
from odradek.broker.coordinators.groups.assignment.assignors.uniform import assign_uniform
from odradek.broker.coordinators.groups.consumer.config import ConsumerGroupConfig
from odradek.broker.requests.gates import busy_groups
from odradek.broker.requests.gates.busy_groups import GroupGate
from odradek.network.protocol.api import ApiKey
from odradek.network.protocol.errors import ErrorCode
from tests.support.consumer_groups import CONFIG, Client, group_of
from tests.support.groups import Coordinator
from tests.unit.broker.coordinators.groups.share.harness import Shares
from tests.unit.broker.requests.parked import open_parking

LARGE = 600


class Assigning(Coordinator):
    """`meanwhile` runs once, inside the next computation."""

    def __init__(self, partitions, **settings):
        super().__init__(consumer_config=replace(CONFIG, assignors={"uniform": self.assign}))
        self.core.consumer.overrides.on_change("g", {f"consumer.{k.replace('_', '.')}": v for k, v in settings.items()})
        self.topics.set("t", partitions)
        self.topics.set("u", 2)
        self.runs, self.meanwhile = 0, None

    def assign(self, members, counts):
        self.runs += 1
        act, self.meanwhile = self.meanwhile, None
        if act:
            thread = threading.Thread(target=act, daemon=True)
            thread.start()
            thread.join(30)
            assert not thread.is_alive(), "the group's lock is held"
        return assign_uniform(members, counts)

    def sizes(self):
        return {member_id: len(target) for member_id, target in group_of(self).targets.items()}

    def joined(self, member_id, **fields):
        member = Client(self, member_id, "t", **fields)
        member.join()
        return member


def test_a_small_group_does_not_wait_by_default():
    coordinator = Assigning(4)
    coordinator.joined("a")
    coordinator.joined("b")
    assert coordinator.sizes() == {"a": 2, "b": 2}


@pytest.mark.parametrize(
    ("partitions", "settings", "interval_ms"), [(LARGE, {}, 1000), (6, {"assignment_interval_ms": "3000"}, 3000)]
)
def test_joins_within_the_interval_share_one_assignment(partitions, settings, interval_ms):
    coordinator = Assigning(partitions, **settings)
    for member_id in "abc":
        coordinator.joined(member_id)
    coordinator.advance(interval_ms - 50)
    assert coordinator.sizes() == {"a": partitions}
    coordinator.advance(100)
    assert (coordinator.runs, coordinator.sizes()) == (2, dict.fromkeys("abc", partitions // 3))
    coordinator.resign()
    coordinator.elect(2)
    assert coordinator.sizes() == dict.fromkeys("abc", partitions // 3)


def test_without_offloading_a_heartbeat_assigns():
    coordinator = Assigning(LARGE, assignor_offload_enable="false")
    coordinator.joined("a")
    second = coordinator.joined("b")
    coordinator.advance(1100)
    assert coordinator.sizes() == {"a": LARGE}
    second.beat()
    assert coordinator.sizes() == {"a": 300, "b": 300}


def test_a_member_that_unsubscribes_does_not_wait_for_the_assignment():
    member = Assigning(LARGE).joined("a")
    assert member.beat(topics=frozenset({"u"})).assignment == frozenset()


def test_members_come_and_go_during_a_computation():
    coordinator = Assigning(LARGE)
    static, leaving = coordinator.joined("a", instance_id="i"), coordinator.joined("b")
    staying = coordinator.joined("c")

    def meanwhile():
        static.leave(-2)
        coordinator.joined("a2", instance_id="i")
        leaving.leave()

    coordinator.meanwhile = meanwhile
    coordinator.advance(1050)
    assert coordinator.sizes() == {"a2": 200, "c": 200}
    staying.beat()
    coordinator.advance(1050)
    assert coordinator.sizes() == {"a2": 300, "c": 300}
    assert group_of(coordinator).target_epoch == group_of(coordinator).epoch


def test_an_assignment_of_a_group_that_has_emptied_is_dropped():
    coordinator = Assigning(LARGE)
    members = [coordinator.joined("a"), coordinator.joined("b")]
    coordinator.meanwhile = lambda: [member.leave() for member in members]
    coordinator.advance(1050)
    assert (coordinator.sizes(), group_of(coordinator).target_epoch) == ({}, group_of(coordinator).epoch)


def test_a_share_group_waits_for_the_interval_after_its_first_partitions():
    shares = Shares()
    shares.services.settings_of = lambda _: ShareSettings(pace=Pace(2000))
    assert (len(shares.assigned("a")), len(shares.assigned("b"))) == (2, 0)
    shares.advance(2050)
    assert (len(shares.assigned("a")), len(shares.assigned("b"))) == (1, 1)


def test_a_group_overrides_the_broker():
    config = KafkaConfig({"zookeeper.connect": "x:1", "group.share.assignment.interval.ms": "700"})
    settings = ShareGroupSettings(config)
    settings.update("g", {"share.assignor.offload.enable": "false"})
    settings.update("h", {"share.assignment.interval.ms": "0"})
    assert [settings.of(group_id).pace for group_id in "fgh"] == [(700, True), (700, False), (0, True)]
    assert ConsumerGroupConfig.from_kafka_config(config).pace == (None, True)


@pytest.mark.parametrize("is_loading", [False, True])
def test_requests_for_a_busy_group_wait_without_a_thread(is_loading):
    coordinator, gate, dispatched = Assigning(4), GroupGate(open_parking()), []
    coordinator.joined("a")
    if is_loading:  # the loads of other partitions take all of the scheduler's threads
        coordinator.scheduler.tick = lambda: None
    taken, released = threading.Event(), threading.Event()

    def call(number):
        raw = Mock(size=0, parsed=None, dispatch_again=lambda: dispatched.append(number))
        broker = SimpleNamespace(group_coordinator=coordinator.core)
        header = SimpleNamespace(api_key=ApiKey.OFFSET_COMMIT)
        return SimpleNamespace(broker=broker, header=header, request=SimpleNamespace(group_id="g"), raw=raw)

    def hold():
        with group_of(coordinator).lock:
            taken.set()
            released.wait(30)

    holder = threading.Thread(target=hold)
    holder.start()
    taken.wait(30)
    assert [gate.takes(call(1)), gate.takes(call(2))] == [True, True]
    coordinator.advance(100, 10)
    assert dispatched == []
    released.set()
    holder.join()
    coordinator.advance(20, 10)
    assert (dispatched, gate.takes(call(3))) == ([1, 2], False)


def test_a_group_that_is_often_busy_sends_few_requests_back(monkeypatch):
    coordinator, gate, queue = Assigning(4), GroupGate(open_parking()), deque()
    coordinator.joined("a")
    tries = itertools.count()
    monkeypatch.setattr(busy_groups, "_is_free", lambda *_: next(tries) % 10 > 1)
    broker, header = SimpleNamespace(group_coordinator=coordinator.core), SimpleNamespace(api_key=ApiKey.OFFSET_COMMIT)
    for _ in range(300):
        call = SimpleNamespace(broker=broker, header=header, request=SimpleNamespace(group_id="g"))
        call.raw = Mock(size=0, parsed=None, dispatch_again=partial(queue.append, call))
        queue.append(call)
    dispatched = served = 0
    for _ in range(200):
        while queue:
            dispatched, served = dispatched + 1, served + (not gate.takes(queue.popleft()))
        coordinator.advance(10, 10)
    assert served == 300
    assert dispatched < 4 * 300


def test_requests_that_wait_for_a_group_hear_at_once_that_it_has_moved(monkeypatch):
    coordinator, gate, queue = Assigning(4), GroupGate(open_parking()), deque()
    coordinator.joined("a")
    broker, header = SimpleNamespace(group_coordinator=coordinator.core), SimpleNamespace(api_key=ApiKey.OFFSET_COMMIT)
    with monkeypatch.context() as patch:
        patch.setattr(busy_groups, "_is_free", lambda *_: False)
        for _ in range(300):
            call = SimpleNamespace(broker=broker, header=header, request=SimpleNamespace(group_id="g"))
            call.raw = Mock(size=0, parsed=None, dispatch_again=partial(queue.append, call))
            assert gate.takes(call)
    coordinator.core.owned.unload(coordinator.core.partition_for("g"), None)
    served = 0
    for _ in range(3):
        coordinator.advance(10, 10)
        while queue:
            served += not gate.takes(queue.popleft())
    assert served == 300


def test_a_request_for_a_busy_group_that_finds_no_room_is_refused_and_takes_no_thread(monkeypatch):
    coordinator, gate, refused = Assigning(4), GroupGate(open_parking()), []
    coordinator.joined("a")
    monkeypatch.setattr(busy_groups, "_is_free", lambda *_: False)
    monkeypatch.setattr(busy_groups, "fail_call", lambda call, error: refused.append((call, error.code)))
    broker, header = SimpleNamespace(group_coordinator=coordinator.core), SimpleNamespace(api_key=ApiKey.OFFSET_COMMIT)
    calls = [
        Mock(broker=broker, header=header, request=Mock(group_id="g"), raw=Mock(size=40 << 20, parsed=None))
        for _ in range(2)
    ]
    assert all(map(gate.takes, calls))
    assert refused == [(calls[1], ErrorCode.COORDINATOR_NOT_AVAILABLE)]
