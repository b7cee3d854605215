"""Debezium's events as columns. `debezium_events.json` has events of Debezium 3.7 for one PostgreSQL table."""

import base64
import copy
import io
import json
import random
from datetime import UTC, date, datetime
from decimal import Decimal
from pathlib import Path
from types import SimpleNamespace
from unittest import mock

import fastavro
import pyarrow as pa
import pytest
from pyspark.sql import types as t

from odradek.schemas.errors import RecordError
from odradek.schemas.registry.client import open_registry
from odradek.spark_jobs.tables.columns.layout import Layout
from odradek.spark_jobs.tables.debezium.change_events import PLACEHOLDER, EventReader
from odradek.spark_jobs.tables.debezium.connect_columns import arrow_type
from odradek.spark_jobs.tables.debezium.rows import Debezium, RowMapper
from odradek.spark_jobs.tables.debezium.unavailable import CHANGE, EVENT, ROLE, STORED, Version, fill, origins
from odradek.spark_jobs.tables.keys.memory import expired
from tests import sized
from tests.support.schema_registries import folder, framed
from tests.unit.spark_jobs.tables.columns.test_placement import without_nulls

CAPTURED = json.loads(Path(__file__).with_name("debezium_events.json").read_text())
SOURCE = {"table": "t", "lsn": 9, "ts_ms": 1}
TIME, DECIMAL = "io.debezium.time.", "org.apache.kafka.connect.data.Decimal"
KEY = b'{"id": 7}'


def encoded(value):
    return json.dumps(value, separators=(",", ":")).encode()


def with_schema(payload, row=CAPTURED["row schema"]):
    fields = [{**row, "field": "before"}, {**row, "field": "after"}]
    return encoded({"schema": {"type": "struct", "fields": fields}, "payload": payload})


def stored(event):
    """The row as Arrow has it, which fails if a value does not have its column's type."""
    return pa.array([event.row], arrow_type(("struct", *event.types)))[0].as_py()


def test_each_type_of_a_captured_row():
    reader = EventReader(None)
    first, second = (reader.read(encoded(CAPTURED["key"]), with_schema(CAPTURED["snapshot"])) for _ in range(2))
    assert first == second
    assert (first.op, first.identity, first.table) == ("r", '{"id":700}', "postgres.public.items")
    assert stored(first) == {
        "id": 700,
        "tiny": -3,
        "big": 2**53 + 1,
        "flag": True,
        "single": 0.10000000149011612,
        "wide": float("inf"),
        "price": Decimal("-12.30"),
        "huge": "123456789012345678901234567890123456789012345.50000",
        "free": "0.00012",
        "label": None,
        "mood": "glad",
        "day": date(1, 1, 1),
        "clock": "24:00:00",
        "zoned_clock": "08:00:00Z",
        "local": datetime.max,
        "millis": datetime(1969, 12, 31, 23, 59, 59, 500_000),
        "instant": datetime(2026, 3, 1, 6, 30, 0, 250_000, UTC),
        "span": 90_000_000,
        "token": "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11",
        "prices": [Decimal("1.50"), None],
        "days": [date(2026, 1, 2)],
        "body": "text",
        "document": '{"a": [1]}',
        "blob": b"\0\xff",
        "words": ["a", None],
        "counts": [1, 2],
        "totals": [],
        "tokens": None,
    }


@pytest.mark.parametrize("write", [with_schema, encoded])
def test_captured_placeholders_deletes_and_truncates(write):
    reader = EventReader(None)
    update = reader.read(KEY, write({"op": "u", "source": SOURCE, "after": {"id": 7, **CAPTURED["placeholders"]}}))
    assert update.unavailable == ("body", "document", "blob", "words", "counts", "totals", "tokens")
    assert {name: value for name, value in update.row.items() if value is not None} == {"id": 7}
    assert reader.read(KEY, write(CAPTURED["delete"]))[:2] == reader.read(KEY, None)[:2] == ("d", '{"id":7}')
    truncate = reader.read(None, write(CAPTURED["truncate"]))
    assert (truncate.op, int(truncate.position)) == ("t", CAPTURED["truncate"]["source"]["lsn"])


