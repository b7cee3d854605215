"""A damaged segment stops the cleaner, a coordinator's load and a read; none of them passes over the damage."""

from contextlib import contextmanager, suppress
from pathlib import Path

import pytest

from odradek.broker.coordinators.internal_topic import read_batches
from odradek.log.deletion.cuts import cut_tail
from odradek.log.errors import CorruptRecordError
from odradek.log.records.batch import HEADER_SIZE
from odradek.log.records.old_formats import iter_entries
from odradek.log.records.record import ControlType, iter_records
from odradek.log.segments.segment import LogSegment
from tests import sized
from tests.unit.log.cleaner.test_cleaner import COMPACT, _clean, _marker, _open, _pairs, _put
from tests.unit.log.harness import Harness, files_of

LENGTH, LEADER_EPOCH = range(8, 12), range(12, 16)
VALUES = [(offset, b"k%d" % (offset % 7), b"v%d" % offset) for offset in range(12)]


@pytest.fixture
def harness(tmp_path):
    return Harness(tmp_path, COMPACT)


@pytest.fixture
def log(harness):
    log = _open(harness)
    for _, key, value in VALUES:
        _put(log, (key, value))
    log.roll()
    assert len(log.segments) == 4
    return log


def flips(segment, places, bits=(0x01, 0x04, 0x80)):
    """Each of the bits at these places of each of the segment's batches: (position in the file, bit)."""
    return [(batch.position + at, bit) for batch in segment.records.walk() for at in places for bit in bits]


@contextmanager
def flipped(path, position, bit):
    before = Path(path).read_bytes()
    Path(path).write_bytes(before[:position] + bytes([before[position] ^ bit]) + before[position + 1 :])
    try:
        yield
    finally:
        Path(path).write_bytes(before)


def all_but_the_epoch():
    """Nothing here acts on the leader epoch. The last place is in a record."""
    return [at for at in (*range(28), HEADER_SIZE + 5) if at not in LEADER_EPOCH]


def test_the_cleaner_changes_nothing_whichever_bit_is_flipped(harness, log):
    intact = files_of(harness)
    for segment in list(log.segments)[:-1]:
        for position, bit in flips(segment, all_but_the_epoch()):
            with flipped(segment.path, position, bit), pytest.raises(CorruptRecordError, match=Path(segment.path).name):
                _clean(log, harness)
    assert files_of(harness) == intact
    _clean(log, harness)
    assert _pairs(log) == VALUES[5:]


def test_the_cleaner_keeps_a_damaged_segment_of_the_clean_part(harness, log):
    first = log.segments[0]
    for position, bit in flips(first, LENGTH):
        with flipped(first.path, position, bit), pytest.raises(CorruptRecordError):
            _clean(log, harness, start=log.segments[1].base_offset)
    assert _pairs(log) == VALUES


def test_a_load_fails_or_is_exact_whichever_bit_is_flipped(harness, log):
    def load(chunk_bytes):
        return [(r.offset, r.key, r.value) for batch in read_batches(log, chunk_bytes) for r in iter_records(batch)]

    for chunk_bytes in (160, 1 << 20):
        assert load(chunk_bytes) == VALUES
        for segment in list(log.segments)[:-1]:
            for position, bit in sized.points(flips(segment, all_but_the_epoch())):
                with flipped(segment.path, position, bit), suppress(CorruptRecordError, EOFError):
                    assert load(chunk_bytes) == VALUES, (segment.path, position, bit)


def test_a_read_does_not_pass_over_a_flipped_length(harness, log):
    harness.stop(log)
    log = _open(harness)
    refused = 0
    for segment in list(log.segments)[:-1]:
        for position, bit in flips(segment, LENGTH, [1 << each for each in range(8)]):
            with flipped(segment.path, position, bit):
                for offset, _, _ in VALUES:
                    try:
                        records = log.read(offset, 1, min_one_message=True).records
                        assert int.from_bytes(records.read()[:8]) == offset, (segment.path, position, bit)
                    except CorruptRecordError:
                        refused += 1
    assert refused


