"""`flush.messages` holds whatever happens to the partition while a flush runs without its lock."""

import os
import threading

import pytest

from odradek.broker.replication.log_dirs import future_log
from odradek.log.partition import leader_appends
from odradek.log.partition.journaling import LogJournal
from odradek.log.partition.local.local_log import LocalLog
from odradek.log.records.append_types import AppendOrigin
from odradek.log.segments import file_records
from odradek.network.protocol.errors import ErrorCode
from tests.support.appends import checked
from tests.support.wire import batch
from tests.unit.broker.requests.driven import driven_broker
from tests.unit.broker.requests.produce.test_costs import are_unlocked, batch_of, held, new_topic, results, send

NONE = ErrorCode.NONE


@pytest.fixture(scope="module")
def broker(tmp_path_factory):
    with driven_broker(tmp_path_factory.mktemp("flushes")) as running:
        yield running


@pytest.fixture
def topic(broker):
    """With one flushed record."""
    name = new_topic(broker, {"flush.messages": "1"})
    assert results(*send(broker, batch_of(name))) == [(NONE, 0)]
    broker.partition(name).log.flush()
    return name


def write(log):
    run = leader_appends.Run(AppendOrigin.CLIENT, lambda _: False)
    run.batches[0] = checked(log, batch([b"v"]))
    log.append_as_leader(run, run.batches, log.latest_epoch)
    assert run.size > 0
    assert not run.special_results


def test_a_flush_does_not_return_before_the_sync_that_covers_its_records(broker, topic, monkeypatch):
    log = broker.partition(topic).log
    write(log)
    first, second = threading.Thread(target=log.flush), threading.Thread(target=log.flush)
    with held(monkeypatch, os, "fsync") as arrived:
        first.start()
        assert arrived.wait(30)
        second.start()
        second.join(0.2)
        assert (second.is_alive(), log.local.recovery_point) == (True, 1)
    first.join()
    second.join()
    assert log.local.recovery_point == 2


def test_a_sync_that_began_before_a_write_does_not_count_for_it(broker, topic, monkeypatch):
    log, pwrite = broker.partition(topic).log, file_records.pwrite_fully
    records = log.active_segment.records
    monkeypatch.setattr(file_records, "pwrite_fully", lambda *arguments: (records.flush(), pwrite(*arguments)))
    write(log)
    assert records.flush()


def test_records_that_replace_truncated_ones_are_flushed(broker, topic, monkeypatch):
    partition = broker.partition(topic)
    write(partition.log)
    flush = threading.Thread(target=partition.log.flush)
    with held(monkeypatch, LocalLog, "_timed_flush") as arrived:
        flush.start()
        assert arrived.wait(30)
        partition.truncate_to(1)
    flush.join()
    assert partition.log.local.recovery_point == 1


@pytest.mark.parametrize("acks", [-1, 1])
def test_an_append_that_is_truncated_before_its_flush_is_not_acknowledged(broker, topic, monkeypatch, acks):
    request = batch_of(topic)
    request.acks = acks
    with held(monkeypatch, LocalLog, "sync") as arrived:
        (lost,) = send(broker, request)
        assert arrived.wait(30)
        broker.set_leader(topic, 0, 2, [2])
        broker.partition(topic).truncate_to(1)
        broker.set_leader(topic, 0, 1, [1])
        (later,) = send(broker, request)
        assert not later.has_response
    assert results(later) == [(NONE, 1)]
    assert results(lost) == [(ErrorCode.NOT_LEADER_OR_FOLLOWER, 1)]


def test_an_append_whose_log_moves_before_its_flush_is_committed(tmp_path, monkeypatch):
    directories = [str(tmp_path / name) for name in "ab"]
    with driven_broker(tmp_path / "broker", {"log.dirs": ",".join(directories)}) as broker:
        topic = new_topic(broker, {"flush.messages": "1"})
        partition, logs = broker.partition(topic), broker.context.replica_manager.log_manager
        (other,) = set(directories) - {partition.log.parent_dir}
        request = batch_of(topic)
        request.acks, request.timeout_ms = -1, 30_000
        with held(monkeypatch, LogJournal, "sync") as arrived:
            (client,) = send(broker, request)
            assert arrived.wait(30)
            logs.moves.prefer(partition.topic_partition, other)
            assert future_log.begin(partition, logs, other)
            assert future_log.exchange(partition, logs, 1 << 20)
        assert results(client) == [(NONE, 0)]
        assert partition.log.high_watermark == 1
        monkeypatch.undo()


def test_a_follower_flushes_without_the_locks(broker, topic, monkeypatch):
    partition, records = broker.partition(topic), batch([b"v"])
    records[:8] = (1).to_bytes(8)
    append = threading.Thread(target=partition.append_as_follower, args=(records,))
    with held(monkeypatch, os, "fsync") as arrived:
        append.start()
        assert arrived.wait(30)
        assert are_unlocked(partition)
    append.join()
    assert partition.log.local.recovery_point == 2
