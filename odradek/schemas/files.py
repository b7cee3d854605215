"""Reads a schema file that a user supplies, and tells its format."""

from __future__ import annotations

import re
import sys
from pathlib import Path

from odradek.network.inputs.limits import load_json
from odradek.network.inputs.text_files import SLASHES, read_stream, read_text
from odradek.schemas.registry.admin import Json, content_of
from odradek.schemas.registry.client import AVRO, JSON, PROTOBUF

_SUFFIXES = {".avsc": AVRO, ".proto": PROTOBUF}
_AVRO_TYPES = ("record", "enum", "fixed", "map", "int", "long", "float", "double", "bytes")
_AVRO_KEYS = {"fields", "symbols"}
_JSON_KEYS = {"$schema", "$id", "$ref", "properties", "oneOf", "anyOf", "allOf"}
_OTHER_JSON_KEYS = {
    "type", "enum", "const", "not", "if", "items", "prefixItems", "contains", "required", "definitions", "$defs",
    "additionalProperties", "patternProperties", "propertyNames", "dependencies", "dependentRequired",
    "dependentSchemas", "unevaluatedProperties", "unevaluatedItems", "minimum", "maximum", "exclusiveMinimum",
    "exclusiveMaximum", "multipleOf", "minLength", "maxLength", "pattern", "format", "minItems", "maxItems",
    "uniqueItems", "minProperties", "maxProperties", "title", "description",
}  # fmt: skip
_AVRO_COMMENT = re.compile(r"(?:^|\s)/[/*]")


def read_schema_file(file: str, kind: str | None) -> Json:
    """The fields that register the schema in a file, or in standard input for `-`. Raises ValueError."""
    try:
        text = read_stream(sys.stdin.buffer, SLASHES) if file == "-" else read_text(file, SLASHES)
        if not text.strip():
            raise ValueError("it is empty")
        if saved := _saved_response(text):
            if kind not in (None, saved.get("schemaType", AVRO)):
                raise ValueError(f"it is a registry's response with a schema of type {saved.get('schemaType', AVRO)}")
            return saved
        kind = kind or _SUFFIXES.get(Path(file).suffix.lower()) or _kind_of(text, Path(file).suffix.lower())
        if kind == JSON or (kind == AVRO and not _AVRO_COMMENT.search(text)):
            load_json(text)  # for the line and column of a mistake
    except OSError as error:
        raise ValueError(f"schema file {file}: {error.strerror}") from None
    except ValueError as error:
        raise ValueError(f"schema file {file}: {error}") from None
    return {"schema": text} | ({} if kind == AVRO else {"schemaType": kind})


def _saved_response(text: str) -> Json | None:
    """The schema within the body of a REST response or request, or within the output of `schemas show -o json`."""
    try:
        value = load_json(text)
    except ValueError:
        return None
    if not (isinstance(value, dict) and isinstance(value.get("schema"), str) and _JSON_KEYS.isdisjoint(value)):
        return None
    if value.get("type", AVRO) not in (AVRO, JSON, PROTOBUF):
        return None
    found = {"schemaType": value.get("type"), "ruleSet": value.get("rule_set")} | value
    return content_of(found)


def _kind_of(text: str, suffix: str) -> str:
    """Tell from a file's text and suffix whether it is Avro, Protobuf or JSON Schema.

    Avro schemas are often named `.json`, and as JSON Schemas they would mean something else. Raises ValueError.
    """
    if suffix != ".json" and not text.lstrip().startswith(("{", "[", '"')):
        return PROTOBUF
    value = load_json(text)
    if not isinstance(value, dict):
        return JSON if isinstance(value, bool) else AVRO
    has_avro_keys = not _AVRO_KEYS.isdisjoint(value) and _JSON_KEYS.isdisjoint(value)  # also with a mistyped type
    if has_avro_keys or value.get("type") in _AVRO_TYPES:
        return AVRO
    if value and (_JSON_KEYS | _OTHER_JSON_KEYS).isdisjoint(value):  # as a JSON Schema, it would allow everything
        raise ValueError("it is JSON, but has no keyword of Avro or JSON Schema")
    if suffix == ".json" or value.get("type") == "object" or not _JSON_KEYS.isdisjoint(value):
        return JSON
    raise ValueError("it could be Avro or JSON Schema; end its name with .avsc or .json")
