"""Faults whose course the tests decide. Broker 1 leads, and broker 4 is the controller."""

import pytest

from odradek.broker.replication.become_leader_or_follower import RoleChanges
from odradek.broker.replication.leader import deadlines, isolation
from odradek.broker.requests import parking
from odradek.broker.requests.fetch.readers import ClientReader
from odradek.network.protocol.errors import ErrorCode as E
from odradek.network.protocol.machine_tags import Machine
from odradek.network.protocol.messages.find_coordinator import FindCoordinatorRequest
from odradek.network.protocol.messages.heartbeat import HeartbeatRequest
from odradek.network.protocol.messages.join_group import JoinGroupRequest, JoinGroupRequestProtocol
from odradek.network.protocol.messages.metadata import MetadataRequest
from odradek.network.protocol.messages.offset_commit import (
    OffsetCommitRequest,
    OffsetCommitRequestPartition,
    OffsetCommitRequestTopic,
)
from odradek.network.socket_wrappers import ConnectionFailed
from tests.simulation.isolated.scripted import is_closed
from tests.simulation.real import brokers
from tests.simulation.real.scripted_site import TP
from tests.simulation.real.test_holds import AT_ONCE_MS, INIT, LATEST
from tests.support import wire

MOVED = {E.NOT_LEADER_OR_FOLLOWER}
TIMEOUTS = "request.timeout.ms", "replica.socket.timeout.ms"


@pytest.mark.parametrize("wait_ms", [500, 10_000])
def test_an_idle_cluster_asks_zookeeper_nothing(start, wait_ms):
    site = start({"replica.fetch.wait.max.ms": str(wait_ms), **dict.fromkeys(TIMEOUTS, "30000")})
    probes = site.probes
    site.pause(12_000)
    assert (site.probes, site.write(b"late").codes, site.lines) == (probes, set(), [])


def test_a_short_cut_only_delays_a_write(site):
    site.cut_off(1)
    site.pause(2_100)
    held = site.write(b"held", wait_ms=500)
    assert (held.codes, site.log(1).log_end_offset) == (None, 1)
    site.heal()
    assert (site.answer(held).codes, site.served(), site.lines) == (set(), [b"first", b"held"], [])


def test_an_isolated_broker_says_so_once_and_appends_no_held_write(site):
    server = site.cluster.brokers[1].server
    site.cut_off(1)
    site.pause(2_100)
    site.keep_sessions()
    held = site.write(b"held", patience_ms=30_000)
    site.pause(3_000)
    assert (held.connection.closed, site.lines) == (False, [])
    site.pause(1_600)
    assert (is_closed(held), is_closed(site.write(b"late")), site.log(1).log_end_offset) == (True, True, 1)
    assert server.health.problems()["ZooKeeper"] == isolation.PROBLEM
    site.heal()
    site.pause(500)
    assert (server.health.problems()["ZooKeeper"], site.write(b"again").codes) == (None, set())
    assert [each.split(":")[0] for each in site.lines] == [
        "this broker is isolated",
        "this broker is no longer isolated",
    ]


def test_a_write_without_room_closes_its_connection_at_once(site):
    site.patch(parking, "MAX_BYTES", 1)
    site.cut_off(1)
    site.pause(2_100)
    held, late = site.write(b"held"), site.write(b"late")
    assert (is_closed(held), is_closed(late)) == (False, True)
    site.heal()
    assert (site.answer(held).codes, site.served()) == (set(), [b"first", b"held"])


def test_a_connection_gets_what_it_is_owed_and_has_nothing_accepted_after_a_refusal(site):
    site.create_other([1])
    (other_log,) = site.cluster.brokers[1].server.log_manager.logs_by_topic("other")
    site.cut_off(1)
    site.pause(2_100)

    def send(client):
        connection = client.connection(1)
        for topic in ("other", TP.topic, "other"):
            connection.send_request(wire.produce_request(topic, wire.batch([b"x"]), acks=1), 9)
        first = connection.receive_response().responses[0].partition_responses[0]
        with pytest.raises(ConnectionFailed, match="reset"):
            connection.receive_response(10_000)
        return [first.error_code]

    assert (site.run(send), other_log.log_end_offset, site.log(1).log_end_offset) == ([E.NONE], 1, 1)


