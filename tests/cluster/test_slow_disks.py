"""Slow background work and slow reads of old records delay only the clients that need them."""

import pytest

from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages.list_offsets import ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic
from odradek.timer.executor import MAX_SPARES
from tests.cluster.hanging_site import NEVER_STALLED, STALL_MS, STALLED_SOON, outcome, send, write
from tests.cluster.hanging_site import site as site
from tests.support import wire
from tests.support.commands import run
from tests.support.platforms import linux_only
from tests.support.polling import eventually
from tests.support.replication import seen_partitions

pytestmark = linux_only("the library that makes calls hang is preloaded")


def test_the_sync_of_a_rolled_segment_hangs_on_all_replicas_and_nothing_happens(site):
    cluster = site(brokers=3, directories=1, settings=STALLED_SOON, everywhere=True)
    broker, rolled = cluster.victim, cluster.topic_in(0, (0, 1, 2), min_isr=2, configs={"segment.bytes": "1048576"})
    other = cluster.topic_in(0, (0, 2, 1), min_isr=3)
    for disk in cluster.disks:
        disk.hang("sync")
    for _ in range(3):
        assert not wire.produce(broker, rolled, wire.batch([bytes(400_000)])).error_code
    eventually(lambda: all(disk.is_hanging for disk in cluster.disks), "the syncs")
    for _ in range(2 * STALL_MS // 250):
        assert [write(broker, topic).error_code for topic in (rolled, other)] == [ErrorCode.NONE] * 2
        wire.pause(0.25)
    assert [seen_partitions(broker, topic)[0] for topic in (rolled, other)] == [(0, {0, 1, 2}, {0, 1, 2})] * 2
    assert cluster.get("/health/ready")[0] == 200


@pytest.mark.parametrize("request_kind", ["fetch", "search"])
def test_reads_of_old_records_hang_and_delay_only_their_readers(site, request_kind):
    """More of them than the handler pool can have threads."""
    cluster = site(directories=1, settings=NEVER_STALLED)
    broker, old, other = cluster.victim, cluster.topic_in(0), cluster.topic_in(0)
    by_time = [ListOffsetsTopic(name=old, partitions=[ListOffsetsPartition(timestamp=1)])]
    stuck = [cluster.connect() for _ in range(MAX_SPARES + 20)]
    cluster.evict(old)
    cluster.disk.hang("read")
    for connection in stuck:
        if request_kind == "fetch":
            connection.send_request(wire.fetch_request(old, 0), wire.FETCH_VERSION)
        else:
            connection.send_request(ListOffsetsRequest(replica_id=-1, topics=by_time), 5)
    cluster.wait_hanging()
    for _ in range(8):
        assert [write(broker, topic).error_code for topic in (old, other)] == [ErrorCode.NONE] * 2
        assert wire.list_offset(broker, old, -1).error_code == ErrorCode.NONE
        wire.pause(0.25)
    cluster.disk.recover()
    response = stuck[0].receive_response()
    if request_kind == "fetch":
        assert wire.records_of(response.responses[0].partitions[0])
    else:
        assert response.topics[0].partitions[0].offset == 0


@pytest.mark.parametrize("directories", [1, 2])
def test_slow_writes_cost_no_follower_its_connection(site, directories):
    cluster = site(brokers=3, directories=directories)
    topics = {cluster.connect(): cluster.topic_in(0, (0, 1, 2), min_isr=3) for _ in range(4)}
    cluster.disk.hang("write slow")
    for connection, topic in [*topics.items()] * 5:
        send(connection, topic, acks=-1)
    for connection, topic in topics.items():
        assert [outcome(connection).base_offset for _ in range(5)] == [1, 2, 3, 4, 5]
        assert seen_partitions(cluster.victim, topic)[0] == (0, {0, 1, 2}, {0, 1, 2})
    assert "does not respond to its request" not in cluster.victim.process.log_file.read_text()


@pytest.mark.parametrize("event", ["creation", "deletion"])
def test_syncs_hang_on_all_replicas_while_a_topic_comes_or_goes_and_the_others_are_served(site, event):
    cluster = site(brokers=3, directories=1, settings=STALLED_SOON, everywhere=True)
    broker, old, other = cluster.victim, cluster.topic_in(0, (0, 1, 2)), cluster.topic_in(0, (0, 1, 2), min_isr=3)
    for disk in cluster.disks[event == "creation" :]:  # the leader takes the first write, and its followers cannot
        disk.hang("sync")
    if event == "creation":
        assert not write(broker, cluster.create_topic(None, [(0, 1, 2)]), acks=1).error_code
    else:
        cluster.delete_topic(old)
    eventually(lambda: all(disk.is_hanging for disk in cluster.disks[1:]), "the syncs")
    for _ in range(2 * STALL_MS // 250):
        assert not write(broker, other).error_code
        wire.pause(0.25)
    assert seen_partitions(broker, other)[0] == (0, {0, 1, 2}, {0, 1, 2})
    assert not any("is stalled" in each.process.log_file.read_text() for each in cluster.brokers)
    if event == "deletion":
        assert "does not respond" not in run("cluster", "health", "--bootstrap-server", broker.address).out


def test_a_first_write_that_waits_for_the_sync_of_its_topic_id_is_reported(site):
    cluster = site(directories=1)
    stuck, other = cluster.connect(), cluster.topic_in(0)
    cluster.disk.hang("sync")
    topic = cluster.create_topic()
    cluster.wait_hanging()
    send(stuck, topic)
    assert not write(cluster.victim, other).error_code
    eventually(lambda: cluster.metric("stalledlogdirectorycount") == 1, "a stalled directory")
    assert f"{topic}-0/partition.metadata" in cluster.get("/health/ready")[1]
    cluster.disk.recover()
    assert outcome(stuck).base_offset == 0
