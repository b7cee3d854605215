"""A leader has a record once its disk has it."""

import errno
import os
import threading
import time
from contextlib import contextmanager
from pathlib import Path

import pytest

from odradek.broker.config.dynamic.view import Source
from odradek.broker.replication.replica_manager import ReplicaManager
from odradek.controller.topic_names import OFFSETS_TOPIC, TRANSACTION_TOPIC
from odradek.log.config import MAX_INT64
from odradek.log.directory.log_dir import SYNCERS
from odradek.log.journal.layout import JOURNAL_FILE
from odradek.log.journal.tail import MAX_TAIL_BYTES
from odradek.log.management import maintenance, sync_rounds
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages.create_topics import CreatableTopic, CreateTopicsRequest
from odradek.network.protocol.messages.delete_records import (
    DeleteRecordsPartition,
    DeleteRecordsRequest,
    DeleteRecordsTopic,
)
from odradek.network.protocol.messages.describe_configs import DescribeConfigsRequest, DescribeConfigsResource
from odradek.network.protocol.messages.find_coordinator import FindCoordinatorRequest
from odradek.network.protocol.messages.incremental_alter_configs import (
    AlterableConfig,
    AlterConfigsResource,
    IncrementalAlterConfigsRequest,
)
from odradek.network.protocol.messages.init_producer_id import InitProducerIdRequest
from odradek.network.protocol.messages.leader_and_isr import LeaderAndIsrPartitionState
from odradek.network.protocol.messages.offset_commit import (
    OffsetCommitRequest,
    OffsetCommitRequestPartition,
    OffsetCommitRequestTopic,
)
from odradek.platform.disk import path_of
from tests.support.cluster import SYNCS
from tests.support.polling import TIMEOUT_S, eventually
from tests.support.wire import batch, fetch_request, produce_request, records_of
from tests.unit.broker.requests.driven import driven_broker
from tests.unit.broker.requests.produce.test_costs import new_topic, results, send

NONE = ErrorCode.NONE


@pytest.fixture(scope="module")
def broker(tmp_path_factory):
    settings = {**SYNCS, "transaction.state.log.num.partitions": "1"}
    with pytest.MonkeyPatch.context() as patch:
        # The syncs of this background work would be counted.
        patch.setattr(maintenance, "EMPTYING_MS", MAX_INT64)
        patch.setattr(ReplicaManager, "_checkpoint", lambda *_: None)
        with driven_broker(tmp_path_factory.mktemp("syncs"), settings) as made:
            yield made


@pytest.fixture(autouse=True)
def no_disk_is_quick(monkeypatch):
    """The tests' thread is the event loop, and must not be the one that waits for a sync."""
    monkeypatch.setattr(sync_rounds, "QUICK_MS", 0)


def has_records(path):
    return path.suffix == ".log" or path.name == JOURNAL_FILE


class Disk:
    """Notes the path of each sync, and can keep those of segments and journals waiting."""

    def __init__(self, monkeypatch):
        self.synced, self.waiting, self.error, self.on_loop = [], [], None, 0
        self._open, fsync, loop = threading.Event(), os.fsync, threading.get_ident()
        self._open.set()

        def sync(fd):
            path = Path(path_of(fd))
            if has_records(path):
                self.on_loop += threading.get_ident() == loop
                self.waiting.append(path)
                self._open.wait(TIMEOUT_S)
                self.waiting.remove(path)
                if (error := self.error) is not None:
                    self.error = None  # as Linux does, it reports a failure once
                    raise error
            fsync(fd)
            self.synced.append(path)

        for name in ("fsync", "fdatasync"):
            monkeypatch.setattr(os, name, sync, raising=False)

    @contextmanager
    def slow(self):
        self._open.clear()
        try:
            yield
        finally:
            self._open.set()

    def wait_for(self, syncs):
        eventually(lambda: len(self.waiting) == syncs, "syncs in progress")

    def syncs_of(self, topic):
        """Those of the topic's segments, and of the journal."""
        own = sum(each.suffix == ".log" and each.parent.name.startswith(topic) for each in self.synced)
        return own + self.rounds

    @property
    def rounds(self):
        return sum(each.name == JOURNAL_FILE for each in self.synced)


@pytest.fixture
def disk(monkeypatch):
    return Disk(monkeypatch)


