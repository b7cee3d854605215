"""What a reader costs, what bounds it, and when it ends."""

import gc
import threading
from unittest import mock

import pytest

from odradek.broker.replication.leader import partition_reads
from odradek.broker.requests import fetch_session_cache
from odradek.broker.requests.conversion_queue import run_at_once
from odradek.broker.requests.fetch.subscriptions import Subscription
from odradek.broker.requests.fetch_session_cache import NUM_SHARDS
from odradek.log.partition.local import newest
from odradek.log.records.old_formats import iter_entries
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.file_range import is_file_range
from odradek.network.protocol.messages.fetch import FetchPartition, FetchRequest, FetchTopic, ReplicaState
from tests.support.appends import append_to_partition
from tests.unit.broker.harness import TOPIC_ID
from tests.unit.broker.requests.fetch.serving import Link, Server
from tests.unit.log.harness import batch

PARTITIONS = 20


@pytest.fixture
def server(tmp_path):
    server = Server(tmp_path, PARTITIONS)
    for number in range(PARTITIONS):
        server.assign(number, 1, [1], 1)
    return server


@pytest.fixture
def reads(monkeypatch):
    spy = mock.Mock(wraps=partition_reads.read_records)
    monkeypatch.setattr(partition_reads, "read_records", spy)
    return spy


def send(server, link, offsets=None, session=(0, -1), wait_ms=0, replica_id=-1):
    offsets = dict.fromkeys(range(PARTITIONS), 0) if offsets is None else offsets
    pairs = offsets.items() if isinstance(offsets, dict) else offsets
    rows = [FetchPartition(partition=n, fetch_offset=at, partition_max_bytes=1 << 20) for n, at in pairs]
    request = FetchRequest(
        max_wait_ms=wait_ms, min_bytes=1, session_id=session[0], session_epoch=session[1],
        topics=[FetchTopic(topic_id=TOPIC_ID, partitions=rows)], replica_state=ReplicaState(replica_id=replica_id),
    )  # fmt: skip
    server.ask((link, request, 17))


def answers(link):
    return [each for topic in link.said.pop().responses for each in topic.partitions]


def watchers(server):
    return sum(len(server.at(number).changes.of_committed) for number in range(PARTITIONS))


@pytest.mark.parametrize("epoch", [-1, 0], ids=["connection", "session"])
def test_only_the_changed_partition_is_read(server, reads, epoch):
    link = Link()
    send(server, link, session=(0, epoch))
    session_id = link.said.pop().session_id
    reads.reset_mock()
    send(server, link, {} if session_id else None, (session_id, 1 if session_id else -1), 500)
    server.write(7)
    found = answers(link)
    assert (reads.call_count, len(found)) == (1, 1 if session_id else PARTITIONS)
    assert [each.partition_index for each in found if each.records] == [7]


def test_a_waiting_fetch_reports_a_start_that_has_moved(server):
    link = Link()
    server.write(3)
    for wait_ms in (0, 500):
        send(server, link, dict.fromkeys(range(PARTITIONS), 0) | {3: 1}, wait_ms=wait_ms)
    server.manager.delete_records(1, {server.at(3).topic_partition: 1}, lambda _: None)
    server.pass_time(500)
    assert answers(link)[3].log_start_offset == 1


def test_a_partition_that_is_named_twice_is_answered_once(server):
    link = Link()
    server.write(1)
    for _ in range(3):
        send(server, link, [(1, 1), (2, 0), (1, 0)])
        assert [(each.partition_index, bool(each.records)) for each in answers(link)] == [(1, True), (2, False)]


def test_a_change_wakes_nobody_before_its_own_partition_is_checked(server):
    """Another thread would otherwise wait for the lock that the change still holds."""
    link, partition = Link(), server.at(0)
    send(server, link, wait_ms=500)
    with partition.lock:
        append_to_partition(partition, batch(b"x"))
        server.settle()
        server.delayed.check_all(server.at(1).topic_partition)
        assert not link.said
    server.delayed.check_all(partition.topic_partition)
    assert answers(link)[0].records


