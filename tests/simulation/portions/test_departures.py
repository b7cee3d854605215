"""A broker is gone, and a running controller or a new one finds that."""

from collections import Counter
from itertools import chain

import pytest

from odradek.broker.api import update_metadata
from odradek.broker.internal_topic_names import OFFSETS_TOPIC
from odradek.broker.replication.replica_manager import ReplicaManager
from odradek.controller import _portions
from odradek.controller.zk import paths
from odradek.controller.zk.client import ZkClient
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.messages.find_coordinator import FindCoordinatorRequest
from tests.simulation.isolated.site import PatientWriter
from tests.simulation.real.scripted_site import TP
from tests.simulation.zookeeper import ModelSession
from tests.support import wire

ORDERS = {"running": (4, 1, 2, 3), "new": (1, 4, 2, 3)}
each_controller = pytest.mark.parametrize("order", ORDERS.values(), ids=ORDERS)


def elect_broker_4_next(site):
    for number in (2, 3):
        site.patch(site.cluster.brokers[number].server.controller, "_is_candidate", lambda: False)


@each_controller
@pytest.mark.parametrize("dead", [[1], [1, 2]])
@pytest.mark.parametrize("size", [4, 200])
def test_each_partition_is_written_once_and_each_broker_is_sent_it_once(start, order, dead, size):
    site = start(order)
    site.patch(_portions, "SIZE", size)
    elect_broker_4_next(site)
    before = site.versions()
    site.kill(*dead)
    site.until_left(*dead)
    site.pause(1_000)
    once = Counter(site.partitions)
    assert site.versions() - before == once
    for broker in {2, 3}.difference(dead):
        assert Counter(chain(*site.requests(broker))) == once
        assert max(map(len, site.requests(broker))) == min(size, len(once))
    for broker in {2, 3, 4}.difference(dead):
        assert Counter(chain(*site.requests(broker, "UpdateMetadata"))) == once


@each_controller
def test_a_slow_replica_delays_no_election_and_stays_in_the_isr(start, order):
    site = start(order)
    elect_broker_4_next(site)
    site.cluster.cut("broker-4", "broker-3")
    site.kill(1)
    site.pause(300)
    assert {(each.leader in (2, 3), frozenset(each.isr)) for each in site.states().values()} == {
        (True, frozenset({2, 3}))
    }
    assert site.replica(2).is_leader


@each_controller
@pytest.mark.parametrize("is_slow", [False, True])
def test_the_coordinators_come_first_and_then_what_was_written_last(start, order, is_slow):
    site = start(order, {"offsets.topic.num.partitions": "1", "offsets.topic.replication.factor": "4"})
    site.answer(site.send(4, FindCoordinatorRequest(key="group"), 3))
    site.pause(500)
    elect_broker_4_next(site)
    busy = [TopicPartition("idle", each) for each in (19, 8, 22, 14, 23)]
    for partition in busy:
        site.pause(600)
        site.touch(partition)
    if is_slow:
        site.cluster.cut("broker-4", "broker-3")
    site.sent.clear()
    site.kill(1)
    site.until_left(1)
    first, second, *_ = site.requests(2)
    assert {TopicPartition(OFFSETS_TOPIC, 0), *busy} <= {*first, *second}
    assert {TopicPartition(OFFSETS_TOPIC, 0)} <= set(first)
    assert set(first).isdisjoint(busy[:2])


def test_what_the_dead_leader_was_writing_is_as_busy_as_what_has_been_written_since(site):
    site.touch(TP)
    site.pause(20)
    site.cluster.brokers[1].kill()
    site.pause(3_000)
    for number in (each for each in range(24) if each % 3):
        site.send(1 + number % 3, produce(TopicPartition("idle", number)), 9, 10)
    site.until_left(1)
    assert TP in site.requests(2)[0]


def produce(partition):
    return wire.produce_request(partition.topic, wire.batch([b"x"]), partition=partition.partition, acks=1)


def test_activity_does_not_decide_who_leads(site):
    for partition in site.partitions[::-5]:
        site.touch(partition)
    site.kill(1)
    site.until_left(1)
    assert [each.leader for each in site.states().values()] == [2, *[2, 2, 3] * 8]


def test_no_other_event_runs_between_the_portions(site):
    events, take = [], _portions.Portions.take
    site.patch(_portions.Portions, "take", lambda portions: events.append("portion") or take(portions))
    site.active.events.on_processed = lambda name, *_: events.append(name)
    site.kill(1)
    site.until_left(1)
    site.pause(500)
    assert events[:9] == [*["portion"] * 8, "BrokerChange"]


