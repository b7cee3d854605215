"""Released names of the log that the product does not call give the results of the code that it does call."""

import pytest

from odradek.log.cleaner.offset_map import OffsetMap
from odradek.log.cleaner.survivors import CleanerStats, RetentionRules, _copy_batch, rebuild_batch
from odradek.log.cleaner.transactions import CleanedTransactions
from odradek.log.config import LogConfig
from odradek.log.errors import CorruptRecordError
from odradek.log.files.offset_index import OffsetPosition
from odradek.log.partition import appends, truncation
from odradek.log.partition.follower_appends import append_unflushed
from odradek.log.partition.recovery import recover_segment
from odradek.log.records.batch import CREATE_TIME, HEADER_SIZE, LOG_APPEND_TIME, RecordBatch
from odradek.log.records.compression import Codec
from odradek.log.records.record import iter_records
from odradek.log.records.record_walk import walk_records
from odradek.log.records.validation import AppendOrigin, Conversion, UpConverted, validate_for_leader
from tests.support.appends import append_as_leader
from tests.unit.log.harness import Harness, append, batch, contents, segment_bases

T0 = 1_700_000_000_000


@pytest.fixture
def log(tmp_path):
    """It has the offsets 0 to 2, in three batches."""
    made = Harness(tmp_path / "log", LogConfig(index_interval_bytes=0, flush_messages=4)).open()
    for value in (b"a", b"b", b"c"):
        append(made, value)
    return made


def at_offset(offset, *values):
    data = batch(*values, timestamp=T0)
    RecordBatch(data).assign(offset, 0)
    return data


def test_append_as_leader_flushes_and_raises(log, tmp_path):
    other = Harness(tmp_path / "other").open()
    append(other, b"a", b"b", b"c")
    assert appends.append_as_leader(log, batch(b"d"), 0) == append_as_leader(other, batch(b"d"), 0)
    assert log.recovery_point == 4
    with pytest.raises(CorruptRecordError):
        appends.append_as_leader(log, batch(b"e")[:-1] + b"?", 0)


def test_append_group_sets_each_outcome(log):
    group = [appends.Append(batch(value), False) for value in (b"d", b"e")]
    assert appends.append_group(log, group, 0, AppendOrigin.CLIENT) == 2 * len(batch(b"d"))
    assert [(each.outcome, each.first_offset, each.last_offset) for each in group] == [(None, 3, 3), (None, 4, 4)]
    damaged = appends.Append(batch(b"f")[:-1] + b"?", False)
    assert appends.append_group(log, [damaged], 0, AppendOrigin.CLIENT) == -1
    assert isinstance(damaged.outcome, CorruptRecordError)


def test_append_as_follower_flushes(log):
    assert appends.append_as_follower(log, at_offset(3, b"d")).last_offset == 3
    assert log.recovery_point == 4


def test_write_to_active_writes_only_what_needs_no_new_segment(tmp_path):
    log = Harness(tmp_path).open()
    assert not log.write_to_active(at_offset(0, b"a"), 0, 0, T0, 0)
    append_unflushed(log, at_offset(0, b"a"))
    assert not log.write_to_active(at_offset(1, bytes(900)), 1, 1, T0, 1)
    assert log.write_to_active(at_offset(1, b"b"), 1, 1, T0, 1)
    assert contents(log) == [(0, b"a"), (1, b"b")]


def test_the_cuts(log):
    assert [truncation.truncate_to(log, 2), truncation.truncate_to(log, 2)] == [True, False]
    truncation.truncate_fully_and_start_at(log, 10, 7)
    assert (log.log_start_offset, log.log_end_offset) == (7, 10)
    assert [each.base_offset for each in log.local.truncate_fully_and_start_at(20)] == [10]
    assert segment_bases(log) == [20]


def test_recover_segment_returns_the_bytes_that_it_cuts(log):
    segment = log.active_segment
    segment.records.append(b"torn")
    assert recover_segment(segment, None, None, is_in_tail=True) == 4
    assert segment.size == 3 * len(batch(b"a"))


def test_upper_bound_offset(log):
    assert log.active_segment.upper_bound_offset(OffsetPosition(0, 0), len(batch(b"a")) + 1) == 2
    assert log.active_segment.upper_bound_offset(OffsetPosition(0, 0), 1000) is None


@pytest.mark.parametrize("horizon", [None, T0 + 1000])
def test_rebuild_batch_gives_the_bytes_that_the_cleaner_writes(horizon):
    sent = RecordBatch(at_offset(5, b"a", b"b", b"c"))
    kept = list(iter_records(sent))[1:2]
    assert rebuild_batch(sent, kept, horizon) == _copy_batch(sent, bytearray([0, 1, 0]), horizon)


def test_clean_leaves_the_latest_record_of_a_key():
    offsets = OffsetMap(1024)
    offsets.put(b"k", 6)
    rules = RetentionRules(offsets, CleanedTransactions(), {}, T0, 1000, False, CleanerStats())
    cleaned = RecordBatch(rules.clean(RecordBatch(at_offset(5, b"old", b"new"))))
    assert [(each.offset, each.value) for each in iter_records(cleaned)] == [(6, b"new")]


@pytest.mark.parametrize("timestamp_type", [CREATE_TIME, LOG_APPEND_TIME])
def test_numbered_gives_what_the_validation_gives(timestamp_type):
    data, config = batch(b"a"), LogConfig()
    RecordBatch(data).set_max_timestamp(timestamp_type, T0)
    one, other = (UpConverted(b"sent", config, bytearray(data), Codec.NONE, Conversion(1, 2, 3)) for _ in range(2))
    numbered = one.numbered(70, 3, T0 + 5)
    validated = validate_for_leader(
        other, origin=AppendOrigin.CLIENT, config=config, next_offset=70, leader_epoch=3, now_ms=T0 + 5
    )
    assert (numbered.records, numbered.log_append_time) == (validated.records, validated.log_append_time)


def test_walk_records():
    assert walk_records(batch(b"a", b"b"), 2, HEADER_SIZE).offsets_in_sequence
