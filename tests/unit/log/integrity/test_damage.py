"""The check of a segment finds any change of its files, and the record of damage follows it."""

import os
import tracemalloc
from contextlib import nullcontext
from dataclasses import replace
from pathlib import Path

import pytest

from odradek.log.config import LogConfig
from odradek.log.deletion.cuts import cut_tail
from odradek.log.deletion.retention import delete_old_segments
from odradek.log.errors import CorruptRecordError
from odradek.log.files.damage_file import Damage
from odradek.log.integrity.scrubbing import inspect_segment, scrub_segment
from odradek.log.integrity.segment_files import reopen_files
from odradek.log.management.splice import holes_of, record_loss
from odradek.log.partition.damage import damage_of, report_damage
from odradek.log.partition.local.fetch_data import FetchIsolation
from odradek.log.partition.local.sealing import seal_segment
from odradek.log.partition.offset_lookup import fetch_offset_by_timestamp
from odradek.log.records.compression.codecs import Codec
from odradek.log.records.old_formats import encode_wrapper
from odradek.log.records.record import ControlType, Record
from odradek.platform import disk
from tests.support.batches import build_batch
from tests.unit.log.cleaner.test_cleaner import COMPACT, _clean, _marker, _open, _put
from tests.unit.log.harness import TP, Harness, append, contents
from tests.unit.log.integrity.test_damaged_segments import flipped

CONFIG = replace(COMPACT, segment_bytes=500)


@pytest.fixture
def harness(tmp_path):
    harness = Harness(tmp_path, CONFIG)
    harness.env.seals_segments = True
    return harness


def fill(log, rounds=6):
    """Plain records between transactions that span segments; every second one is aborted."""
    log.producers.config.transaction_verification_enable = False
    for number in range(rounds):
        value = b"aborted" if number % 2 else b"committed"
        for sequence in (2 * number, 2 * number + 1):
            fields = {"producer_id": 1, "producer_epoch": 0, "base_sequence": sequence, "transactional": True}
            _put(log, (b"t%d" % sequence, value), timestamp=1000 + sequence, **fields)
            _put(log, (b"k%d" % (sequence % 3), b"plain"), (b"u%d" % sequence, b"plain"))
        _marker(log, ControlType.ABORT if number % 2 else ControlType.COMMIT)
    log.flush()
    return log


@pytest.fixture
def log(harness):
    return fill(_open(harness))


def scrub(log):
    return [scrub_segment(log, segment.base_offset) for segment in log.segments]


@pytest.mark.parametrize("is_compacted", [False, True])
def test_an_intact_log_has_no_findings(harness, log, is_compacted):
    if is_compacted:
        _clean(log, harness)
    for _ in range(2):
        assert [(check.damage, check.faults) for check in scrub(log)] == [([], {})] * len(log.segments)


@pytest.mark.parametrize("is_compacted", [False, True])
def test_an_unsealed_segment_needs_an_abort_entry_only_while_records_of_the_transaction_remain(harness, is_compacted):
    harness.config = replace(CONFIG, segment_bytes=100)  # so that the cleaner merges no segments
    log = _open(harness)
    log.producers.config.transaction_verification_enable = False
    _put(log, (b"k", b"aborted"), producer_id=1, producer_epoch=0, base_sequence=0, transactional=True)
    log.roll()
    _marker(log, ControlType.ABORT, epoch=1)
    log.roll()
    if is_compacted:
        _clean(log, harness)
    harness.stop(log)
    for file in (*harness.partition_dir.glob("*.seal.deleted"), *harness.partition_dir.glob("*.txnindex")):
        file.unlink()
    faults = scrub_segment(_open(harness), 1).faults
    assert faults == ({} if is_compacted else {".txnindex": "lacks the entry for the ABORT marker at 1"})


@pytest.mark.parametrize(("kept", "lost"), [(0, [(0, 2)]), (1, [(1, 2)]), (3, [])])
def test_the_index_of_an_unsealed_segment_shows_that_it_was_cut_between_batches(harness, kept, lost):
    harness.config = LogConfig()
    log = _open(harness)
    for number in range(3):
        _put(log, (b"k", b"v"), timestamp=1000 + number)
    segment = log.segments[0]
    size = sum(each.size for each in list(segment.records.walk())[:kept])
    log.roll()
    _put(log, (b"k", b"v"))
    harness.stop(log)
    for seal in harness.partition_dir.glob("*.seal.deleted"):
        seal.unlink()
    os.truncate(segment.path, size)
    for _ in range(2):
        log = _open(harness)
        assert [(each.first_offset, each.last_offset) for each in damage_of(log)] == lost
        harness.stop(log)


