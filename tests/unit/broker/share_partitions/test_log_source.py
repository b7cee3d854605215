"""The batches that a share fetch gets of a real log, and the offsets that it skips."""

from __future__ import annotations

import os
from random import Random
from types import SimpleNamespace

import pytest

from odradek.broker.replication.leader.cold_reads import ColdRead
from odradek.broker.replication.results import LogReadResult
from odradek.broker.share_partitions.log_source import LogSource, span_of
from odradek.log.config import LogConfig
from odradek.log.errors import CorruptRecordError
from odradek.log.files.file_range import LogFileRange, OpenFile
from odradek.log.partition.local.read_checks import MUST_WAIT
from odradek.log.records.batch import CONTROL_MASK, HEADER, HEADER_SIZE, LOG_OVERHEAD, TRANSACTIONAL_MASK
from odradek.log.segments.txn_index import AbortedTxn
from odradek.network.protocol.errors import ErrorCode
from tests.unit.log.harness import Harness, append
from tests.unit.log.integrity.test_damaged_segments import flipped
from tests.unit.log.partition.local.test_read_checks import Backlog


def batch(first, last, attributes=0, producer_id=-1, size=100):
    head = HEADER.pack(first, size - LOG_OVERHEAD, 0, 2, 0, attributes, last - first, 0, 0, producer_id, 0, 0, 1)
    return head + bytes(size - HEADER_SIZE)


@pytest.fixture
def read(tmp_path):
    def read(data, first, last, aborted=()):
        (tmp_path / "log").write_bytes(b"before" + data)
        records = LogFileRange(OpenFile(os.open(tmp_path / "log", os.O_RDONLY)), 6, len(data))
        span = span_of(records, first, last, aborted)
        return span and (span.records and span.records.size, span.last_offset, span.skipped)

    return read


def test_whole_batches_up_to_the_last_offset(read):
    data = b"".join(batch(offset, offset + 9) for offset in range(0, 3000, 10))
    assert read(data, 3, 2504) == (25_100, 2509, [])
    assert read(data[:250], 0, 2504) == (200, 19, [])
    assert read(data[:205], 0, 2504) == (200, 19, [])
    assert read(data[:99], 0, 5) is None
    assert read(batch(0, 0, size=20_000) + batch(1, 1), 0, 1) == (20_100, 1, [])


def test_gaps_are_skipped_and_a_batch_behind_the_last_offset_is_left(read):
    data = batch(5, 9) + batch(20, 24) + batch(1000, 1004)
    assert read(data, 0, 30) == (200, 999, [(0, 4), (10, 19), (25, 999)])
    assert read(data, 0, 2) == (None, 4, [(0, 4)])


def test_markers_and_aborted_batches_are_skipped(read):
    marker = CONTROL_MASK | TRANSACTIONAL_MASK
    data = b"".join(
        batch(*fields)
        for fields in [
            (0, 4, TRANSACTIONAL_MASK, 7),
            (5, 5, marker, 7),
            (6, 6, TRANSACTIONAL_MASK, 8),
            (7, 7, TRANSACTIONAL_MASK, 7),
            (8, 8, marker, 7),
        ]
    )
    aborted = [AbortedTxn(7, 0, 5, 6)]
    assert read(data, 0, 99, aborted) == (400, 8, [(0, 5), (8, 8)])
    assert read(data, 0, 1, aborted) == (None, 5, [(0, 5)])
    assert read(data, 0, 99) == (400, 8, [(5, 5), (8, 8)])


def test_messages_of_an_old_format_have_no_gaps(read):
    message = (7).to_bytes(8) + (14).to_bytes(4) + bytes(14)
    assert read(message, 3, 99) == (26, 7, [])


def test_an_impossible_size_is_an_error(read):
    with pytest.raises(CorruptRecordError, match="invalid size field 0 "):
        read(bytes(100), 0, 9)