def test_a_write_that_waits_for_its_replicas_is_sent_away(site):
    site.cut_off(1)
    request = wire.produce_request(TP.topic, wire.batch([b"waiting"]))
    request.timeout_ms = 30_000
    waiting = site.send(1, request, 9)
    site.wait(lambda: site.is_isolated(1))
    site.pause(AT_ONCE_MS)
    assert is_closed(waiting)


def test_what_needs_no_other_broker_is_still_served(site):
    site.create_other([1])
    site.isolate()
    request = wire.produce_request(TP.topic, wire.batch([b"acks=0"]), acks=0)
    site.run(lambda client: (client.connection(1).send_request(request, 9, answered=False), client.pause(50)))
    assert site.log(1).log_end_offset == 2
    fetched = site.send(1, wire.fetch_request(TP.topic, 0), 12)
    assert [each.value for each in wire.records_of(fetched.response.responses[0].partitions[0])] == [b"first"]
    served = [
        fetched,
        site.send(1, wire.produce_request("other", wire.batch([b"x"])), 9),
        site.send(1, MetadataRequest(topics=None), 9),
        site.send(1, LATEST, 7),
    ]
    assert [each.codes for each in served] == [set()] * 4
    waiting = wire.fetch_request("other", 1, max_wait_ms=600)
    assert site.run(lambda client: [client.ask(1, waiting, 12).error_code for _ in range(2)]) == [E.NONE] * 2


def test_a_consumer_that_waits_at_the_end_loses_its_connection(site):
    site.cut_off(1)
    waiting = site.send(1, wire.fetch_request(TP.topic, 1, max_wait_ms=30_000), 12)
    site.wait(lambda: site.is_isolated(1))
    site.pause(isolation.TICK_MS + 20)
    assert is_closed(waiting)


def test_an_isolated_coordinator_sends_members_away(start):
    site = start({"group.initial.rebalance.delay.ms": "20000", "offsets.topic.num.partitions": "1"})
    coordinator = site.answer(site.send(4, FindCoordinatorRequest(key="group"), 3)).response.node_id
    site.pause(500)
    protocols = [JoinGroupRequestProtocol(name="range", metadata=b"")]
    times = {"session_timeout_ms": 30_000, "rebalance_timeout_ms": 30_000}
    site.cut_off(coordinator)
    site.pause(500)
    join = JoinGroupRequest(group_id="group", protocol_type="consumer", protocols=protocols, **times)
    joining = site.send(coordinator, join, 3)
    site.wait(lambda: site.is_isolated(coordinator))
    topic = OffsetCommitRequestTopic(name=TP.topic, partitions=[OffsetCommitRequestPartition(committed_offset=1)])
    commit = site.send(coordinator, OffsetCommitRequest(group_id="alone", topics=[topic]), 8)
    heartbeat = site.send(coordinator, HeartbeatRequest(group_id="group", member_id="member"), 4)
    assert [is_closed(each) for each in (joining, commit, heartbeat)] == [True] * 3


def test_an_isolated_coordinator_sends_transactional_producers_away(start):
    site = start({"transaction.state.log.num.partitions": "1"})
    coordinator = site.answer(site.send(4, FindCoordinatorRequest(key="id", key_type=1), 3)).response.node_id
    site.pause(500)
    site.isolate(coordinator)
    assert is_closed(site.send(coordinator, INIT, 4))


def test_a_thawed_leader_needs_no_timer_to_hold_a_write_and_does_not_trust_a_queued_fetch(start):
    site = start()
    site.patch(isolation.Isolation, "_tick_later", lambda _: None)
    site.pause(500)
    site.write(b"wakes the followers", wait_ms=1)
    site.wait(lambda: site.log(2).log_end_offset == 2)
    for follower in (2, 3):  # their next fetches stay under way
        site.cluster.cut(f"broker-{follower}", "broker-1")
    site.pause(600)
    site.patch(RoleChanges, "_add_fetchers", lambda *_: None)
    site.patch(brokers.SimSession, "_renew", lambda _: None)
    for follower in (2, 3):
        site.patch(
            site.cluster.brokers[follower].server.replica_manager.fetchers, "shutdown_idle_threads", lambda: None
        )
    site.replace_frozen()
    site.heal()
    site.pause(AT_ONCE_MS)
    assert (site.write(b"late").codes, site.log(1).log_end_offset) == (None, 2)


