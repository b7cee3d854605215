"""A broker that nobody can have replaced closes no connection, and stores no record twice."""

import pytest

from odradek.broker.replication.follower.fetcher import ReplicaFetcher
from odradek.broker.replication.leader import isolation
from odradek.controller.controller import Controller
from odradek.log.topic_partition import TopicPartition
from odradek.network.socket_wrappers import ConnectionFailed
from tests.simulation.isolated.scripted import is_closed
from tests.simulation.isolated.site import PatientWriter
from tests.simulation.planned.site import BROKERS
from tests.simulation.real.scripted_site import TP
from tests.simulation.real.sessions import SimSession
from tests.support import wire

OTHER = TopicPartition("other", 0)


def load(site):
    writer = PatientWriter(site.cluster, "writer", 50)
    writer.start()
    return writer


def longest_wait_ms(site, writer, ms):
    """Lets this time pass, and returns the longest part of it without an acknowledgement."""
    longest = waited = 0
    for _ in range(ms // 50):
        count = len(writer.acknowledged)
        site.pause(50)
        waited = waited + 50 if len(writer.acknowledged) == count else 0
        longest = max(longest, waited)
    return longest


def expire_all(site):
    """The next controller takes a minute to send roles."""
    site.delay(Controller, "_failover", 60_000)
    for number in site.up:
        site.cluster.zookeeper.expire(site.cluster.brokers[number].session.session_id)


@pytest.mark.parametrize("session_ms", [*range(2_500, 8_000, 250), 18_000, 600_000])
def test_the_lease_of_a_slow_sign_ends_before_a_successor_can_exist(session_ms):
    limit_ms = isolation.slow_limit_ms(session_ms)
    assert 0 <= limit_ms <= session_ms / 3
    assert limit_ms + isolation.LEASE_MS < 2 * session_ms / 3
    assert session_ms < 6_000 or limit_ms == session_ms // 3


# -- holding early, and closing late ---------------------------------------------------------------------------------


@pytest.mark.parametrize("cuts_ms", [[4_000], [11_000], [3_500] * 5], ids=["short", "long", "flapping"])
def test_cuts_within_the_session_close_no_connection(long_session, cuts_ms):
    site = long_session
    writer = load(site)
    for cut_ms in cuts_ms:
        site.pause(500)
        site.cut_off(1)
        waiting = site.write(b"replicated", acks=-1, wait_ms=cut_ms, patience_ms=30_000)
        site.heal()
        assert site.answer(waiting).codes == set()
    assert (writer.closed, site.lines) == (0, [])


def test_the_broker_closes_connections_a_session_after_its_last_sign(long_session):
    site = long_session
    site.cut_off(1)
    site.pause(17_900)
    assert not site.is_isolated(1)
    site.pause(1_000)
    assert site.is_isolated(1)


def test_a_leader_that_has_lost_only_zookeeper_closes_them_a_third_of_a_session_after_its_replacement(long_session):
    site = long_session
    writer = load(site)
    site.separate(1, "zookeeper")
    assert longest_wait_ms(site, writer, 17_500) < 500
    site.wait(lambda: site.state.leader != 1)
    site.pause(5_400)
    assert (site.is_isolated(1), writer.closed) == (False, 0)
    site.pause(1_500)
    assert (site.is_isolated(1), writer.closed > 0) == (True, True)


def test_a_new_session_does_not_end_that_isolation(long_session):
    site = long_session
    site.separate(1, "zookeeper")
    site.wait(lambda: site.state.leader != 1)
    site.wait(lambda: site.is_isolated(1))
    site.heal()
    site.cluster.cut("broker-4", "broker-1")
    site.pause(2_000)
    assert (site.is_isolated(1), len(site.lines)) == (True, 1)


def test_a_leader_that_zookeeper_answers_too_slowly_for_a_sign_waits_a_whole_session(long_session):
    site = long_session
    site.patch(SimSession, "probe", lambda *_: None)
    site.separate(1, "broker-2", "broker-3")
    site.pause(17_900)
    assert not site.is_isolated(1)
    site.pause(1_000)
    assert site.is_isolated(1)


def test_a_thawed_broker_has_time_to_ask(site):
    site.keep_sessions()
    site.cluster.runtime.pause(site.cluster.brokers[1].process)
    site.pause(10_000)
    site.cut_off(1)
    site.cluster.runtime.resume(site.cluster.brokers[1].process)
    held = site.write(b"held", wait_ms=1_000)
    site.heal()
    assert (site.answer(held).codes, site.lines) == (set(), [])


def test_a_thawed_broker_needs_no_tick_for_the_sign_of_a_follower_that_has_connected_again(site):
    site.keep_sessions()
    site.patch(isolation.Isolation, "_tick_later", lambda _: None)
    site.pause(500)
    site.separate(1, "zookeeper")
    site.cluster.runtime.pause(site.cluster.brokers[1].process)
    site.pause(3_000)
    for link in [each for each in site.cluster.net.links if each.server_process.name == "broker-1"]:
        link.reset()
    site.pause(100)
    site.cluster.runtime.resume(site.cluster.brokers[1].process)
    assert site.write(b"late", wait_ms=200).codes == set()


@pytest.mark.parametrize(
    ("patience_ms", "timeout_ms"),
    [(8_000, 8_000), (8_000, 30_000), (30_000, 8_000)],
    ids=["both", "it has hung up", "its timeout has passed"],
)
def test_a_held_write_that_its_client_has_given_up_is_never_appended(long_session, patience_ms, timeout_ms):
    site = long_session
    site.cut_off(1)
    site.pause(2_100)
    first = site.write(b"once", wait_ms=8_400, patience_ms=patience_ms, timeout_ms=timeout_ms)
    assert is_closed(first)
    retry = site.write(b"once", wait_ms=500, patience_ms=patience_ms, timeout_ms=timeout_ms)
    site.heal()
    assert site.answer(retry).codes == set()
    site.pause(1_000)
    assert (site.served(), site.lines) == ([b"first", b"once"], [])


def test_nothing_behind_a_write_that_has_timed_out_is_appended(long_session):
    site = long_session
    site.cut_off(1)
    site.pause(2_100)

    def send(client):
        connection = client.connection(1)
        for timeout_ms in (1_000, 30_000):
            request = wire.produce_request(TP.topic, wire.batch([b"x"]), acks=1)
            request.timeout_ms = timeout_ms
            connection.send_request(request, 9)
        with pytest.raises(ConnectionFailed, match="reset"):
            connection.receive_response()
        return True

    site.run(send)
    site.heal()
    site.pause(1_000)
    assert site.served() == [b"first"]


def test_a_write_that_names_no_timeout_is_held_like_any_other(site):
    site.cut_off(1)
    site.pause(2_100)
    held = site.write(b"held", wait_ms=1_000, timeout_ms=0)
    site.heal()
    assert site.answer(held).codes == set()


# -- slow signs ------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(("session_ms", "round_ms"), [(6_000, 1_900), (18_000, 3_500)])
def test_slow_followers_keep_their_leader_going_without_zookeeper(start, session_ms, round_ms):
    site = start({"zookeeper.session.timeout.ms": str(session_ms)})
    site.keep_sessions()
    for number in BROKERS:
        site.separate(number, "zookeeper")
    site.delay(ReplicaFetcher, "_fetch", round_ms)
    writer = load(site)
    assert longest_wait_ms(site, writer, 20_000) <= round_ms - isolation.LEASE_MS + 200
    assert (writer.closed, site.lines) == (0, [])


def test_a_fetch_that_is_older_than_the_limit_counts_from_the_response_before_it(site):
    site.keep_sessions()
    site.separate(1, "zookeeper")
    site.delay(ReplicaFetcher, "_fetch", 2_200)
    site.pause(3_000)
    assert (site.write(b"late", wait_ms=3_000).codes, site.log(1).log_end_offset) == (None, 1)


@pytest.mark.parametrize(("delay_ms", "codes"), [(1_900, set()), (2_100, None)])
def test_a_confirmation_counts_from_its_arrival_only_within_the_limit(site, delay_ms, codes):
    probe = SimSession.probe

    def slow_probe(session, path, confirm):
        probe(session, path, lambda: (site.cluster.runtime.sleep(delay_ms), confirm()))

    site.patch(SimSession, "probe", slow_probe)
    site.separate(1, "broker-2", "broker-3")
    site.pause(3_500)
    assert site.write(b"late", wait_ms=1_000).codes == codes


# -- after an expiry -------------------------------------------------------------------------------------------------


def test_a_leader_goes_on_after_an_expiry_while_all_its_replicas_fetch(site):
    writer = load(site)
    epoch = site.cluster.brokers[1].server.context.broker_epoch
    expire_all(site)
    assert longest_wait_ms(site, writer, 15_000) < 500
    assert site.cluster.brokers[1].server.context.broker_epoch > epoch
    assert (writer.closed, site.lines) == (0, [])


def test_a_leader_whose_next_session_is_late_loses_no_record(site):
    def expire_all_at_once():
        site.delay_session(1, 12_000)
        for number in site.up:
            site.cluster.brokers[number].session.sync_ms = 300
            site.cluster.zookeeper.expire(site.cluster.brokers[number].session.session_id)
        site.wait(lambda: site.state.leader != 1)
        site.pause(12_000)

    assert site.lost_during(expire_all_at_once) == []


@pytest.mark.parametrize("timeout_ms", [30_000, 0])
def test_a_write_waits_for_the_isr_until_the_roles_have_come(site, timeout_ms):
    site.cluster.cut("broker-4", "broker-1")
    site.patch(site.active._brokers, "_failed", lambda *_: None)  # so broker 1 goes on leading
    site.cluster.zookeeper.expire(site.cluster.brokers[1].session.session_id)
    site.pause(500)
    site.delay(ReplicaFetcher, "_fetch", 600)
    site.write(b"makes the followers slow", wait_ms=50)
    waiting = site.write(b"waiting", wait_ms=200, timeout_ms=timeout_ms)
    assert (waiting.codes, site.log(1).log_end_offset) == (None, 3)
    assert (site.answer(waiting).codes, site.log(2).log_end_offset, site.log(3).log_end_offset) == (set(), 3, 3)
    site.heal()
    site.pause(1_000)
    site.write(b"makes the followers slow", wait_ms=50)
    assert site.write(b"at once").codes == set()


def test_a_leader_that_is_alone_in_its_isr_takes_such_a_write_below_min_insync_replicas(site):
    site.stop(2, 3)
    expire_all(site)
    site.pause(500)
    assert site.write(b"late").codes == set()


def test_it_stops_when_one_of_them_falls_silent(site):
    expire_all(site)
    site.pause(1_000)
    site.separate(1, "broker-2")
    site.pause(2_100)
    assert (site.write(b"late", wait_ms=1_000).codes, site.log(1).log_end_offset) == (None, 1)
    site.wait(lambda: site.is_isolated(1))


def test_it_stops_if_a_replica_of_any_of_its_partitions_is_out_of_sync(start):
    site = start({"zookeeper.session.timeout.ms": "6000", "replica.lag.time.max.ms": "1000"})
    site.create_other([1, 2, 3])
    site.pause(500)
    site.cluster.brokers[3].server.replica_manager.fetchers.remove([OTHER])
    site.send(1, wire.produce_request(OTHER.topic, wire.batch([b"x"]), acks=1), 9)
    site.wait(lambda: set(site.cluster.state_of(OTHER).isr) == {1, 2})
    expire_all(site)
    site.pause(500)
    assert (site.write(b"late", wait_ms=1_000).codes, site.log(1).log_end_offset) == (None, 1)


def test_it_stops_if_it_knows_of_a_newer_epoch_of_any_of_its_partitions(site):
    site.create_other([1, 2, 3])
    site.announce_next_epoch(1)
    expire_all(site)
    site.pause(500)
    request = wire.produce_request("other", wire.batch([b"late"]), acks=1)
    assert site.send(1, request, 9, 1_000).codes is None
