"""Drains whose course the tests decide. Broker 1 leads, broker 2 is preferred, and broker 4 is the controller."""

import logging
from collections import Counter
from dataclasses import replace
from functools import partial

import pytest

from odradek.broker.api import leader_and_isr, produce
from odradek.broker.replication.become_leader_or_follower import RoleChanges
from odradek.broker.replication.follower.fetcher import ReplicaFetcher
from odradek.broker.replication.leader import drains
from odradek.broker.replication.replica.state import Drain
from odradek.broker.requests.contract import LOOP
from odradek.broker.requests.produce.appending import Appends
from odradek.controller.channel.manager import BrokerChannel
from odradek.controller.events import portions
from odradek.controller.events.drains import Drains
from odradek.controller.events.manager import ControllerState
from odradek.controller.zk.client import ZkClient
from odradek.controller.zk.znodes import paths
from odradek.controller.zk.znodes.payloads import encode_reassignment
from odradek.network.protocol.errors import ErrorCode as E
from odradek.network.protocol.messages.alter_partition_reassignments import (
    AlterPartitionReassignmentsRequest,
    ReassignablePartition,
    ReassignableTopic,
)
from odradek.network.protocol.messages.create_topics import (
    CreatableReplicaAssignment,
    CreatableTopic,
    CreateTopicsRequest,
)
from odradek.network.protocol.replica_tags import MARK
from tests.simulation.planned.run import CONFIG
from tests.simulation.planned.site import PlannedSite
from tests.simulation.planned.writers import Writer
from tests.simulation.real.brokers import Cluster
from tests.simulation.real.scripted_site import TP
from tests.simulation.real.test_holds import AT_ONCE_MS, Holding
from tests.simulation.tiered.run import import_tiering
from tests.simulation.zookeeper import ModelSession
from tests.support import wire

MOVED = {E.NOT_LEADER_OR_FOLLOWER}


class Scripted(PlannedSite):
    send, answer = Holding.send, Holding.answer

    @property
    def warnings(self):
        return [each.getMessage() for each in self.caplog.records if each.module == "drains"]

    def hold_back(self, *numbers):
        """These followers fetch nothing until the returned list is emptied."""
        held = [self.cluster.brokers[each].server.replica_manager.partitions for each in numbers]
        fetch = ReplicaFetcher._fetch
        self.patch(ReplicaFetcher, "_fetch", lambda fetcher: fetcher._partitions not in held and fetch(fetcher))
        self.pause(300)
        return held

    def delay(self, owner, name, ms, applies=lambda *_: True):
        original, sleep = getattr(owner, name), self.cluster.runtime.sleep
        self.patch(owner, name, lambda *given: (applies(*given) and sleep(ms), original(*given))[1])

    def write(self, value, acks=1, broker=1, wait_ms=AT_ONCE_MS, **producer):
        request = wire.produce_request(TP.topic, wire.batch([value], **producer), acks=acks)
        return self.send(broker, request, 9, wait_ms)

    @property
    def active(self):
        return self.cluster.brokers[self.controller].server.controller

    def create_other(self, replicas):
        other = CreatableTopic(name="other", num_partitions=-1, replication_factor=-1)
        other.assignments = [CreatableReplicaAssignment(partition_index=0, broker_ids=replicas)]
        self.ask(4, CreateTopicsRequest(topics=[other], timeout_ms=3_000), 4)
        self.pause(AT_ONCE_MS)

    def until_draining(self, number=1):
        self.wait(lambda: self.drain_of(number) is Drain.DRAINING)

    def finished(self, order):
        self.wait(lambda: order.done)
        return order


@pytest.fixture
def site(tmp_path, caplog):
    import_tiering()
    caplog.set_level(logging.WARNING)
    with Cluster(0, tmp_path, 4, CONFIG | {"replica.fetch.backoff.ms": "20"}) as cluster:
        site = Scripted(cluster, Counter())
        site.caplog = caplog
        site.install((4, 1, 2, 3))
        site.prefer(2)
        yield site


def rebalance(site):
    site.active._core.enqueue("Rebalance", ControllerState.AUTO_LEADER_BALANCE, site.active._elections.rebalance)


def order_under_the_next_controller(site):
    site.cluster.runtime.pause(site.cluster.brokers[4].process)
    site.order_by_znode()
    site.kill(4)


ORDERS = {
    "ElectLeaders": Scripted.order_election,
    "znode": Scripted.order_by_znode,
    "znode at a failover": order_under_the_next_controller,
    "rebalance": rebalance,
    "stop": lambda site: site.cluster.brokers[1].stop(),
    "reassignment": lambda site: site.order_move([2, 3]),
}


