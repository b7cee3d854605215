from __future__ import annotations

import itertools
import random
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from odradek.log.errors import InvalidRecordError
from odradek.log.records.batch import RecordBatch
from odradek.log.records.record import BatchBuilder, Record, iter_records
from odradek.log.records.scan import python_walk, summary
from odradek.log.records.scan.columns import count_up, extremes
from odradek.log.records.scan.python_walk import _walk
from odradek.log.records.scan.summary import WalkResult, walk_records
from odradek.log.records.scan.uneven_walk import walk_uneven
from odradek.log.records.varint import decode_varint, encode_varlong
from tests import sized


@pytest.fixture(autouse=True)
def _in_python(monkeypatch: pytest.MonkeyPatch) -> None:
    """These tests cover the Python walk; test_native_walk.py compares the C module with it."""
    monkeypatch.setattr(summary, "summarize", python_walk.summarize)


def _batch(records: list[tuple[Any, ...]]) -> RecordBatch:
    builder = BatchBuilder()
    for timestamp, key, value, headers, gap in records:
        builder.append(timestamp, key, value, headers, offset=builder.last_offset + 1 + gap)
    return RecordBatch(builder.build())


def _expected(batch: RecordBatch) -> WalkResult:
    found: list[Record] = list(iter_records(batch))
    deltas = [record.timestamp - batch.base_timestamp for record in found]
    return WalkResult(
        max(deltas),
        min(deltas),
        [record.offset for record in found] == list(range(len(found))),
        any(record.key is None for record in found),
    )


# Runs of equal records, with changes between and sometimes within them.
pieces = st.lists(
    st.tuples(
        st.integers(1, 150),  # records
        st.integers(0, 3000),  # size of the value
        st.sampled_from([None, 0, 5, 70]),  # size of the key
        st.sampled_from([0, 1, 40, 9000, 3_000_000]),  # step of the timestamp
        st.integers(0, 2),  # headers
        st.sampled_from([0, 0, 0, 1]),  # gap before the first record
    ),
    min_size=1,
    max_size=5,
)


@given(pieces, st.randoms(use_true_random=False))
@settings(max_examples=sized.examples(50), deadline=None)
def test_walk_agrees_with_the_iterator(found: Any, rng: random.Random) -> None:
    timestamp, records = 1_000_000_000, []
    for count, size, key, step, headers, gap in found:
        for index in range(count):
            timestamp += step if rng.random() < 0.95 else -step
            records.append(
                (
                    max(0, timestamp),
                    None if key is None else b"k" * key,
                    b"v" * size,
                    [("name", b"x" * 8)] * headers,
                    gap if index == 0 else 0,
                )
            )
    batch = _batch(records)
    assert walk_records(bytes(batch.payload), batch.record_count) == _expected(batch)


@given(
    st.lists(
        st.tuples(
            st.integers(1, 60),  # records
            st.sampled_from([(0, 10), (50, 80), (0, 300), (8000, 8400)]),  # sizes of values
            st.sampled_from([(0, 0), (0, 63), (60, 70)]),  # sizes of keys
            st.sampled_from([0, 1, 70, 20_000]),  # step of the timestamp
        ),
        min_size=1,
        max_size=6,
    ),
    st.randoms(use_true_random=False),
)
@settings(max_examples=sized.examples(50), deadline=None)
def test_walk_of_varied_records(found: Any, rng: random.Random) -> None:
    timestamp, records = 1_000_000_000, []
    for count, sizes, keys, step in found:
        for _ in range(count):
            timestamp += rng.randint(0, step)
            key = None if rng.random() < 0.02 else b"k" * rng.randint(*keys)
            value = None if rng.random() < 0.02 else b"v" * rng.randint(*sizes)
            records.append((timestamp, key, value, [("h", b"x")] if rng.random() < 0.02 else [], 0))
    batch = _batch(records)
    assert walk_records(bytes(batch.payload), batch.record_count) == _expected(batch)