def test_values_without_a_schema():
    row = b'{"n": 1, "x": 1.0, "none": null, "list": [1.50, {"a": "\\u00e9"}], "text": "NaN", "own": "?"}'
    value = b'{"op": "c", "source": %b, "after": %b}' % (encoded(SOURCE), row)
    event = EventReader(None, placeholder="hex:3f").read(KEY, value)
    assert (event.row, event.unavailable) == ({"n": 1, "x": 1.0, "list": '[1.50,{"a":"é"}]', "text": "NaN"}, ("own",))
    with pytest.raises(RecordError, match="column x: a double cannot hold all digits"):
        EventReader(None).read(KEY, value.replace(b"1.0", b"1.000000000000000001"))


def one_value(schema, value):
    row = {"type": "struct", "fields": [{"type": "int64", **schema, "field": "a"}]}
    return stored(EventReader(None).read(KEY, with_schema({"op": "c", "source": SOURCE, "after": {"a": value}}, row)))[
        "a"
    ]


@pytest.mark.parametrize(
    ("schema", "value", "expected"),
    [
        ({"name": DECIMAL, "parameters": {"scale": "2"}}, 12.5, Decimal("12.50")),
        ({"name": DECIMAL, "parameters": {"scale": "-2", "connect.decimal.precision": "5"}}, "Bw==", Decimal(700)),
        ({"name": "org.apache.kafka.connect.data.Timestamp"}, -1, datetime(1969, 12, 31, 23, 59, 59, 999_000)),
        ({"name": "org.apache.kafka.connect.data.Time"}, 1500, "00:00:01.5"),
        ({"name": "org.apache.kafka.connect.data.Date"}, 1, date(1970, 1, 2)),
        ({"name": f"{TIME}MicroTime"}, -(100 * 3600 * 10**6 + 1), "-100:00:00.000001"),
        ({"name": f"{TIME}NanoTimestamp"}, 1000, datetime(1970, 1, 1, 0, 0, 0, 1)),
        ({"name": f"{TIME}NanoTimestamp"}, -100, datetime(1969, 12, 31, 23, 59, 59, 999_999)),
        (
            {"name": f"{TIME}ZonedTimestamp"},
            "2026-01-01T01:00:00.1234567+01:00",
            datetime(2026, 1, 1, 0, 0, 0, 123_456, UTC),
        ),
        ({"name": f"{TIME}IsoDate"}, "2026-01-02Z", date(2026, 1, 2)),
        ({"name": f"{TIME}IsoTimestamp"}, "2026-01-02T03:00:00Z", datetime(2026, 1, 2, 3)),
        ({"type": "map", "keys": {"type": "int8"}, "values": {"type": "bytes"}}, [[1, "AA=="]], [(1, b"\0")]),
        ({"name": f"{TIME}MicroTimestamp"}, 9223372036825200000, datetime.max),
        ({"name": f"{TIME}NanoTimestamp"}, 9223372036825200000, datetime.max),
        ({"name": f"{TIME}Timestamp"}, -9223372036832400, datetime.min),
        ({"name": f"{TIME}ZonedTimestamp"}, "infinity", datetime.max.replace(tzinfo=UTC)),
        ({"name": f"{TIME}ZonedTimestamp"}, "-infinity", datetime.min.replace(tzinfo=UTC)),
        ({"name": f"{TIME}Date"}, 2146033979, date.max),
        ({"name": f"{TIME}Date"}, -2147472692, date.max),
        ({"name": f"{TIME}Date"}, -2147472691, date.min),
        ({"type": "struct", "fields": [{"type": "int32", "field": "srid"}]}, {"srid": 1}, {"srid": 1}),
    ],
)
def test_other_types(schema, value, expected):
    assert one_value(schema, value) == expected


@pytest.mark.parametrize(
    ("schema", "value", "reason"),
    [
        ({"name": f"{TIME}MicroTimestamp"}, 2**62, "not a time in the years 1 to 9999"),
        ({"name": f"{TIME}ZonedTimestamp"}, "+10000-01-01T00:00:00Z", "not a time in the years 1 to 9999"),
        ({"name": f"{TIME}Date"}, 2932897, "not a time in the years 1 to 9999"),
        ({"name": f"{TIME}Future"}, 1, "the type io.debezium.time.Future is not supported"),
        ({"name": DECIMAL, "parameters": {"scale": "1"}}, 0.25, r"does not fit decimal\(38,1\)"),
        ({}, 2**63, "more than 64 bits"),
        ({}, True, "expected int, got bool"),
        ({"type": "string"}, "\ud800", "surrogates not allowed"),
    ],
)
def test_what_a_column_cannot_hold_is_rejected(schema, value, reason):
    with pytest.raises(RecordError, match=f"^column a: .*{reason}"):
        one_value(schema, value)


