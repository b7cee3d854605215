"""JSON without a schema becomes columns exactly, by the compiled loop and by Python alike."""

import json
import random
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal

import pyarrow as pa
import pytest

from odradek.client.errors import CommandError
from odradek.frames.reading import raw
from odradek.frames.reading.json_values import MAX_FIELDS, JsonValues
from odradek.frames.reading.rows import MisfitError, Rows
from odradek.frames.records import spread
from odradek.frames.schemas.columnar import program


@pytest.fixture(autouse=True, params=["loop", "python"])
def way(request, monkeypatch):
    monkeypatch.setattr(spread, "GATHER_BATCHES", 1)
    if request.param == "python":
        monkeypatch.setattr(program, "is_compiled", lambda: False)


def read(*batches, types=None, has_errors=False, sample_bytes=float("inf")):
    """The value's columns. Offsets count through all batches."""
    offsets = iter(range(10**6))
    records = [
        pa.RecordBatch.from_pylist(
            [{"topic": "t", "partition": 0, "offset": next(offsets), "value": each} for each in batch], raw.RAW
        )
        for batch in batches
    ]
    schema, rows = Rows(JsonValues(types or {}), has_errors=has_errors).read(records, sample_bytes)
    table = pa.Table.from_batches(rows, schema)
    table.validate(full=True)
    return table.select(table.column_names[7:])


def test_strings_stay_strings_and_integers_keep_their_digits():
    row = {"zip": "007", "at": "2026-01-31T12:00:00+02:00", "id": 2**63 - 1, "least": -(2**63), "price": 19.9}
    assert read([json.dumps(row, indent=2), "{}", None]).to_pylist() == [row, *[dict.fromkeys(row)] * 2]


def test_a_double_fits_however_it_was_printed():
    randoms = random.Random(1)
    numbers = [randoms.uniform(-1, 1) * 10.0 ** randoms.randint(-25, 25) for _ in range(200)]
    texts = [form % each for each in numbers for form in ("%r", "%.16e", "%.20e", "%.2f", "%.30f")]
    texts += ["0.100000000000000000000", "123456789012345680000.0", "0.30000000000000005"]
    assert read([f'{{"a": {each}}}' for each in texts])["a"].to_pylist() == list(map(float, texts))


def test_a_schema_id_before_an_object_is_skipped():
    heads = [b"", b"\0\0\0\0{", b"\1" + b"{" * 16]
    assert read([None, *(head + b'{"a": 1}' for head in heads)])["a"].to_pylist() == [None, 1, 1, 1]


def test_types_grow_across_batches():
    table = read(
        ['{"n": 1, "inner": {}, "list": [], "never": null, "empty": {}}'],
        ['{"n": 2.0, "inner": {"a": [1]}, "list": [{"x": 1}]}'],
        ['{"late": true, "inner": {"a": [0.5], "b": "x"}, "list": [{"y": "z"}, null]}'],
    )
    assert table.to_pydict() == {
        "n": [1, 2, None],
        "inner": [{"a": None, "b": None}, {"a": [1], "b": None}, {"a": [0.5], "b": "x"}],
        "list": [[], [{"x": 1, "y": None}], [{"x": None, "y": "z"}, None]],
        "never": [None] * 3,
        "empty": [[], None, None],
        "late": [None, None, True],
    }
    assert (table["n"].type, table["never"].type) == (pa.float64(), pa.string())


