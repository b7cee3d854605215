"""Retention trusts the last entry of a sealed segment's time index, so a power cut must not make it older."""

from pathlib import Path

import pytest

from odradek.log.deletion.retention import delete_old_segments
from odradek.log.partition.local.local_log import LocalLog
from tests.unit.log.harness import Harness, append, contents, syncs

FIRST_TIME_INDEX = f"{0:020d}.timeindex"


@pytest.fixture
def harness(tmp_path: Path) -> Harness:
    return Harness(tmp_path)


def test_a_segment_that_was_flushed_before_its_roll_is_synced_at_the_roll(harness, monkeypatch):
    """The recovery point is already at its end: no later flush covers it, and no recovery rebuilds its indexes."""
    log = harness.open()
    append(log, b"one")
    log.flush()
    synced = syncs(monkeypatch)
    log.local.roll()
    assert synced == [FIRST_TIME_INDEX]


def test_a_segment_that_rolls_during_its_flush_is_synced_before_the_recovery_point_moves(harness, monkeypatch):
    log = harness.open()
    append(log, b"one")
    flush = LocalLog.flush

    def flush_and_roll(local, offset):
        flush(local, offset)
        local.roll()
        synced.clear()

    synced = syncs(monkeypatch)
    monkeypatch.setattr(LocalLog, "flush", flush_and_roll)
    log.flush()
    assert (log.recovery_point, synced) == (1, [FIRST_TIME_INDEX])


def test_an_ordinary_roll_syncs_nothing_itself(harness, monkeypatch):
    log = harness.open()
    append(log, b"one")
    synced = syncs(monkeypatch)
    log.local.roll()
    assert synced == []


@pytest.mark.parametrize("entries", [1, 100])
@pytest.mark.parametrize("has_timestamps", [True, False])
def test_a_time_index_of_zeros_is_rebuilt_instead_of_expiring_its_segment(harness, entries, has_timestamps):
    log = harness.open()
    timestamp = harness.clock.wall_ms() if has_timestamps else -1
    append(log, b"one", timestamp=timestamp)
    log.roll()
    harness.stop(log)
    (harness.partition_dir / FIRST_TIME_INDEX).write_bytes(bytes(12 * entries))
    log = harness.open(clean=False, recovery_point=1)
    log.offsets.update_high_watermark(1)
    assert log.segments[0].max_timestamp.timestamp == timestamp
    assert delete_old_segments(log) == 0
    assert contents(log) == [(0, b"one")]


def test_a_record_with_timestamp_zero_is_no_corruption(harness, caplog):
    log = harness.open()
    append(log, b"one", timestamp=0)
    log.roll()
    harness.stop(log)
    assert (harness.partition_dir / FIRST_TIME_INDEX).read_bytes() == bytes(12)
    assert harness.open().segments[0].largest_timestamp == 0
    assert "rebuilding" not in caplog.text