def write(topic, acks=-1, partition=0, size=1):
    return produce_request(topic, batch([bytes(size)]), acks=acks, partition=partition)


def written_topic(broker, configs=None, partitions=1):
    topic = new_topic(broker, configs, partitions)
    for number in range(partitions):
        assert results(*send(broker, write(topic, partition=number))) == [(NONE, 0)]
    return topic


def readable(broker, topic):
    return len(records_of(broker.call(fetch_request(topic, 0), 12).responses[0].partitions[0]))


def is_waiting(broker, client):
    broker.reader.writer.deliver_queued()
    return not client.has_response


def lead(broker, topic, replicas):
    partition = broker.partition(topic)
    state = LeaderAndIsrPartitionState(
        leader=1, leader_epoch=partition.leader_epoch + 1, isr=[1], partition_epoch=partition.partition_epoch + 1,
        replicas=replicas,
    )  # fmt: skip
    partition.make_leader(state, partition.topic_id)


def test_acks_all_and_consumers_wait_for_the_sync_and_acks_1_does_not(broker, disk):
    topic = written_topic(broker)
    with disk.slow():
        careful, hasty = send(broker, write(topic), write(topic, acks=1))
        disk.wait_for(1)
        assert results(hasty) == [(NONE, 2)]
        assert (readable(broker, topic), is_waiting(broker, careful)) == (1, True)
    assert results(careful) == [(NONE, 1)]
    assert readable(broker, topic) == 3


@pytest.mark.parametrize("timeout_ms", [0, 30_000])
def test_by_default_acks_1_waits_for_the_sync_too(broker, disk, monkeypatch, timeout_ms):
    monkeypatch.setattr(broker.context, "upgrades_acks", True)
    topic = written_topic(broker)
    request = produce_request(topic, batch([b"v"]), acks=1)
    request.timeout_ms = timeout_ms
    with disk.slow():
        (client,) = send(broker, request)
        disk.wait_for(1)
        time.sleep(0.1)  # a timeout of 0 would have passed
        assert is_waiting(broker, client)
    assert results(client) == [(NONE, 1)]


def test_a_record_that_nobody_waits_for_becomes_readable(broker):
    topic = written_topic(broker)
    send(broker, write(topic, acks=0))
    eventually(lambda: readable(broker, topic) == 2, "the record")


@pytest.mark.parametrize(("configs", "acks"), [({}, -1), ({"flush.messages": "1"}, -1), ({"flush.messages": "1"}, 1)])
def test_the_writes_that_arrive_during_a_sync_share_the_next(broker, disk, configs, acks):
    topic = written_topic(broker, configs)
    disk.synced.clear()
    with disk.slow():
        clients = send(broker, write(topic, acks))
        disk.wait_for(1)
        clients += [send(broker, write(topic, acks))[0] for _ in range(20)]
        assert all(is_waiting(broker, each) for each in clients)
    assert [results(each) for each in clients] == [[(NONE, offset)] for offset in range(1, 22)]
    assert disk.syncs_of(topic) == 2


def wide_write(topic, partitions, acks=-1):
    request = write(topic, acks)
    each = (write(topic, partition=number).topic_data[0].partition_data[0] for number in range(partitions))
    request.topic_data[0].partition_data = list(each)
    return request


def test_the_partitions_of_a_request_share_their_syncs(broker, disk):
    """Another thread may begin a round before the last partition has been appended to."""
    topic = written_topic(broker, partitions=100)
    disk.synced.clear()
    with disk.slow():
        (client,) = send(broker, wide_write(topic, 100))
    assert results(client) == [(NONE, 1)] * 100
    assert len(disk.synced) == disk.rounds <= 2


def test_a_write_and_a_commit_do_not_queue_behind_another_clients_partitions(broker, disk):
    wide, other = written_topic(broker, partitions=100), written_topic(broker)
    offsets = [OffsetCommitRequestTopic(name=other, partitions=[OffsetCommitRequestPartition(committed_offset=1)])]
    commit, committer = OffsetCommitRequest(group_id="group", topics=offsets), broker.client()
    broker.call(commit, 8)
    disk.synced.clear()
    with disk.slow():
        assert results(*send(broker, wide_write(wide, 100, acks=1))) == [(NONE, 1)] * 100
        disk.wait_for(1)
        (writer,) = send(broker, write(other))
        committer.send(commit, 8)
        broker.turn(committer)
    assert (results(writer), committer.response().topics[0].partitions[0].error_code) == ([(NONE, 1)], 0)
    assert [each.name for each in disk.synced] == [JOURNAL_FILE] * 2


