"""Validation, references and printed forms of JSON schemas."""

import json
import socket

import pytest

from odradek.registry.formats.operations import parse, reasons
from odradek.registry.formats.values import MAX_NESTING, InvalidSchemaError, Source


def source(schema, **references):
    return Source("JSON", json.dumps(schema), tuple((name, json.dumps(each)) for name, each in references.items()))


def test_the_canonical_text_keeps_order_and_digits_and_the_normalized_text_sorts_keys():
    parsed = parse(Source("JSON", '{ "type": "number",\n "maximum": 1.50, "enum": [2, 1e3], "$comment": "\\u00e9" }'))
    assert parsed.canonical == '{"type":"number","maximum":1.50,"enum":[2,1E+3],"$comment":"é"}'
    assert parsed.normalized == '{"$comment":"é","enum":[2,1E+3],"maximum":1.50,"type":"number"}'
    assert parse(Source("JSON", parsed.canonical)) == parsed


@pytest.mark.parametrize(
    "schema",
    [
        True,
        {},
        {"dependencies": {"a": {"required": ["b"]}, "b": ["a"]}},
        {"properties": {"$ref": {"type": "string"}, "$id": {"const": {"$ref": "nowhere"}}}},
        {"$schema": "http://json-schema.org/draft-04/schema#", "id": "urn:a", "additionalProperties": False},
        {"$schema": "https://example.com/own", "type": "string"},
        {"$id": "urn:example:a", "definitions": {"a b": True}, "items": {"$ref": "#/definitions/a%20b"}},
        {"$ref": "#/definitions/a", "definitions": {"a": {"items": {"$ref": "#/definitions/a"}}}},
        {"definitions": {"a": {"$id": "#name"}}, "items": {"$ref": "#name"}},
        {"$schema": "https://json-schema.org/draft/2020-12/schema", "$anchor": "top", "items": {"$ref": "#top"}},
    ],
)
def test_valid_schemas_are_compatible_with_themselves(schema):
    assert json.loads(parse(source(schema)).canonical) == schema
    assert reasons(source(schema), Source("JSON", json.dumps(schema, indent=1))) == []


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("", "not valid JSON"),
        ('{"minimum": NaN}', "not valid JSON"),
        ("[]", "not a valid JSON schema at #"),
        ('{"properties": {"a": {"type": "text"}}}', "at #/properties/a/type"),
        ('{"$ref": "#/x", "x": {"required": 3}}', "at #/x/required"),
        ('{"$ref": "#/title", "title": "a"}', "at #/title"),
        ('{"$ref": "#/enum/x", "enum": [1]}', r"invalid \$id or \$ref"),
        ('{"$ref": "#/nowhere"}', "cannot be resolved"),
        ('{"anyOf": [{"$ref": "#"}]}', "leads back to itself"),
        ('{"maximum": 1e999999999}', "exponent"),
        ('{"title": "\\ud800"}', "surrogate"),
        ('{"not":' * (MAX_NESTING + 1) + "true" + "}" * (MAX_NESTING + 1), "levels deep"),
        ("[" * 500_000, "levels deep"),
    ],
    ids=lambda each: each[:30],
)
def test_invalid_schemas(text, message):
    with pytest.raises(InvalidSchemaError, match=message):
        parse(Source("JSON", text))


@pytest.mark.parametrize("root_id", [{}, {"$id": "https://example.com/shop/order.json"}])
@pytest.mark.parametrize(
    ("inner_id", "leaf_name"),
    [
        ({}, "leaf.json"),
        ({}, "common/leaf.json"),
        ({"$id": "https://example.com/x/in"}, "https://example.com/x/leaf.json"),
    ],
)
def test_a_change_in_an_indirect_reference_is_found(root_id, inner_id, leaf_name):
    def version(kind):
        inner = {**inner_id, "definitions": {"d": {"items": {"$ref": "leaf.json"}}}}
        root = {**root_id, "properties": {"a": {"$ref": "common/inner.json#/definitions/d"}}}
        return source(root, **{leaf_name: {"type": kind}, "common/inner.json": inner})

    assert reasons(version("number"), version("integer")) == []
    [reason] = reasons(version("integer"), version("number"))
    assert reason.startswith("TYPE_NARROWED at #/properties/a/items:")


def test_an_invalid_reference_is_named():
    with pytest.raises(InvalidSchemaError, match="in the reference other: "):
        parse(source({"$ref": "other"}, other={"type": 1}))


def test_a_ref_opens_no_file_and_no_url(tmp_path, monkeypatch):
    file = tmp_path / "other.json"
    file.write_text("{}")
    monkeypatch.chdir(tmp_path)
    with socket.create_server(("127.0.0.1", 0)) as server:
        url = f"http://127.0.0.1:{server.getsockname()[1]}/"
        for schema in (
            *({"$ref": each} for each in (file.as_uri(), str(file), file.name, url, "data:application/json,{}")),
            {"$id": url, "items": {"$ref": file.name}},
            {"$schema": "https://json-schema.org/draft/2020-12/schema", "$dynamicRef": url},
        ):
            with pytest.raises(InvalidSchemaError, match="cannot be resolved"):
                parse(source(schema))
        parse(source({"$schema": url}))
        server.setblocking(False)
        with pytest.raises(BlockingIOError):
            server.accept()
