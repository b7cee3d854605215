"""A broker is gone, and a running controller or a new one finds that."""

from collections import Counter
from functools import partial
from itertools import chain

import pytest

from odradek.broker.api import update_metadata
from odradek.broker.replication.become_leader_or_follower import RoleChanges
from odradek.broker.replication.leader import isr_changes
from odradek.broker.replication.replica_manager import ReplicaManager
from odradek.controller import controller
from odradek.controller.elections.ballots import Ballots
from odradek.controller.events import portions
from odradek.controller.topic_names import OFFSETS_TOPIC
from odradek.controller.zk.client import ZkClient
from odradek.controller.zk.znodes import paths
from odradek.controller.zk.znodes.payloads import NO_LEADER
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.messages.find_coordinator import FindCoordinatorRequest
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
@pytest.mark.parametrize("sizes", [[4, 8, 13], [25]], ids=["portions", "one portion"])
def test_each_partition_is_written_once_and_each_broker_is_sent_it_once(start, order, dead, sizes):
    site = start(order)
    site.patch(portions, "SIZE", sizes[0])
    elect_broker_4_next(site)
    before = site.versions()
    site.kill(*dead)
    site.until_left(*dead)
    site.pause(1_000)
    once = Counter(site.partitions)
    assert site.versions() - before == once
    for broker in {2, 3}.difference(dead):
        assert Counter(chain(*site.requests(broker))) == once
        assert list(map(len, site.requests(broker))) == sizes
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
    events, take = [], portions.Portions.take
    site.patch(portions.Portions, "take", lambda left: events.append("portion") or take(left))
    site.active.events.on_processed = lambda name, *_: events.append(name)
    site.kill(1)
    site.until_left(1)
    site.pause(500)
    assert events[:6] == ["BrokerChange", *["portion"] * 4, "BrokerChange"]


@each_controller
def test_slow_syncs_cost_few_rounds(start, order):
    site = start(order)
    elect_broker_4_next(site)
    site.slow_syncs(1_000)
    site.kill(1)
    site.until_left(1)
    site.pause(1_100)
    assert list(map(len, site.requests(2))) == [4, 21]


@pytest.mark.parametrize("how", ["kill", "stop"])
def test_other_events_run_while_the_controller_awaits_the_activity(site, how):
    before, seen = site.states(), []
    site.delay(update_metadata, "activity_of", 5_000)
    site.kill(1) if how == "kill" else site.cluster.brokers[1].stop()
    site.pause(80)
    site.active._core.enqueue("Look", site.active.events.state, lambda: seen.append(site.states()))
    site.pause(1)
    assert seen == [before]
    site.pause(600 if how == "kill" else 3_000)
    assert site.states() != before


def test_a_broker_of_an_earlier_release_gets_one_complete_request_from_a_new_controller(start):
    site = start(ORDERS["new"])
    elect_broker_4_next(site)
    runtime, is_tagged = site.cluster.runtime, update_metadata.is_tagged
    site.patch(update_metadata, "is_tagged", lambda it: runtime.current.process.name != "broker-3" and is_tagged(it))
    site.kill(1)
    site.until_left(1)
    site.pause(500)
    assert [sorted(each) for each in site.requests(3)] == [sorted(site.partitions)]
    assert len(site.requests(2)) == 3
    stop, *rest = (each for each in site.sent if each.broker == 3)
    assert (stop.kind, rest) == ("StopReplica", site.sent[-2:])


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


def run_earlier_followers(site):
    """Like Apache Kafka, they fetch from a leader that their metadata do not list, until they get another."""
    make_followers = RoleChanges._make_followers

    def with_leaders(roles, part, changes):
        return make_followers(roles, part, [each for each in changes if each.state.leader != NO_LEADER])

    for _, fetcher in chain(*(site.manager(each).fetchers._fetchers.values() for each in (2, 3))):
        site.patch(fetcher, "is_listed", None)
    site.patch(RoleChanges, "_make_followers", with_leaders)


