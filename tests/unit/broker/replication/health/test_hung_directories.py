"""A broker with two log directories, of which one hangs. The watch is checked by hand unless a test starts it."""

import contextlib
import threading
from dataclasses import replace
from types import SimpleNamespace

import pytest

from odradek.broker.api.describe_log_dirs import _space
from odradek.broker.config.keys.share_group import OffsetReset
from odradek.broker.replication.availability import can_follow, hurry_topic_id
from odradek.broker.replication.become_leader_or_follower import RoleChanges
from odradek.broker.replication.health.stalls import is_counted_on
from odradek.broker.replication.isr.state import CommittedIsr
from odradek.broker.replication.leader import isr_changes as changes
from odradek.broker.replication.log_dirs.failure_queue import LogDirFailures
from odradek.broker.replication.results import FetchParams, FetchPartitionData
from odradek.broker.share_partitions.log_source import LogSource
from odradek.log.directory.log_dir import Lane, LogDir
from odradek.log.partition.local.fetch_data import FetchIsolation
from odradek.log.partition.local.read_checks import MUST_WAIT
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.network.protocol.messages import leader_and_isr, update_metadata
from odradek.timer.clock import ManualClock, SystemClock
from tests.support.fetches import fetch_from
from tests.support.polling import TIMEOUT_S, eventually
from tests.unit.broker.harness import TOPIC_ID, TP, LeadingBroker
from tests.unit.log.directory.test_stalls import check, hanging


@pytest.fixture
def broker(tmp_path):
    broker = LeadingBroker(tmp_path, other_dirs=(str(tmp_path / "other"),))
    broker.disks = broker.manager.disks
    broker.disks.clock = SystemClock()
    broker.disks.watch(broker.manager.log_manager.live_log_dirs, 20_000)
    broker.home, broker.other = broker.disks.directories
    return broker


@contextlib.contextmanager
def taken(lock):
    """By another thread."""
    began, over = threading.Event(), threading.Event()

    def keep():
        with lock:
            began.set()
            over.wait()

    thread = threading.Thread(target=keep)
    thread.start()
    began.wait()
    try:
        yield
    finally:
        over.set()
        thread.join()


@contextlib.contextmanager
def other_directory_hangs(broker):
    """With its background thread too."""
    over = threading.Event()
    with hanging(broker.other):
        check(broker.disks, 500)
        broker.other.submit(Lane.BACKGROUND, over.wait)
        try:
            yield
        finally:
            over.set()


def describe(broker, leader, isr, version, offline=()):
    state = update_metadata.UpdateMetadataPartitionState(
        leader=leader, leader_epoch=1, isr=isr, zk_version=version, replicas=[1, 2], offline_replicas=list(offline)
    )
    topic = update_metadata.UpdateMetadataTopicState(topic_name="t", topic_id=TOPIC_ID, partition_states=[state])
    endpoints = [update_metadata.UpdateMetadataEndpoint(port=1, host="h", listener="PLAINTEXT")]
    alive = [update_metadata.UpdateMetadataBroker(id=number, endpoints=endpoints) for number in (1, 2)]
    broker.cache.update(update_metadata.UpdateMetadataRequest(live_brokers=alive, topic_states=[topic]), 8)
    broker.manager.on_described([TP])


def test_the_controllers_probe_finds_a_directory_that_has_failed_during_a_hang(broker):
    broker.lead([1, 2])
    state = leader_and_isr.LeaderAndIsrPartitionState(leader=1, leader_epoch=1, isr=[1, 2], replicas=[1, 2])
    topic = leader_and_isr.LeaderAndIsrTopicState(topic_name="t", topic_id=TOPIC_ID, partition_states=[state])
    probe = leader_and_isr.LeaderAndIsrRequest(controller_epoch=1, topic_states=[topic])
    with hanging(broker.home), taken(broker.partition.lock):
        check(broker.disks, 700)
        broker.manager.log_manager.report_failure(broker.home.path, "EIO in another call")
        broker.manager.handle_log_dir_failure(broker.home.path)
        response = RoleChanges(broker.manager).become_leader_or_follower(probe, 7, lambda *_: None)
        assert response.topics[0].partition_errors[0].error_code == ErrorCode.KAFKA_STORAGE_ERROR
        assert broker.manager.partitions.get(TP).replica.state.fence
    eventually(lambda: broker.manager.partitions.is_offline(TP))


def test_the_controller_is_reminded_of_a_failed_directory_until_it_has_acted(broker):
    broker.lead([1, 2])
    describe(broker, 1, [1, 2], 1)
    told, manager = [], broker.manager
    failures = LogDirFailures(
        manager.handle_log_dir_failure,
        ManualClock(),
        remind=lambda: told.append(is_counted_on(manager.partitions, broker.cache)),
    )
    assert (failures.step(), is_counted_on(manager.partitions, broker.cache)) == (None, False)
    failures.on_failure(broker.home.path)
    assert all(failures.step() for _ in range(3))
    describe(broker, 2, [2], 2, offline=[1])
    failures.step()
    assert told == [True, True, False]


def test_a_new_isr_waits_for_its_own_partition_only(broker):
    broker.lead([1, 2])
    asked, partition = [], broker.partition
    broker.manager.alter_partition = SimpleNamespace(submit=lambda *arguments: asked.append(arguments))
    broker.append()
    broker.clock.advance(60_000)
    changes.maybe_shrink_isr(partition)
    ((_, _, proposal, answer),) = asked
    with other_directory_hangs(broker):
        with taken(partition.lock):
            answer(replace(proposal, partition_epoch=2))
        eventually(lambda: partition.log.high_watermark == 1)
        assert type(partition.isr_state) is CommittedIsr