@pytest.mark.parametrize(
    ("key", "value", "reason"),
    [
        (KEY, {"id": 7}, "not a Debezium change event"),
        (KEY, {"op": "m", "source": SOURCE}, "'m' is not a change of a table"),
        (KEY, {"op": "c", "source": SOURCE, "after": "{}"}, "only relational databases"),
        (None, {"op": "c", "source": SOURCE, "after": {"id": 7}}, "primary key, or use --id-columns"),
        (None, {"op": "t", "source": {"ts_ms": 1}}, "no known position"),
        (framed(1, b""), None, "add --registry"),
    ],
)
def test_what_is_no_change_of_a_row_is_rejected(key, value, reason):
    with pytest.raises(RecordError, match=reason):
        EventReader(None).read(key, value and encoded(value))


def test_id_columns_of_a_table_without_a_key():
    def read(key, before):
        event = {"op": "u", "source": SOURCE, "before": before, "after": {"code": "a", "n": 2}}
        return EventReader(None, ("code",)).read(key, encoded(event)).identity

    assert read(None, {"code": "a", "n": 1}) == read(b'{"code": "a", "table": "t"}', None) == '{"code":"a"}'
    for key, before, reason in [
        (None, {"code": "b"}, "changes an id"),
        (None, None, "FULL"),
        (KEY, None, "key has no"),
    ]:
        with pytest.raises(RecordError, match=reason):
            read(key, before)


def test_positions_sort_as_the_log_does():
    sources = [{"file": f"bin.{file}", "pos": pos, "row": 0, "ts_ms": 1} for file, pos in [(99, 9), (99, 10), (100, 4)]]
    positions = [EventReader(None).read(None, encoded({"op": "t", "source": each})).position for each in sources]
    assert positions == sorted(set(positions))


def test_registry_formats_give_the_same_row_and_identity(tmp_path):
    def record(name, **fields):
        return {"type": "record", "name": name, "fields": [{"name": n, "type": each} for n, each in fields.items()]}

    def avro(number, value):
        out = io.BytesIO()
        fastavro.schemaless_writer(out, schemas[f"{number}.avsc"], value)
        return out.getvalue()

    cents = {"connect.parameters": {"scale": "2", "connect.decimal.precision": "6"}}
    avro_row = record(
        "Value",
        price=["null", {"type": "bytes", "logicalType": "decimal", "precision": 6, "scale": 2, **cents}],
        at={"type": "long", "connect.name": f"{TIME}MicroTimestamp"},
        day={"type": "int", "logicalType": "date"},
        blob="bytes",
    )
    json_row = {
        "at": {"type": "integer", "title": f"{TIME}MicroTimestamp", "connect.type": "int64", "connect.index": 1},
        "blob": {"type": "string", "connect.type": "bytes", "connect.index": 3},
        "day": {"type": "integer", "title": f"{TIME}Date", "connect.type": "int32", "connect.index": 2},
        "price": {"oneOf": [{"type": "null"}, {"type": "number", "title": DECIMAL, "connect.type": "bytes", **cents}]},
    }
    source = record("Source", table="string", lsn=["null", "long"], ts_ms="long")
    schemas = {
        "1.avsc": record("Key", id="int"),
        "2.avsc": record("Envelope", before=["null", avro_row], after=["null", "Value"], source=source, op="string"),
        "3.json": {
            "type": "object",
            "properties": {"after": {"oneOf": [{"type": "null"}, {"$ref": "#/definitions/Value"}]}},
            "definitions": {"Value": {"type": "object", "properties": json_row}},
        },
        "4.proto": 'syntax = "proto3"; message Envelope {}',
    }
    reader = EventReader(open_registry(folder(tmp_path, schemas)))
    row = {"price": Decimal("1.5"), "at": 1, "day": 1, "blob": PLACEHOLDER.encode()}
    event = {"op": "u", "source": SOURCE, "before": None, "after": row}
    from_avro = reader.read(avro(1, {"id": 7}), framed(2, avro(2, event)), [("__key_schema_id", framed(1, b""))])
    event["after"] = row | {"price": 1.5, "blob": base64.b64encode(row["blob"]).decode()}
    assert from_avro == reader.read(KEY, framed(3, encoded(event)))
    expected = {"price": Decimal("1.50"), "at": datetime(1970, 1, 1, 0, 0, 0, 1), "day": date(1970, 1, 2), "blob": None}
    assert (stored(from_avro), from_avro.unavailable) == (expected, ("blob",))
    for number, reason in {4: "does not keep Debezium's types", 5: "no schema 5"}.items():
        with pytest.raises(RecordError, match=reason):
            reader.read(KEY, framed(number, b"\0"))