def test_a_wait_that_ends_while_it_is_due_is_forgotten(server):
    send(server, Link(), wait_ms=500)
    server.at(0).changes.announce()
    assert server.delayed.fetch.due
    server.pass_time(2_000)
    assert not server.delayed.fetch.due


def test_requests_without_partitions_keep_nothing(server):
    link = Link()
    send(server, link, {}, (0, 0))
    assert (link.said.pop().session_id, server.sessions.num_sessions) == (0, 0)
    send(server, link, session=(0, 0))
    session_id, topics = link.said.pop().session_id, [FetchTopic(topic_id=b"?" * 16)]
    server.ask((link, FetchRequest(session_id=session_id, session_epoch=1, topics=topics), 17))
    assert list(server.sessions.get(session_id).reader.topics) == [TOPIC_ID]


def test_abandoned_sessions_cost_one_append(server):
    for _ in range(50):
        send(server, Link(), session=(0, 0))
    with mock.patch.object(Subscription, "mark", autospec=True) as mark:
        for _ in range(10):
            server.write(0)
    assert mark.call_count == 50


@pytest.mark.parametrize("is_waiting", [False, True])
@pytest.mark.parametrize("epoch", [-1, 0], ids=["connection", "session"])
def test_a_reader_ends_with_its_connection_or_session_and_needs_no_garbage_collection(server, epoch, is_waiting):
    link = Link()
    send(server, link, session=(0, epoch))
    session_id = link.said.pop().session_id
    assert watchers(server) == PARTITIONS
    if is_waiting:
        send(server, link, None, (session_id, 1 if session_id else -1), 500)
    gc.collect()
    gc.disable()
    try:
        link.close()
        server.sessions.remove(session_id)
        server.write(0)
        left = sum(
            isinstance(each, Subscription) and each.reader.manager is server.manager for each in gc.get_objects()
        )
    finally:
        gc.enable()
    assert (len(link.said), watchers(server), server.bounds.subscriptions, left) == (is_waiting, 0, 0, 0)
    assert server.delayed.fetch.timer.size == 0


def test_a_connection_without_room_reads_everything(server, reads, monkeypatch):
    monkeypatch.setattr(fetch_session_cache, "MAX_SUBSCRIPTIONS", PARTITIONS + 1)
    first, second = Link(), Link()
    for link in (first, second, first, second):
        send(server, link)
    assert (reads.call_count, watchers(server)) == (3 * PARTITIONS, PARTITIONS)
    send(server, second, wait_ms=500)
    server.write(4)
    assert answers(second)[4].records


def test_a_connection_without_room_still_gets_its_records_converted(server, monkeypatch):
    monkeypatch.setattr(fetch_session_cache, "MAX_SUBSCRIPTIONS", 0)
    server.context.run_conversion, link = run_at_once, Link()
    server.write(0)
    topics = [FetchTopic(topic="t", partitions=[FetchPartition(partition_max_bytes=1 << 20)])]
    server.ask((link, FetchRequest(topics=topics), 3))
    assert [entry.magic for entry in iter_entries(bytes(answers(link)[0].records))] == [1]


def test_an_evicted_session_gives_up_its_subscriptions(tmp_path):
    server = Server(tmp_path, PARTITIONS, NUM_SHARDS)
    server.assign(0, 1, [1], 1)
    for _ in range(3 * NUM_SHARDS):
        send(server, Link(), {0: 0}, (0, 0))
        server.pass_time(60_000)
    assert server.sessions.evictions
    assert len(server.at(0).changes.of_committed) == NUM_SHARDS


@pytest.mark.parametrize(
    ("replica_id", "principal", "privileged"),
    [(2, "User:broker", True), (2, "User:mallory", False), (-1, "User:broker", False)],
)
def test_who_gets_a_session_of_followers(server, replica_id, principal, privileged):
    link = Link(principal)
    send(server, link, session=(0, 0), replica_id=replica_id)
    assert server.sessions.get(link.said.pop().session_id).privileged is privileged