@pytest.mark.parametrize(
    ("batches", "offset", "reason"),
    [
        ([['{"a": 0.5}', '{"a": 9007199254740993}']], 1, "field a: 9007199254740993"),
        ([['{"a": 9007199254740993}', '{"a": 0.5}']], 0, "field a: 9007199254740993"),
        ([['{"a": [1]}', '{"a": [2, 9007199254740993]}'], ['{"a": [0.5]}']], 1, "field a: .*9007199254740993"),
        ([['{"a": 9223372036854775807}'], ['{"a": 0.5}']], 0, "field a: 9223372036854775807"),
        ([['{"a": 9223372036854775808}']], 0, "9223372036854775808 does not fit the type int64"),
        ([['{"a": 1}', '{"a": "1"}']], 1, 'field a: "1" does not fit the type int64'),
        ([['{"a": 1}', '{"a": true}']], 1, "field a: true does not fit"),
        ([['{"a": "x"}', '{"a": {}}']], 1, "field a: {} does not fit"),
        ([['{"a": 0.5}', '{"a": 12345678901234567.89}']], 1, "field a: 12345678901234567.89 is not exact as a double"),
        ([['{"a": [0.5]}', '{"a": [1.5, -0.123456789012345678]}']], 1, "-0.123456789012345678 is not exact"),
        ([['{"a": 0.5}', '{"a": 1.23456789012345678e-30}']], 1, "is not exact"),
        ([['{"a": 0.5}', '{"a": 9007199254740993.00}']], 1, "is not exact"),
        ([['{"a": 0.5}', '{"a": 99999999999999.99}']], 1, "is not exact"),
        ([['{"a": 1e999}']], 0, "1e999 does not fit"),
        ([['{"a": 1}', '{"a": 1, "a": 2}']], 1, "has it twice"),
        ([['{"a": "\\ud800"}']], 0, "surrogates"),
        ([['{"\\ud800": 1}']], 0, "surrogates"),
        ([['{"a\\u0000": 1}']], 0, "NUL"),
        ([["{}", "null"]], 1, "not an object"),
        ([["{}", "[1]"]], 1, "not an object"),
        ([["{}", ""]], 1, "not JSON"),
        ([['{"a": 1}{"a": 2}']], 0, "not JSON"),
        ([[b"\0\0\0\0\1\2"]], 0, "schema registry"),
        ([['{"a":' * 100 + "1" + "}" * 100]], 0, "nested more than"),
        ([['{"a":' * 10**5]], 0, "recursion"),
        ([[json.dumps(dict.fromkeys(range(MAX_FIELDS + 1), 1))]], 0, "needs a map type"),
    ],
    ids=lambda each: each[:20] if isinstance(each, str) else "",
)
def test_a_value_that_does_not_fit_is_named_or_null(batches, offset, reason):
    with pytest.raises(MisfitError, match=f"t-0, offset {offset}: .*{reason}"):
        read(*batches)
    rows = read(*batches, has_errors=True).to_pylist()
    assert [at for at, row in enumerate(rows) if row.pop("_kafka_error")] == [offset]
    assert set(rows[offset].values()) <= {None}


@pytest.mark.parametrize("late", ['{"b": 1}', '{"inner": {"b": 1}}', '{"a": 0.5}', '{"list": [{"b": 1}]}'])
def test_a_scan_refuses_what_its_columns_lack(late):
    first = ['{"a": 1, "inner": {"a": 1}, "list": [{"a": 1}]}']
    assert read(first, ['{"a": 2.0}'], sample_bytes=1)["a"].to_pylist() == [1, 2]
    with pytest.raises(MisfitError, match="offset 1: field"):
        read(first, [late], sample_bytes=1)


def test_the_names_of_the_records_columns_are_reserved():
    with pytest.raises(CommandError, match="_kafka_offset"):
        read(['{"_kafka_offset": 1}'])


