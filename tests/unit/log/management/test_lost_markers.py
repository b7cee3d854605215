"""What a repair writes in the place of offsets that are given up."""

from pathlib import Path

from odradek.log.integrity.scrubbing import inspect_segment, scrub_segment
from odradek.log.management.lost_markers import Undecided, skip_lost_end, with_lost_markers
from odradek.log.management.splice import holes_of, intact_batches
from odradek.log.records.batch import HEADER
from odradek.log.records.record import ControlType, marker_of
from tests.unit.log.harness import Harness, append, end_transaction
from tests.unit.log.recovery.test_synced_damage import flip


def test_a_run_of_lost_offsets_ends_with_an_empty_batch_without_producer_or_timestamp(tmp_path):
    log = Harness(tmp_path).open()
    append(log, b"a", b"b", b"c", epoch=7)
    log.roll()
    (batch,) = with_lost_markers(log, inspect_segment(log, 0), [range(3)], tuple, [], is_compacted=False)
    batch.ensure_valid()
    assert HEADER.unpack(batch.view) == (2, 49, 7, 2, batch.crc, 0, 0, -1, -1, -1, -1, -1, 0)


def write(log, producer, sequence=0):
    log.producers.config.transaction_verification_enable = False
    append(log, b"value", producer_id=producer, producer_epoch=0, base_sequence=sequence, transactional=True)


def crash_with_damage(harness, log, offset):
    path, header = Path(log.active_segment.path), list(log.active_segment.records.walk())[offset]
    harness.stop(log)
    flip(path, header.position + header.size - 3)
    return harness.open(clean=False, recovery_point=log.log_end_offset)


def give_up(log):
    """The offset, producer and kind of each marker that the first segment then has, and what is undecided."""
    check, undecided = inspect_segment(log, 0), []
    batches = with_lost_markers(
        log, check, holes_of(check, 0), lambda: intact_batches(log.segments[0], check), undecided, is_compacted=False
    )
    return [
        (it.base_offset, it.producer_id, marker_of(it)[0].control_type) for it in batches if it.is_control
    ], undecided


def test_the_next_commit_does_not_take_over_a_transaction_that_a_recovery_has_left_open(tmp_path):
    log = (harness := Harness(tmp_path)).open()
    write(log, 7)
    end_transaction(log, 7, ControlType.ABORT)
    log = crash_with_damage(harness, log, 1)
    write(log, 7, sequence=1)
    end_transaction(log, 7, ControlType.COMMIT)
    assert give_up(log) == ([(1, 7, ControlType.ABORT)], [Undecided(7, 0)])


def test_a_single_lost_offset_goes_to_the_producer_that_its_bytes_name(tmp_path):
    log = (harness := Harness(tmp_path)).open()
    write(log, 7)
    write(log, 8)
    end_transaction(log, 8, ControlType.ABORT)
    end_transaction(log, 7, ControlType.COMMIT)
    assert give_up(crash_with_damage(harness, log, 2)) == (
        [(2, 8, ControlType.ABORT), (3, 7, ControlType.COMMIT)],
        [Undecided(8, 1), Undecided(7, 0, is_aborted=False)],
    )


def test_a_snapshot_that_has_seen_the_lost_batch_keeps_its_transaction_open(tmp_path):
    log = Harness(tmp_path).open()
    write(log, 7)
    write(log, 7, sequence=1)
    log.roll()
    flip(Path(log.segments[0].path), -3)
    assert give_up(log) == ([], [])


def test_a_lost_end_aborts_more_transactions_than_it_had_offsets(tmp_path):
    log = Harness(tmp_path).open()
    write(log, 7)
    write(log, 8)
    assert skip_lost_end(log, 3) == [Undecided(7, 0), Undecided(8, 1)]
    log.offsets.update_high_watermark(log.log_end_offset)
    assert log.last_stable_offset == 4


def test_a_marker_that_is_lost_with_its_segment_file_is_restored_from_the_index(tmp_path):
    log = Harness(tmp_path).open()
    write(log, 7)
    log.roll()
    end_transaction(log, 7, ControlType.ABORT)
    log.roll()
    Path(log.segments[1].path).unlink()
    scrub_segment(log, 1)
    check, undecided = scrub_segment(log, 1), []
    (marker,) = with_lost_markers(log, check, [range(1, 2)], tuple, undecided, is_compacted=False)
    assert (marker_of(marker)[0].control_type, undecided) == (ControlType.ABORT, [])
