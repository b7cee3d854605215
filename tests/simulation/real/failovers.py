"""Scripts for the rules of the controller and of replication, each in an order that few seeds reach.

The partition is on brokers 1, 2 and 3, and broker 4 is the controller. No disk loses anything, so all checks of
ZooKeeper and of the replicas watch each step. A script raises `InvariantBroken`.
"""

from __future__ import annotations

from functools import wraps
from types import SimpleNamespace

from odradek.broker.api import api_versions
from odradek.controller.zk.ops import Delete, SetData
from odradek.controller.zk.znodes import paths
from odradek.network.protocol.api import ApiKey
from odradek.network.protocol.messages.alter_partition_reassignments import (
    AlterPartitionReassignmentsRequest,
    ReassignablePartition,
    ReassignableTopic,
)
from tests.simulation.invariants import Invariant, InvariantBroken
from tests.simulation.real.absences import CALM_MS, LONGEST_MS, Absences
from tests.simulation.real.brokers import ACKS_UPGRADE
from tests.simulation.real.control_history import ControlHistory
from tests.simulation.real.history import History
from tests.simulation.real.replicas import Replicas
from tests.simulation.real.scripted_site import CONFIG, LIMIT_MS, TP
from tests.simulation.real.znodes import Znodes
from tests.support import wire

SCRIPTS = {}
PREFERRED = 0
SHRINK_MS = 3_000
"""By then a leader has proposed to drop a follower that lags."""


def script(steps):
    """Adds a script that runs under the checks. After its steps all replicas must be whole, and know their roles."""

    @wraps(steps)
    def checked(site):
        cluster, history = site.cluster, History(site.cluster.note)
        control = ControlHistory(history)
        znodes = Znodes(cluster.zookeeper, history, control, cluster.runtime.now_ms, cluster.end_offset)
        replicas = Replicas(cluster, znodes, history)
        cluster.net.taps.append(control)
        cluster.runtime.watchers += [znodes.check, Absences(cluster, znodes, history).check, replicas.check]
        steps(site)
        cluster.heal()
        site.start(*(number for number, broker in cluster.brokers.items() if not broker.up))
        if not cluster.runtime.poll(lambda: not (znodes.unrest() or replicas.unrest()), LIMIT_MS):
            raise InvariantBroken(Invariant.REPLICAS_RECOVER, znodes.unrest() or replicas.unrest())
        site.produce(2)
        site.check_whole(*znodes.replicas(*TP))

    SCRIPTS[steps.__name__] = checked
    return checked


def _cut(site, source, target):
    site.cluster.cut(f"broker-{source}", f"broker-{target}")


def _on_request(site, broker, api, act):
    def asked(process, request):
        if process.name == f"broker-{broker}" and request.header.api_key == api:
            act(request)

    tap = SimpleNamespace(response_apis=(), asked=asked)
    site.cluster.net.taps.append(tap)
    return tap


def _append(site):
    """The leader takes a record without waiting for its followers. The script must keep that leader."""
    value = b"%d" % len(site.values)
    response = site.ask(site.state.leader, wire.produce_request(TP.topic, wire.batch([value]), acks=1), 9)
    assert not response.responses[0].partition_responses[0].error_code
    site.values.append(value)


def _leave_behind(site, follower):
    _cut(site, site.state.leader, follower)
    site.produce(4)
    assert follower not in site.state.isr


def _reassign(site, replicas):
    topic = ReassignableTopic(name=TP.topic, partitions=[ReassignablePartition(replicas=replicas)])
    response = site.ask(4, AlterPartitionReassignmentsRequest(topics=[topic], timeout_ms=2_000), 0)
    assert not response.error_code
    assert not response.responses[0].partitions[0].error_code


def _depose_controller(site):
    """Broker 4 hears of it only after two seconds."""
    zookeeper, net = site.cluster.zookeeper, site.cluster.net
    epoch = zookeeper.nodes[paths.CONTROLLER_EPOCH].data
    net.watch_delay_ms["broker-4"] = 2_000
    zookeeper.apply(0, Delete(paths.CONTROLLER), watch=False)
    site.wait(lambda: zookeeper.nodes[paths.CONTROLLER_EPOCH].data != epoch)
    net.watch_delay_ms.clear()


def _displace_preferred_leader(site):
    site.begin(4)
    site.stop(1)
    site.start(1)
    site.wait(lambda: 1 in site.state.isr)


# -- elections ---------------------------------------------------------------------------------------------------------


