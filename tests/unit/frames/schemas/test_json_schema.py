"""The column types of JSON schemas that say the same in different ways, and references between schemas."""

from __future__ import annotations

import json
from typing import Any

import pytest

pytest.importorskip("pyspark.sql.datasource")

from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.json_schema import JSONSerializer
from confluent_kafka.serialization import MessageField, SerializationContext

from odradek.schemas.errors import UnsupportedSchemaError
from odradek.schemas.registry.client import JSON, Schema
from tests.unit.frames.schemas.test_decoders import decode, framed

NULL, STRING = {"type": "null", "title": "Not included"}, {"type": "string"}
POINT = {"type": "object", "properties": {"x": {"type": "integer"}}}
DEFINITIONS = {"nothing": NULL, "text": STRING, "point": POINT, "a b": {"anyOf": [NULL, STRING]}}


def read(field: Any, value: Any) -> tuple[str, Any]:
    """The type and the value of a property that Confluent's serializer wrote."""
    text = json.dumps({"title": "T", "type": "object", "properties": {"f": field}, "definitions": DEFINITIONS})
    serialize = JSONSerializer(text, SchemaRegistryClient.new_client({"url": "mock://"}))
    payload = serialize({"f": value}, SerializationContext("t", MessageField.VALUE))[5:]
    kind, rows, errors = decode({1: Schema(1, JSON, text)}, 1, [framed(1, payload)])
    assert errors == {}
    return str(kind.field("f").type), rows[0]["f"]


@pytest.mark.parametrize(
    "field",
    [
        {"oneOf": [NULL, STRING]},
        {"anyOf": [{**STRING, "description": "d"}, {"type": "null", "description": "d", "default": None}]},
        {"oneOf": [{"type": ["null"]}, STRING]},
        {"oneOf": [{"const": None}, STRING]},
        {"oneOf": [{"enum": [None]}, STRING, False]},
        {"oneOf": [{"$ref": "#/definitions/nothing"}, {"$ref": "#/definitions/text"}]},
        {"anyOf": [{"anyOf": [NULL]}, {"type": ["string", "null"]}]},
        {"type": ["string", "null"], "oneOf": [NULL, STRING]},
        {"anyOf": [NULL, {**STRING, "maxLength": 2}, {**STRING, "minLength": 9}]},
        {"oneOf": [NULL, {"const": "hi", "title": "Hi"}, {"const": "bye"}]},
        {"enum": ["hi", None]},
        {"allOf": [{"$ref": "#/definitions/a%20b"}, {"description": "d"}]},
    ],
)
def test_nullable_strings(field: Any) -> None:
    assert read(field, "hi") == ("string", "hi")
    assert read(field, None) == ("string", None)


@pytest.mark.parametrize(
    ("field", "value", "kind"),
    [
        ({"oneOf": [NULL, {"type": "integer", "connect.type": "int32"}]}, 5, "int64"),
        ({"oneOf": [NULL, {"type": "array", "items": {"oneOf": [NULL, STRING]}}]}, ["a", None], "list<item: string>"),
        ({"oneOf": [NULL, {"$ref": "#/definitions/point"}]}, {"x": 1}, "struct<x: int64>"),
        ({"allOf": [{"$ref": "#/definitions/point"}], "title": "P"}, {"x": 1}, "struct<x: int64>"),
        ({"type": "number", "enum": [1, 2]}, 1, "double"),
        ({"$ref": "#/definitions/a%20b/anyOf/1"}, "hi", "string"),
        ({"const": True}, True, "bool"),
    ],
)
def test_other_single_types(field: Any, value: Any, kind: str) -> None:
    assert read(field, value) == (kind, value)