def test_a_damaged_event_is_rejected_or_fits_its_columns():
    rng, whole, rejected = random.Random(1), json.loads(with_schema(CAPTURED["snapshot"])), 0
    for _ in range(300):
        node = damaged = copy.deepcopy(whole)
        while isinstance(node, dict | list) and node and (node is damaged or rng.random() < 0.9):
            parent, name = node, rng.choice(list(node) if isinstance(node, dict) else range(len(node)))
            node = parent[name]
        parent[name] = rng.choice([None, 10**400, -1, 1e308, "", "\ud800", "array", [], [[]], {}, True])
        try:
            event = EventReader(None).read(KEY, encoded(damaged))
        except RecordError:
            rejected += 1
        else:
            assert not event.types or stored(event).keys() == event.row.keys()
    assert 0 < rejected < 300


@pytest.mark.parametrize("seed", sized.seeds(40))
def test_unavailable_values_through_key_changes_and_a_restart_of_the_connector(seed):
    rng, database, log = random.Random(seed), {}, []
    for position in (f"{number:03}" for number in range(40)):
        key, other = rng.sample("abcde", 2)
        if key not in database or rng.random() < 0.2:
            log.append([(key, "u" if key in database else "c", position, position)])
            database[key] = position
        elif other not in database:
            log.append([(key, "d", position, None), (other, "c", position, PLACEHOLDER)])
            database[other] = database.pop(key)
        elif rng.random() < 0.3:
            log.append([(key, "d", position, None)])
            del database[key]
        else:
            log.append([(key, "u", position, PLACEHOLDER)])
    events = sorted((each for change in log + log[rng.randrange(30, 41) :] for each in change), key=lambda e: e[0])
    found = origins([Version(*each[:3], ["body"] if each[3] == PLACEHOLDER else []) for each in events])["body"]
    last = {each[0]: (each[1], at) for each, at in zip(events, found, strict=True)}
    assert {key: at is not None and events[at][3] for key, (op, at) in last.items() if op != "d"} == database


def test_an_unknown_schema_id_costs_one_lookup(tmp_path):
    registry = mock.Mock(wraps=open_registry(folder(tmp_path, {})))
    reader = EventReader(registry)
    for _ in range(3):
        with pytest.raises(RecordError, match="has no schema 5"):
            reader.read(KEY, framed(5, b""))
    registry.by_id.assert_called_once_with(5)


@pytest.mark.parametrize("name", ["\ud800", "", "a\0"])
def test_an_unavailable_column_needs_a_valid_name_too(name):
    with pytest.raises(RecordError, match="column"):
        EventReader(None).read(KEY, encoded({"op": "u", "source": SOURCE, "after": {"id": 7, name: PLACEHOLDER}}))


@pytest.mark.parametrize("number", [b"1e999", b"-1e999", b"1e-999"])
def test_a_number_beyond_the_range_of_a_double_is_rejected(number):
    event = encoded({"op": "u", "source": SOURCE, "after": {"id": 7, "x": "?"}}).replace(b'"?"', number)
    with pytest.raises(RecordError, match="column x: a double cannot hold"):
        EventReader(None).read(KEY, event)


@pytest.mark.parametrize("number", [b"999999999999999.99", b"9007199254740993.0"])
def test_a_number_whose_last_digit_a_double_would_change_is_rejected(number):
    event = encoded({"op": "u", "source": SOURCE, "after": {"x": "?"}})
    with pytest.raises(RecordError, match="column x: a double cannot hold"):
        EventReader(None).read(KEY, event.replace(b'"?"', number))
    rng = random.Random(1)
    doubles = [repr(rng.uniform(-1, 1) * 10.0 ** rng.randrange(-320, 308)) for _ in range(500)]
    for text in [*doubles, "0.0", "4.9E-324", "1.9400994884341945E25", "1.7976931348623157E308", "Infinity"]:
        assert EventReader(None).read(KEY, event.replace(b'"?"', text.encode())).row == {"x": float(text)}


