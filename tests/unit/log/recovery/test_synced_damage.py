"""After a crash, an invalid batch is damage if the log had been synced beyond it, and otherwise a torn tail."""

import os
from dataclasses import replace

import pytest

from odradek.log.journal import opening
from odradek.log.journal.layout import BLOCK, HEADS_BYTES
from odradek.log.partition.damage import damage_of
from odradek.log.records.batch import HEADER_SIZE
from tests.simulation.power.machine import CONFIG, Machine
from tests.unit.log.harness import append, batch, contents
from tests.unit.log.management.manager_harness import A0
from tests.unit.log.recovery.test_journal_replay import write

COUNT, VALUE = 20, b"value"
SIZE = len(batch(VALUE))
SMALL_SEGMENTS = replace(CONFIG, segment_bytes=8 * SIZE)


@pytest.fixture(autouse=True)
def small_journal(monkeypatch):
    monkeypatch.setattr(opening, "journal_size", lambda _: HEADS_BYTES + 64 * BLOCK)


def killed(root, config=CONFIG, *, unsynced=0, empties_journal=True):
    """Returns the segment files of a log with `COUNT` synced records."""
    machine = Machine(root, config)
    log = write(machine, A0, *[VALUE] * COUNT)
    if empties_journal:
        machine.manager.maintenance.empty_journal(log.parent_dir)
    for _ in range(unsynced):
        append(log, VALUE)
    machine.kill()
    return sorted(root.glob("*/*/*.log"))


def flip(segment, position, bit=0):
    data = bytearray(segment.read_bytes())
    data[position] ^= 1 << bit
    segment.write_bytes(data)


def found(root, config=CONFIG):
    """The end and the damaged offsets, which must be the same after another kill and after a clean stop."""
    results = []
    for is_clean in (False, True, False):
        machine = Machine(root, config)
        log = machine.manager.get_log(A0)
        assert log.log_end_offset < 2 * COUNT
        damaged = [offset for each in damage_of(log) for offset in range(each.first_offset, each.last_offset + 1)]
        start = max(damaged, default=-1) + 1
        assert contents(log, start) == [(offset, VALUE) for offset in range(start, log.log_end_offset)]
        results.append((log.log_end_offset, damaged))
        machine.manager.shutdown() if is_clean else machine.kill()
    assert results == results[:1] * 3
    return results[0]


@pytest.mark.parametrize("offset", [0, 10, COUNT - 1])
@pytest.mark.parametrize("byte", [0, 3, 4, 7, 8, 11, 16, 17, 22, 26, 60, HEADER_SIZE + 7])
def test_a_flipped_bit_costs_only_its_batch(tmp_path, offset, byte):
    (segment,) = killed(tmp_path)
    flip(segment, offset * SIZE + byte)
    assert found(tmp_path) == (COUNT, [offset])


@pytest.mark.parametrize("offset", [10, COUNT - 1])
@pytest.mark.parametrize("harm", ["none", "half a batch", "a hole"])
def test_the_unsynced_tail_stays_as_far_as_it_is_intact(tmp_path, offset, harm):
    (segment,) = killed(tmp_path, unsynced=3)
    flip(segment, (offset + 1) * SIZE - 2)
    if harm == "half a batch":
        os.truncate(segment, (COUNT + 1) * SIZE + SIZE // 2)
    elif harm == "a hole":
        flip(segment, (COUNT + 2) * SIZE - 2)
    assert found(tmp_path) == (COUNT + (3 if harm == "none" else 1), [offset])


def test_an_invalid_batch_beyond_the_last_sync_is_a_torn_tail(tmp_path):
    (segment,) = killed(tmp_path, unsynced=3)
    flip(segment, (COUNT + 1) * SIZE - 2)
    assert found(tmp_path) == (COUNT, [])


def test_the_journal_tells_how_far_the_log_was_synced_even_if_it_does_not_fit(tmp_path):
    (segment,) = killed(tmp_path, empties_journal=False)
    flip(segment, SIZE - 2)
    flip(segment, 11 * SIZE - 2)
    assert found(tmp_path) == (COUNT, [0, 10])


@pytest.mark.parametrize("offset", [3, 7])
def test_the_segments_after_a_damaged_one_stay(tmp_path, offset):
    first, *_ = killed(tmp_path, SMALL_SEGMENTS)
    flip(first, (offset + 1) * SIZE - 2)
    assert found(tmp_path, SMALL_SEGMENTS) == (COUNT, [offset])


@pytest.mark.parametrize("kept", [0, 4 * SIZE, 4 * SIZE + 30])
def test_a_sealed_segment_that_has_lost_its_end_is_damaged(tmp_path, kept):
    machine = Machine(tmp_path, SMALL_SEGMENTS)
    machine.manager.maintenance.checkpoint_recovery_points = lambda path: None
    write(machine, A0, *[VALUE] * COUNT)
    machine.tick(1)  # the closed segments are flushed and sealed
    machine.kill()
    os.truncate(min(tmp_path.glob("*/*/*.log")), kept)
    assert found(tmp_path, SMALL_SEGMENTS) == (COUNT, list(range(kept // SIZE, 8)))


def test_the_recovery_point_serves_a_log_without_syncs(tmp_path):
    config = replace(CONFIG, syncs_by_default=False)
    machine = Machine(tmp_path, config)
    write(machine, A0, *[VALUE] * COUNT)
    machine.manager.shutdown()
    Machine(tmp_path, config).kill()
    flip(next(tmp_path.glob("*/*/*.log")), 11 * SIZE - 2)
    assert found(tmp_path, config) == (COUNT, [10])