@pytest.mark.parametrize("bit", [CONTROL_MASK, 0x01], ids=["skipped", "delivered"])
def test_a_batch_with_a_changed_attribute_is_neither_skipped_nor_delivered(tmp_path, monkeypatch, bit):
    harness, suspected = Harness(tmp_path), []
    harness.env.on_suspicion = lambda *place: suspected.append(place)
    log = harness.open()
    append(log, b"first")
    append(log, b"second")

    def read_records(*_, **_named):
        info = log.read(0, 1000)
        found = LogReadResult(ErrorCode.NONE)
        found.records, found.size, found.fetch_offset_metadata = (
            info.records,
            len(info.records),
            info.fetch_offset_metadata,
        )
        return found

    monkeypatch.setattr("odradek.broker.replication.leader.partition_reads.read_records", read_records)
    source = LogSource(SimpleNamespace(topic_id=None, log=log, leader_epoch=0), harness.clock)
    assert source.read(0, 1, 1000, False, True).last_offset == 1
    harness.clock.advance(20_000)
    with flipped(log.active_segment.path, 22, bit), pytest.raises(CorruptRecordError):
        source.read(0, 1, 1000, False, True)
    assert set(suspected) == {(log.topic_partition, 0)}


@pytest.mark.parametrize("seed", range(3))
def test_a_fetch_that_continues_the_last_read_gets_what_its_own_read_would(tmp_path, monkeypatch, seed):
    random, harness, reads = Random(seed), Harness(tmp_path, LogConfig()), []
    log = harness.open()

    def read_records(partition, params, wanted, size, is_first, *_, **_named):
        reads.append(partition)
        found = LogReadResult(ErrorCode.NONE)
        found.records = log.read(wanted.fetch_offset, size, min_one_message=is_first).records
        found.size = found.records.size
        return found

    def seen(span):
        return span and (span.records.read(), span.last_offset, span.skipped)

    monkeypatch.setattr("odradek.broker.replication.leader.partition_reads.read_records", read_records)
    own, other = (SimpleNamespace(topic_id=None, log=log, leader_epoch=0) for _ in range(2))
    source, first = LogSource(own, harness.clock), 0

    def is_read(committed=False):
        nonlocal first
        while log.log_end_offset < first + 40:
            append(log, *[bytes(random.choice((1, 50, 900)))] * random.randint(1, 3))
        asked = (
            first,
            first + random.randrange(8),
            random.choice((100, 1000, 1 << 24)),
            committed,
            random.random() < 0.8,
        )
        reads.clear()
        span = source.read(*asked)
        assert seen(span) == seen(LogSource(other, harness.clock).read(*asked))
        first = first if span is None else span.last_offset + 1
        return reads[0] is own

    assert 5 < sum(is_read() for _ in range(200)) < 100
    for change in (lambda: harness.clock.advance(20), lambda: setattr(own, "leader_epoch", 1)):
        while source._kept is None or len(source._kept.positions) - source._kept.used < 5000:
            is_read()
        change()
        assert is_read()


def cold_partition(backlog, queued, monkeypatch):
    """Its reads that would wait go to `queued`. They count as the reader's while that is not empty."""

    def read_records(_partition, _params, wanted, size, is_first, *rest, **_named):
        info = backlog.log.read(wanted.fetch_offset, size, min_one_message=is_first, may_wait=not rest[-1])
        if info is MUST_WAIT:
            if not queued:
                return ColdRead(SimpleNamespace(submit=lambda lane, work: queued.append(work)))
            info = backlog.log.read(wanted.fetch_offset, size, min_one_message=is_first)
        found = LogReadResult(ErrorCode.NONE)
        found.records, found.size = info.records, len(info.records)
        return found

    monkeypatch.setattr("odradek.broker.replication.leader.partition_reads.read_records", read_records)
    environment = SimpleNamespace(delayed=SimpleNamespace(check_all=lambda _: None))
    partition = SimpleNamespace(topic_id=None, topic_partition=None, leader_epoch=0, environment=environment)
    return partition


