"""The batches that a share fetch gets of a real log, and the offsets that it skips."""

from __future__ import annotations

import os
from types import SimpleNamespace

import pytest

from odradek.broker.replication.results import LogReadResult
from odradek.broker.share.log_source import LogSource, span_of
from odradek.log.errors import CorruptRecordError
from odradek.log.files.file_range import LogFileRange, OpenFile
from odradek.log.files.txn_index import AbortedTxn
from odradek.log.records.batch import CONTROL_MASK, HEADER, HEADER_SIZE, LOG_OVERHEAD, TRANSACTIONAL_MASK
from odradek.network.protocol.errors import ErrorCode
from tests.unit.log.harness import Harness, append
from tests.unit.log.test_damaged_segments import flipped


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
    with pytest.raises(CorruptRecordError, match="invalid size of 0 bytes"):
        read(bytes(100), 0, 9)


@pytest.mark.parametrize("bit", [CONTROL_MASK, 0x01], ids=["skipped", "delivered"])
def test_a_batch_with_a_changed_attribute_is_neither_skipped_nor_delivered(tmp_path, monkeypatch, bit):
    harness, suspected = Harness(tmp_path), []
    harness.env.on_suspicion = lambda *place: suspected.append(place)
    log = harness.open()
    append(log, b"first")
    append(log, b"second")

    def read_records(*_):
        info = log.read(0, 1000)
        found = LogReadResult(ErrorCode.NONE)
        found.records, found.size, found.fetch_offset_metadata = (
            info.records,
            len(info.records),
            info.fetch_offset_metadata,
        )
        return found

    monkeypatch.setattr("odradek.broker.replication._leader.partition_reads.read_records", read_records)
    source = LogSource(SimpleNamespace(topic_id=None, log=log), harness.clock)
    assert source.read(0, 1, 1000, False, True).last_offset == 1
    harness.clock.advance(20_000)
    with flipped(log.active_segment.path, 22, bit), pytest.raises(CorruptRecordError):
        source.read(0, 1, 1000, False, True)
    assert set(suspected) == {(log.topic_partition, 0)}
