"""Recovery distinguishes the offsets that a power cut lost from those that compaction removed."""

from __future__ import annotations

import os
from dataclasses import replace

import pytest

from odradek.log.cleaner.threads import CleanerConfig
from odradek.log.files.seals import unseal
from odradek.log.records.record import Record
from tests.support.batches import build_batch
from tests.unit.log.harness import SMALL, append, batch, contents
from tests.unit.log.management.manager_harness import A0, Broker, crash, new

COMPACTED = replace(SMALL, cleanup_policy=frozenset({"compact"}))
VALUE = bytes(400)
"""Two fill a segment."""


def start(directory):
    return Broker(directory, config=COMPACTED, cleaner_config=CleanerConfig(0, 1 << 20)).start()


def fill(log):
    for _ in range(8):
        append(log, VALUE)
    log.offsets.update_high_watermark(log.log_end_offset)


@pytest.mark.parametrize("lost", [False, True])
def test_only_lost_offsets_are_a_gap(tmp_path, lost):
    manager = start(tmp_path)
    log = new(manager, A0)
    fill(log)
    manager.cleaner.step()
    assert [offset for offset, _ in contents(log)] == [5, 6, 7]
    fill(log)
    crash(manager)
    (tmp_path / "cleaner-offset-checkpoint").write_text("")  # as after a crash before the end of the pass
    if lost:
        os.truncate(log.local.segments.get(10).path, len(batch(VALUE)))
        unseal(log.directory, [10])  # it had not been flushed
    manager = start(tmp_path)
    assert manager.get_log(A0).losses.gap_offset == (11 if lost else None)
    assert manager.get_log(A0).log_end_offset == 16
    manager.shutdown()


def test_offsets_that_the_leader_compacted_are_no_gap(tmp_path):
    manager = start(tmp_path)
    log = new(manager, A0)
    offsets = range(0, 60, 10)
    for offset in offsets:
        log.append_as_follower(build_batch([Record(offset, 1_000, b"k", VALUE)], base_offset=offset))
    assert len(log.segments) == 3
    crash(manager)
    manager = start(tmp_path)
    assert manager.get_log(A0).losses.gap_offset is None
    assert contents(manager.get_log(A0)) == [(offset, VALUE) for offset in offsets]
    manager.shutdown()


def test_the_cleaner_does_not_hide_a_gap(tmp_path):
    manager = start(tmp_path)
    log = new(manager, A0)
    fill(log)
    log.losses.gap_offset = 3
    manager.cleaner.step()
    assert len(contents(log)) == 8
    manager.shutdown()