def test_any_flipped_bit_costs_exactly_its_batch(log):
    scrub(log)
    segment = log.segments[1]
    for batch in list(segment.records.walk()):
        for at in (*range(28), batch.size - 1):
            for bit in (0x01, 0x04, 0x80):
                with flipped(segment.path, batch.position + at, bit):
                    check = inspect_segment(log, segment.base_offset)
                assert [each[1:3] for each in check.damage] == [(batch.offset, batch.last_offset)], (at, bit)
                assert sum(len(positions) for positions, _ in check.intact) == segment.size - batch.size


def test_any_flipped_header_bit_of_a_compacted_segment_is_found(harness, log):
    _clean(log, harness)
    scrub(log)
    segment = log.segments[0]
    for batch in list(segment.records.walk()):
        for at in range(17):
            for bit in (0x01, 0x02, 0x80):
                with flipped(segment.path, batch.position + at, bit):
                    (damage,) = inspect_segment(log, segment.base_offset).damage
                assert damage.first_offset <= batch.offset <= batch.last_offset <= damage.last_offset


def test_a_batch_inside_a_value_is_not_taken_for_the_next_one(harness):
    log = _open(harness)
    inner = bytes(build_batch([Record(1, 0, b"k", b"inner")]))
    for value in (inner, b"second", b"third"):
        _put(log, (b"k", value))
    with flipped(log.active_segment.path, 11, 0x01):
        check = inspect_segment(log, 0)
    assert [offsets for _, offsets in check.intact] == [range(1, 3)]
    assert check.intact[0][0].start == log.active_segment.position_of(1)


def test_the_record_is_durable_announced_and_cleared_by_a_new_check(harness, log):
    told = []
    harness.env.damage_listeners.append(told.append)
    segment = log.segments[1]
    base = segment.base_offset
    with flipped(segment.path, 70, 0x01):
        (damage,) = scrub_segment(log, base).damage
        harness.scheduler.tick()
        assert told == [TP]
        harness.stop(log)
        log = _open(harness)
        assert damage_of(log) == [damage]
    scrub_segment(log, base)
    assert damage_of(log) == []
    assert not (harness.partition_dir / "damaged-offsets").exists()


def test_a_cut_drops_the_damage_that_it_removes(log):
    first, second = log.segments[1].base_offset, log.segments[2].base_offset
    report_damage(log, Damage(second, second, second, "second"))
    report_damage(log, Damage(first, first, first, "first"))
    cut_tail(log, second)
    assert [each.reason for each in damage_of(log)] == ["first"]


def test_a_damaged_active_segment_is_closed(log):
    _put(log, (b"k", b"v"))
    active, end = log.active_segment, log.log_end_offset
    Path(active.path).write_bytes(Path(active.path).read_bytes()[:-5])
    scrub_segment(log, active.base_offset)
    assert [each[:3] for each in damage_of(log)] == [(active.base_offset, end - 1, end - 1)]
    assert log.active_segment.base_offset == end


def _stopped_with_three_batches(harness):
    """Returns the file, its content and the positions of the second and third batch."""
    log = _open(harness)
    for value in (b"first", b"second", b"third"):
        _put(log, (b"k", value))
    path, second, third = Path(log.active_segment.path), *map(log.active_segment.position_of, (1, 2))
    harness.stop(log)
    return path, bytearray(path.read_bytes()), second, third


def test_a_changed_offset_of_the_last_batch_does_not_become_the_log_end(harness):
    path, data, second, third = _stopped_with_three_batches(harness)
    data[third + 1] ^= 0x04
    data[second - 1] ^= 0x01  # alone, the other change could be a segment of an old broker, which is split
    path.write_bytes(data)
    log = _open(harness, recovery_point=0)
    assert (log.log_end_offset, log.losses.is_shortened) == (2, True)
    assert next(harness.partition_dir.glob("*.salvaged")).read_bytes() == data[third:]