@pytest.mark.parametrize(
    ("kind", "text", "value", "misfits"),
    [
        (pa.decimal128(10, 2), "19.90", Decimal("19.90"), ["1.005", "100000000", '"x"', "true", "1e30", '"NaN"']),
        (pa.decimal128(10, 2), '"100.00"', Decimal(100), [str(2**128 + 1)]),
        (pa.decimal128(38, 18), "0.123456789012345678", Decimal("0.123456789012345678"), [str(2**110)]),
        (pa.decimal128(38, 0), str(10**37), Decimal(10**37), ["0.5"]),
        (pa.decimal64(10, 2), "19.90", Decimal("19.90"), [str(2**64 + 5), "184467440737095516.17"]),
        (pa.decimal32(5, 0), "19", Decimal(19), [str(2**32 + 5), str(2**64 + 5)]),
        (pa.decimal256(76, 0), str(10**75), Decimal(10**75), [str(2**256 + 5)]),
        (pa.uint64(), str(2**64 - 1), 2**64 - 1, ["-1", str(2**64)]),
        (pa.int8(), "5.0", 5, ["128", "0.5", '"5"', "5.0000000000000000001"]),
        (pa.float32(), "0.1", pa.scalar(0.1, pa.float32()).as_py(), ["16777217", "0.123456789012", "1e39"]),
        (pa.float64(), str(2**60), 2.0**60, [str(2**60 + 1)]),
        (
            pa.timestamp("s", "UTC"),
            '"2026-01-31T12:00:00.000+02:00"',
            datetime(2026, 1, 31, 10, tzinfo=UTC),
            ['"2026-01-31T12:00:00"', '"2026-01-31T12:00:00.5Z"', "5"],
        ),
        (
            pa.timestamp("ns"),
            '"2026-01-31 12:00:00"',
            datetime(2026, 1, 31, 12),
            ['"2026-01-31T12:00:00Z"', '"9999-12-31T00:00:00"'],
        ),
        (pa.date32(), '"2026-01-31"', date(2026, 1, 31), ['"2026-01-31T12:00:00"', '"2026-02-30"']),
        (pa.time32("ms"), '"12:00:01.500"', time(12, 0, 1, 500_000), ['"12:00:01.0005"', '"12:00:00Z"']),
        (pa.duration("ms"), "1500", timedelta(seconds=1.5), ["0.5"]),
        (pa.binary(), '"/wA="', b"\xff\0", ['"/w A="']),
        (pa.string_view(), '"x"', "x", ["1"]),
        (pa.dictionary(pa.uint32(), pa.string()), '"x"', "x", ["1"]),
        (pa.large_list(pa.int8()), "[1, null]", [1, None], ["[1, 300]", "1"]),
        (pa.list_(pa.int8(), 2), "[1, 2]", [1, 2], ["[1]"]),
        (pa.map_(pa.int32(), pa.decimal128(3, 1)), '{"1": 0.5}', [(1, Decimal("0.5"))], ['{"x": 1}', '{"1": 0.55}']),
        (pa.struct({"day": pa.date32()}), '{"day": "2026-01-31"}', {"day": date(2026, 1, 31)}, ['{"other": 1}']),
        ("json", '[1, "a", 0.12345678901234567890]', '[1, "a", 0.12345678901234567890]', []),
    ],
    ids=lambda each: str(each)[:20] if isinstance(each, pa.DataType) else "",
)
def test_a_given_type_is_filled_exactly(kind, text, value, misfits):
    texts = [f'{{"other": 1, "x": {each}}}' for each in (text, *misfits, "null", text)]
    table = read(texts, types={"x": kind}, has_errors=True)
    assert table["x"].type == (pa.string() if kind == "json" else kind)
    assert table["x"].to_pylist() == [value, *[None] * len(misfits), None, value]
    assert table["other"].to_pylist() == [1, *[None] * len(misfits), 1, 1]


def without_nulls(value):
    if isinstance(value, dict):
        return {name: without_nulls(each) for name, each in value.items() if each is not None}
    return list(map(without_nulls, value)) if isinstance(value, list) else value


@pytest.mark.parametrize("seed", range(10))
def test_sparse_random_objects_come_back_equal(seed):
    chance = random.Random(seed)

    def record(depth):
        makers = {
            "id": lambda: chance.randrange(-(2**63), 2**63),
            "number": lambda: chance.randrange(100) if chance.random() < 0.98 else chance.random(),
            "text": lambda: "".join(chance.choices('a"\\\né😀', k=3)),
            "inner": lambda: record(depth + 1) if depth < 2 else None,
            "list": lambda: [record(depth + 1) for _ in range(chance.randrange(3))] if depth < 2 else None,
        }
        return {"is": True} | {name: make() for name, make in makers.items() if chance.random() < 0.2}

    batches = [[record(0) for _ in range(chance.choice([1, 5, 100]))] for _ in range(4)]
    table = read(*([json.dumps(each, indent=chance.choice([None, 1])) for each in batch] for batch in batches))
    assert without_nulls(table.to_pylist()) == without_nulls([each for batch in batches for each in batch])