@pytest.mark.parametrize(
    ("field", "value"),
    [
        ({"oneOf": [NULL, STRING, {"type": "integer"}]}, "hi"),
        ({"anyOf": [STRING, {"title": "anything"}]}, "hi"),
        ({"enum": ["hi", 1]}, "hi"),
        ({"anyOf": [POINT, {"properties": {"y": STRING}}]}, {"y": "a"}),
        ({"allOf": [POINT, {"properties": {"y": STRING}}]}, {"x": 1, "y": "a"}),
        ({"allOf": [POINT], "anyOf": [{"properties": {"y": STRING}}, POINT]}, {"x": 1, "y": "a"}),
        ({"oneOf": [NULL, {"$ref": "#"}]}, {"f": None}),
    ],
)
def test_several_types_and_optional_recursion_are_json_text(field: Any, value: Any) -> None:
    assert read(field, value) == ("string", json.dumps(value))


def test_inherited_properties_follow_the_declared_ones() -> None:
    field = {"properties": {"y": STRING}, "allOf": [{"$ref": "#/definitions/point"}]}
    field |= {"if": {"required": ["x"]}, "then": {"properties": {"z": {**STRING, "format": "date-time"}}}}
    value = {"x": 1, "y": "a", "z": "2026-01-02T00:00:00Z"}
    assert read(field, value) == ("struct<y: string, x: int64, z: string>", value)


def test_required_recursion_is_json_text_where_it_recurs() -> None:
    assert read({"type": "array", "items": {"$ref": "#"}}, [{"f": []}]) == ("list<item: string>", ['{"f": []}'])


def test_types_that_all_refer_to_each_other() -> None:
    node = {"anyOf": [{"$ref": f"#/definitions/n{n}"} for n in range(12)]}
    definitions = {f"n{n}": {"type": "object", "properties": {"next": dict(node)}} for n in range(12)}
    text = json.dumps({"properties": {"id": {"type": "integer"}, "f": node}, "definitions": definitions})
    assert decode({1: Schema(1, JSON, text)}, 1, [framed(1, b'{"id": 1, "f": {}}')])[1] == [{"id": 1, "f": "{}"}]


def test_an_infinite_integer_is_an_error_of_its_record() -> None:
    schemas = {1: Schema(1, JSON, '{"type": "integer"}'), 2: Schema(2, JSON, "{}")}
    _, rows, errors = decode(schemas, 1, [framed(2, b"1e999"), framed(2, b"1")])
    assert (rows, list(errors)) == ([None, 1], [0])


PAID = {
    "$id": "https://shop.invalid/paid.json",
    "type": "object",
    "required": ["id"],
    "properties": {"id": {"$ref": "#/definitions/id"}, "default": {"$ref": "common.json#/definitions/point"}},
    "definitions": {"id": {"type": "integer"}},
}
COMMON = {"$id": "https://shop.invalid/common.json", "definitions": DEFINITIONS}
REFERENCES = (("common", json.dumps(COMMON)), ("paid.json", json.dumps(PAID)))


def test_references_to_other_schemas() -> None:
    main = {"properties": {"paid": {"$ref": "paid.json"}}, "definitions": {"id": STRING}}
    values: list[bytes | None] = [framed(1, b'{"paid": {"id": 7, "default": {"x": 1}}}'), framed(1, b'{"paid": {}}')]
    _, rows, errors = decode({1: Schema(1, JSON, json.dumps(main), REFERENCES)}, 1, values)
    assert rows == [{"paid": {"id": 7, "default": {"x": 1}}}, None]
    assert "must contain ['id']" in errors[1]


def test_a_top_level_union_of_references() -> None:
    main = {"oneOf": [{"$ref": "paid.json"}, {"$ref": "common#/definitions/text"}]}
    values: list[bytes | None] = [framed(1, b'{"id": 7}'), framed(1, b"5")]
    _, rows, errors = decode({1: Schema(1, JSON, json.dumps(main), REFERENCES)}, 1, values)
    assert (rows, list(errors)) == (['{"id": 7}', None], [1])


def test_a_schema_does_not_read_local_files(tmp_path: Any) -> None:
    (tmp_path / "text.json").write_text(json.dumps(STRING))
    main = {"anyOf": [{"$ref": (tmp_path / "text.json").as_uri()}, {"type": "integer"}]}
    with pytest.raises(UnsupportedSchemaError, match="only references within the schema"):
        decode({1: Schema(1, JSON, json.dumps(main))}, 1, [])
