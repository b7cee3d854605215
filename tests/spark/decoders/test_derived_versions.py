"""Histories of deployments that derive their schemas, read by fastavro, Protobuf's own parser and jsonschema."""

import base64
import contextlib
import functools
import io
import itertools
import json
import random
from collections import Counter
from datetime import UTC, date, datetime
from decimal import Decimal

import fastavro
import jsonschema
import pyarrow as pa
import pytest
from fastavro.read import SchemaResolutionError
from google.protobuf import message_factory

from odradek.frames.schemas.encoding.choice import Choice, _versions
from odradek.frames.schemas.encoding.derived import derived_schema, next_schema
from odradek.frames.schemas.encoding.derived.earlier import Earlier
from odradek.frames.schemas.encoding.encoder import encode
from odradek.registry.formats.operations import changed_meanings
from odradek.registry.formats.values import Source
from odradek.schemas.errors import RegistryError, UnsupportedSchemaError
from odradek.schemas.protobuf.schema import compile_schema
from odradek.schemas.registry.client import AVRO, JSON, PROTOBUF, FolderRegistry, Schema

AT, INSTANT = datetime(2026, 1, 2, 3, 4, 5, 6000, tzinfo=UTC), pa.timestamp("us", tz="UTC")
CENTS, FINER = pa.decimal128(10, 2), pa.decimal128(14, 4)
VALUES = {
    pa.bool_(): (True, False),
    pa.int32(): (-7, 2**24 + 1),
    pa.int64(): (41, 2**53 + 1),
    pa.float32(): (1.5, 0.0),
    pa.float64(): (2.5, 0.1),
    pa.string(): ("abcd", ""),
    pa.binary(): (b"wxyz", b""),
    CENTS: (Decimal("12.50"), Decimal("-0.01")),
    FINER: (Decimal("12.5000"), Decimal("1.0001")),
    pa.date32(): (AT.date(), date(1969, 1, 1)),
    INSTANT: (AT, AT.replace(microsecond=1)),
}
"""The first value of each type fits every type that it can be written as."""


class Subject:
    """A subject without a compatibility level."""

    def __init__(self, format_, *texts):
        self.format, self.registry = format_, FolderRegistry({}, {"s": []}, "")
        for text in texts:
            self.add(text)

    def add(self, text):
        schema = Schema(len(self.registry.schemas) + 1, self.format, text)
        self.registry.schemas[schema.id] = schema
        self.registry.subjects["s"].append(schema.id)

    def deploy(self, **fields):
        choice, kind = Choice("s", "latest", None, None, self.format, True, None), pa.struct(fields)
        try:
            return choice.schema(self.registry, kind)
        except RegistryError:  # a folder cannot register
            self.add(next_schema(self.format, kind, _versions(self.registry, "s")).text)
        return choice.schema(self.registry, kind)


def read_avro(writer, reader, payload):
    """As Java's reader does, it resolves the underlying types and then applies the reader's logical types."""
    written, read = (json.loads(each.text.replace("logicalType", "unused")) for each in (writer, reader))
    fastavro.schemaless_writer(
        again := io.BytesIO(), read, fastavro.schemaless_reader(io.BytesIO(payload), written, read)
    )
    return fastavro.schemaless_reader(io.BytesIO(again.getvalue()), json.loads(reader.text))


@functools.cache
def message_class(schema):
    return message_factory.GetMessageClass(compile_schema(schema).message_types_by_name["Row"])


def read_protobuf(_, reader, payload):
    def plain(value):
        if hasattr(value, "items"):
            return {key: plain(each) for key, each in value.items()}
        if not hasattr(value, "DESCRIPTOR"):
            return list(map(plain, value)) if hasattr(value, "append") else value
        match value.DESCRIPTOR.name:
            case "Timestamp":
                return value.ToDatetime(UTC)
            case "Date":
                return date(value.year, value.month, value.day)
            case "Decimal":
                return Decimal(int.from_bytes(value.value, signed=True)).scaleb(-value.scale)
        return {
            each.name: None if each.has_presence and not value.HasField(each.name) else plain(getattr(value, each.name))
            for each in value.DESCRIPTOR.fields
        }

    return plain(message_class(reader).FromString(payload[1:]))


def read_json(_, reader, payload):
    def plain(value, schema):
        schema = schema.get("oneOf", [schema])[-1]
        if isinstance(value, dict):
            others = schema.get("additionalProperties", {})
            return {key: plain(each, schema.get("properties", {}).get(key, others)) for key, each in value.items()}
        if isinstance(value, list):
            return [plain(each, schema.get("items", {})) for each in value]
        return base64.b64decode(value) if "contentEncoding" in schema else value

    schema, value = json.loads(reader.text), json.loads(payload, parse_float=Decimal)
    jsonschema.Draft7Validator(schema).validate(value)
    return plain(value, schema)


READERS = {AVRO: read_avro, PROTOBUF: read_protobuf, JSON: read_json}