@script
def the_leader_is_killed_while_the_next_replica_is_behind(site):
    site.begin(4)
    _leave_behind(site, 2)
    site.kill(1)
    site.wait(lambda: site.state.leader == 3)


@script
def the_leader_stops_while_the_next_replica_is_behind(site):
    site.begin(4)
    _leave_behind(site, 2)
    site.stop(1)
    assert site.state.leader == 3


@script
def the_preferred_replica_leads_only_once_it_is_in_sync(site):
    _displace_preferred_leader(site)
    _leave_behind(site, 1)
    assert site.elect(PREFERRED)
    site.cluster.heal()
    site.wait(lambda: 1 in site.state.isr)
    assert not site.elect(PREFERRED)


@script
def the_replicas_are_killed_one_after_the_other(site):
    site.begin(4)
    site.cluster.runtime.run_for(CALM_MS)
    for number in (3, 2, 1):
        site.kill(number)
        site.cluster.runtime.run_for(LONGEST_MS + 200)
    assert site.state.leader == -1


@script
def a_reassignment_waits_for_its_new_replica(site):
    site.begin(4)
    _cut(site, 1, 4)
    _reassign(site, [4, 2, 3])
    site.cluster.runtime.run_for(1_000)
    assert site.state.leader == 1
    site.cluster.heal()
    site.wait(lambda: site.state.leader == 4)


# -- a change of controller --------------------------------------------------------------------------------------------


@script
def the_controller_is_killed_with_the_leader(site):
    site.begin(4)
    site.kill(4, 1)
    site.wait(lambda: site.state.leader == 2)


@script
def a_deposed_controller_is_asked_for_an_election(site):
    _displace_preferred_leader(site)
    _depose_controller(site)
    assert site.elect(PREFERRED)


@script
def a_controller_gets_a_new_session_after_its_successor(site):
    _displace_preferred_leader(site)
    zookeeper, old = site.cluster.zookeeper, site.cluster.brokers[4]
    site.cluster.runtime.pause(old.process)
    zookeeper.expire(old.session.session_id)
    site.wait(lambda: paths.CONTROLLER in zookeeper.nodes)
    site.cluster.runtime.resume(old.process)
    site.cluster.runtime.run_for(1_000)
    assert site.elect(PREFERRED)


def _repeat_first_order(site, change):
    """Broker 1 gets its first LeaderAndIsr again after the change, as from a connection that was held up."""
    orders = []
    _on_request(site, 1, ApiKey.LEADER_AND_ISR, lambda each: orders.append((each.message, each.header.api_version)))
    site.begin(4)
    change()
    site.cluster.runtime.run_for(500)
    site.ask(1, *next(order for order in orders if order[0].topic_states))


@script
def an_order_of_the_previous_controller_arrives_late(site):
    _repeat_first_order(site, lambda: site.kill(4))


@script
def an_order_of_the_previous_leader_epoch_arrives_late(site):
    _repeat_first_order(site, lambda: site.kill(3))


# -- changes of the ISR ------------------------------------------------------------------------------------------------


@script
def a_proposal_arrives_after_the_next_leader_epoch(site):
    site.begin(4)
    _cut(site, 1, 4)
    _cut(site, 1, 3)
    _append(site)
    site.cluster.runtime.run_for(SHRINK_MS)
    _append(site)
    site.cluster.runtime.run_for(200)
    _cut(site, 4, 1)
    site.kill(2)
    site.wait(lambda: 2 not in site.state.isr)
    site.cluster.net.cut.remove(("broker-1", "broker-4"))
    site.cluster.runtime.run_for(500)


@script
def a_follower_is_killed_while_it_is_proposed(site):
    site.begin(4)
    _leave_behind(site, 3)
    site.cluster.runtime.run_for(CALM_MS)
    site.cluster.heal()
    _cut(site, 1, 4)
    site.wait(lambda: site.log(3).high_watermark == len(site.values))
    site.cluster.runtime.run_for(300)
    site.kill(3)
    site.cluster.runtime.run_for(LONGEST_MS)
    site.cluster.heal()
    site.cluster.runtime.run_for(500)


@script
def a_leader_does_not_hear_that_a_follower_has_joined(site):
    site.begin(4)
    _leave_behind(site, 3)
    site.cluster.runtime.run_for(100)
    site.cluster.heal()
    _cut(site, 4, 1)
    site.wait(lambda: 3 in site.state.isr)
    _cut(site, 1, 3)
    _append(site)
    site.cluster.runtime.run_for(SHRINK_MS)