def test_a_new_session_does_not_end_the_isolation_before_the_roles_have_come(start):
    site = start()
    site.isolate()
    site.wait(lambda: site.state.leader != 1)
    site.heal()
    site.cluster.cut("broker-4", "broker-1")
    epoch = site.cluster.brokers[1].server.context.broker_epoch
    site.pause(2_000)
    assert site.cluster.brokers[1].server.context.broker_epoch > epoch
    assert (site.is_isolated(1), is_closed(site.write(b"late"))) == (True, True)
    site.heal()
    site.wait(lambda: not site.is_isolated(1))
    assert site.write(b"late").codes == MOVED


def test_a_follower_that_has_not_heard_of_the_election_does_not_confirm_an_expired_leader(start):
    site = start()
    site.cluster.cut("broker-4", "broker-3")
    site.replace_frozen()
    site.cluster.cut("broker-4", "broker-1")
    site.cluster.runtime.resume(site.cluster.brokers[1].process)
    site.pause(600)
    assert (site.write(b"late", wait_ms=800).codes, site.log(1).log_end_offset) == (None, 1)


def test_a_broker_whose_partition_has_moved_away_meanwhile_refuses_writes_and_is_not_isolated(start):
    site = start()
    site.isolate()
    site.wait(lambda: site.state.leader != 1)
    site.reassign([2, 3, 4])
    site.wait(lambda: set(site.assignment.replicas) == {2, 3, 4})
    site.heal()
    site.wait(lambda: not site.is_isolated(1))
    probes = site.probes
    site.pause(2_000)
    assert (site.probes, site.write(b"late").codes) == (probes, MOVED)


def test_a_role_that_was_queued_in_a_frozen_broker_takes_no_write(start):
    site = start()
    site.prefer(2)
    site.cluster.cut("broker-4", "broker-2")
    site.order_election()
    site.wait(lambda: site.state.leader == 2)
    site.cluster.runtime.pause(site.cluster.brokers[2].process)
    site.cluster.heal()
    site.patch(site.active._channels, "remove_broker", lambda _: None)  # its request stays under way
    site.patch(brokers.SimSession, "_renew", lambda _: None)
    site.wait(lambda: site.state.leader != 2)
    site.heal()
    site.wait(lambda: site.replica(2).is_leader)
    assert (site.write(b"late", broker=2).codes, site.log(2).log_end_offset) == (None, 1)


def test_a_leader_that_knows_of_a_newer_epoch_trusts_no_follower(long_session):
    site = long_session
    site.separate(1, "zookeeper")
    site.pause(deadlines.LEASE_MS)  # ZooKeeper may have confirmed its session while the followers were connecting
    site.announce_next_epoch(1)
    site.pause(500)
    assert (site.write(b"late", wait_ms=1_000).codes, site.log(1).log_end_offset) == (None, 1)


def test_a_fetch_that_waited_in_a_frozen_leader_is_a_sign_only_for_its_own_wait(site):
    site.patch(isolation.Isolation, "_tick_later", lambda _: None)
    site.patch(ClientReader, "complete", lambda _: None)  # as if the process had not reached the fetches' timers yet
    site.pause(700)
    site.cut_off(1)
    site.pause(2_100)
    assert (site.write(b"late").codes, site.log(1).log_end_offset) == (None, 1)


def test_a_follower_on_the_same_machine_is_no_sign(start):
    def put_on_one_machine(cluster):
        startup = brokers.BrokerServer.startup

        def with_machine(server):
            if server.config.broker_id in (1, 2):
                server.context.machine = Machine(brokers=[1, 2])
            startup(server)

        cluster.patch(brokers.BrokerServer, "startup", with_machine)

    site = start(prepare=put_on_one_machine)
    site.create_other([1, 2])
    for number in (1, 2):
        site.separate(number, "zookeeper", "broker-3", "broker-4")
    site.wait(lambda: site.is_isolated(1))
    assert is_closed(site.write(b"late"))
    assert site.send(1, wire.produce_request("other", wire.batch([b"x"])), 9).codes == set()


def test_a_leader_without_followers_in_sync_goes_on(site):
    site.stop(2, 3)
    site.pause(AT_ONCE_MS)
    site.cut_off(1)
    site.pause(5_000)
    assert (site.write(b"late").codes, site.lines) == (set(), [])


def test_the_setting_restores_kafkas_behaviour(start):
    site = start({"odradek.isolation.detection.enable": "false"})
    site.cut_off(1)
    site.pause(5_000)
    assert (site.write(b"late").codes, site.probes, site.lines) == (set(), 0, [])
