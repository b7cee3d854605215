"""Decoding by whole columns gives what decoding row by row gives, and takes the ordinary records."""

import json
import pickle
import subprocess
import sys
import tracemalloc
from dataclasses import replace

import pyarrow as pa
import pytest

from benchmarks.spark import orders
from odradek.frames.schemas.columnar import arrays, nodes, program
from odradek.schemas.framing import frame_head
from odradek.schemas.registry.client import AVRO, JSON, PROTOBUF, FolderRegistry, Schema
from odradek.spark_jobs.schemas.decoding import NULL, Decode, DecodingError
from odradek.spark_jobs.tables.columns.decoder import DecodeForTable
from odradek.spark_jobs.tables.columns.layout import Column
from odradek.spark_jobs.tables.columns.placement import place
from tests.spark.decoders.compare import agreed
from tests.spark.decoders.values import varint

LINKED = {"type": "record", "name": "L", "fields": [{"name": "next", "type": ["null", "L"]}]}
DECIMAL = 'syntax = "proto3"; import "confluent/type/decimal.proto"; message M { confluent.type.Decimal d = 1; }'


def work_for(*schemas):
    """The last is the reader."""
    return Decode(
        FolderRegistry({s.id: s for s in schemas}, {}, repr(schemas)), schemas[-1], None, "v", "v", NULL, None
    )


def for_table(work):
    columns = place(Column("record", holds=frozenset()), work.new_decoder().shape(), lambda _: False)[0]
    return DecodeForTable(**vars(work), columns=columns.unused())


def outcome(kind, schema, *payloads):
    work = work_for(Schema(1, kind, schema if kind == PROTOBUF else json.dumps(schema)))
    return +agreed(work, [frame_head(1) + each for each in payloads])


@pytest.mark.parametrize("name", orders.KINDS)
def test_only_the_damaged_orders_of_ten_versions_are_read_row_by_row(name):
    schemas = [orders.schema(name, version + 1) for version in range(10)]
    writers = [orders.serializer(each) for each in schemas]
    values = [writers[n % 10](orders.order(n, n % 10 + 1, orders.FIRST_MS + n)) for n in range(200)]
    values[7], values[109] = values[7][:-1], values[109][:-1]
    assert +agreed(work_for(*schemas), values) == {"by_columns": 198, "rejected": 2}
    assert +agreed(for_table(work_for(schemas[9])), values[9::10]) == {"by_columns": 19, "rejected": 1}


def test_a_value_that_breaks_an_assertion_deep_in_a_record_refuses_only_that_record():
    words = {"type": "array", "items": {"type": "array", "items": {"type": "string", "pattern": "^a"}}}
    values = [[], [[], ["a"]], [["a", "b"], []], [], [["ab"]], [[], [], ["c"]]]
    assert outcome(JSON, words, *(json.dumps(each).encode() for each in values)) == {"by_columns": 4, "rejected": 2}


def test_a_repeated_key_is_left_to_the_row_decoder_only_within_one_map():
    entry = b"\2k\2"
    maps = [b"\2" + entry + b"\0", b"\4" + entry * 2 + b"\0", b"\2" + entry + b"\0"]
    assert outcome(AVRO, {"type": "map", "values": "int"}, *maps) == {"by_columns": 2, "by_row": 1}


def test_deep_nesting_ends_neither_the_stack_nor_in_another_result():
    texts = [b"[" * depth + b"]" * depth for depth in (50, 70, 200_000)]
    assert outcome(JSON, {}, *texts) == {"by_columns": 1, "by_row": 1, "rejected": 1}
    messages = [b""]
    for _ in range(101):
        messages.append(b"\n" + varint(len(messages[-1])) + messages[-1])
    nested = (b"\0" + messages[depth] for depth in (50, 70, 101))
    assert outcome(PROTOBUF, 'syntax = "proto3"; message M { M m = 1; }', *nested) == {
        "by_columns": 1,
        "by_row": 1,
        "rejected": 1,
    }


def test_groups_and_extensions_are_left_to_the_row_decoder():
    schema = """syntax = "proto2"; extend M { optional M m = 10; }
        message M { optional group G = 1 { optional int32 a = 2; } repeated group H = 3 {} extensions 10 to 20; }"""
    group, as_message, as_messages, bad_extension = b"\x0b\x10\1\x0c", b"\n\2\x10\1", b"\x1a\2\x10\1", b"\x52\1\xff"
    payloads = (b"\0" + each for each in (b"", group, as_message, as_messages, bad_extension))
    assert outcome(PROTOBUF, schema, *payloads) == {"by_columns": 1, "by_row": 3, "rejected": 1}