def test_groups_that_displace_each_others_checks_cause_few_more_than_they_are_sent(tmp_path, monkeypatch):
    backlog, queued = Backlog(tmp_path, monkeypatch), []
    monkeypatch.setattr("odradek.log.segments.checked.MAX_VERIFIED", 2)
    places = [append(backlog.log, bytes(10_000)).first_offset for _ in range(900)][::300]
    backlog.clock.advance(20_000)

    def take(source, offset):
        backlog.clock.advance(20)
        while (span := source.read(offset, offset, 50 << 20, False, True)) is None:
            queued[0]()
            queued.clear()
        return span.records.size

    partition = cold_partition(backlog, queued, monkeypatch)
    sources = {place: LogSource(partition, backlog.clock) for place in places}
    sent = sum(take(source, place + step) for step in range(20) for place, source in sources.items())
    assert sum(backlog.checks) < 30 * sent


@pytest.mark.parametrize(("passed_ms", "is_served"), [(19, True), (20, False)])
def test_a_fetch_that_returns_late_has_its_records_prepared_again(tmp_path, monkeypatch, passed_ms, is_served):
    backlog, queued = Backlog(tmp_path, monkeypatch), []

    def read_records(_partition, _params, wanted, size, is_first, *rest, **_named):
        if rest[-1] and not queued:
            return ColdRead(SimpleNamespace(submit=lambda lane, work: queued.append(work)))
        found = LogReadResult(ErrorCode.NONE)
        found.records = backlog.log.read(wanted.fetch_offset, size, min_one_message=is_first).records
        found.size = found.records.size
        return found

    monkeypatch.setattr("odradek.broker.replication.leader.partition_reads.read_records", read_records)
    environment = SimpleNamespace(delayed=SimpleNamespace(check_all=lambda _: None))
    partition = SimpleNamespace(topic_id=None, topic_partition=None, leader_epoch=0, environment=environment)
    source = LogSource(partition, backlog.clock)
    assert source.read(0, 0, 1000, False, True) is None
    queued[0]()
    queued.clear()
    backlog.clock.advance(passed_ms)
    assert (source.read(0, 0, 1000, False, True) is not None, not queued) == (is_served, is_served)


@pytest.mark.parametrize("count", [1, 100])
def test_fetches_that_always_return_late_get_the_backlog(tmp_path, monkeypatch, count):
    """They do not wait for the reader if another partition has records, and its check has expired before the next."""
    backlog, queued = Backlog(tmp_path, monkeypatch), []
    first = min(append(backlog.log, bytes(1000)).first_offset for _ in range(300))

    def fetch():
        backlog.clock.advance(25_000)
        span = source.read(first, first + count - 1, 1 << 20, False, True)
        if queued:
            queued[0]()
            queued.clear()
        return span

    partition = cold_partition(backlog, queued, monkeypatch)
    source = LogSource(partition, backlog.clock)
    source._used_bytes = 0  # it starts with its smallest read
    assert fetch() is None
    assert any(fetch() for _ in range(3))


def test_a_fetch_gets_the_error_that_reader_threads_have_met_twice(tmp_path, monkeypatch):
    backlog, queued = Backlog(tmp_path, monkeypatch), []
    source = LogSource(cold_partition(backlog, queued, monkeypatch), backlog.clock)
    with backlog.damaged(0):
        for _ in range(2):
            assert source.read(0, 0, 1000, False, True) is None
            [read] = queued
            read()
            queued.clear()
        with pytest.raises(CorruptRecordError):
            source.read(0, 0, 1000, False, True)
        assert (source.read(0, 0, 1000, False, True), len(queued)) == (None, 1)


def test_a_fetch_that_reads_by_itself_takes_only_what_a_reader_thread_has_loaded(tmp_path, monkeypatch):
    backlog, queued = Backlog(tmp_path, monkeypatch), []
    first = min(append(backlog.log, bytes(100_000)).first_offset for _ in range(30))
    backlog.clock.advance(20_000)
    source = LogSource(cold_partition(backlog, queued, monkeypatch), backlog.clock)
    for _ in range(2):
        assert source.read(first, first, 50 << 20, False, True) is None
        queued[0]()
        queued.clear()
        backlog.clock.advance(300)
    backlog.checks.clear()
    assert source.read(first, first + 29, 50 << 20, False, True).records.size
    assert not backlog.checks