@pytest.mark.parametrize("order", ORDERS)
def test_the_successor_gets_the_whole_log_and_later_writes_are_not_appended(site, order):
    held = site.hold_back(2)
    early, waiting = site.write(b"early"), site.write(b"waiting", acks=-1)
    ORDERS[order](site)
    site.until_draining()
    late = site.write(b"late")
    assert (early.codes, waiting.codes, late.codes, site.state.leader) == (set(), None, None, 1)
    held.clear()
    site.pause(500)
    assert (site.state.leader, waiting.codes, site.served()) == (2, set(), [b"early", b"waiting"])
    assert late.codes == MOVED or (order == "stop" and late.connection.closed)
    assert set(site.state.isr) == ({2, 3} if order in ("stop", "reassignment") else {1, 2, 3})
    site.pause(3_000)
    assert site.warnings == []


def outcomes(site):
    meters = site.active._core.drains._outcomes
    return {outcome.name: meter.count for outcome, meter in meters.items() if meter.count}


def rebalanced(site):
    """Returns the leader after a check."""
    rebalance(site)
    site.pause(3_200)
    return site.state.leader


def test_a_rebalance_leaves_a_successor_that_is_behind_to_its_next_check_whatever_the_imbalance(site):
    held = site.hold_back(2)
    site.write(b"early")
    rebalance(site)
    site.until_draining()
    late = site.answer(site.write(b"late"))
    assert (late.codes, site.state.leader, outcomes(site)) == (set(), 1, {"BEHIND": 1})
    held.clear()
    object.__setattr__(site.active._config, "leader_imbalance_per_broker_percentage", 100)
    assert (rebalanced(site), site.served()) == (2, [b"early", b"late"])
    assert (outcomes(site), site.warnings) == ({"BEHIND": 1, "DRAINED": 1}, [])
    site.prefer(3)
    assert rebalanced(site) == 2


def test_a_rebalance_warns_when_it_has_waited_for_several_checks(site):
    site.hold_back(2)
    site.write(b"early")
    for count in (0, 0, 1):
        assert rebalanced(site) == 1
        assert site.caplog.text.count("were not drained in several checks") == count


@pytest.mark.parametrize("frozen", [1, 2])
def test_a_rebalance_pauses_nothing_beside_a_frozen_broker(site, frozen):
    process = site.cluster.brokers[frozen].process
    site.cluster.runtime.pause(process)
    rebalance(site)
    assert not site.cluster.runtime.poll(lambda: site.drain_of(1) is not Drain.NONE, 2_000)
    site.cluster.runtime.resume(process)
    assert not site.cluster.runtime.poll(lambda: site.drain_of(1) is not Drain.NONE, 500)
    assert (site.state.leader, outcomes(site), rebalanced(site)) == (1, {"UNANSWERED": 1}, 2)


def test_a_rebalance_waits_for_writes_that_another_follower_has_yet_to_copy(site):
    held = site.hold_back(3)
    waiting = site.write(b"waiting", acks=-1)
    assert (rebalanced(site), outcomes(site)) == (1, {"UNREPLICATED": 1})
    held.clear()
    assert (site.answer(waiting).codes, rebalanced(site)) == (set(), 2)


def test_a_rebalance_does_not_act_on_a_report_that_comes_after_the_pause(site):
    site.delay(Drains, "take_report", 1_100)
    rebalance(site)
    site.until_draining()
    assert (site.answer(site.write(b"late")).codes, outcomes(site)) == (set(), {})
    site.pause(1_000)
    assert (site.state.leader, outcomes(site)) == (1, {"EXPIRED": 1})


def test_a_rebalance_does_not_act_in_the_last_moments_of_an_earlier_pause(site):
    held = site.hold_back(2)
    site.write(b"early")
    rebalance(site)
    site.until_draining()
    site.wait(lambda: outcomes(site))
    held.clear()
    site.pause(100)
    assert (rebalanced(site), outcomes(site)) == (1, {"BEHIND": 1, "EXPIRED": 1})


def test_a_rebalance_elects_without_a_drain_under_a_leader_that_does_not_take_the_order(site):
    site.patch(leader_and_isr, "carried", lambda *_: None)
    assert (rebalanced(site), outcomes(site)) == (2, {"UNKNOWN": 1})


