"""A log directory whose system calls hang delays only the share consumers that need it."""

import pytest

from odradek.broker.coordinators.share.keys import _partition
from odradek.broker.coordinators.share.persister import ShareKey
from odradek.controller.topic_names import SHARE_TOPIC
from odradek.network.protocol.errors import ErrorCode
from odradek.timer.executor import MAX_SPARES
from tests.cluster.hanging_site import NEVER_STALLED, write
from tests.cluster.hanging_site import site as site
from tests.support import wire
from tests.support.kafka4 import KAFKA4
from tests.support.platforms import linux_only
from tests.support.polling import eventually
from tests.support.share_member import ACCEPT, ShareMember, ShareSession, new_group, ranges

pytestmark = linux_only("the library that makes calls hang is preloaded")


def share_members(cluster, topic, count):
    """Of one group, with open sessions. The first has acquired the topic's record."""
    first = ShareMember(cluster.victim, new_group(cluster.victim), topic)
    first.close()
    members = [ShareSession(cluster.connect(), first.group, first.topic_id) for _ in range(count)]
    assert members[0].acquire() == [(0, 0, 1)]
    assert not any(ranges(each.fetch()) for each in members[1:])
    return members


def shared(member):
    return member.connection.receive_response().responses[0].partitions[0]


def share_members_with_state_in(cluster, topic, directory):
    """Two of a group whose state of the topic is in the victim's first or second log directory."""
    while True:
        members = share_members(cluster, topic, 2)
        count = sum(len(list(each.glob(f"{SHARE_TOPIC}-*"))) for each in cluster.victim.log_dirs)
        number = _partition(ShareKey(members[0].group, members[0].topic_id, 0), count)
        if cluster.victim.replica(SHARE_TOPIC, number).parent == cluster.victim.log_dirs[directory]:
            return members


@pytest.mark.parametrize("state_directory", [0, 1])
def test_share_requests_of_the_same_turn_are_served(site, state_directory):
    cluster = site(settings=NEVER_STALLED | KAFKA4)
    broker, slow, healthy = cluster.victim, cluster.topic_in(0), cluster.topic_in(1)
    (stuck,) = share_members(cluster, slow, 1)
    before, after = share_members_with_state_in(cluster, healthy, state_directory)
    assert not write(broker, slow).error_code
    assert not write(broker, healthy).error_code
    broker.pause()  # so that one turn reads them all
    cluster.disk.hang("read")
    before.connection.send_request(before.fetch_request((0, 0, ACCEPT), max_records=0), 2)
    for member in (stuck, after):
        member.connection.send_request(member.fetch_request(), 2)
    broker.resume()
    cluster.wait_hanging()
    assert ranges(shared(after)) == [(1, 1, 1)]
    if state_directory == 0:  # the acknowledgement needs the hung directory
        cluster.disk.recover()
    assert shared(before).acknowledge_error_code == ErrorCode.NONE
    cluster.disk.recover()
    assert ranges(shared(stuck)) == [(1, 1, 1)]


def test_share_consumers_do_not_queue_behind_a_read_that_hangs(site):
    cluster = site(settings=NEVER_STALLED | KAFKA4)
    broker, slow, healthy = cluster.victim, cluster.topic_in(0), cluster.topic_in(1)
    holder, stuck, *others = share_members(cluster, slow, 62)
    assert not write(broker, slow).error_code
    cluster.disk.hang("read")
    stuck.connection.send_request(stuck.fetch_request(), 2)
    eventually(lambda: "has lasted" in cluster.get("/health/ready")[1], "a blocked directory")
    threads = cluster.threads()
    for member in others:
        assert member.fetch().error_code == ErrorCode.KAFKA_STORAGE_ERROR
    for member in others[:3]:
        member.send_fetch(epoch=-1, topics=[])
        joined = ShareSession(member.connection, member.group, member.topic_id)
        assert joined.fetch().error_code == ErrorCode.KAFKA_STORAGE_ERROR
    assert holder.acknowledge((0, 0, ACCEPT)) == ErrorCode.KAFKA_STORAGE_ERROR
    assert not write(broker, healthy).error_code
    assert cluster.metric("stalledlogdirectorycount") == 0
    assert cluster.threads() < threads + 5
    cluster.disk.recover()
    assert ranges(shared(stuck)) == [(1, 1, 1)]
    eventually(lambda: "has lasted" not in cluster.get("/health/ready")[1], "the directory to respond")
    assert holder.acknowledge((0, 0, ACCEPT)) == ErrorCode.NONE


def test_a_share_consumers_read_of_old_records_delays_no_producer(site):
    cluster = site(directories=1, settings=NEVER_STALLED | KAFKA4)
    broker, topic = cluster.victim, cluster.topic_in(0)
    (member,) = share_members(cluster, topic, 1)
    for _ in range(3):
        assert not wire.produce(broker, topic, wire.batch([bytes(600_000)])).error_code
    wire.pause(2.5)  # until the records are old
    cluster.evict(topic)
    cluster.disk.hang("read")
    assert not ranges(member.fetch())
    cluster.wait_hanging()
    for _ in range(4):
        assert not write(broker, topic).error_code
        wire.pause(0.25)
    cluster.disk.recover()
    assert member.acquire()[0][0] == 1


def test_acknowledgements_keep_no_thread_behind_a_write_of_share_state_that_hangs(site):
    cluster = site(settings=NEVER_STALLED | KAFKA4 | {"share.coordinator.state.topic.num.partitions": "1"})
    broker, healthy = cluster.victim, cluster.topic_in(1)
    stuck, *others = members = [share_members(cluster, healthy, 1)[0] for _ in range(MAX_SPARES + 12)]
    assert broker.replica(SHARE_TOPIC, 0).parent == broker.data
    cluster.disk.hang()
    stuck.connection.send_request(stuck.fetch_request((0, 0, ACCEPT), max_records=0), 2)
    eventually(lambda: "has lasted" in cluster.get("/health/ready")[1], "a blocked directory")
    for member in others:
        member.connection.send_request(member.fetch_request((0, 0, ACCEPT), max_records=0), 2)
    for _ in range(2):
        assert not write(broker, healthy).error_code
    cluster.disk.recover()
    assert {shared(member).acknowledge_error_code for member in members} == {ErrorCode.NONE}
