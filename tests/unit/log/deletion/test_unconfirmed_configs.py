"""Retention and compaction delete nothing unless the config that decided it is confirmed."""

from dataclasses import replace

import pytest

from odradek.log.cleaner.threads import LogCleaner
from odradek.log.deletion.retention import delete_old_segments
from odradek.log.recovery.loader import open_log
from tests.unit.log.harness import SMALL, Harness, append, contents

COMPACTED = replace(SMALL, cleanup_policy=frozenset({"compact"}), min_cleanable_dirty_ratio=0.0)


def write(log, *values):
    for value in values:
        append(log, value, timestamp=1)
    log.offsets.update_high_watermark(log.log_end_offset)
    return log


@pytest.mark.parametrize("limits", [{"retention_ms": 1}, {"retention_ms": -1, "retention_bytes": 0}])
def test_retention_waits_for_the_confirmation(tmp_path, limits):
    harness = Harness(tmp_path, replace(SMALL, **limits))
    log = write(harness.open(), b"old")
    harness.env.is_config_current = lambda *_: False
    assert delete_old_segments(log) == 0
    harness.env.is_config_current = lambda *asked: asked == (log.topic_partition, log.topic_id, log.config)
    assert delete_old_segments(log) == 1


def test_a_confirmation_does_not_cover_records_that_come_after_it(tmp_path):
    harness = Harness(tmp_path)
    log = write(harness.open(), b"before")
    log.roll()
    harness.env.is_config_current = lambda *_: bool(write(log, b"after"))
    delete_old_segments(log)
    assert contents(log) == [(1, b"after")]


def test_nothing_is_asked_without_cause_or_for_records_below_the_log_start(tmp_path):
    harness = Harness(tmp_path, replace(SMALL, retention_ms=-1))
    log = write(harness.open(), b"deleted")
    log.roll()
    write(log, b"kept").offsets.maybe_increment_log_start_offset(1, "DeleteRecords")
    harness.env.is_config_current = lambda *_: pytest.fail("asked")
    assert delete_old_segments(log) == 1


def test_an_unconfirmed_topic_is_not_compacted_and_keeps_no_other_waiting(tmp_path):
    harness = Harness(tmp_path)
    logs = [write(open_log(str(tmp_path / f"{name}-0"), COMPACTED, harness.env), b"1", b"2") for name in "ab"]
    for log in logs:
        log.roll()
    harness.env.is_config_current = lambda tp, *_: tp.topic == "b"
    cleaner = LogCleaner(lambda: logs, lambda: [str(tmp_path)], harness.clock)
    cleaner.step()
    assert [len(contents(log)) for log in logs] == [2, 1]

    harness.env.is_config_current = lambda *_: True
    cleaner.step()
    assert [len(contents(log)) for log in logs] == [1, 1]