def test_one_check_hands_everything_over_in_portions_while_producers_write(site):
    site.patch(portions, "SIZE", 2)
    other = CreatableTopic(name="other", num_partitions=-1, replication_factor=-1)
    other.assignments = [CreatableReplicaAssignment(partition_index=each, broker_ids=[2, 1]) for each in range(6)]
    site.ask(4, CreateTopicsRequest(topics=[other], timeout_ms=3_000), 4)
    site.stop(2)
    site.rest()
    writer, paused = Writer(site.cluster, 1), []
    writer.start()
    site.cluster.runtime.watchers.append(
        lambda it=site.cluster.brokers[1].server: paused.append(len(it.replica_manager.drains.pauses))
    )
    assert (rebalanced(site), outcomes(site), max(paused) <= 4) == (
        2,
        {"DRAINED": 6 + 7},
        True,
    )  # the stop has drained six
    assert set(writer.acknowledged) <= set(site.served())


def test_the_last_of_brokers_that_stop_in_turn_makes_one_attempt(site):
    site.stop(2, 3)
    site.cluster.brokers[1].stop()
    site.pause(400)
    assert (site.cluster.brokers[1].up, "unclean shutdown" in site.caplog.text) == (False, False)


def move_by_znode(site, replicas):
    zk = ZkClient(ModelSession(site.cluster.zookeeper))
    zk.create_recursive(paths.REASSIGN_PARTITIONS, encode_reassignment({TP: replicas}))
    zk.close()


@pytest.mark.parametrize(
    "order", [partial(Scripted.order_move, replicas=None), partial(move_by_znode, replicas=[2, 1])]
)
def test_a_move_that_is_cancelled_or_replaced_drains_a_new_replica_that_leads(site, order):
    site.reassign([1, 2])
    site.rest()
    held = site.hold_back(3)
    site.reassign([4, 3, 2])
    site.wait(lambda: 4 in site.state.isr)
    assert site.finished(site.order_election()).codes == set()
    assert (site.reassign([2, 99]), site.drain_of(4), site.state.leader) == (False, Drain.NONE, 4)
    held.append(site.cluster.brokers[2].server.replica_manager.partitions)
    site.pause(300)
    assert site.write(b"early", broker=4).codes == set()
    order(site)
    site.until_draining(4)
    held.pop()
    site.rest()
    assert (site.state.leader, set(site.assignment.replicas), site.served()) == (2, {1, 2}, [b"early"])


def test_a_partition_that_cannot_be_elected_at_first_is_not_elected_later_without_a_drain(site):
    site.create_other([1, 3])
    moved = ReassignableTopic(name="other", partitions=[ReassignablePartition(replicas=[3, 1])])
    site.ask(4, AlterPartitionReassignmentsRequest(topics=[moved]), 0)
    site.stop(2)
    site.cluster.cut("broker-2", "broker-1")
    site.start(2)
    site.patch(Drains, "take_report", lambda *_: None)
    order = site.order_election()
    site.pause(AT_ONCE_MS)
    site.cluster.heal()
    site.wait(lambda: 2 in site.state.isr)
    assert not order.done
    assert (site.finished(order).codes, site.state.leader) == ({E.PREFERRED_LEADER_NOT_AVAILABLE}, 1)


def test_a_znode_that_is_deleted_during_a_drain_still_works_afterwards(site):
    held = site.hold_back(2)
    site.write(b"early")
    site.order_by_znode()
    site.until_draining()
    ZkClient(ModelSession(site.cluster.zookeeper)).delete_preferred_election(site.active._core.fence)
    held.clear()
    site.prefer(3)
    site.order_by_znode()
    site.wait(lambda: site.state.leader == 3 and paths.PREFERRED_ELECTION not in site.cluster.zookeeper.nodes)


def test_of_brokers_that_stop_together_at_most_the_last_one_retries(site):
    site.create_other([2, 3, 1])
    brokers = [site.cluster.brokers[each] for each in (1, 2, 3)]
    for broker in brokers:
        broker.stop()
    site.pause(400)
    assert sum(each.up for each in brokers) <= 1


def test_the_partitions_that_were_written_last_are_handed_over_first(site):
    site.patch(drains, "_FIRST", 1)
    site.create_other([1, 2, 3])
    site.write(b"recent")
    reported, take_report = [], Drains.take_report
    site.patch(Drains, "take_report", lambda *given: (reported.append(given[-1].changes), take_report(*given)))
    site.stop(1)
    assert [[each.topic for each in changes] for changes in reported] == [[TP.topic], ["other"]]