@script
def a_shrink_meets_another_version_of_the_state(site):
    site.begin(4)
    zookeeper, path = site.cluster.zookeeper, paths.partition_state(TP)
    zookeeper.apply(0, SetData(path, zookeeper.nodes[path].data), watch=False)
    _cut(site, 1, 3)
    _append(site)
    site.cluster.runtime.run_for(SHRINK_MS)
    assert 3 in site.state.isr
    site.kill(3)


@script
def zookeeper_loses_its_response_to_a_shrink(site):
    site.begin(4)
    _cut(site, 1, 3)
    _append(site)
    site.cluster.lossy_zookeeper = 1.0
    site.wait(lambda: 3 not in site.state.isr)
    site.cluster.lossy_zookeeper = 0.0


def _fetch_in_vain(site, follower):
    """The follower starts, and the responses to its fetches do not reach it."""
    leader = site.state.leader

    def hold(request):
        if follower in (request.message.replica_id, request.message.replica_state.replica_id):
            _cut(site, leader, follower)

    tap = _on_request(site, leader, ApiKey.FETCH, hold)
    site.start(follower)
    site.wait(lambda: site.cluster.net.cut)
    site.cluster.runtime.run_for(500)
    site.cluster.net.taps.remove(tap)


@script
def a_follower_that_is_behind_fetches_in_vain(site):
    site.begin(4)
    site.kill(3)
    site.produce(4)
    _fetch_in_vain(site, 3)


# -- logs that differ --------------------------------------------------------------------------------------------------


def _diverge(site, committed=4):
    """Broker 1 is down with eight records that nobody has, and the next leader commits others in their place."""
    site.begin(4)
    site.isolate_leader()
    site.kill(1)
    site.cluster.heal()
    site.produce(committed)


@script
def a_former_leader_returns_to_a_longer_log(site):
    _diverge(site, committed=12)


@script
def a_former_leader_returns_with_an_uncommitted_tail(site):
    _diverge(site)


@script
def a_former_leader_with_an_uncommitted_tail_fetches_in_vain(site):
    _diverge(site)
    _fetch_in_vain(site, 1)


@script
def one_follower_has_a_record_before_the_other(site):
    site.begin(4)
    _cut(site, 1, 3)
    _append(site)
    site.cluster.runtime.run_for(500)


@script
def the_leader_is_killed_while_a_write_with_acks_1_has_reached_no_follower(site):
    site.cluster.config = CONFIG | {ACKS_UPGRADE: None}
    site.begin(4)
    for follower in (2, 3):
        _cut(site, 1, follower)
    request = wire.produce_request(TP.topic, wire.batch([b"4"]), acks=1)
    request.timeout_ms = 200
    if not site.ask(1, request, 9).responses[0].partition_responses[0].error_code:
        site.values.append(b"4")
    site.kill(1)
    site.wait(lambda: site.state.leader in (2, 3))


# -- crossed addresses -------------------------------------------------------------------------------------------------


def _restart_with_stale_dns(site, crossed):
    """Broker 3 leads afterwards, and broker 2 has the newest broker epoch."""
    site.begin(4)
    site.stop(1, 2)
    site.cluster.net.crossed = {f"broker-{meant}": f"broker-{reached}" for meant, reached in crossed.items()}
    site.start(1, 2)
    site.cluster.runtime.run_for(1_000)


@script
def two_brokers_swap_addresses_and_the_partition_moves_off_one(site):
    _restart_with_stale_dns(site, {1: 2, 2: 1})
    site.cluster.heal()
    site.cluster.runtime.run_for(1_000)
    _reassign(site, [3, 1])
    site.cluster.runtime.run_for(2_000)
    if site.stored(1, "*.log") != site.values:
        raise InvariantBroken(Invariant.KEPT_COPIES, "broker 1 has deleted its replica in place of broker 2")


@script
def a_follower_reaches_another_broker_than_its_leader(site):
    site.begin(4)
    net = site.cluster.net
    net.crossed = {"broker-1": "broker-4"}
    for link in [
        each for each in net.links if (each.client.name, each.server_process.name) == ("broker-2", "broker-1")
    ]:
        link.reset()
    site.cluster.runtime.run_for(1_000)


@script
def the_controller_reaches_another_broker_that_cannot_tell_who_it_is(site):
    site.patch(api_versions, "is_tagged", lambda request: False)
    _restart_with_stale_dns(site, {1: 2})