@pytest.mark.parametrize("replica_id", [-1, 2])
def test_a_denied_user_learns_nothing_from_another_users_session(server, replica_id):
    owner, thief = Link(), Link("User:eve")
    server.denied.add("User:eve")
    send(server, owner, session=(0, 0), replica_id=replica_id)
    server.write(0)
    send(server, thief, {}, (owner.said.pop().session_id, 1), replica_id=replica_id)
    found = {(each.error_code, each.high_watermark, len(each.records)) for each in answers(thief)}
    assert found == {(ErrorCode.TOPIC_AUTHORIZATION_FAILED, -1, 0)}


def test_an_overtaken_fetch_gets_an_error_and_the_newer_one_the_records(server):
    older, newer = Link(), Link()
    send(server, older, session=(0, 0))
    session_id = older.said.pop().session_id
    send(server, older, {}, (session_id, 1), 500)
    send(server, newer, {}, (session_id, 2), 500)
    server.write(5)
    assert older.said.pop().error_code == ErrorCode.INVALID_FETCH_SESSION_EPOCH
    assert [each.partition_index for each in answers(newer) if each.records] == [5]
    assert watchers(server) == PARTITIONS


def test_a_busy_reader_uses_the_timer_once_in_each_wait_and_every_deadline_holds(server):
    link, timer = Link(), server.delayed.fetch.timer
    with mock.patch.object(type(timer), "add", autospec=True, side_effect=type(timer).add) as add:
        for offset in range(40):
            send(server, link, {0: offset}, wait_ms=500)
            assert server.delayed.fetch.num_delayed == 1
            server.pass_time(10)
            server.write(0)
            assert (len(answers(link)), server.delayed.fetch.num_delayed) == (1, 0)
    assert add.call_count == 1
    for wait_ms in (500, 30, 2_000):
        send(server, link, {0: 40}, wait_ms=wait_ms)
        server.pass_time(wait_ms - 1)
        assert not link.said
        server.pass_time(1)
        assert len(answers(link)) == 1


def test_unchanged_partitions_count_as_read(server):
    link, metrics = Link(), server.manager.metrics
    for wait_ms in (0, 0, 500):
        send(server, link, wait_ms=wait_ms)
    server.pass_time(500)
    metrics.flush()
    assert metrics.topic("t").total_fetch.count == 4 * PARTITIONS


class TestNewestBytes:
    @pytest.fixture
    def kept(self, server):
        """Partition 0 has one record, which a reader has waited for."""
        send(server, Link(), wait_ms=500)
        server.write(0)
        return server.at(0)

    def files_read(self, server):
        link, log = Link(), type(server.at(0).log)
        with mock.patch.object(log, "read", autospec=True, side_effect=log.read) as read:
            send(server, link, {0: 0})
        return read.call_count, len(answers(link)[0].records)

    def test_readers_share_them_for_two_seconds(self, server, kept):
        assert self.files_read(server) == (0, len(batch(b"x")))
        server.pass_time(2_001)
        server.manager.disks.of(kept.log.directory).readers.add(threading.get_ident())
        assert self.files_read(server)[0] > 0

    @pytest.mark.parametrize(
        "change", [lambda it: it.truncate_to(0), lambda it: it.log.roll(), lambda it: it.forget_positions()]
    )
    def test_a_cut_a_roll_a_repair_or_a_move_drops_them(self, kept, change):
        assert kept.changes.newest is not None
        change(kept)
        assert kept.changes.newest is None

    def test_none_are_kept_without_a_reader(self, server):
        server.write(0)
        assert server.at(0).changes.newest is None

    def test_a_response_holds_no_more_of_them_than_it_may_copy(self, server):
        link, copies = Link(), []
        send(server, link)
        for number in range(PARTITIONS):
            server.write(number, batch(bytes(30_000)))
        link.send = lambda _, frames, __: copies.extend(len(each) for each in frames[0] if not is_file_range(each))
        send(server, link)
        assert 100_000 < sum(copies) < 132_000

    def test_they_are_bounded(self, server, monkeypatch):
        monkeypatch.setattr(newest, "MAX_LOGS", 3)
        send(server, Link())
        for number in range(PARTITIONS):
            for _ in range(5):
                server.write(number, batch(bytes(5_000)))
        kept = [each for number in range(PARTITIONS) if (each := server.at(number).changes.newest)]
        assert len(kept) == 3
        assert max(len(each.data) for each in kept) <= newest.MAX_BYTES