def mapped(*events):
    """The rows, or errors, of one batch for a new Iceberg table."""
    layout = Layout(SimpleNamespace(schema=t.StructType()), None, avoided=frozenset({"_deleted"}))
    mapper, rows = RowMapper(layout, [json.dumps(each.types) for each in events]), []
    for each in events:
        try:
            rows += pa.array([mapper.row(json.dumps(each.types), each.row)], mapper.arrow_type).to_pylist()
        except RecordError as error:
            rows.append(str(error))
    return without_nulls(rows), layout.root.fields_of_columns()


def change(value, schema=None, name="a"):
    payload = {"op": "c", "source": SOURCE, "after": {name: value}}
    row = schema and {"type": "struct", "fields": [{**schema, "field": name}]}
    return EventReader(None).read(KEY, with_schema(payload, row) if row else encoded(payload))


def numeric(precision, scale):
    return {"type": "bytes", "name": DECIMAL, "parameters": {"scale": scale, "connect.decimal.precision": precision}}


def test_the_mapper_stores_each_type_of_a_captured_row():
    event = EventReader(None).read(KEY, with_schema(CAPTURED["snapshot"]))
    assert mapped(event)[0] == [without_nulls(stored(event))]


def test_a_widened_column_keeps_every_value():
    events = [change(1.25, numeric(10, 2)), change(1.5, numeric(12, 4)), change(1.2345, numeric(12, 4))]
    rows, fields = mapped(*events, change(7, numeric(50, 0)), change("x", {"type": "string"}, "b"))
    assert rows[:3] == [{"a": Decimal("1.25")}, {"a": Decimal("1.5")}, {"a__decimal": Decimal("1.2345")}]
    assert rows[3:] == [{"a__digits": "7"}, {"b": "x"}]
    assert fields == {"a": "a", "a__decimal": "a", "a__digits": "a", "b": "b"}


def test_a_numeric_column_gets_a_precision():
    rows, _ = mapped(change(7, numeric(50, 0)), change(1.25, numeric(10, 2)), change(0.5, {"type": "double"}))
    assert rows == [{"a": "7"}, {"a__decimal": Decimal("1.25")}, {"a__double": 0.5}]


def test_a_conflict_rejects_only_its_events():
    rows, _ = mapped(change("AA==", {"type": "bytes"}), change("AA=="), change(True), change(1, name="b"))
    assert [rows[0], rows[3]] == [{"a": b"\0"}, {"b": 1}]
    assert rows[1].endswith("column a is binary in the table and string in the schema")
    assert rows[2].endswith("column a is binary in the table and boolean in the schema")
    assert mapped(change("NaN"), change(1), change(0.5))[0][1:] == [{"a": 1.0}, {"a": 0.5}]


def test_a_name_that_the_table_format_uses_gets_an_underscore():
    assert mapped(change(True, name="_deleted")) == ([{"_deleted_": True}], {"_deleted_": "_deleted"})


@pytest.mark.parametrize(
    ("name", "values"),
    [("NanoTimestamp", [1000, 1100]), ("ZonedTimestamp", ["2026-01-01T00:00:00Z", "2026-01-01T00:00:00.0000001Z"])],
)
def test_keys_that_differ_below_a_microsecond_are_different(name, values):
    schema = {"type": "struct", "fields": [{"type": "int64", "name": TIME + name, "field": "at"}]}
    keys = [encoded({"schema": schema, "payload": {"at": each}}) for each in values]
    assert len({EventReader(None).read(key, None).identity for key in keys}) == 2


@pytest.mark.parametrize(
    "forms",
    [
        [({"name": f"{TIME}MicroTimestamp"}, 0), ({"name": f"{TIME}ZonedTimestamp"}, "1970-01-01T00:00:00Z")],
        [({"type": "string"}, "a"), ({"type": "bytes"}, "YQ==")],
    ],
)
def test_a_type_that_gives_a_key_another_identity_changes_its_shape(forms):
    def read(kind, value):
        schema = {"type": "struct", "fields": [{"type": "int64", **kind, "field": "a"}]}
        return EventReader(None).read(encoded({"schema": schema, "payload": {"a": value}}), None)

    old, new = (read(*each) for each in forms)
    assert old.identity != new.identity
    assert not new.key_shape.continues(old.key_shape)