def test_a_slow_follower_delays_the_election_only_for_writes_that_wait_for_it(site):
    site.hold_back(3)
    site.write(b"early")
    assert site.finished(site.order_election()).ms < AT_ONCE_MS
    site.prefer(1)
    waiting = site.write(b"waiting", acks=-1, broker=2)
    assert 400 < site.finished(site.order_election()).ms < 600
    assert (site.state.leader, site.answer(waiting).codes) == (1, MOVED)


def test_a_successor_that_does_not_catch_up_is_elected_before_writes_resume(site):
    site.hold_back(2)
    site.write(b"early")
    order = site.order_election()
    site.until_draining()
    late = site.answer(site.write(b"late"))
    assert (site.finished(order).codes, site.state.leader, late.codes, late.ms < 1_000) == (set(), 2, MOVED, True)
    assert site.warnings == ["queue-0: the successor has not caught up in a drain, so records with acks=1 may be lost"]


@pytest.mark.parametrize("frozen", [1, 2])
def test_a_frozen_broker_delays_the_election_by_less_than_two_seconds(site, frozen):
    site.cluster.runtime.pause(site.cluster.brokers[frozen].process)
    site.write(b"early")
    order = site.finished(site.order_election())
    assert (order.codes, site.state.leader, order.ms < 2_000) == (set(), 2, True)


def test_without_a_handover_held_requests_are_appended_whole_and_in_order(site):
    site.create_other([1])
    (other_log,) = site.cluster.brokers[1].server.log_manager.logs_by_topic("other")
    values = [b"%d" % each for each in range(6)]
    site.delay(Drains, "take_report", 5_000)
    site.order_election()
    site.until_draining()
    assert site.send(1, wire.produce_request("other", wire.batch([b"bystander"])), 9).codes == set()

    def send(client):
        connection, began_ms = client.connection(1), client.clock.monotonic_ms()
        for value in values:
            request = wire.produce_request("other", wire.batch([value]), acks=1)
            request.topic_data += wire.produce_request(TP.topic, wire.batch([value])).topic_data
            connection.send_request(request, 9)
        client.pause(300)
        ends = site.log(1).log_end_offset, other_log.log_end_offset
        topics = [topic for _ in values for topic in connection.receive_response().responses]
        return ends, {each.partition_responses[0].error_code for each in topics}, client.clock.monotonic_ms() - began_ms

    ends, codes, ms = site.run(send)
    assert (ends, codes, ms < 1_000, site.served()) == ((0, 1), {E.NONE}, True, values)
    assert site.drain_of(1) is Drain.NONE
    assert site.warnings == ["queue-0: the drain has ended without a handover, so writes resume"]


def test_a_drain_keeps_its_times_while_the_background_threads_are_busy(site):
    for broker in site.cluster.brokers.values():
        for _ in range(4):
            site.run(
                lambda _, it=broker.server.scheduler: it.schedule_once("busy", lambda: site.cluster.runtime.sleep(9e3))
            )
    assert site.finished(site.order_election()).ms < AT_ONCE_MS
    site.cluster.runtime.pause(site.cluster.brokers[2].process)
    site.order_move([3, 1])
    site.pause(2_000)
    assert site.state.leader == 3


def test_a_drain_refuses_nothing(site):
    site.delay(Drains, "take_report", 5_000)
    site.order_election()
    site.until_draining()
    request = wire.produce_request(TP.topic, wire.batch([b"acks=0"]), acks=0)
    site.run(lambda client: (client.connection(1).send_request(request, 9, answered=False), client.pause(50)))
    site.cluster.brokers[1].server.context.holds.max_ms = 0
    assert (site.write(b"unheld").codes, site.drain_of(1)) == (set(), Drain.DRAINING)
    assert site.served() == [b"acks=0", b"unheld"]


@pytest.mark.parametrize("is_costly", [False, True], ids=["event loop", "handler"])
def test_a_write_that_was_admitted_before_the_drain_reaches_the_successor(site, is_costly):
    """The event loop stands still with its write, so the drain is ordered first, and a handler is slow to begin it."""
    if is_costly:
        admit, nothing = produce.admit, replace(LOOP, produce_bytes=0)
        site.patch(produce, "admit", lambda *given: admit(*[nothing if each is LOOP else each for each in given]))
    site.delay(Appends, "serve", 300)
    site.delay(leader_and_isr, "_take_plan", 100, lambda call, _: call.broker.broker_id == 1)
    order = site.order_election()
    site.pause(50)
    slow = site.write(b"slow", wait_ms=30)
    site.pause(200)
    assert site.state.leader == 1
    site.finished(order)
    assert (site.answer(slow).codes, site.state.leader, site.served()) == (set(), 2, [b"slow"])


