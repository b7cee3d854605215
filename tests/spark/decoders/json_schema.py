"""JSON schemas with their evolutions, and payloads that are valid or nearly so, in several spellings."""

import copy
import json

from odradek.schemas.registry.client import JSON
from tests.spark.decoders.values import FLOATS, integer, text

KIND = JSON
_NAMES = ["a", "b", "ab", "id", "é", 'q"', "name", "items", ""]
_ASSERTIONS = {
    "string": [
        {"maxLength": 4},
        {"minLength": 1},
        {"pattern": "^[^é]*$"},
        {"format": "date-time"},
        {"enum": ["a", "é"]},
    ],
    "integer": [{"minimum": 0}, {"exclusiveMaximum": 299.5}, {"multipleOf": 2}, {"not": {"const": 7}}],
    "number": [{"minimum": -2.5}, {"maximum": 1e22}, {"multipleOf": 0.01}, {"enum": [1, 2.5, 0]}],
    "boolean": [{"const": True}],
    "array": [{"minItems": 1}, {"maxItems": 2}, {"uniqueItems": True}, {"contains": {"type": "integer"}}],
    "object": [
        *({"additionalProperties": each} for each in (False, {"type": "integer"})),
        {"required": ["a"]},
        {"maxProperties": 3},
        {"patternProperties": {"^x": {"type": "string"}}},
        {"dependencies": {"a": ["b"]}},
        {"if": {"required": ["a"]}, "then": {"required": ["id"]}},
        {"unevaluatedProperties": False},
    ],
}
_NUMBERS = ["-0", "1.0", "1E2", "1e+400", "-1e-400", "0.1000000000000000055511151231257827", "9007199254740993"]
_NUMBERS += ["9223372036854775808", "-9223372036854775808", "18446744073709551617", "2.2250738585072011e-308"]
_SPELLED = [*_NUMBERS, '"\\ud800"', '"\\ud83d\\u0041"', '"\\u00E9\\/"', "[" * 70 + "]" * 70]
_MARK = 123456.789


def versions(rng, count):
    """The text of each version, with a function that makes one of its payloads."""
    schema = _schema(rng, 3, "object" if rng.random() < 0.85 else None)
    draft = rng.choice(["http://json-schema.org/draft-07/schema#", "https://json-schema.org/draft/2020-12/schema"])
    for _ in range(count):
        yield json.dumps({"$schema": draft, **schema}), lambda s=schema: _spelled(rng, _value(rng, s, s, 5))
        schema = _evolved(rng, copy.deepcopy(schema))


def _schema(rng, depth, kind=None):
    kind = kind or rng.choice(
        [*_ASSERTIONS][:4] * 2 + ["any"] + ["object", "map", "array", "choice", "self"] * (depth > 0)
    )
    if kind in ("any", "self"):
        return {} if kind == "any" or depth == 3 else {"$ref": "#"}
    if kind == "choice":
        other = {"type": "null"} if rng.random() < 0.6 else _schema(rng, 0)
        return {rng.choice(["oneOf", "anyOf"]): [other, _schema(rng, min(2, depth), rng.choice([*_ASSERTIONS]))]}
    schema = {"type": "object" if kind == "map" else kind}
    if kind == "object":
        schema["properties"] = {name: _schema(rng, depth - 1) for name in rng.sample(_NAMES, rng.randint(1, 5))}
        schema["required"] = [
            name for name, each in schema["properties"].items() if rng.random() < 0.3 and "type" in each
        ]
    elif kind in ("map", "array"):
        schema["items" if kind == "array" else "additionalProperties"] = _schema(rng, depth - 1)
    if rng.random() < 0.25:
        assertion = rng.choice(_ASSERTIONS[schema["type"]])
        schema |= {"allOf": [assertion]} if rng.random() < 0.3 else assertion
    if rng.random() < 0.2:
        schema["default"] = _value(rng, {}, schema, 2)
    return {**schema, "type": [schema["type"], "null"]} if rng.random() < 0.2 else schema


def _evolved(rng, schema):
    properties = schema.get("properties", {})
    for name, each in list(properties.items()):
        properties[name] = _schema(rng, 1) if rng.random() < 0.08 else _evolved(rng, each)
        if rng.random() < 0.1 and len(properties) > 1:
            del properties[name]
    if properties:
        properties.setdefault(rng.choice(_NAMES), _schema(rng, 1))
    return {**schema, "type": "number"} if schema.get("type") == "integer" and rng.random() < 0.3 else schema


def _value(rng, root, schema, depth):
    if depth < 0 or not isinstance(schema, dict):
        return None
    if branches := schema.get("oneOf") or schema.get("anyOf"):
        return _value(rng, root, rng.choice(branches), depth)
    if "$ref" in schema:
        return _value(rng, root, root, depth - 2)
    kind = schema.get("type") if rng.random() < 0.98 else None
    kind = rng.choice(kind) if isinstance(kind, list) else kind or rng.choice([*_ASSERTIONS, "null"])
    if "enum" in schema and rng.random() < 0.9:
        return rng.choice(schema["enum"])
    if kind == "array":
        return [_value(rng, root, schema.get("items", {}), depth - 1) for _ in range(rng.randint(0, 3))]
    if kind == "object":
        known = schema.get("properties", {})
        names = [n for n in known if rng.random() < (0.98 if n in schema.get("required", ()) else 0.8)]
        names += [text(rng) for _ in range(rng.random() < 0.1 if known else rng.randint(0, 3))]
        others = schema.get("additionalProperties", {})
        return {name: _value(rng, root, known.get(name, others), depth - 1) for name in rng.sample(names, len(names))}
    if rng.random() < 0.03:
        return _MARK
    if kind == "string":
        return "2026-01-15T10:00:00.5+01:00" if "format" in schema and rng.random() < 0.9 else text(rng)
    numbers = [integer(rng, 64)] + [rng.choice(FLOATS), rng.random()] * (kind == "number")
    return {"null": None, "boolean": rng.random() < 0.8}.get(kind, rng.choice(numbers))


def _spelled(rng, value):
    style = rng.choice([{}, {"separators": (",", ":")}, {"indent": "\t", "separators": (" \r,", " :\n")}])
    written = json.dumps(value, ensure_ascii=rng.random() < 0.5, **style).replace(str(_MARK), rng.choice(_SPELLED))
    if isinstance(value, dict) and value and rng.random() < 0.03:
        written = f"{written[:-1]},{json.dumps(next(iter(value)))}:null}}"
    return written.encode(rng.choice(["utf-8"] * 50 + ["utf-8-sig", "utf-16"]))