@pytest.mark.parametrize(
    ("kind", "schema", "payloads", "expected"),
    [
        (AVRO, [], [b"\0", b""], {"rejected": 2}),
        (AVRO, "null", [b"", b"\0"], {"by_columns": 1, "rejected": 1}),
        (AVRO, "bytes", [b"", b"abc"], {"by_columns": 2}),
        (AVRO, LINKED, [b"\0", b"\2\0"], {"by_row": 2}),
        (JSON, True, [b"1", b"null", b""], {"by_columns": 2, "rejected": 1}),
        (JSON, False, [b"1"], {"rejected": 1}),
        (JSON, {"type": "number"}, [b"1e99", b"-1e-400", b"-0", b"-0.0"], {"by_columns": 4}),
        (JSON, {"type": "number"}, [b"1e308", b"1e400", b"1" * 400 + b".0"], {"by_row": 1, "rejected": 2}),
        (PROTOBUF, DECIMAL, [b"\0\n\5\n\1\5\x18\2", b"\0", b"\0\n\2\n\5"], {"by_columns": 2, "rejected": 1}),
    ],
)
def test_schemas_that_are_not_generated(kind, schema, payloads, expected):
    assert outcome(kind, schema, *payloads) == expected


def test_a_count_beyond_the_payload_allocates_nothing():
    counts = [varint(2**63 - 2), varint(2**64 - 1) + b"\0", b"\2\2\0"]
    assert outcome(AVRO, {"type": "array", "items": "int"}, *counts) == {"by_columns": 1, "rejected": 2}


@pytest.mark.parametrize("limit", ["MAX_CELLS", "MAX_BYTES"])
def test_records_beyond_the_limits_of_a_run_are_read_in_several(monkeypatch, limit):
    monkeypatch.setattr(program, limit, 100)
    lists = [json.dumps(list(range(size))).encode() for size in (0, 3, 500, 1, 40, 40, 40, 0)]
    assert outcome(JSON, {"type": "array", "items": {"type": "integer"}}, *lists) == {"by_columns": 8}


def test_a_schema_with_too_many_nodes_is_read_row_by_row(monkeypatch):
    monkeypatch.setattr(nodes, "MAX_NODES", 2)
    schema = {"type": "array", "items": {"type": "array", "items": {"type": "array", "items": "int"}}}
    assert outcome(AVRO, schema, b"\0") == {"by_row": 1}


def test_memory_does_not_grow_with_the_number_of_batches():
    schema = orders.schema("avro", 1)
    write = orders.serializer(schema)
    batch = pa.record_batch({"v": [write(orders.order(n, 1, n)) for n in range(500)] + [b"damaged"]})
    used = []
    tracemalloc.start()
    try:
        for number, _ in enumerate(work_for(schema)(batch for _ in range(100))):
            if number in (9, 99):
                used.append(tracemalloc.get_traced_memory()[0] + pa.total_allocated_bytes())
    finally:
        tracemalloc.stop()
    assert used[1] - used[0] < batch.nbytes


@pytest.mark.parametrize(("versions", "ahead"), [(1, [1, 2, 3, 4, 5, 6]), (10, [1, 5, 5, 5, 5, 6])])
def test_batches_are_held_together_only_for_several_schemas(versions, ahead):
    schemas = [orders.schema("avro", version + 1) for version in range(versions)]
    batch, taken = pa.record_batch({"v": list(orders.values(schemas, range(10)))}), []
    assert [len(taken) for _ in work_for(*schemas)(taken.append(n) or batch for n in range(6))] == ahead


def test_a_worker_decodes_ordinary_records_without_pandas():
    tasks = []
    for name in orders.KINDS:
        schemas = [orders.schema(name, version) for version in (1, 2)]
        values = [None, *orders.values(schemas, range(orders.FIRST_MS, orders.FIRST_MS + 50))]
        tasks.append((work_for(*reversed(schemas)), pa.record_batch({"v": values})))
    code = (
        "import pickle, sys\n"
        "print([out['v'].null_count for work, batch in pickle.load(sys.stdin.buffer) for out in work([batch])])\n"
        "print('pandas' in sys.modules)"
    )
    said = subprocess.check_output([sys.executable, "-c", code], input=pickle.dumps(tasks), timeout=120)
    assert said.decode().splitlines() == ["[1, 1, 1]", "False"]


@pytest.mark.parametrize("values", [[], [None], [7], [1, None, -3] * 7])
@pytest.mark.parametrize("start", [0, 1, 9])
def test_a_slice_is_read_from_its_buffers(values, start):
    part, expected = pa.array(values, pa.int32())[start:], values[start:]
    valid, integers = arrays.valid_of(part).tolist(), arrays.integers_of(part).tolist()
    assert [each if is_valid else None for each, is_valid in zip(integers, valid, strict=True)] == expected


def test_batches_that_are_decoded_together_keep_their_rows_and_errors():
    work = work_for(*(Schema(n, AVRO, '{"type": "array", "items": "long"}') for n in (1, 2, 3)))
    rows = [[None if (n + k) % 3 == 0 else [n, k] for k in range(n % 4)] for n in range(11)]

    def encoded(value):
        return frame_head(1 + value[1] if value else 1) + (
            b"\4" + bytes(2 * each for each in value) + b"\0" if value else b"\4"
        )

    batches = [pa.record_batch({"v": pa.array(map(encoded, each), pa.binary())}) for each in rows]
    results = list(work(batches))
    assert [each["v"].to_pylist() for each in results] == rows
    assert [each["_error"].is_valid().to_pylist() for each in results] == [[not v for v in each] for each in rows]

    failing = replace(work, mode="fail")(batches)
    assert [next(failing)["v"].to_pylist() for _ in range(2)] == rows[:2]
    with pytest.raises(DecodingError):
        next(failing)