@pytest.mark.parametrize("size", [0, 10, 100])
def test_long_uniform_batches(size: int) -> None:
    batch = _batch([(1000 + i // 7, b"key", b"v" * size, (), 0) for i in range(20_000)])
    assert walk_records(bytes(batch.payload), 20_000) == WalkResult(19_999 // 7, 0, True, False)


@pytest.mark.parametrize("different", [1, 2, 8, 9, 60])
@pytest.mark.parametrize("sign", [1, -1, 0])
def test_runs_with_few_and_with_many_times(different: int, sign: int) -> None:
    records = [
        (1_000_000 + (index * 7 % different) * (sign or (-1) ** index), None, b"value", (), 0) for index in range(300)
    ]
    batch = _batch(records)
    assert walk_records(bytes(batch.payload), len(records)) == _expected(batch)


@pytest.mark.parametrize("size", [0, 63, 64, 8191, 8192, 70_000])
@pytest.mark.parametrize("headers", [(), (("name", bytes(100)), ("other", None))])
def test_runs_whose_lengths_take_one_two_or_three_bytes(size: int, headers: tuple[Any, ...]) -> None:
    batch = _batch([(1_000_000, bytes(size // 2), bytes(size), headers, 0) for _ in range(30)])
    assert walk_records(bytes(batch.payload), 30) == _expected(batch)


@pytest.mark.parametrize("key", [None, b"", b"key", b"k" * 70], ids=lambda key: f"key={key and len(key)}")
@pytest.mark.parametrize("size", [None, 0, 5, 52, 63, 64, 200, 8100, 8190, 8200, 17_000])
def test_the_short_way_of_a_lone_record_accepts_the_same_bytes(key: bytes | None, size: int | None) -> None:
    data = bytes(_batch([(1000, key, None if size is None else b"v" * size, (), 0)]).payload)
    variants = [data, data[:-1], data + b"\0", data[:1], b""]
    variants += [
        data[:at] + bytes([byte]) + data[at + 1 :]
        for at in (*range(8), len(data) - 1)
        for byte in sized.points(range(256))
    ]
    for variant in variants:
        try:
            expected = _walk(variant, 1, 0, len(variant))
        except (InvalidRecordError, IndexError):
            expected = None
        try:
            found = walk_records(variant, 1)
        except InvalidRecordError:
            found = None
        assert found == expected, variant[:20]
    assert walk_records(bytearray(data), 1) == walk_records(data, 1)


def _verdict(data: bytes, count: int) -> bool:
    try:
        walk_records(data, count)
    except InvalidRecordError:
        return False
    return True


def _plain_verdict(data: bytes, count: int) -> bool:
    builder = BatchBuilder()
    builder.append(0, None, None)
    built = builder.build()[:61] + data
    built[8:12] = (len(built) - 12).to_bytes(4, "big")
    built[57:61] = count.to_bytes(4, "big")
    try:
        list(iter_records(RecordBatch(built)))
    except InvalidRecordError:
        return False
    return True


@pytest.mark.parametrize("seed", [*range(4), 4, 6, 8, 100, 20_000])
def test_damage_anywhere_is_judged_like_by_the_iterator(seed: int) -> None:
    rng = random.Random(seed)
    sizes = [20] * 90 if seed < 4 else [rng.randrange(0, 100) for _ in range(90)]
    records = [(1000 + (i * seed), b"key", b"v" * sizes[i], [("h", b"1")] * (seed % 2), 0) for i in range(90)]
    batch = _batch(records)
    data = bytes(batch.payload)
    judged = {True: 0, False: 0}
    for _ in range(200):
        position = rng.randrange(len(data))
        damaged = bytearray(data)
        damaged[position] ^= 1 << rng.randrange(8)
        verdict = _verdict(bytes(damaged), 90)
        assert verdict == _plain_verdict(bytes(damaged), 90), position
        judged[verdict] += 1
    assert judged[True]
    assert judged[False]


def test_cuts_and_wrong_counts() -> None:
    batch = _batch([(1000, b"key", b"v" * 20, (), 0) for _ in range(50)])
    data = bytes(batch.payload)
    for cut in range(len(data)):
        assert not _verdict(data[:cut], 50)
    for count in (0, 49, 51):
        assert not _verdict(data, count)
    assert not _verdict(data + b"\x00", 50)
    assert _verdict(b"", 0)


@pytest.mark.parametrize("around", [b"", b"\x02" * 40, b"\xff" * 40], ids=["alone", "numbers", "long numbers"])
@pytest.mark.parametrize("count", [1, 12])
def test_records_in_the_middle_of_a_request(around: bytes, count: int) -> None:
    """What stands before and behind the records is not looked at, whatever bytes of theirs are spoilt."""
    data = bytes(_batch([(1000, b"k", b"v" * 9, (), i) for i in range(count)]).payload)
    variants = [data, data[:-1], data + b"\0"]
    variants += [
        data[:at] + bytes([byte]) + data[at + 1 :] for at in range(0, len(data), 3) for byte in range(0, 256, 5)
    ]
    for variant in variants:
        request = bytearray(around + variant + around)
        start, end = len(around), len(around) + len(variant)
        try:
            expected = walk_records(variant, count)
        except InvalidRecordError:
            with pytest.raises(InvalidRecordError):
                walk_records(request, count, start, end)
        else:
            assert walk_records(request, count, start, end) == expected


def _outcome(data: bytes, count: int) -> WalkResult | None:
    try:
        return walk_records(data, count)
    except InvalidRecordError:
        return None


def _by_record(data: bytes, count: int, monkeypatch: pytest.MonkeyPatch) -> WalkResult | None:
    with monkeypatch.context() as patch:
        patch.setattr(python_walk, "walk_uneven", lambda *_: None)
        patch.setattr(python_walk, "_run", lambda *_: None)
        return _outcome(data, count)


def _uneven(
    rng: random.Random, count: int, sizes: tuple[int, int], keys: float, times: int, gaps: float
) -> RecordBatch:
    return _batch(
        [
            (
                10**12 + rng.randint(-times, times),
                bytes(rng.randrange(64)) if rng.random() < keys else None,
                bytes(rng.randint(*sizes)),
                (),
                int(rng.random() < gaps),
            )
            for _ in range(count)
        ]
    )


@pytest.mark.parametrize("count", [40, 60, 4000])
@pytest.mark.parametrize("sizes", [(0, 130), (50, 80), (500, 1500), (8000, 8300)], ids=str)
@pytest.mark.parametrize("keys", [0.0, 0.5, 1.0])
@pytest.mark.parametrize(("times", "gaps"), [(0, 0.0), (50, 0.01), (10**5, 0.0), (10**9, 0.001), (10**11, 0.0)])
def test_records_of_differing_sizes(
    count: int, sizes: tuple[int, int], keys: float, times: int, gaps: float, monkeypatch: pytest.MonkeyPatch
) -> None:
    count = min(count, 1_000_000 // sizes[1])
    batch = _uneven(random.Random(count), count, sizes, keys, times, gaps)
    data = bytes(batch.payload)
    found = _outcome(data, count)
    assert found is not None
    assert found == _by_record(data, count, monkeypatch)


@pytest.mark.parametrize("keys", [0.0, 0.5, 1.0])
def test_columns_find_the_same_faults(keys: float, monkeypatch: pytest.MonkeyPatch) -> None:
    """Other values of every byte in front of some records that are looked at by columns, and of the byte before."""
    count = 90
    batch = _uneven(random.Random(1), count, (40, 90), keys, 100, 0.0)
    data = bytes(batch.payload)
    starts = [0]
    for _ in range(count):
        length, behind = decode_varint(data, starts[-1])
        starts.append(behind + length)
    looked_at = walk_uneven(data, starts[10], len(data), 10, 75)
    assert looked_at is not None
    assert looked_at.records == 75
    for record in (12, 30, 66, 89):
        for at in range(starts[record] - 1, starts[record] + 11):
            for byte in (*sized.points(range(0, 256, 7)), 1, 2, 3, 0x7F, 0x80, 0x81, 0xFF):
                damaged = data[:at] + bytes([byte]) + data[at + 1 :]
                assert _outcome(damaged, count) == _by_record(damaged, count, monkeypatch), (record, at, byte)


def test_what_columns_cannot_do_is_left_to_the_plain_walk() -> None:
    rng = random.Random(2)
    with_headers = [(1000, None, bytes(rng.randrange(500)), [("h", b"x")] * (i % 20 == 7), 0) for i in range(100)]
    nulls = [(1000, b"k", None if i == 50 else bytes(i), (), 0) for i in range(100)]
    long_keys = [(1000, bytes(60 + i), bytes(i), (), 0) for i in range(100)]
    for records in (with_headers, nulls, long_keys):
        batch = _batch(records)
        assert walk_records(bytes(batch.payload), 100) == _expected(batch)


def test_offsets_of_five_bytes_do_not_lend_each_other_bits(monkeypatch: pytest.MonkeyPatch) -> None:
    """The fifth byte has three bits that do not count."""

    def record(offset: int, ignored: int = 0) -> bytes:
        low = bytes(2 * offset >> shift & 0x7F | 0x80 for shift in (0, 7, 14, 21))
        body = b"\0\0" + low + bytes([ignored << 4]) + b"\1\2a\0"
        return bytes([2 * len(body)]) + body

    data = b"".join([*map(record, range(20)), record(20, ignored=2), record(20), *map(record, range(22, 40))])
    found = walk_records(data, 40)
    assert found == _by_record(data, 40, monkeypatch)
    assert not found.offsets_in_sequence


def _varint(number: int, padding: int = 0) -> bytes:
    """Zig-zag encoded, with `padding` more bytes than it needs."""
    encoded = bytearray(encode_varlong(number))
    for _ in range(padding):
        encoded[-1] |= 0x80
        encoded.append(0)
    return bytes(encoded)


def _raw_records(rng: random.Random, count: int, headers: tuple[int, int], padded: float) -> list[bytes]:
    """Records with every kind of field: null, empty, short and long, and numbers that are longer than necessary."""

    def number(value: int, most: int) -> bytes:
        return _varint(value, int(rng.random() < padded and len(_varint(value)) < most))

    def field(may_be_null: bool = True) -> bytes:
        size = rng.choice([-1, -70, 0, 1, 20, 63, 64, 130] if may_be_null else [0, 1, 5, 64])
        return number(size, 2) + bytes(rng.choices(b"\0\1\2\x80", k=max(size, 0)))

    records = []
    for index in range(count):
        body = b"\0" + number(rng.randint(-9000, 9000), 5) + number(index, 3) + field() + field()
        header_count = rng.randint(*headers)
        body += _varint(header_count) + b"".join(field(False) + field() for _ in range(header_count))
        records.append(number(len(body), 2) + body)
    return records


@pytest.mark.parametrize("headers", [(0, 0), (1, 1), (0, 3), (6, 9)], ids=str)
@pytest.mark.parametrize("padded", [0.0, 0.3])
def test_columns_handle_headers_nulls_and_long_keys(
    headers: tuple[int, int], padded: float, monkeypatch: pytest.MonkeyPatch
) -> None:
    rng = random.Random(3)
    records = _raw_records(rng, 100, headers, padded)
    data = b"".join(records)
    looked_at = walk_uneven(data, len(records[0]), len(data), 1, 90)
    assert looked_at is not None
    assert (looked_at.records, looked_at.end) == (90, len(b"".join(records[:91])))
    assert _outcome(data, 100) == _by_record(data, 100, monkeypatch) is not None
    refused = 0
    for _ in range(400):
        damaged = bytearray(data)
        damaged[rng.randrange(len(data))] = rng.choice([0, 1, 2, 3, 4, 0x7E, 0x80, 0x81, rng.randrange(256)])
        found = _outcome(bytes(damaged), 100)
        assert found == _by_record(bytes(damaged), 100, monkeypatch)
        refused += found is None
    assert 0 < refused < 400


@pytest.mark.parametrize(
    "tail",
    [
        b"\2\1\1",  # a header without a key
        b"\1",  # a negative count
        b"\3\0\0",  # one that is 1 without its sign
        b"\4\0\0",  # a header is missing
        b"\0\0",  # a byte is left over
        b"\2\0\2",  # a value reaches into the next record
        b"\x80\0",  # valid: a count of two bytes
        b"\x7e" + b"\0\1" * 63,  # valid: many empty headers
    ],
    ids=lambda tail: tail[:4].hex(),
)
@pytest.mark.parametrize("every", [1, 50])
def test_unusual_headers_are_judged_like_by_the_plain_walk(
    tail: bytes, every: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    records = []
    for index in range(100):
        is_unusual = index >= 10 and index % every == 0 and index < 95
        body = b"\0\0" + _varint(index) + b"\1" + _varint(index) + bytes(index) + (tail if is_unusual else b"\0")
        records.append(_varint(len(body)) + body)
    data = b"".join(records)
    assert _outcome(data, 100) == _by_record(data, 100, monkeypatch)
    assert _verdict(data, 100) == _plain_verdict(data, 100) == (tail[0] >= 0x7E)


@pytest.mark.parametrize("sizes", [(10, 10), (5, 15)], ids=["equal", "varied"])
@pytest.mark.parametrize("gap_at", [None, 1, 63, 64, 65, 8191, 8192, 8193, 16_383, 16_384, 16_390])
def test_a_gap_is_seen_where_offset_deltas_grow(sizes: tuple[int, int], gap_at: int | None) -> None:
    rng = random.Random(4)
    batch = _batch([(1000, None, bytes(rng.randint(*sizes)), (), int(i == gap_at)) for i in range(16_500)])
    assert walk_records(bytes(batch.payload), 16_500) == WalkResult(0, 0, gap_at is None, True)


@pytest.mark.parametrize(("count", "runs"), [(16, 1), (150, 2), (10_000, 3)])
def test_equal_records_take_one_run_for_each_width_of_the_offset_delta(
    count: int, runs: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    lengths: list[int] = []
    run = python_walk._run

    def counted(*args: Any) -> tuple[int, int, int, bool] | None:
        found = run(*args)
        lengths.append(found[0] if found else 0)
        return found

    monkeypatch.setattr(python_walk, "_run", counted)
    walk_records(bytes(_batch([(1000, None, bytes(100), (), 0)] * count).payload), count)
    assert (len(lengths), sum(lengths)) == (runs, count)


def _columns(numbers: list[int], width: int) -> list[bytes]:
    rows = [_varint(number, width - len(_varint(number))) for number in numbers]
    return [bytes(column) for column in zip(*rows, strict=True)]


@given(st.integers(1, 8), st.booleans(), st.booleans(), st.data())
@settings(max_examples=sized.examples(200), deadline=None)
def test_extremes_of_columns(width: int, signed: bool, ascending: bool, data: st.DataObject) -> None:
    bound = 1 << data.draw(st.integers(1, 7 * width - 1))
    numbers = data.draw(st.lists(st.integers(-bound if signed else 0, bound - 1), min_size=1, max_size=40))
    assert extremes(_columns(sorted(numbers) if ascending else numbers, width)) == (max(numbers), min(numbers))


@pytest.mark.parametrize(
    ("width", "first"), [(1, 0), (1, 44), (2, 0), (2, 8172), (3, 0), (3, 8180), (3, 2**20 - 20), (4, 2**20 - 9)]
)
def test_columns_that_count_up(width: int, first: int) -> None:
    numbers = list(range(first, first + 20))
    columns = _columns(numbers, width)
    assert count_up(columns, first)
    assert not count_up(columns, first + 1)
    assert not count_up(columns, first + (1 << 7 * width - 1))
    for place, row, bit in itertools.product(range(width), range(20), (1, 2, 0x80)):
        damaged = [bytearray(column) for column in columns]
        damaged[place][row] ^= bit
        assert not count_up(damaged, first)