@pytest.mark.parametrize(
    ("at", "bit"),
    [(0, 0x80), (1, 0x04), (7, 0x02), (7, 0x04), (8, 0x80), (10, 0x01), (11, 0x01), (26, 0x01)],
)
def test_a_flushed_last_batch_with_a_changed_header_is_damage_and_keeps_its_offsets(harness, at, bit):
    path, data, _, third = _stopped_with_three_batches(harness)
    data[third + at] ^= bit
    path.write_bytes(data)
    for _ in range(2):
        log = _open(harness, recovery_point=3)
        assert (log.log_end_offset, log.losses.is_shortened, damaged_offsets(log)) == (3, False, [2])
        assert path.read_bytes() == data
        harness.stop(log)


@pytest.mark.parametrize("recovery_point", [1, 3, 5])
def test_the_recovery_point_of_another_log_cuts_no_intact_batches(harness, recovery_point):
    """A partition directory that was copied in meets the checkpoint of the one that it has replaced."""
    log = _open(harness)
    for _ in range(3):
        _put(log, (b"a", b"value"), (b"b", b"value"))
    harness.stop(log)
    log = _open(harness, recovery_point=recovery_point)
    assert (log.log_end_offset, log.losses.is_shortened, damaged_offsets(log)) == (6, False, [])


def test_a_flushed_last_batch_without_its_end_is_cut(harness):
    path, data, _, third = _stopped_with_three_batches(harness)
    path.write_bytes(data[:-1])
    log = _open(harness, recovery_point=3)
    assert (log.log_end_offset, log.losses.is_shortened, damaged_offsets(log)) == (2, True, [])
    assert path.read_bytes() == data[:third]


def harm(segment, how):
    """To the second batch, or from there on. Returns the damaged offsets."""
    batches, path = list(segment.records.walk()), Path(segment.path)
    second, data = batches[1], bytearray(path.read_bytes())
    if how == "shortened":
        path.write_bytes(data[: second.position])
        return range(second.offset, batches[-1].last_offset + 1)
    data[second.position + {"length": 8, "offset": 5}[how]] ^= 0x80
    path.write_bytes(data)
    return range(second.offset, second.last_offset + 1)


def damaged_offsets(log):
    return [offset for each in damage_of(log) for offset in range(each.first_offset, each.last_offset + 1)]


@pytest.mark.parametrize("is_known", [True, False])
@pytest.mark.parametrize("how", ["length", "offset", "shortened"])
@pytest.mark.parametrize("kept", [1, 2, 3])
def test_a_cut_in_a_damaged_segment_keeps_its_intact_batches_and_its_damage(harness, log, how, kept, is_known):
    scrub(log)
    segment = log.segments[1]
    base, batches = segment.base_offset, list(segment.records.walk())
    offset, damaged = batches[kept].offset, harm(segment, how)
    if is_known:
        scrub_segment(log, base)
    cut_tail(log, offset)
    _put(log, (b"k", b"after the cut"))
    for _ in range(2):
        intact = [each for check in scrub(log) if check for _, run in check.intact for each in run]
        assert damaged_offsets(log) == [each for each in damaged if each < offset]
        assert sorted(intact + damaged_offsets(log)) == list(range(offset + 1))
        harness.stop(log)
        log = _open(harness)


def test_a_lost_end_is_found_beside_other_damage(log):
    scrub(log)
    segment = log.segments[1]
    last, damaged = list(segment.records.walk())[-1], harm(segment, "offset")
    os.truncate(segment.path, last.position)
    scrub_segment(log, segment.base_offset)
    assert damaged_offsets(log) == [*damaged, *range(last.offset, last.last_offset + 1)]


@pytest.mark.parametrize("magic", [0, 1])
def test_a_repair_does_not_ask_for_the_intact_wrapper_after_damage(harness, magic):
    records = [Record(offset, 1000, b"k", b"v") for offset in range(12)]
    wrappers = [encode_wrapper(magic, records[at : at + 4], Codec.GZIP) for at in (0, 4, 8)]
    harness.partition_dir.mkdir(exist_ok=True)
    path = harness.partition_dir / f"{0:020d}.log"
    path.write_bytes(b"".join(wrappers))
    log = _open(harness)
    with flipped(path, len(wrappers[0]) - 1, 0x01):
        assert holes_of(scrub_segment(log, 0), 0) == [range(4)]
        assert log.read(4, 9_000).records.read() == b"".join(wrappers[1:])


def remove(harness, pattern):
    for path in harness.partition_dir.glob(pattern):
        path.unlink()


