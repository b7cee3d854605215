"""Work on many partitions rewrites each checkpoint once, and no crash leaves a line that misleads a start."""

import os
import shutil
from pathlib import Path
from types import SimpleNamespace

import pytest

from odradek.broker.replication.become_leader_or_follower import RoleChanges
from odradek.broker.replication.follower.fetch_states import InitialFetchState
from odradek.broker.replication.follower.fetcher import FailedPartitions, FollowerSide, ReplicaFetcher
from odradek.broker.replication.follower.session import Answer
from odradek.log.files.checkpoint import (
    CLEANER_CHECKPOINT,
    HIGH_WATERMARK_CHECKPOINT,
    LOG_START_OFFSET_CHECKPOINT,
    RECOVERY_POINT_CHECKPOINT,
    OffsetCheckpoint,
)
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.messages.leader_and_isr import (
    LeaderAndIsrPartitionState,
    LeaderAndIsrRequest,
    LeaderAndIsrTopicState,
)
from odradek.network.protocol.messages.stop_replica import (
    StopReplicaPartitionState,
    StopReplicaRequest,
    StopReplicaTopicState,
)
from tests.unit.broker.harness import TOPIC_ID, LeadingBroker
from tests.unit.log.harness import append, contents
from tests.unit.log.management.manager_harness import Broker, crash, new

KEPT, *OTHERS = ALL = [TopicPartition("t", number) for number in range(4)]
FILES = [RECOVERY_POINT_CHECKPOINT, LOG_START_OFFSET_CHECKPOINT, CLEANER_CHECKPOINT]


@pytest.fixture
def broker(tmp_path):
    """Follows four logs with the flushed offsets 2 to 4, and a line in each checkpoint."""
    broker = LeadingBroker(tmp_path)
    states = [
        LeaderAndIsrPartitionState(partition_index=tp.partition, leader=2, leader_epoch=1, isr=[2], replicas=[1, 2])
        for tp in ALL
    ]
    topic = LeaderAndIsrTopicState(topic_name="t", topic_id=TOPIC_ID, partition_states=states)
    RoleChanges(broker.manager).become_leader_or_follower(LeaderAndIsrRequest(topic_states=[topic]), 7, lambda *_: None)
    logs = broker.logs = broker.manager.log_manager
    for log in logs.all_logs():
        for _ in range(5):
            append(log, b"old")
        log.offsets.update_high_watermark(2)
        log.offsets.maybe_increment_log_start_offset(2, "a test")
        log.flush()
        logs.cleaner.manager.update_position(broker.directory, log.topic_partition, 2)
    logs.maintenance.checkpoint(broker.directory)
    broker.scheduler.tick()
    return broker


@pytest.fixture
def written(broker, monkeypatch):
    names, write = [], OffsetCheckpoint.write
    monkeypatch.setattr(
        OffsetCheckpoint, "write", lambda file, lines: names.append(Path(file.path).name) or write(file, lines)
    )
    return names


def lines(directory, name=RECOVERY_POINT_CHECKPOINT):
    return OffsetCheckpoint(Path(directory, name)).read()


def delete_others(broker):
    states = [StopReplicaPartitionState(partition_index=n, leader_epoch=-2, delete_partition=True) for _, n in OTHERS]
    request = StopReplicaRequest(topic_states=[StopReplicaTopicState(topic_name="t", partition_states=states)])
    RoleChanges(broker.manager).stop_replicas(request, 3, lambda *_: None)


def diverge_others(broker):
    manager = broker.manager
    answers = dict.fromkeys(OTHERS, Answer(diverging_epoch=(0, 3)))
    leader = SimpleNamespace(fetch=lambda *_: answers, close=lambda: None)
    side = FollowerSide(manager.partitions, manager.traffic, lambda _: None)
    fetcher = ReplicaFetcher("fetcher", leader, side, FailedPartitions(), broker.clock, 100, 1 << 20)
    fetcher.add(dict.fromkeys(OTHERS, InitialFetchState(TOPIC_ID, SimpleNamespace(id=2), 1, 5)))
    fetcher.step()
    assert [broker.logs.get_log(tp).log_end_offset for tp in ALL] == [5, 3, 3, 3]


def killed_during(work, broker):
    """A copy of the log directory from before each sync."""
    copies = []
    with pytest.MonkeyPatch.context() as patch:
        directory, ignore = broker.directory, shutil.ignore_patterns("*index")  # large, and rebuilt by a recovery
        patch.setattr(
            os, "fsync", lambda _: copies.append(shutil.copytree(directory, f"{directory}{len(copies)}", ignore=ignore))
        )
        work(broker)
    assert len(copies) > len(OTHERS)
    return copies