def test_first_syncs_run_in_parallel_and_delay_no_round(broker, disk, monkeypatch):
    old, new = written_topic(broker), new_topic(broker, partitions=SYNCERS + 4)
    monkeypatch.setitem(globals(), "has_records", lambda path: path.suffix == ".log")
    with disk.slow():
        (first,) = send(broker, wide_write(new, SYNCERS + 4))
        disk.wait_for(SYNCERS)
        assert results(*send(broker, write(old))) == [(NONE, 1)]
    assert results(first) == [(NONE, 0)] * (SYNCERS + 4)


def test_a_large_end_is_synced_in_its_segment_and_the_next_in_the_journal(broker, disk):
    topic = written_topic(broker)
    disk.synced.clear()
    for offset, size in enumerate((MAX_TAIL_BYTES, 1), 1):
        assert results(*send(broker, write(topic, size=size))) == [(NONE, offset)]
    assert [each.name for each in disk.synced] == [f"{0:020}.log", JOURNAL_FILE]


def test_only_a_lone_write_that_waits_for_a_quick_disk_syncs_on_the_loop(broker, disk, monkeypatch):
    def syncs_on_loop(acks=-1):
        before, count = disk.on_loop, readable(broker, topic)
        send(broker, write(topic, acks))
        eventually(lambda: readable(broker, topic) > count, "the record")
        return disk.on_loop > before

    topic = written_topic(broker)
    assert not syncs_on_loop()
    monkeypatch.setattr(sync_rounds, "QUICK_MS", 1e6)
    monkeypatch.setattr(sync_rounds, "HALTING_MS", 1e6)
    eventually(syncs_on_loop, "enough quick rounds")
    assert not any(syncs_on_loop(acks=1) for _ in range(5))
    monkeypatch.setattr(sync_rounds, "HALTING_MS", 0)
    syncs_on_loop()
    assert not any(syncs_on_loop() for _ in range(5))


def test_the_starts_of_a_wide_deletion_are_stored_in_parallel(broker, monkeypatch):
    topic, together, fsync = written_topic(broker, partitions=24), threading.Barrier(8), os.fsync
    arrivals = iter(range(together.parties))

    def sync(fd):
        if "recorded-log-start" in path_of(fd) and next(arrivals, None) is not None:
            together.wait(TIMEOUT_S / 2)
        fsync(fd)

    monkeypatch.setattr(os, "fsync", sync)
    wanted = [DeleteRecordsPartition(partition_index=number, offset=1) for number in range(24)]
    response = broker.call(DeleteRecordsRequest(topics=[DeleteRecordsTopic(name=topic, partitions=wanted)]), 1)
    assert [(each.error_code, each.low_watermark) for each in response.topics[0].partitions] == [(NONE, 1)] * 24
    assert [broker.partition(topic, number).log.start_file.stored_start for number in range(24)] == [1] * 24
    assert (next(arrivals, None), together.broken) == (None, False)


def test_the_names_of_a_new_log_and_of_a_new_segment_are_synced(broker, disk, monkeypatch):
    topic = written_topic(broker, {"segment.bytes": "1000"})
    log = broker.partition(topic).log
    directory = Path(log.directory).resolve()
    assert {directory, directory.parent} <= {*disk.synced}
    monkeypatch.setattr(log.env, "schedule_in", lambda *_: None)  # or the flush of the closed segment would sync them
    for offset in (1, 2):
        disk.synced.clear()
        assert results(*send(broker, write(topic, size=900))) == [(NONE, offset)]
        assert log.active_segment.base_offset == offset
        assert {directory, directory / f"{offset:020}.log"} <= {*disk.synced}