def test_a_broker_of_an_earlier_release_gets_one_complete_request_from_a_new_controller(start):
    site = start(ORDERS["new"])
    elect_broker_4_next(site)
    runtime, is_tagged = site.cluster.runtime, update_metadata.is_tagged
    site.patch(update_metadata, "is_tagged", lambda it: runtime.current.process.name != "broker-3" and is_tagged(it))
    site.kill(1)
    site.until_left(1)
    site.pause(500)
    assert [sorted(each) for each in site.requests(3)] == [sorted(site.partitions)]
    assert len(site.requests(2)) == 7
    assert site.sent[-2:] == [each for each in site.sent if each.broker == 3]


@pytest.mark.parametrize("how", ["restarted", "expired"])
def test_so_does_one_that_has_no_roles_for_its_registration(start, how):
    site = start(ORDERS["new"])
    elect_broker_4_next(site)
    site.cluster.runtime.pause(site.cluster.brokers[1].process)
    if how == "restarted":
        site.kill(3)
        site.cluster.brokers[3].start()
    else:
        site.cluster.zookeeper.expire(site.cluster.brokers[3].session.session_id)
    site.pause(1_000)
    site.kill(1)
    site.until_left(1)
    site.pause(500)
    assert sorted(site.requests(3)[0]) == sorted(site.partitions)
    assert len(site.requests(2)[0]) == 4


def test_a_new_controller_announces_the_partitions_that_it_creates_as_new(start):
    site = start(ORDERS["new"])
    elect_broker_4_next(site)
    site.cluster.runtime.pause(site.cluster.brokers[1].process)
    zk, told, create_log = ZkClient(ModelSession(site.cluster.zookeeper)), [], ReplicaManager.create_log
    zk.create_recursive(paths.topic("new"), b'{"version":1,"partitions":{"0":[1,2,3]}}')
    site.patch(ReplicaManager, "create_log", lambda *given, **named: told.append(named) or create_log(*given, **named))
    site.kill(1)
    site.wait(lambda: len(told) == 2)
    assert [each["is_new"] for each in told] == [True, True]


def test_the_next_controller_completes_what_one_has_written_but_not_announced(site):
    site.cluster.cut("broker-4", "broker-2")
    site.delay(ZkClient, "set_partition_states", 100)
    site.kill(1)
    site.wait(lambda: sum(1 not in each.isr for each in site.states().values()) >= 8)
    site.kill(4)
    site.heal()
    site.until_left(1)
    site.pause(2_000)
    for partition, state in site.states().items():
        epochs = {site.manager(each).partitions.get(partition).leader_epoch for each in (2, 3)}
        assert (epochs, set(state.isr)) == ({state.leader_epoch}, {2, 3})


@pytest.mark.parametrize("knows", [False, True], ids=["cut off from ZooKeeper", "expired"])
def test_a_running_broker_whose_session_ends_loses_at_most_two_seconds(site, knows):
    """Its quiet partitions keep their leader for seconds, so fetches for them would confirm it."""
    writer = PatientWriter(site.cluster, "writer", 50)
    writer.start()
    site.pause(500)
    site.delay(ZkClient, "set_partition_states", 700)
    site.cluster.cut("broker-4", "broker-1")
    if not knows:
        site.separate(1, "zookeeper")
    site.cluster.zookeeper.expire(site.cluster.brokers[1].session.session_id)
    site.wait(lambda: site.state.leader != 1)
    elected_ms = site.cluster.runtime.now_ms()
    site.until_left(1)
    assert site.cluster.runtime.now_ms() - elected_ms > 4_000
    site.heal()
    writer.stopping = True
    site.wait(lambda: writer.done)
    served = set(site.served())
    lost_ms = [writer.sent_ms[each] for each in writer.acknowledged if each not in served]
    assert 0 < max(lost_ms) - min(lost_ms) <= 2_000


def test_a_follower_goes_on_when_its_leader_is_listed_again(site):
    core = site.active._core

    def list_brokers(*left_out):
        known = core.context.brokers
        core.context.brokers = {number: each for number, each in known.items() if number not in left_out}
        core.send_update_metadata()
        core.context.brokers = known

    core.enqueue("Unlist", site.active.events.state, lambda: list_brokers(1))
    site.pause(600)
    waiting = site.write(b"waiting", acks=-1, wait_ms=500)
    assert (waiting.codes, site.log(2).log_end_offset) == (None, 0)
    core.enqueue("List", site.active.events.state, list_brokers)
    assert site.answer(waiting).codes == set()