def test_a_deletion_writes_each_checkpoint_once(broker, written):
    delete_others(broker)
    assert written == FILES
    assert [lines(broker.directory, name) for name in FILES] == [{KEPT: 5}, {KEPT: 2}, {KEPT: 2}]


def test_a_recreated_topic_inherits_no_line_after_a_kill_during_the_deletion(broker):
    for directory in killed_during(delete_others, broker):
        logs = Broker(directory).start()
        gone = [tp for tp in ALL if logs.get_log(tp) is None]
        for tp in gone:
            append(new(logs, tp), b"new")
        crash(logs)
        logs.cleaner.shutdown()
        logs = Broker(directory).start()
        for tp in ALL:
            expected = ([(0, b"new")], 0, 0) if tp in gone else ([(offset, b"old") for offset in (2, 3, 4)], 5, 2)
            log = logs.get_log(tp)
            assert (contents(log), log.recovery_point, logs.first_dirty_offset(log)) == expected
        logs.shutdown()


def test_a_directory_that_is_absent_for_one_start_keeps_its_start_and_high_watermark(broker, tmp_path_factory):
    broker.manager.checkpoint_high_watermarks()
    broker.logs.shutdown()
    home = Path(broker.directory, "t-0")
    away = home.rename(tmp_path_factory.mktemp("away") / home.name)
    Broker(broker.directory).start().shutdown()
    assert lines(broker.directory, HIGH_WATERMARK_CHECKPOINT)[KEPT] == 2
    away.rename(home)
    logs = Broker(broker.directory).start()
    assert (logs.get_log(KEPT).log_start_offset, logs.get_log(KEPT).log_end_offset) == (2, 5)
    logs.shutdown()


@pytest.mark.parametrize("periodic", ["checkpoint_recovery_points", "checkpoint_log_start_offsets"])
def test_a_periodic_checkpoint_does_not_bring_back_logs_that_it_had_listed(broker, monkeypatch, periodic):
    listed = broker.logs.all_logs()
    delete_others(broker)
    with monkeypatch.context() as patch:
        patch.setattr(broker.logs._table, "in_dir", lambda _: listed)
        getattr(broker.logs.maintenance, periodic)()
    assert [list(lines(broker.directory, name)) for name in FILES] == [[KEPT]] * 3


def test_the_truncations_of_one_fetch_write_the_recovery_points_once(broker, written):
    diverge_others(broker)
    assert written == [RECOVERY_POINT_CHECKPOINT]
    assert lines(broker.directory) == {KEPT: 5} | dict.fromkeys(OTHERS, 3)


def test_these_truncations_also_store_flushes_since_the_last_checkpoint_in_one_write(broker, written):
    broker.logs.maintenance.store_recovery_points(dict.fromkeys(broker.logs.all_logs(), 0))
    written.clear()
    diverge_others(broker)
    assert written == [RECOVERY_POINT_CHECKPOINT]
    assert lines(broker.directory) == {KEPT: 0} | dict.fromkeys(OTHERS, 3)


def test_a_kill_during_these_truncations_looks_like_no_loss(broker):
    for directory in killed_during(diverge_others, broker):
        logs = Broker(directory).start()
        assert {(log.log_end_offset, log.losses.is_shortened) for log in logs.all_logs()} <= {(3, False), (5, False)}
        logs.shutdown()


def test_only_a_truncation_below_the_stored_recovery_point_writes_it(broker, written):
    append(broker.logs.get_log(KEPT), b"unflushed")
    broker.logs.truncate_to({KEPT: 5})
    assert written == []
    broker.logs.truncate_to({KEPT: 4})
    assert lines(broker.directory)[KEPT] == 4
    broker.logs.truncate_fully_and_start_at(KEPT, 3)
    assert lines(broker.directory)[KEPT] == 3


def test_requests_for_an_early_high_watermark_checkpoint_share_one_write(broker, written, monkeypatch):
    tasks = []
    monkeypatch.setattr(broker.scheduler, "schedule_once", lambda name, task, delay_ms: tasks.append(task))
    for count in (1, 2):
        for _ in range(5):
            broker.manager.checkpoint_soon()
        while tasks:
            tasks.pop()()
        assert written == [HIGH_WATERMARK_CHECKPOINT] * count
