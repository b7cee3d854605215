"""Full disks on simulated brokers, whose free space the tests decide. Broker 4 is the controller."""

import logging

import pytest

from odradek.broker.coordinators.internal_topic import read_batches
from odradek.broker.replication.availability import has_room
from odradek.broker.replication.follower.fetcher import ReplicaFetcher
from odradek.broker.replication.follower.leader_endpoint import RemoteLeader
from odradek.broker.replication.health.full_disks import Backlog
from odradek.broker.requests.produce.holding import Gate
from odradek.controller.zk.znodes.full_brokers import read_full_brokers
from odradek.log.directory.reserves import Reserves
from odradek.log.records.record import iter_records
from odradek.network.protocol.errors import ErrorCode as E
from tests.simulation.real import full_disks
from tests.simulation.real.brokers import Cluster
from tests.simulation.real.full_disks import RESERVE, FullDisks
from tests.simulation.real.history import History
from tests.simulation.real.scripted_site import CONFIG, TP, Site
from tests.simulation.tiered.run import import_tiering
from tests.support import wire

FULL, TIGHT = RESERVE - 1, 2 * RESERVE
PREFERRED = 0


class Filling(Site):
    def __init__(self, cluster):
        super().__init__(cluster, cluster.patch)
        self.disks = FullDisks(cluster, History(cluster.note))

    def leave(self, free, *numbers, wait_ms=3_000):
        for number in numbers:
            for path in self.cluster.brokers[number].log_dirs:
                self.disks.leave(path, free)
        self.cluster.runtime.run_for(wait_ms)

    def hold_back(self, *numbers):
        """These followers send their notices, but fetch nothing."""
        held = [self.cluster.brokers[each].server.replica_manager.partitions for each in numbers]
        fetch = ReplicaFetcher._fetch
        self.patch(ReplicaFetcher, "_fetch", lambda fetcher: fetcher._partitions not in held and fetch(fetcher))
        self.cluster.runtime.run_for(300)
        return held

    def write(self, size=1, acks=1, **producer):
        request = wire.produce_request(TP.topic, wire.batch([bytes(size)], **producer), acks=acks)
        return self.ask(self.state.leader, request, 9).responses[0].partition_responses[0]


@pytest.fixture
def site(tmp_path, caplog):
    import_tiering()
    caplog.set_level(logging.CRITICAL)
    with Cluster(0, tmp_path, 4, CONFIG | full_disks.CONFIG | {"replica.lag.time.max.ms": "30000"}) as cluster:
        site = Filling(cluster)
        site.begin(2, min_insync_replicas=2, segment_bytes=1 << 20)
        yield site


def test_a_lowered_min_isr_lets_the_only_replica_with_room_lead(site):
    site.leave(FULL, 1, 2)
    assert site.write().error_code == E.NOT_ENOUGH_REPLICAS
    site.stop(2)
    site.settle(1, 3)
    site.configure("min.insync.replicas", "1")
    site.wait(lambda: site.state.leader == 3)
    site.produce(2)


@pytest.mark.parametrize("restarts", [False, True])
def test_the_retry_of_a_stored_batch_is_acknowledged(site, restarts):
    def write(sequence):
        answer = site.write(acks=-1, producer_id=7, producer_epoch=0, base_sequence=sequence)
        return answer.error_code, answer.base_offset

    stored = [write(0), write(1)]
    site.leave(FULL, 1, 2, 3)
    if restarts:  # a snapshot has only the last batch
        site.stop(1)
        site.start(1)
        site.settle(1, 2, 3)
        site.elect(PREFERRED)
    assert [write(0), write(1)] == stored == [(E.NONE, 2), (E.NONE, 3)]
    assert write(2) == write(5) == (E.NOT_ENOUGH_REPLICAS, -1)