@pytest.mark.parametrize(
    ("values", "unavailable"),
    [({}, ["Body"]), ({"Body": None}, ["Body"]), ({"Body": "a"}, []), ({"Body": None, "Body__binary": "a"}, [])],
)
def test_a_placeholder_never_stands_for_null(values, unavailable):
    """The stored row may be from before the column was added or renamed."""

    def version(offset, role, lacking, **row):
        change = {"op": "u", "position": str(offset), "time": datetime.fromtimestamp(offset, UTC)}
        own = {"_kafka_id": "k", "_kafka_partition": 0, "_kafka_offset": offset, ROLE: role}
        return {**own, CHANGE: {**change, "unavailable": lacking}, **row}

    numbers = [(name, pa.int32()) for name in ("_kafka_partition", "_kafka_offset", ROLE)]
    schema = pa.schema([*Debezium.fields, *numbers, *((name, pa.string()) for name in values)])
    versions = pa.Table.from_pylist([version(0, STORED, [], **values), version(1, EVENT, ["Body"])], schema)
    (row,) = fill(versions, dict.fromkeys(values, "body")).to_pylist()
    assert ({name: row[name] for name in values}, row[CHANGE]["unavailable"]) == (values, unavailable)


def test_a_renamed_key_keeps_its_identity_and_shape():
    assert EventReader(None, renames={"no": "id"}).read(b'{"no": 7}', None) == EventReader(None).read(KEY, None)


def test_what_is_known_of_a_rejected_event():
    reader, event = EventReader(None), {"op": "u", "source": SOURCE, "after": {"n": 2**64, "body": PLACEHOLDER}}
    for value, unavailable in [(encoded(event), ("body",)), (b"damaged", ())]:
        with pytest.raises(RecordError) as error:
            reader.read(KEY, value)
        found = reader.outline(error.value, KEY, ())
        assert (found.op, found.identity, found.unavailable) == ("x", '{"id":7}', unavailable)


def test_a_value_passes_a_rejected_event_only_if_that_left_it_unchanged():
    versions = [("c", []), ("x", ["a"]), ("u", ["a", "b"])]
    found = origins([Version("k", op, str(at), lacks) for at, (op, lacks) in enumerate(versions)])
    assert (found["a"][2], found["b"][2]) == (0, None)


@pytest.mark.parametrize(
    ("late", "expected"),
    [
        (Version("k", "u", "3", [], "3"), 0),
        (Version("k", "u", "1", [], "1"), 1),
        (Version("k", "u", "3", ["a"], "3"), 1),
        (Version("k", "x", "3", [], "3"), None),
        (Version("k", "x", "3", [], "3", {"a": "3"}), 0),
    ],
)
def test_a_kept_value_yields_only_to_a_later_one(late, expected):
    stored, event = Version("k", "u", "4", [], "4", {"a": "2"}), Version("k", "u", "5", ["a"], "5")
    assert origins([late, stored, event])["a"][1:] == [expected, expected]


def test_a_key_changes_after_the_positions_have_started_again():
    old = [Version("a", "c", "9", [], "monday 9"), Version("a", "d", "1", [], "tuesday 1")]
    assert origins([*old, Version("b", "c", "1", ["x"], "tuesday 1")])["x"][2] == 0


def test_the_positions_of_sql_server():
    sources = [{"commit_lsn": "0000002a:00000f00:0005", "change_lsn": f"0000002a:00000f00:000{n}"} for n in (2, 3)]
    events = [encoded({"op": "d", "source": {**each, "ts_ms": 1}}) for each in sources]
    first, second = (EventReader(None).read(KEY, each).position for each in events)
    assert first < second


def test_only_parts_that_were_replaced_before_the_retention_expire():
    parts = ["010-0-a", "020-0-b", "030-1-c", "040-0-d", "050-1-e"]
    assert sorted(expired(parts, parts[2:3] + parts[4:], 45)) == parts[:2]
    assert sorted(expired([".DS_Store", "2026-backup", *parts], parts[2:3] + parts[4:], 45)) == parts[:2]
    assert expired(parts, parts[:2], 45) == expired(parts, [], 25) == []