def is_same(written, read, may_promote):
    """A field that only the reader has must be empty. A later version may read an integer as the nearest float."""
    if isinstance(written, dict) and isinstance(read, dict):
        return all(
            is_same(written[k], v, may_promote) if k in written else v in (None, [], {}) for k, v in read.items()
        )
    if isinstance(written, list) and isinstance(read, list):
        return len(written) == len(read) and all(map(is_same, written, read, itertools.repeat(may_promote)))
    if isinstance(written, date) and isinstance(read, str):
        return written == type(written).fromisoformat(read)
    if isinstance(written, float) and isinstance(read, Decimal):
        return written == float(read)
    if may_promote and isinstance(written, int) and isinstance(read, float):
        return written == pytest.approx(read)
    written, read = (each.encode() if isinstance(each, str) else each for each in (written, read))
    return written == read


def drawn_type(rng):
    scalar = rng.choice([*VALUES, CENTS, FINER, pa.int32(), pa.int64()])
    inner = pa.struct({"a": scalar})
    return rng.choice([*[scalar] * 8, inner, pa.list_(scalar), pa.list_(inner), pa.map_(pa.string(), inner)])


def changed(rng, kind):
    if pa.types.is_map(kind):
        return pa.map_(pa.string(), changed(rng, kind.item_type))
    if pa.types.is_list(kind) and pa.types.is_struct(kind.value_type):
        return pa.list_(changed(rng, kind.value_type))
    if not pa.types.is_struct(kind):
        return {CENTS: FINER, FINER: CENTS, pa.int32(): pa.int64()}.get(kind) or drawn_type(rng)
    fields = {each.name: each.type for each in kind}
    old, new = rng.choice(kind.names), rng.choice("abcd")
    match rng.choice(["add", "drop", "rename", "retype", "descend", "descend", "reorder"]):
        case "add":
            fields.setdefault(new, drawn_type(rng))
        case "drop" if len(fields) > 1:
            del fields[old]
        case "rename":
            fields[new] = fields.pop(old)
        case "retype":
            fields[old] = drawn_type(rng)
        case "descend":
            fields[old] = changed(rng, fields[old])
        case "reorder":
            fields = dict(rng.sample([*fields.items()], len(fields)))
    return pa.struct(fields)


def value_of(kind, n):
    if pa.types.is_struct(kind):
        return {each.name: value_of(each.type, n) for each in kind}
    if pa.types.is_map(kind):
        return {"k": value_of(kind.item_type, n)}
    return [value_of(kind.value_type, n)] if pa.types.is_list(kind) else VALUES[kind][n]


def history(format_, rng):
    """Yields the column and schema of each deployment that is accepted."""
    subject, deployed = Subject(format_), []
    kind = pa.struct({name: drawn_type(rng) for name in "ab"})
    for _ in range(10):
        refusal = None
        try:
            yield kind, subject.deploy(**{each.name: each.type for each in kind})
            deployed.append(kind)
        except UnsupportedSchemaError as error:
            refusal = str(error)
        assert refusal is None or (kind not in deployed and "field " in refusal and "rename it" in refusal), refusal
        kind = rng.choice(deployed) if rng.random() < 0.25 else changed(rng, deployed[-1])


@pytest.mark.parametrize(
    "seeds", [range(6), pytest.param(range(6, 100), marks=[pytest.mark.system, pytest.mark.long])], ids=["few", "many"]
)
@pytest.mark.parametrize("format_", READERS)
def test_every_version_reads_the_others_values_or_fails(format_, seeds):
    counts = Counter()
    for seed in seeds:
        deployments = dict.fromkeys(history(format_, random.Random(seed)))
        for kind, writer in deployments:
            rows = [value_of(kind, n) for n in range(2)]
            records, errors = encode(writer, pa.array(rows, kind))
            assert 0 not in errors, seed
            for n, reader in itertools.product({0, 1} - errors.keys(), {each for _, each in deployments}):
                try:
                    read = READERS[format_](writer, reader, records[n].as_py()[5:])
                except (SchemaResolutionError, jsonschema.ValidationError):
                    assert reader != writer, seed
                else:
                    assert is_same(rows[n], read, reader.id > writer.id), (seed, writer.text, reader.text)
                    counts[reader == writer] += 1
    assert counts[False] > len(seeds)


def avro(kind):
    return json.dumps({"type": "record", "name": "Row", "fields": [{"name": "x", "type": ["null", kind]}]})


def proto(body):
    return f'syntax = "proto3"; import "google/protobuf/timestamp.proto"; message Row {{ {body} }}'


def derived(format_, **fields):
    return derived_schema(format_, pa.struct(fields), None)


def test_a_protobuf_field_returns_with_its_number():
    subject, long = Subject(PROTOBUF), pa.int64()
    versions = [subject.deploy(**dict.fromkeys(names, long)) for names in ("a", "ab", "a", "ab", "ac", "dba")]
    assert [each.id for each in versions] == [1, 2, 1, 2, 3, 4]
    assert [each.number for each in message_class(versions[-1]).DESCRIPTOR.fields] == [4, 2, 1]
    assert "reserved 3;" in versions[-1].text