def test_one_slow_follower_stops_no_producer_above_the_reserve(site):
    site.leave(TIGHT, 1, 2, 3)
    site.hold_back(3)
    for _ in range(10):
        assert site.write(RESERVE // 20).error_code == E.NONE
        site.cluster.runtime.run_for(50)


@pytest.mark.parametrize(("tenths", "isr"), [(2, {1, 2, 3}), (5, {1, 2})])
def test_a_full_follower_first_copies_what_nobody_else_can(site, tenths, isr):
    """Broker 2 has room. It can commit one topic with its full leader, and the other only with broker 3."""
    for name in ("in-the-other-directory", "needy"):
        site.create_topic(topic_name=name, replicas=(2, 3), min_insync_replicas=2, segment_bytes=1 << 20)
    site.cluster.runtime.run_for(500)
    (needy,) = site.cluster.brokers[3].server.log_manager.logs_by_topic("needy")
    assert needy.parent_dir == site.log(3).parent_dir
    late, fetch, size = [1, 2], ReplicaFetcher._fetch, RESERVE * tenths // 10

    def is_late(fetcher):
        return fetcher._partitions.availability.disks is needy.env.disks and fetcher._leader.leader_id in late

    site.patch(ReplicaFetcher, "_fetch", lambda fetcher: not is_late(fetcher) and fetch(fetcher))
    site.cluster.runtime.run_for(300)
    site.write(size)
    site.ask(2, wire.produce_request("needy", wire.batch([bytes(size)]), acks=1), 9)
    site.leave(FULL, 1)
    site.leave(FULL, 3, wait_ms=0)
    site.wait(lambda: not has_room(needy))
    late.remove(1)
    site.cluster.runtime.run_for(500)
    late.clear()
    site.settle(*isr)
    assert (site.log(1).high_watermark, needy.high_watermark) == (3, 1)


def test_a_follower_that_reports_late_has_no_more_room_than_the_others_on_its_disk(site):
    file_systems = Reserves.file_systems
    site.patch(Reserves, "file_systems", lambda reserves: dict.fromkeys(file_systems(reserves), "shared"))
    site.leave(TIGHT, 3)
    site.leave(RESERVE * 11 // 10, 2)
    site.hold_back(2, 3)
    assert site.write(RESERVE // 30).error_code == E.NONE
    assert site.write(RESERVE // 30).error_code == E.NOT_ENOUGH_REPLICAS


def test_a_batch_that_the_followers_cannot_copy_is_refused_although_nothing_else_waits(site):
    site.leave(RESERVE * 11 // 10, 2, 3)
    visits = []
    site.patch(Gate, "wait_of", lambda *arguments, real=Gate.wait_of: visits.append(1) or real(*arguments))
    assert site.write(RESERVE).error_code == E.NOT_ENOUGH_REPLICAS
    assert len(visits) == 2  # it has waited once, and has not been woken in vain
    assert site.write(acks=-1).error_code == E.NONE
    assert site.log(1).high_watermark == site.log(1).log_end_offset == 3


def test_one_batch_may_reach_into_half_of_its_leaders_reserve_which_then_hands_over(site):
    site.leave(RESERVE * 11 // 10, 1)
    assert site.write(RESERVE * 7 // 10).error_code == E.NOT_ENOUGH_REPLICAS
    assert site.write(RESERVE // 2).error_code == E.NONE
    site.wait(lambda: any(site.cluster.brokers[each].server.replica_manager.partitions.leaders() for each in (2, 3)))
    assert site.write(RESERVE * 7 // 10, acks=-1).error_code == E.NONE


@pytest.mark.parametrize(("slow", "code"), [((3,), E.NONE), ((2, 3), E.NOT_ENOUGH_REPLICAS)])
def test_a_backlog_does_not_make_each_append_visit_all_partitions(site, slow, code):
    site.leave(TIGHT, *slow)
    held, visits, measure = site.hold_back(*slow), [], Backlog._measure
    site.write(RESERVE // 4)
    site.patch(Backlog, "_measure", lambda *arguments: visits.append(1) or measure(*arguments))
    request = wire.produce_request(TP.topic, wire.batch([bytes(RESERVE // 10)]), acks=1)
    for broker in site.cluster.brokers.values():
        broker.server.context.holds.max_ms = 0
    responses = site.run(lambda client: [client.ask(1, request, 9) for _ in range(40)])
    assert {each.responses[0].partition_responses[0].error_code for each in responses} == {code}
    assert len(visits) < 20
    held.clear()
    site.cluster.runtime.run_for(400)
    assert site.write().error_code == E.NONE


@pytest.mark.parametrize("acks", [0, 1, -1])
def test_writes_wait_whole_and_in_order_for_followers_that_have_yet_to_copy(site, acks):
    site.create_topic(topic_name="other", replicas=(1,), segment_bytes=1 << 20)
    site.leave(TIGHT, 2, 3)
    held, logs = site.hold_back(2, 3), [site.log(1), *site.cluster.brokers[1].server.log_manager.logs_by_topic("other")]
    sizes = [RESERVE // 7, RESERVE // 7, *range(1, 6)]

    def send(client):
        connection = client.connection(1)
        for size in sizes:
            request = wire.produce_request("other", wire.batch([bytes(size)]), acks=acks)
            request.topic_data += wire.produce_request(TP.topic, wire.batch([bytes(size)])).topic_data
            connection.send_request(request, 9, answered=acks != 0)
        client.pause(300)
        ends = [each.log_end_offset for each in logs]
        held.clear()
        responses = [connection.receive_response() for _ in sizes if acks]
        client.pause(600)
        return ends, {topic.partition_responses[0].error_code for each in responses for topic in each.responses}

    ends, codes = site.run(send)
    assert (ends, codes - {E.NONE}) == ([3, 1], set())
    stored = [[len(each.value) for batch in read_batches(log, 1 << 20) for each in iter_records(batch)] for log in logs]
    assert stored == [[1, 1, *sizes], sizes]


def test_a_write_is_refused_when_its_hold_has_expired_unless_it_is_stored(site):
    site.leave(TIGHT, 2, 3)
    site.hold_back(2, 3)
    producer = {"producer_id": 7, "producer_epoch": 0}
    first = site.write(RESERVE // 5, base_sequence=0, **producer)
    began_ms = site.cluster.brokers[1].server.clock.monotonic_ms()
    refused = site.write(RESERVE // 5, base_sequence=1, **producer)
    assert site.cluster.brokers[1].server.clock.monotonic_ms() - began_ms >= 1_000
    assert (refused.error_code, "yet to copy" in refused.error_message) == (E.NOT_ENOUGH_REPLICAS, True)
    assert site.write(RESERVE // 5, base_sequence=0, **producer).base_offset == first.base_offset == 2


def test_a_full_broker_is_known_as_such_in_a_new_session_and_only_while_it_is_full(site):
    zk = site.cluster.brokers[4].server.context.zk

    def full():
        return site.run(lambda _: read_full_brokers(zk))

    assert full() == set()
    site.disks.leave(site.cluster.brokers[1].log_dirs[0], FULL)
    site.leave(FULL, 2)
    assert full() == {2}
    site.cluster.zookeeper.expire(site.cluster.brokers[2].session.session_id)
    site.cluster.runtime.run_for(5_000)
    assert full() == {2}
    site.leave(full_disks.ROOMY, 2)
    assert full() == set()


def test_leadership_does_not_move_back_and_forth_beside_another_release(site):
    send_notice = RemoteLeader.send_notice
    site.patch(RemoteLeader, "send_notice", lambda *_: None)
    site.disks.is_mixed = True
    site.leave(FULL, 1)
    site.settle(1, 2, 3)
    site.elect(PREFERRED)
    site.cluster.runtime.run_for(3_000)
    assert (site.state.leader, site.write().error_code) == (1, E.NONE)

    site.stop(2)  # for its upgrade
    site.cluster.runtime.run_for(500)
    site.patch(RemoteLeader, "send_notice", send_notice)
    site.start(2)
    site.settle(2, 3)


@pytest.mark.parametrize("killed", [1, 2, 4])
@pytest.mark.parametrize("after_ms", [1_200, 3_000])
def test_nothing_remains_of_a_full_disk_after_a_crash(site, killed, after_ms):
    site.leave(FULL, 1, wait_ms=after_ms)
    site.kill(killed)
    site.start(killed)
    site.settle(2, 3)
    site.produce(2)
    site.leave(full_disks.ROOMY, 1)
    site.check_whole(1, 2, 3)
    assert not any(each.server.replica_manager.appender.guard for each in site.cluster.brokers.values())


def test_a_paused_follower_of_an_idle_partition_joins_again(site):
    site.leave(FULL, 3)
    site.settle(1, 2)
    site.leave(TIGHT, 3)
    site.settle(1, 2, 3)