def test_a_replica_that_leaves_the_isr_and_joins_it_learns_that_in_order(broker):
    broker.obey(2, [1, 2], 1)
    with other_directory_hangs(broker):
        with taken(broker.partition.lock):
            describe(broker, 2, [2], 2)
        describe(broker, 2, [2, 1], 3)
    broker.disks.drain()
    assert broker.partition.replica.state.is_in_isr


def fetch(broker, replica_id, offset, last_epoch=-1):
    """Returns a list that gets the result and its thread."""
    isolation = FetchIsolation.LOG_END if replica_id >= 0 else FetchIsolation.HIGH_WATERMARK
    params, found = FetchParams(13, replica_id, -1, 0, 1, 1 << 20, isolation), []
    entry = TP, FetchPartitionData(TOPIC_ID, offset, 0, 1 << 20, 1, last_epoch)
    fetch_from(broker.manager, params, [entry], lambda it: found.extend((it[0][1], threading.current_thread())))
    return found


@pytest.mark.parametrize("is_cut", [False, True])
def test_old_records_are_read_by_the_directory_without_the_partitions_lock(broker, monkeypatch, is_cut):
    broker.lead([1, 2])
    broker.append()
    broker.fetch(1)
    monkeypatch.setattr("odradek.log.partition.local.read_checks.is_cached", lambda *_: False)
    began, over, read = threading.Event(), threading.Event(), type(broker.partition.log).read

    def slow_read(*arguments):
        found = read(*arguments)
        if found is not MUST_WAIT:
            began.set()
            over.wait(TIMEOUT_S)
        return found

    monkeypatch.setattr(type(broker.partition.log), "read", slow_read)
    found = fetch(broker, -1, 0)
    assert began.wait(TIMEOUT_S)
    assert broker.partition.lock.acquire(blocking=False)
    if is_cut:
        broker.partition.truncate_to(0)
    broker.partition.lock.release()
    assert not found
    over.set()
    result, thread = eventually(lambda: found)
    assert (result.error, bool(result.size)) == (ErrorCode.NONE, not is_cut)
    assert thread.name.startswith("log-dir-0-reader")
    result.release()


def test_the_start_of_a_share_group_is_searched_by_the_directory(broker, monkeypatch):
    broker.lead([1, 2])
    broker.append()
    broker.fetch(1)
    reads, source, reset = [], LogSource(broker.partition, broker.clock), OffsetReset("by_duration", 1 << 60)
    monkeypatch.setattr(LogDir, "submit", lambda _, lane, work: reads.append(work))
    assert (source.reset_offset(OffsetReset("latest", 0)), reads) == (1, [])
    for _ in range(2):
        with pytest.raises(ApiError, match="being searched"):
            source.reset_offset(reset)
    monkeypatch.setattr(LogDir, "is_reader", lambda _: True)
    [search] = reads
    search()
    assert source.reset_offset(reset) == 0


@pytest.mark.parametrize(("last_epoch", "error"), [(1, ErrorCode.NONE), (0, ErrorCode.NOT_LEADER_OR_FOLLOWER)])
def test_a_follower_of_a_blocked_directory_has_to_back_off_only_if_its_log_may_differ(broker, last_epoch, error):
    broker.lead([1, 2])
    broker.append()
    with hanging(broker.home) as thread, taken(broker.partition.lock):
        check(broker.disks, 300)
        broker.disks.block([thread])
        result, _ = fetch(broker, 2, 1, last_epoch)
    assert (result.error, result.size) == (error, 0)


def test_a_fetcher_leaves_out_a_partition_that_a_slow_background_call_keeps(broker):
    broker.lead([1, 2])
    partition, log = broker.partition, broker.partition.log
    log.metadata_file.is_dirty = True
    assert can_follow(partition, has_records=True)
    with hanging(broker.home):
        check(broker.disks, 300)
        assert (can_follow(partition, has_records=True), can_follow(partition, has_records=False)) == (False, True)
        assert log.metadata_file.is_dirty, "a question has no side effect"
        log.metadata_file.is_dirty = False
        with taken(log.files_lock):
            assert can_follow(partition, has_records=True)
            partition.truncate_to(log.log_end_offset)
        with taken(log.lock):
            assert not can_follow(partition, has_records=False)


def test_a_directory_that_is_blocked_for_a_moment_is_still_described(broker):
    with hanging(broker.home) as thread:
        check(broker.disks, 300)
        broker.disks.crews.append(lambda block: block([thread]))
        for passed_ms, error in ((100, ErrorCode.NONE), (700, ErrorCode.REQUEST_TIMED_OUT)):
            check(broker.disks, passed_ms)
            assert broker.home.state.is_blocked
            broker.disks.clock = SimpleNamespace(monotonic_ms=lambda: 0, wait=SystemClock().wait)  # it stays patient
            assert _space(broker.home, broker.disks.reserves, with_inodes=False).error_code == error


def test_the_topic_id_that_a_follower_needs_is_not_synced_behind_slow_background_work(broker):
    broker.lead([1, 2])
    partition, log, over = broker.partition, broker.partition.log, threading.Event()
    log.metadata_file.is_dirty = True
    with hanging(broker.home):
        check(broker.disks, 300)
        broker.home.submit(Lane.BACKGROUND, over.wait)
        broker.home.submit(Lane.BACKGROUND, log.metadata_file.maybe_flush)
        try:
            hurry_topic_id(partition)
            eventually(lambda: can_follow(partition, has_records=True))
        finally:
            over.set()