def lose_zookeeper(site):
    """Broker 1 does not hear of its expiry."""
    site.separate(1, "zookeeper")
    site.wait(lambda: site.state.leader != 1)
    site.pause(6_000)


def fall_behind(site, partition):
    """Broker 1 is alone in its ISR. The followers go on fetching it, but join only once the result is cleared."""
    behind, may_join, out_of_sync = {partition}, isr_changes._may_join, isr_changes._out_of_sync
    site.patch(isr_changes, "_may_join", lambda it, replica: it.topic_partition not in behind and may_join(it, replica))
    site.patch(isr_changes, "_out_of_sync", lambda it, _: {2, 3} if it.topic_partition in behind else set())
    site.cluster.runtime.spawn(site.cluster.brokers[1].process, site.manager(1).maybe_shrink_isrs, "shrink")
    site.wait(lambda: site.cluster.state_of(partition).isr == (1,))
    site.patch(isr_changes, "_out_of_sync", out_of_sync)
    return behind


@each_controller
@pytest.mark.parametrize("are_earlier", [False, True], ids=["this release", "earlier followers"])
def test_a_leader_that_loses_only_zookeeper_loses_at_most_two_seconds(start, order, are_earlier):
    """Its quiet partitions keep their leader for seconds, so fetches for them would confirm it."""
    site = start(order)
    elect_broker_4_next(site)
    if are_earlier:
        run_earlier_followers(site)
    site.delay(ZkClient, "set_partition_states", 900)
    lost_ms = site.lost_during(partial(lose_zookeeper, site))
    assert 0 < max(lost_ms) - min(lost_ms) <= 2_000


def test_no_follower_confirms_it_by_a_partition_that_gets_no_successor(site):
    site.patch(portions, "SIZE", 200)
    run_earlier_followers(site)
    fall_behind(site, TopicPartition("idle", 0))
    lost_ms = site.lost_during(partial(lose_zookeeper, site))
    assert 0 < max(lost_ms) - min(lost_ms) <= 2_000


@pytest.mark.parametrize("setting", ["this release", "beside Kafka", "Kafka's controller is next"])
@pytest.mark.parametrize("is_alone", [False, True], ids=["with followers", "alone in the ISR"])
def test_followers_go_on_if_the_controller_dies_after_stopping_them_and_the_leader_returns(site, setting, is_alone):
    led, first = TopicPartition("idle", 0), site.cluster.brokers[1]
    if setting != "this release":
        site.patch(Ballots, "is_guarded", lambda *_: False)
    if setting == "Kafka's controller is next":  # it does not notice that a broker has been away
        site.patch(controller, "make_up_for", lambda *_: None)
    behind = fall_behind(site, led) if is_alone else set()
    elect_broker_4_next(site)
    site.patch(first.server.controller, "_is_candidate", lambda: False)
    site.delay(ZkClient, "set_partition_states", 60_000, lambda zk, *_, dying=site.active._zk: zk is dying)
    before, epoch = site.states(), first.server.context.broker_epoch
    site.separate(1, "zookeeper")
    site.wait(lambda: not any(site.manager(each).fetchers._holders([led]) for each in (2, 3)))
    site.kill(4)
    site.heal()
    site.wait(lambda: first.server.context.broker_epoch > epoch)
    assert site.states() == before
    behind.clear()
    site.start(4)
    site.pause(3_000)
    assert {len(each.isr) for each in site.states().values()} == {3}
    for partition in site.partitions:
        site.touch(partition)


def test_followers_stay_with_a_late_leader_while_a_controller_makes_up_for_the_returns(site):
    site.delay(ZkClient, "set_partition_states", 3_000)
    site.delay_session(1, 12_000)
    for number in site.up:
        site.cluster.zookeeper.expire(site.cluster.brokers[number].session.session_id)
    site.pause(1_500)
    assert site.write(b"replicated", acks=-1, wait_ms=500).codes == set()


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
