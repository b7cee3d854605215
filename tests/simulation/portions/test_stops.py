"""Stops and requested elections drain one portion at a time."""

import logging
from itertools import chain

import pytest

from odradek.broker.replication.become_leader_or_follower import RoleChanges
from odradek.broker.replication.follower.fetcher_manager import FetcherManager
from odradek.controller.events import series
from odradek.controller.events.drains import Drains
from odradek.controller.zk.znodes import paths
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages.controlled_shutdown import ControlledShutdownRequest
from odradek.network.protocol.messages.delete_topics import DeleteTopicsRequest
from tests.simulation.planned.writers import Writer
from tests.simulation.real.scripted_site import TP
from tests.support import wire


def drains_of(site):
    """The list gets the number of partitions of each portion that a plan begins."""
    sizes, begin = [], Drains.begin

    def count(drains, plan, reply=None):
        if isinstance(plan, series.Series):
            sizes.append(len(plan.portion))
        return begin(drains, plan, reply)

    site.patch(Drains, "begin", count)
    return sizes


def slow_roles(site, ms):
    site.delay(RoleChanges, "become_leader_or_follower", ms)


def order_stop(site, number):
    """The broker itself goes on running."""
    epoch = site.cluster.brokers[number].server.context.broker_epoch
    return site.send(site.controller, ControlledShutdownRequest(broker_id=number, broker_epoch=epoch), 3, 1)


def warnings(site):
    return [each.getMessage() for each in site.caplog.records if each.levelno >= logging.WARNING]


@pytest.mark.parametrize("order", [(4, 1, 2, 3), (1, 4, 2, 3)], ids=["another controller", "the controller"])
def test_a_stop_moves_the_busy_partition_first_and_loses_nothing(start, order):
    site = start(order)
    sizes, writer = drains_of(site), Writer(site.cluster, 1)
    slow_roles(site, 150)
    writer.start()
    site.pause(300)
    site.stop(1)
    writer.stopping = True
    site.wait(lambda: writer.done)
    assert (sizes, TP in site.requests(2)[0], warnings(site)) == ([4] * 6 + [1], True, [])
    assert set(writer.acknowledged) <= set(site.served())
    assert writer.longest_ms < 500


def test_a_stopping_broker_fetches_a_partition_until_it_has_left_the_isr_and_never_afterwards(site):
    slow_roles(site, 150)
    fetchers, add, followed, early = site.manager(1).fetchers, FetcherManager.add, [], set()
    site.patch(FetcherManager, "add", lambda it, states: (it is fetchers and followed.extend(states), add(it, states)))

    def look():
        fetched = set(chain.from_iterable(each._followed.held for _, each in fetchers._fetchers.values()))
        states = site.states().items()
        early.update(each for each, it in states if it.leader != 1 and 1 in it.isr and each not in fetched)
        return not site.cluster.brokers[1].up

    site.cluster.brokers[1].stop()
    assert site.cluster.runtime.poll(look, 20_000)
    assert (early, followed) == (set(), [])
    assert not [each for each in site.caplog.records if "INELIGIBLE_REPLICA" in each.getMessage()]


def test_it_follows_a_new_epoch_of_a_partition_whose_isr_it_is_still_in(site):
    slow_roles(site, 300)
    last = TopicPartition("idle", 1)
    site.cluster.brokers[1].stop()
    site.pause(200)
    site.kill(3)
    site.wait(lambda: site.manager(1).partitions.get(last).leader_epoch == 1)
    site.pause(50)
    assert set(site.cluster.state_of(last).isr) == {1, 2}
    assert site.manager(1).fetchers._holders([last])


def test_a_failure_goes_first_but_takes_nothing_from_the_stopping_leader(site):
    slow_roles(site, 100)
    site.cluster.brokers[1].stop()
    site.pause(150)
    led = [each for each, state in site.states().items() if state.leader == 1]
    site.kill(3)
    site.until_left(3)
    assert sum(site.cluster.state_of(each).leader == 1 for each in led) >= len(led) - 4 > 0
    site.wait(lambda: not site.cluster.brokers[1].up)
    assert {(each.leader, each.isr) for each in site.states().values()} == {(2, (2,))}


def test_the_rest_drains_together_after_a_portion_that_a_broker_leaves_unanswered(site):
    sizes = drains_of(site)
    site.cluster.cut("broker-4", "broker-3")
    site.stop(1)
    assert sizes == [4, 21]
    assert all(1 not in each.isr for each in site.states().values())