@pytest.mark.parametrize(("order", "step"), [("ElectLeaders", "_make_followers"), ("reassignment", "_stop")])
def test_a_leader_that_knows_of_its_successor_appends_nothing_however_long_its_new_role_takes(site, order, step):
    site.delay(RoleChanges, step, 2_000, lambda changes, *_: changes._manager.broker_id == 1)
    ORDERS[order](site)
    site.wait(lambda: site.drain_of(1) is Drain.HANDED_OVER)
    assert (site.answer(site.write(b"late")).codes, site.log(1).log_end_offset) == (MOVED, 0)


def test_a_stopping_leader_refuses_its_held_writes_although_it_has_not_heard_of_its_successor(site):
    held = site.hold_back(2)
    site.write(b"early")
    site.cluster.brokers[1].stop()
    site.until_draining()
    late = site.write(b"late")
    site.delay(BrokerChannel, "_connected", 5_000, lambda channel: channel.broker.id == 1)
    held.clear()
    site.pause(300)
    assert (site.cluster.brokers[1].up, late.codes in (None, MOVED)) == (False, True)
    assert site.stored(1, "*.log") == site.served() == [b"early"]


def test_the_successor_holds_a_first_batch_until_it_has_its_role(site):
    site.delay(RoleChanges, "become_leader_or_follower", 500, lambda changes, *_: changes._manager.broker_id == 2)
    site.order_election()
    site.wait(lambda: site.state.leader == 2)
    first = site.write(b"first", acks=-1, broker=2, producer_id=7, producer_epoch=0, base_sequence=0)
    assert (first.codes, site.write(b"elsewhere", broker=3).codes) == (None, MOVED)
    assert (site.answer(first).codes, site.served()) == (set(), [b"first"])


def test_a_failure_does_not_wait_for_a_drain(site):
    site.hold_back(2)
    site.write(b"early")
    site.order_election()
    site.until_draining()
    site.kill(1)
    site.pause(AT_ONCE_MS)
    assert site.state.leader == 2


def test_the_end_of_another_broker_does_not_cut_a_stopping_leaders_drain_short(site):
    held = site.hold_back(2)
    site.write(b"early")
    site.cluster.brokers[1].stop()
    site.until_draining()
    site.kill(3)
    site.pause(AT_ONCE_MS)
    assert (site.state.leader, set(site.state.isr)) == (1, {1, 2})
    held.clear()
    site.pause(300)
    assert (site.state.leader, site.served()) == (2, [b"early"])


def test_a_new_leader_epoch_ends_the_drain_and_the_election_waits_for_another(site):
    held = site.hold_back(2)
    site.write(b"early")
    order = site.order_election()
    site.until_draining()
    late, epoch = site.write(b"late"), site.state.leader_epoch
    site.stop(3)
    site.pause(AT_ONCE_MS)
    assert (site.state.leader, site.state.leader_epoch, site.drain_of(1)) == (1, epoch + 1, Drain.DRAINING)
    held.clear()
    assert (site.finished(order).codes, late.codes, site.served()) == (set(), set(), [b"early", b"late"])


def test_a_new_controller_ends_the_drain_and_serves_the_stop_at_once(site):
    site.cluster.brokers[1].server.config._values["controlled.shutdown.retry.backoff.ms"] = 5_000
    held = site.hold_back(2)
    site.write(b"early")
    site.cluster.brokers[1].stop()
    site.until_draining()
    late = site.write(b"late", wait_ms=30)
    site.kill(4)
    site.pause(300)
    assert (late.codes, site.drain_of(1)) == (set(), Drain.DRAINING)
    held.clear()
    site.pause(300)
    assert (site.state.leader, site.served()) == (2, [b"early", b"late"])


@pytest.mark.parametrize("case", ["injected", "leader of an earlier release", "replica on Kafka"])
def test_these_elections_do_not_wait(site, case):
    site.hold_back(2)
    site.write(b"early")
    if case == "leader of an earlier release":
        site.patch(leader_and_isr, "carried", lambda *_: None)
    elif case == "replica on Kafka":
        site.active.context.ballots.reporting.remove(3)
    order = site.finished(site.order_election(unknown_tags=MARK if case == "injected" else None))
    assert (order.codes, order.ms < AT_ONCE_MS, site.state.leader, site.served()) == (set(), True, 2, [])