def test_a_read_passes_over_what_compaction_has_removed(harness, log):
    _clean(log, harness)
    for offset in range(5):
        records = log.read(offset, 1, min_one_message=True).records
        assert next(iter_entries(records.read())).base_offset == 5


def read_from(log, offset):
    records = log.read(offset, 10_000).records
    try:
        return records.read()
    finally:
        records.release()


def test_a_repeated_read_is_checked_however_many_come_in_between(harness):
    """As when a repair fetches a long log again from a copy whose damage is not known yet."""
    log = _open(harness)
    for _ in range(100):
        _put(log, (b"k", b"v"))
    segment = log.active_segment
    with flipped(segment.path, segment.size - 2, 0x01):
        for offset in range(100):
            log.read(offset, 1, min_one_message=True).records.release()
        harness.clock.advance(250)
        for offset in range(99):
            log.read(offset, 1, min_one_message=True).records.release()
        with pytest.raises(CorruptRecordError):
            log.read(99, 1, min_one_message=True)


def test_checksums_that_have_passed_rest_and_those_that_fail_do_not(harness, log):
    for _ in range(2):
        intact = read_from(log, 0)
        harness.clock.advance(200)
    with flipped(log.segments[0].path, HEADER_SIZE + 3, 0x01):
        assert read_from(log, 0) != intact
        harness.clock.advance(5000)
        for _ in range(2):
            with pytest.raises(CorruptRecordError):
                read_from(log, 0)


@pytest.mark.parametrize("cuts", [1, 3])
def test_cuts_under_a_reader_are_no_damage(log, monkeypatch, cuts):
    ends, search = [8, 10, 11][:cuts], LogSegment.translate_offset

    def search_during_a_cut(segment, *arguments):
        if not ends:
            return search(segment, *arguments)
        with monkeypatch.context() as patch:
            patch.setattr(LogSegment, "translate_offset", search)
            cut_tail(log, ends.pop())
        raise CorruptRecordError("the file ends early")

    monkeypatch.setattr(LogSegment, "translate_offset", search_during_a_cut)
    assert next(iter_entries(read_from(log, 1))).base_offset == 1
    assert not ends


def transaction(log, value, how, sequence):
    log.producers.config.transaction_verification_enable = False
    _put(log, (b"k", value), producer_id=1, producer_epoch=0, base_sequence=sequence, transactional=True)
    _marker(log, how)


@pytest.mark.parametrize("start", [0, 2])
def test_the_cleaner_stops_if_the_transaction_index_lacks_an_abort(harness, start):
    log = _open(harness)
    transaction(log, b"committed", ControlType.COMMIT, 0)
    log.roll()
    transaction(log, b"aborted", ControlType.ABORT, 1)
    log.roll()
    harness.stop(log)
    (index,) = harness.partition_dir.glob("*.txnindex")
    index.unlink()
    log = _open(harness)
    with pytest.raises(CorruptRecordError, match="contradicts the abort marker at offset 3"):
        _clean(log, harness, start)
    assert _pairs(log) == [(0, b"k", b"committed"), (2, b"k", b"aborted")]


def test_the_cleaner_stops_if_the_transaction_index_aborts_a_commit(harness):
    log = _open(harness)
    transaction(log, b"committed", ControlType.COMMIT, 0)
    transaction(log, b"aborted", ControlType.ABORT, 1)
    log.roll()
    harness.stop(log)
    (index,) = harness.partition_dir.glob("*.txnindex")
    with flipped(index, 17, 0x02):  # its first offset, from 2 to 0
        log = _open(harness)
        with pytest.raises(CorruptRecordError, match="contradicts the commit marker at offset 1"):
            _clean(log, harness)
    assert _pairs(log) == [(0, b"k", b"committed"), (2, b"k", b"aborted")]