@pytest.mark.parametrize(
    ("format_", "first", "kind", "reason"),
    [
        (AVRO, derived(AVRO, x=CENTS), FINER, "1.0001 does not fit decimal(12,2); cast"),
        (AVRO, avro({"type": "long", "logicalType": "timestamp-millis"}), INSTANT, "truncate it to milliseconds"),
        (AVRO, avro("double"), pa.int64(), "not exact as a double"),
        (PROTOBUF, proto("sint32 x = 4; reserved 1 to 3;"), pa.int64(), "out of range for sint32"),
    ],
    ids=["scale", "unit", "double", "sint32"],
)
def test_a_field_keeps_its_type_and_a_value_that_needs_another_fails(format_, first, kind, reason):
    subject = Subject(format_, first)
    subject.deploy(other=pa.string())
    writer = subject.deploy(x=kind)
    records, errors = encode(writer, pa.array([{"x": each} for each in VALUES[kind]], pa.struct({"x": kind})))
    assert READERS[format_](writer, subject.registry.by_id(1), records[0].as_py()[5:]) == {"x": VALUES[kind][0]}
    assert reason in errors[1]


def test_protobuf_fields_keep_their_oneof_and_their_lack_of_null():
    subject = Subject(PROTOBUF, proto("oneof o { int64 a = 1; int64 b = 2; } int64 c = 3;"))
    rows = pa.array([{"a": 1, "b": None, "c": 1, "d": 1}, {"a": 1, "b": 1, "c": 1}, {"a": 1}])
    _, errors = encode(subject.deploy(**dict.fromkeys("abcd", pa.int64())), rows)
    assert (0 in errors, "oneof o" in errors[1], "field c: null" in errors[2]) == (False, True, True)


@pytest.mark.parametrize(
    ("format_", "before", "after"),
    [
        (AVRO, pa.int64(), INSTANT),
        (AVRO, INSTANT, pa.timestamp("us")),
        (AVRO, pa.date32(), INSTANT),
        (AVRO, CENTS, pa.string()),
        (AVRO, pa.string(), pa.binary()),
        (PROTOBUF, pa.bool_(), pa.int32()),
        (PROTOBUF, pa.string(), pa.list_(pa.string())),
        (PROTOBUF, INSTANT, pa.struct({"n": pa.int64()})),
        (PROTOBUF, pa.map_(pa.string(), CENTS), pa.map_(pa.int32(), CENTS)),
        (JSON, pa.string(), pa.binary()),
    ],
    ids=str,
)
def test_another_meaning_is_refused_with_its_path(format_, before, after):
    subject = Subject(format_, derived(format_, items=pa.list_(pa.struct({"x": before}))))
    with pytest.raises(UnsupportedSchemaError, match=r"field items\.x: it is .* in version 1, .* rename it"):
        subject.deploy(items=pa.list_(pa.struct({"x": after})))


def test_jobs_continue_on_versions_that_already_conflict():
    scales = Subject(AVRO, derived(AVRO, x=CENTS), derived(AVRO, x=FINER))
    assert [scales.deploy(x=each).id for each in (CENTS, FINER)] == [1, 2]
    bodies = ("optional int64 x = 1;", "reserved 1; optional int64 x = 2;", "reserved 1, 2; optional int64 y = 3;")
    numbers = Subject(PROTOBUF, *map(proto, bodies))
    assert numbers.deploy(x=pa.int64()).id == 2
    assert numbers.deploy(z=pa.int64()).id == 4
    with pytest.raises(UnsupportedSchemaError, match="field x: its number is 1 in version 1 and 2 in version 2"):
        numbers.deploy(x=pa.int64(), y=pa.int64())


def test_a_number_that_another_field_has_taken_is_refused():
    subject = Subject(PROTOBUF, proto("int64 x = 1;"), proto("int64 y = 1;"))
    with pytest.raises(UnsupportedSchemaError, match="field x: its number 1 belongs to y in version 2"):
        subject.deploy(x=pa.int64(), y=pa.int64())
    versions = [Earlier(n, subject.registry.by_id(n), is_deleted=n == 1) for n in (2, 1)]
    assert "x = 2;" in next_schema(PROTOBUF, pa.struct({"x": pa.int64()}), versions).text


@pytest.mark.parametrize("format_", [AVRO, PROTOBUF, JSON])
def test_the_registry_finds_no_change_of_meaning_in_a_derived_version(format_):
    derived = 0
    for old, new in itertools.permutations([*VALUES, pa.decimal128(5, 2)], 2):
        first = next_schema(format_, pa.struct({"a": old, "b": pa.string()}), [])
        with contextlib.suppress(ValueError):
            second = next_schema(format_, pa.struct({"b": pa.string(), "a": new}), [Earlier(1, first)])
            assert changed_meanings(Source(format_, second.text), Source(format_, first.text)) == [], (old, new)
            derived += 1
    assert derived > 10