@pytest.mark.parametrize(("timeout_ms", "patience_ms"), [(30_000, 2_000), (3_000, 20_000)])
def test_and_after_its_patience(start, timeout_ms, patience_ms):
    site = start(settings={"controller.socket.timeout.ms": str(timeout_ms)})
    sizes = drains_of(site)
    site.patch(series, "PATIENCE_MS", patience_ms)
    slow_roles(site, 300)
    site.stop(1)
    assert (set(sizes[:-1]), sizes[-1] > 4, sum(sizes), warnings(site)) == ({4}, True, 25, [])


@pytest.mark.parametrize(("sync_ms", "expected"), [(300, [4] * 6 + [1]), (1_000, [4, 21])])
def test_portions_grow_only_if_no_drain_can_outlast_zookeepers_syncs(site, sync_ms, expected):
    sizes = drains_of(site)
    site.slow_syncs(sync_ms)
    site.stop(1)
    assert sizes == expected


def test_portions_fit_into_a_drain_again_once_the_syncs_are_quick(site):
    site.create_topic_of("more", 40)
    sizes = drains_of(site)
    site.slow_syncs(1_000)
    site.cluster.brokers[1].stop()
    assert site.cluster.runtime.run(lambda: len(sizes) == 2, 20_000)  # at once, before the second portion's write
    site.slow_syncs(0)
    site.wait(lambda: not site.cluster.brokers[1].up)
    assert sizes == [4, 32, *[4] * 7, 1]


def test_a_whole_cluster_stops_without_waiting_for_portions(site):
    for number in (1, 2, 3):
        site.cluster.brokers[number].stop()
    assert site.cluster.runtime.poll(lambda: site.up == [4], 700)


def test_a_leader_shrinks_an_isr_that_still_has_the_stopping_broker(start):
    site = start(settings={"replica.lag.time.max.ms": "1000"})
    last = TopicPartition("idle", 1)
    site.patch(series.Series, "_steps", lambda *_: iter([True]))  # the stop comes to no partition
    order_stop(site, 1)
    site.manager(3).fetchers.remove([last])
    request = wire.produce_request(last.topic, wire.batch([b"x"]), partition=last.partition)
    assert site.answer(site.send(2, request, 9)).codes == set()
    assert set(site.cluster.state_of(last).isr) == {1, 2}


def test_a_topic_is_deleted_during_a_stop(site):
    slow_roles(site, 100)
    site.cluster.brokers[1].stop()
    site.pause(300)
    site.send(4, DeleteTopicsRequest(topic_names=["idle"], timeout_ms=100), 3)
    site.wait(lambda: not site.cluster.brokers[1].up)
    site.start(1)
    site.wait(lambda: paths.topic("idle") not in site.cluster.zookeeper.nodes)
    assert not [each for each in warnings(site) if "cannot go from" in each]


def test_a_repeated_request_joins_the_running_stop(site):
    sizes = drains_of(site)
    slow_roles(site, 100)
    first = order_stop(site, 1)
    site.pause(300)
    second = order_stop(site, 1)
    assert [site.answer(each).response.remaining_partitions for each in (first, second)] == [[], []]
    assert sum(sizes) == 25


def test_both_requests_are_refused_when_the_controller_resigns(site):
    slow_roles(site, 300)
    requests = [order_stop(site, 1), order_stop(site, 1)]
    site.pause(500)
    site.cluster.zookeeper.expire(site.cluster.brokers[4].session.session_id)
    assert [[code.name for code in map(ErrorCode.of, site.answer(each).codes)] for each in requests] == [
        ["STALE_CONTROLLER_EPOCH"]
    ] * 2


def test_the_next_controller_finishes_a_stop_after_a_crash_between_portions(site):
    slow_roles(site, 100)
    site.cluster.brokers[1].stop()
    site.wait(lambda: sum(1 not in each.isr for each in site.states().values()) >= 8)
    site.kill(4)
    site.wait(lambda: not site.cluster.brokers[1].up)
    assert "controlled shutdown succeeded" in site.caplog.messages
    assert {frozenset(each.isr) for each in site.states().values()} == {frozenset({2, 3})}


def test_a_requested_election_goes_in_portions_and_answers_for_all_partitions(site):
    site.stop(1)
    site.rest()
    site.wait(lambda: all(len(each.isr) == 3 for each in site.states().values()))
    sizes = drains_of(site)
    assert site.finished(site.order_election()).codes == set()
    assert (sizes, [each.leader for each in site.states().values()]) == ([4, 4, 1], [1, *[1, 2, 3] * 8])