@pytest.mark.parametrize("how", ["in a gap", "in the last segment"])
def test_no_later_check_takes_a_lost_abort_for_a_commit(harness, how):
    log = _open(harness)
    log.producers.config.transaction_verification_enable = False
    _put(log, (b"k", b"aborted"), producer_id=1, producer_epoch=0, base_sequence=0, transactional=True)
    segment = log.roll()
    _marker(log, ControlType.ABORT)
    if how == "in a gap":
        log.roll()
    _put(log, (b"k", b"plain"))
    harness.stop(log)
    seal_segment(log.access, log.active_segment, is_last=True)
    if how == "in a gap":
        remove(harness, f"{segment.base_offset:020d}.*")
        record_loss(log := _open(harness), 1)
    else:
        remove(harness, "*.txnindex")
        with open(segment.path, "r+b") as file:
            os.pwrite(file.fileno(), b"damaged", 30)
        log = _open(harness)
    log.offsets.update_high_watermark(3)
    for _ in range(3):
        with pytest.raises(CorruptRecordError):
            log.read(0, 9_000, FetchIsolation.TXN_COMMITTED)
        scrub(log)


@pytest.mark.parametrize("how", ["flipped", "older"])
@pytest.mark.parametrize("is_closed", [False, True])
def test_retention_does_not_go_by_a_damaged_time_index(tmp_path, is_closed, how):
    harness = Harness(tmp_path, LogConfig(retention_ms=60_000))
    path, log = harness.partition_dir / f"{0:020d}.timeindex", harness.open()
    append(log, b"expired", timestamp=harness.clock.wall_ms() - 90_000)
    harness.stop(log)
    older, log = path.read_bytes(), harness.open()
    append(log, b"recent", timestamp=harness.clock.wall_ms())
    if is_closed:
        log.roll()
    harness.stop(log)
    newest = path.read_bytes()[-12:]
    timestamp = int.from_bytes(newest[:8])
    path.write_bytes(
        older if how == "older" else (timestamp ^ 1 << timestamp.bit_length() - 1).to_bytes(8) + newest[8:]
    )
    log = harness.open(recovery_point=2)
    log.offsets.update_high_watermark(2)
    delete_old_segments(log)
    assert contents(log) == [(0, b"expired"), (1, b"recent")]


@pytest.mark.parametrize("how", ["length", "lost"])
def test_a_search_by_time_does_not_pass_over_damage(harness, log, how):
    scrub(log)
    segment = log.segments[1]
    timestamp, offset = segment.max_timestamp
    assert fetch_offset_by_timestamp(log, timestamp).offset == offset
    length = segment.position_of(offset) + 9
    harness.stop(log)
    if how == "lost":
        remove(harness, f"{segment.base_offset:020d}.*")
    log = _open(harness)
    with flipped(segment.path, length, 0x10) if how == "length" else nullcontext(), pytest.raises(CorruptRecordError):
        fetch_offset_by_timestamp(log, timestamp)


def test_a_check_does_not_read_the_preallocated_ends_of_indexes(tmp_path):
    log = Harness(tmp_path, LogConfig(index_interval_bytes=0)).open()
    for number in range(1500):
        append(log, b"value", timestamp=number + 1)
    index = log.active_segment.time_index
    assert index.length > 10_000_000
    tracemalloc.start()
    try:
        assert inspect_segment(log, 0).faults == {}
        assert tracemalloc.get_traced_memory()[1] < 2_000_000
    finally:
        tracemalloc.stop()
    with open(index.path, "r+b") as file:
        os.pwrite(file.fileno(), (1).to_bytes(8), index.used_bytes - 12)
    assert list(inspect_segment(log, 0).faults) == [".timeindex"]


@pytest.mark.parametrize("suffix", [".log", ".index", ".timeindex"])
def test_the_disk_watch_sees_the_reads_that_a_cut_makes_under_the_lock(log, monkeypatch, suffix):
    class Calls(dict):
        def __setitem__(self, key, call):
            reads.update([disk.path_of(call[1])] if "read" in getattr(call[0], "__name__", "") else [])
            super().__setitem__(key, call)

    reads, segment = set(), log.segments[0]
    monkeypatch.setattr(disk, "CALLS", Calls())
    if suffix == ".log":
        inspect_segment(log, 0)
    else:
        reopen_files(segment)
    assert os.path.realpath(Path(segment.path).with_suffix(suffix)) in set(map(os.path.realpath, reads))
