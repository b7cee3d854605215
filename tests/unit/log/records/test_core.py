"""The reader and the writer of records, compiled and interpreted, beside an independent reader."""

import random
import sys
import threading
from collections import Counter

import pytest

from odradek.log.errors import InvalidRecordError
from odradek.log.records import core
from odradek.log.records.record import encode_record
from tests import sized
from tests.support.loops import interpreted
from tests.support.record_bytes import damaged, read_independently, read_with, valid_records, verdict

RECORD = encode_record(0, 5, b"key", b"value")
EDGES = [sign * 2**bits + step for bits in range(63) for sign in (1, -1) for step in (-1, 0, 1)] + [2**63 - 1, -(2**63)]


@pytest.fixture(params=["as built", "source"])
def form(request):
    return core if request.param == "as built" else interpreted(core)


@pytest.mark.parametrize("seed", sized.seeds(4))
def test_valid_and_damaged_records_are_read_as_by_an_independent_reader(form, seed):
    rng, refused = random.Random(seed), Counter()
    for _ in range(100):
        records = valid_records(rng)
        valid = b"".join(records), len(records)
        assert len(read_independently(*valid)) == len(records)
        for data, count in (valid, *(damaged(rng, records) for _ in range(12))):
            expected = verdict(read_independently, data, count)
            refused[expected is None] += 1
            assert verdict(read_with, form, data, count, 0, len(data)) == expected, (data.hex(), count)
            # The bytes around the range are valid records, so reading beyond it would go unpunished.
            framed = rng.choice((bytearray, memoryview))(RECORD + data + RECORD * 3)
            start, end = len(RECORD), len(RECORD) + len(data)
            assert verdict(read_with, form, framed, count, start, end) == expected, (data.hex(), count)
    assert min(refused[True], refused[False]) > 200


def test_every_change_of_one_byte_is_judged_as_by_an_independent_reader(form):
    for good in (RECORD, encode_record(0, 0, None, bytes(70)), encode_record(0, 0, b"k", None, [("h", b"v")])):
        for at in {*range(min(len(good), 14)), len(good) - 1}:
            for byte in range(256):
                data = good[:at] + bytes([byte]) + good[at + 1 :]
                assert verdict(read_with, form, data, 1, 0, len(data)) == verdict(read_independently, data, 1), data


@pytest.mark.parametrize("seed", sized.seeds(2))
def test_what_is_written_or_copied_is_read_by_an_independent_reader(form, seed):
    rng = random.Random(seed)

    def field():
        return rng.choice((None, rng.randbytes(rng.choice((0, 1, 55, 63, 64, 8180, 8192)))))

    def in_any_buffer(content):
        return content and rng.choice((bytes, bytearray, memoryview))(content)

    writer, records = form.Writer(0), []
    for offset in range(300):
        timestamp, key, value = rng.choice(EDGES), field(), field()
        headers = tuple((rng.choice(("", "é")), field()) for _ in range(rng.choice((0, 0, 2))))
        records.append((timestamp, offset, key, value, headers))
        writer.put_record(timestamp, offset, in_any_buffer(key), in_any_buffer(value), headers)
    data = writer.take()
    assert read_independently(data, 300) == records
    reader = form.Reader(data)
    reader.begin(0, len(data), 300)
    while reader.next():
        writer.copy_record(reader, 7, -reader.index)
    assert read_independently(writer.view(), 300) == [(7, -offset, *rest) for _, offset, *rest in records]


def test_a_writer_fills_the_buffer_that_it_is_given_and_leaves_it_when_it_grows(form):
    room = bytearray(b"....")
    writer = form.Writer(memoryview(room))
    writer.put(b"ab")
    earlier = writer.view()
    assert writer.take() == b"ab"
    writer.put(b"abc")
    writer.put(b"def")
    assert (room, earlier, writer.take()) == (b"abc.", b"ab", b"abcdef")


def test_numbers_at_every_edge(form):
    writer = form.Writer(1)
    for value in EDGES:
        writer.put_fixed(value, 8)
        writer.put_number(value)
        data = writer.take()
        reader = form.Reader(data)
        assert data[:8] == value.to_bytes(8, signed=True)
        assert (reader.fixed(8), reader.number(64), reader.at) == (value, value, 8 + form.number_size(value))
        assert reader.at == len(data)


@pytest.mark.parametrize(
    ("value", "encoded"),
    [(0, "00"), (-1, "01"), (63, "7e"), (-64, "7f"), (64, "8001"), (300, "d804"), (-(2**31), "ffffffff0f")],
)
def test_known_numbers(form, value, encoded):
    writer = form.Writer()
    writer.put_number(value)
    assert writer.take().hex() == encoded


@pytest.mark.parametrize(
    ("bits", "data"), [(32, b"\xff" * 5 + b"\1"), (64, b"\xff" * 10 + b"\1"), (32, b"\x80"), (64, b"")]
)
def test_numbers_that_are_too_long_or_cut_off_are_refused(form, bits, data):
    with pytest.raises(InvalidRecordError):
        form.Reader(data).number(bits)


@pytest.mark.parametrize(
    ("count", "start", "end"),
    [(0, -1, -1), (0, 99, 99), (0, 2, 1), (1, 0, 99), (1, -15, 15), (2**63 - 1, 0, 15), (-1, 0, 0)],
)
def test_records_outside_the_buffer_are_refused(form, count, start, end):
    assert verdict(read_with, form, RECORD, count, start, end) is None


@pytest.mark.parametrize(("at", "size"), [(-1, 1), (0, 4), (3, 1), (4, 0), (2**63 - 1, 2**63 - 1), (-(2**63), 1)])
def test_parts_outside_a_buffer_are_refused(form, at, size):
    with pytest.raises(InvalidRecordError):
        form.Reader(b"abc").bytes_at(at, size)
    with pytest.raises(ValueError, match="outside"):
        form.Writer().put_slice(b"abc", at, size)


@pytest.mark.parametrize(
    ("timestamp", "value", "error"), [(2**63, b"", ValueError), (-(2**63) - 1, b"", ValueError), (0, "text", TypeError)]
)
def test_a_refused_record_leaves_nothing_behind(form, timestamp, value, error):
    writer = form.Writer()
    with pytest.raises(error):
        writer.put_record(timestamp, 0, bytes(200), value, ())
    writer.put_record(5, 0, b"key", b"value", ())
    assert writer.take() == RECORD


def test_the_buffer_is_released_after_success_and_failure():
    data = bytearray(RECORD)
    assert [verdict(read_with, core, data, count, 0, len(data)) is None for count in (1, 2)] == [False, True]
    data.clear()  # raises while a buffer is exported


def test_other_threads_run_while_one_record_of_very_many_headers_is_read(form):
    """The other thread looks at the reader, which it can see between its first and last byte only during the call."""
    data = encode_record(0, 0, None, None, [("", None)] * 200_000)
    reader, seen, done = form.Reader(data), set(), threading.Event()

    def watch():
        while not done.is_set():
            if 100 < (at := reader.at) < len(data) - 100:
                seen.add(at)

    other, interval = threading.Thread(target=watch), sys.getswitchinterval()
    sys.setswitchinterval(1e-5)
    other.start()
    try:
        for _ in range(2000):
            reader.begin(0, len(data), 1)
            if reader.next() and seen:
                break
    finally:
        done.set()
        sys.setswitchinterval(interval)
        other.join()
    assert seen
