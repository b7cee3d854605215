"""The loops over stored batches: compiled, interpreted, and beside independent readers."""

import random
import struct
from array import array
from collections import Counter
from contextlib import closing
from functools import partial
from itertools import pairwise

import pytest

from odradek.log.errors import CorruptRecordError, InvalidRecordError
from odradek.log.records.batch import RecordBatch
from odradek.log.records.checksum import crc32c
from odradek.log.records.compression.codecs import Codec, compress
from odradek.log.records.old_formats import encode_message
from odradek.log.records.scan import bulk
from odradek.log.segments import header_checks
from odradek.log.segments.file_records import FileRecords
from tests import sized
from tests.support import histories
from tests.support.record_bytes import damaged, valid_records
from tests.support.stored_batches import FORMS, compare_copies, compare_stored, compare_tables, outcome, using
from tests.support.wire import batch

MAX = 2**63 - 1
forms = pytest.mark.parametrize("form", FORMS, ids=["installed", "source"])


def test_whole_and_changed_logs_are_scanned_alike():
    rng, records = random.Random(1), 0
    for _ in range(sized.count(150)):
        log = [data for _, data in histories.batches(rng, histories.any_pair, 3)]
        for changes in range(12):
            data = bytearray(b"".join(log))
            if rng.random() < 0.1:
                data[:8] = rng.choice((MAX, MAX - 1, MAX - 20, -1, -MAX - 1)).to_bytes(8, signed=True)
            for _ in range(changes // 3):
                data[min(rng.randrange(len(data)), rng.randrange(200))] = rng.choice((0, 1, 127, 128, 255, changes))
            records += compare_stored(bytes(data[: rng.choice((None, rng.randrange(1, len(data))))]))
    assert records > sized.count(5000)


def test_records_are_copied_alike():
    rng, copies = random.Random(2), 0
    for _ in range(sized.count(1000)):
        records = valid_records(rng)[:8]
        data, count = damaged(rng, records) if rng.random() < 0.2 else (b"".join(records), len(records))
        flags = bytes(rng.randrange(2) for _ in range(min(count, 20)))
        bases = rng.choice((5, 2**41, MAX - 9, -MAX - 1)), rng.choice((None, None, -7, 2**40, MAX, -MAX))
        copies += compare_copies(data, flags, bases[0], rng.random() < 0.8, bases[1])
    assert copies > sized.count(100)


def test_the_key_table_agrees_with_a_dict():
    rng = random.Random(3)
    for _ in range(sized.count(100)):
        names = [None, *(rng.randbytes(rng.choice((0, 1, 1, 16, 300))) for _ in range(rng.choice((3, 200))))]
        compare_tables(
            rng.choices(names, k=300), rng.choice((1, 7, 400)), rng.choice((9, 999, 99_999)), rng.choice((5, MAX))
        )


def log_of(rng, count, sizes):
    """The bytes, the positions with the end, and the next offset."""
    data, starts, offset = bytearray(), [0], 0
    for number in range(count):
        records = rng.randint(1, 3)
        stored = RecordBatch(bytearray(batch([rng.randbytes(rng.choice(sizes))] * records)))
        stored.assign(offset, number // 150)
        data += stored.view
        starts.append(len(data))
        offset += records + (rng.random() < 0.003)
    return data, starts, offset


@forms
def test_each_changed_bit_is_found_in_its_batch(form):
    data, starts, _ = log_of(random.Random(4), 4, (1, 9))
    assert form.Chunk(data).intact(len(data)) == len(data)
    for start, end in pairwise(starts):
        for bit in range(8 * (start + 17), 8 * end):
            changed = bytearray(data)
            changed[bit // 8] ^= 1 << bit % 8
            assert form.Chunk(changed).intact(len(data)) == start


@forms
def test_small_batches_share_one_call_of_the_checksum(form, monkeypatch):
    calls = []
    monkeypatch.setattr(form, "crc32c", lambda data: calls.append(1) or crc32c(data))
    data, _, _ = log_of(random.Random(5), 100, (1, 100))
    assert (form.Chunk(data).intact(len(data)), len(calls)) == (len(data), 1)


def walked_independently(data, positions, offsets, stop, epoch_at, until):
    at, following, has_gap, whole = positions.start, -1, False, (positions.start, offsets.start)
    while at < positions.stop and following < stop:
        first, length, epoch, magic, crc, delta = struct.unpack_from(">qiiBI2xi", data, at)
        end, last = at + 12 + length, first + delta * (magic == 2)
        if length < 14 or end > positions.stop or magic > 2 or not following <= first <= last or last not in offsets:
            return CorruptRecordError
        if magic == 2 and epoch not in (-1, epoch_at(first)):
            return CorruptRecordError
        has_gap |= first != following and at != positions.start
        if at >= until or last >= stop:
            return at, has_gap, *whole
        if end <= until and (magic != 2 or crc32c(data[at + 21 : end]) != crc):
            return CorruptRecordError
        at, following = end, last + 1
        whole = (at, following) if at <= until else whole
    return at, has_gap or following < min(stop, offsets.stop), *whole


@pytest.mark.parametrize("seed", sized.seeds(3))
def test_a_read_is_checked_alike(tmp_path, monkeypatch, seed):
    rng, verdicts = random.Random(seed), Counter()
    intact, starts, offset = log_of(rng, 150, (1, 100, 500, 4000))
    for _ in range(150):
        monkeypatch.setattr(header_checks, "_BATCHES_BYTES", rng.choice((30, 5000, 1 << 20)))
        data = bytearray(intact)
        data[rng.choice(starts[:-1]) + rng.randrange(64)] ^= 1 << rng.randrange(8)
        (tmp_path / "0.log").write_bytes(data)
        file, start = FileRecords(str(tmp_path / "0.log")), rng.choice(starts[:-1])
        bounds = range(start, len(data)), range(offset), rng.choice((MAX, rng.randrange(offset)))
        bounds += (lambda at: 0), rng.randint(start, len(data))
        expected = walked_independently(data, *bounds)
        for form in FORMS:
            with using(form, header_checks):
                found = outcome(
                    lambda *given: header_checks.check_batches(*given, checksums=True), file.open(), *bounds
                )
            assert found == expected
        file.close()
        verdicts[expected is CorruptRecordError] += 1
    assert min(verdicts[True], verdicts[False]) > 5


@forms
@pytest.mark.parametrize(
    ("offsets", "stop", "expected"),
    [
        (range(MAX - 9, MAX + 9), MAX, MAX - 7),
        (range(MAX - 9, MAX), MAX + 9, MAX - 7),
        (range(MAX + 1, MAX + 9), MAX, CorruptRecordError),
        (range(-MAX - 1), MAX, CorruptRecordError),
        (range(-MAX - 9, MAX), MAX, MAX - 7),
    ],
)
def test_a_read_is_checked_against_offsets_of_any_size(tmp_path, form, offsets, stop, expected):
    stored = RecordBatch(bytearray(batch([b"a", b"b"])))
    stored.assign(MAX - 9, 0)
    (tmp_path / "0.log").write_bytes(stored.view)
    file, size = FileRecords(str(tmp_path / "0.log")), len(stored.view)
    with closing(file), using(form, header_checks):
        check = partial(header_checks.check_batches, file.open(), range(size), offsets, stop, None, size)
        assert outcome(lambda: check(checksums=True).whole_offset) == expected


@forms
@pytest.mark.parametrize("inner", [(MAX, 0), (-MAX, MAX)])
def test_an_old_message_whose_offset_exceeds_64_bits_is_invalid(form, inner):
    messages = b"".join(encode_message(1, offset, 0, b"k", b"v") for offset in inner)
    wrapper = encode_message(1, 5, 0, None, compress(Codec.GZIP, messages), codec=Codec.GZIP)
    with using(form, bulk), pytest.raises(InvalidRecordError):
        bulk.scan(wrapper, range(MAX), bulk.KEYS)


@forms
def test_the_last_batches_of_each_producer_are_chosen(form):
    rng = random.Random(6)
    for _ in range(50):
        ids = rng.choices((-1, -MAX, 0, 1, 256, 257, MAX), k=rng.randrange(80))
        expected = [at for at, each in enumerate(ids) if each >= 0 and ids[at:].count(each) <= 5]
        assert form.last_of_each(array("q", ids), 5) == expected


@forms
def test_an_index_has_an_entry_for_each_interval_while_it_has_room(form):
    indexer = form.Indexer(1000, 100)
    positions, offsets = array("q", range(0, 601, 60)), array("q", range(1000, 1010))
    indexer.add(positions, offsets, array("q", [5, 9, 9, 3, 3, 2**62, 1, 1, 1, MAX]), 3, 9)
    assert [*struct.iter_unpack(">ii", indexer.offset_entries.take())] == [(2, 120), (4, 240), (6, 360)]
    assert [*struct.iter_unpack(">qi", indexer.time_entries.take())] == [(9, 1), (2**62, 5)]
    assert (indexer.size, indexer.max_timestamp, indexer.offset_of_max_timestamp) == (600, MAX, 1009)