def test_the_internal_topics_wait_too(broker, disk):
    def is_synced(name):
        local = broker.partition(name).log.local
        return local.synced.message_offset == local.log_end_offset

    topic, initialize = written_topic(broker), InitProducerIdRequest(transactional_id="t", transaction_timeout_ms=9_000)
    broker.call(FindCoordinatorRequest(key="t", key_type=1), 1)
    eventually(lambda: not broker.call(initialize, 1).error_code, "the transaction coordinator")
    offsets = [OffsetCommitRequestTopic(name=topic, partitions=[OffsetCommitRequestPartition(committed_offset=1)])]
    committer, producer = broker.client(), broker.client()
    with disk.slow():
        committer.send(OffsetCommitRequest(group_id="group", topics=offsets), 8)
        producer.send(initialize, 1)
        broker.turn(committer, producer)
        eventually(lambda: disk.waiting and not any(map(is_synced, (OFFSETS_TOPIC, TRANSACTION_TOPIC))), "the appends")
        assert (is_waiting(broker, committer), is_waiting(broker, producer)) == (True, True)
    assert (committer.response().topics[0].partitions[0].error_code, producer.response().error_code) == (0, 0)


def test_a_leader_with_other_replicas_waits_for_its_disk_too(broker, disk):
    topic = written_topic(broker)
    lead(broker, topic, [1, 2])
    with disk.slow():
        assert results(*send(broker, write(topic, acks=1))) == [(NONE, 1)]
        assert readable(broker, topic) == 1
    eventually(lambda: readable(broker, topic) == 2, "the record")


@pytest.mark.parametrize("acks", [-1, 1])
def test_an_explicit_flush_messages_syncs_as_in_kafka(broker, disk, acks):
    topic = written_topic(broker, {"flush.messages": "3"})
    with disk.slow():
        assert results(*send(broker, write(topic, acks))) == [(NONE, 1)]
        (third,) = send(broker, write(topic, acks))
        disk.wait_for(1)
        assert (readable(broker, topic), is_waiting(broker, third)) == (2, True)
    assert results(third) == [(NONE, 2)]
    assert results(*send(broker, write(topic, acks))) == [(NONE, 3)]
    assert (disk.syncs_of(topic), disk.rounds) == (1, 0)


def test_the_syncs_are_described_as_flush_messages(broker):
    def flushes(configs):
        return [(each.value, each.config_source) for each in configs if each.name.endswith("messages")]

    def described(kind, name):
        resource = DescribeConfigsResource(resource_type=kind, resource_name=name, configuration_keys=None)
        return flushes(broker.call(DescribeConfigsRequest(resources=[resource]), 4).results[0].configs)

    topic = CreatableTopic(name="validated", num_partitions=1, replication_factor=1)
    (created,) = broker.call(CreateTopicsRequest(topics=[topic], validate_only=True), 5).topics
    assert flushes(created.configs) == described(2, new_topic(broker)) == described(4, "1") == [("1", Source.DEFAULT)]
    assert described(2, new_topic(broker, {"flush.messages": "7"})) == [("7", Source.TOPIC)]


def test_a_dynamic_setting_with_the_default_value_ends_the_syncs_until_it_is_deleted(broker, disk):
    topic = written_topic(broker)
    log = broker.partition(topic).log
    for operation, syncs in ((0, 0), (1, 1)):
        config = AlterableConfig(name="log.flush.interval.messages", config_operation=operation, value=str(MAX_INT64))
        resource = AlterConfigsResource(resource_type=4, resource_name="", configs=[config])
        assert not broker.call(IncrementalAlterConfigsRequest(resources=[resource]), 1).responses[0].error_code
        eventually(lambda syncs=syncs: log.config.syncs_by_default == syncs, "the setting")
        disk.synced.clear()
        assert results(*send(broker, write(topic))) == [(NONE, 1 + operation)]
        assert disk.syncs_of(topic) == syncs


@pytest.mark.parametrize(("configs", "acks"), [({}, -1), ({"flush.messages": "1"}, 1)])
def test_a_failed_sync_fails_the_log_directory_and_is_not_repeated(tmp_path, monkeypatch, configs, acks):
    settings = {**SYNCS, "log.dirs": ",".join(str(tmp_path / name) for name in "ab")}
    with (
        driven_broker(tmp_path / "broker", settings) as broker,
        monkeypatch.context() as patch,
    ):
        topic = written_topic(broker, configs)
        log, disk = broker.partition(topic).log, Disk(patch)
        disk.error = OSError(errno.EIO, "the disk has failed")
        ((error, _),) = results(*send(broker, write(topic, acks)))
        assert error in (ErrorCode.KAFKA_STORAGE_ERROR, ErrorCode.NOT_LEADER_OR_FOLLOWER)
        assert (log.high_watermark, disk.syncs_of(topic)) == (1, 0)
        assert not log.env.disks[log.parent_dir].is_online
