"""Schema files that users supply."""

from __future__ import annotations

import sys
from collections.abc import Sequence
from pathlib import Path

from odradek.client.errors import CommandError
from odradek.network._input_limits import load_json
from odradek.network.text_files import read_stream, read_text
from odradek.schemas._admin import LATEST, Json, RegistryAdmin
from odradek.schemas.registry import AVRO, JSON, PROTOBUF
from odradek.schemas.values import subject_and_version

_SUFFIXES = {".avsc": AVRO, ".proto": PROTOBUF}
_AVRO_TYPES = ("record", "enum", "fixed", "map", "int", "long", "float", "double", "bytes")
_AVRO_KEYS = {"fields", "symbols"}
_JSON_KEYS = {"$schema", "$id", "$ref", "properties", "oneOf", "anyOf", "allOf"}


def read_schema(file: str, kind: str | None) -> Json:
    """The fields that register the schema in a file, or in standard input for `-`. Raises CommandError."""
    try:
        text = read_stream(sys.stdin.buffer) if file == "-" else read_text(file)
        if not text.strip():
            raise ValueError("it is empty")
        kind = kind or _SUFFIXES.get(Path(file).suffix.lower()) or _kind_of(text, Path(file).suffix.lower())
        if kind != PROTOBUF:
            load_json(text)  # for the line and column of a mistake
    except OSError as error:
        raise CommandError(f"schema file {file}: {error.strerror}", exit_code=2) from None
    except ValueError as error:
        raise CommandError(f"schema file {file}: {error}", exit_code=2) from None
    return {"schema": text} | ({} if kind == AVRO else {"schemaType": kind})


def _kind_of(text: str, suffix: str) -> str:
    """Avro schemas are often named `.json`, and as JSON Schemas they would mean something else. Raises ValueError."""
    if suffix != ".json" and not text.lstrip().startswith(("{", "[", '"')):
        return PROTOBUF
    value = load_json(text)
    if not isinstance(value, dict):
        return JSON if isinstance(value, bool) else AVRO
    has_avro_keys = not _AVRO_KEYS.isdisjoint(value) and _JSON_KEYS.isdisjoint(value)  # also with a mistyped type
    if has_avro_keys or value.get("type") in _AVRO_TYPES:
        return AVRO
    if suffix == ".json" or value.get("type") == "object" or not _JSON_KEYS.isdisjoint(value):
        return JSON
    raise ValueError("it could be Avro or JSON Schema; end its name with .avsc or .json")


def with_references(registry: RegistryAdmin, content: Json, references: Sequence[str]) -> Json:
    """Each reference is `NAME=SUBJECT[:VERSION]`. Raises CommandError and RegistryError."""
    found = []
    for text in references:
        name, _, target = text.rpartition("=")
        if not name or not target:
            raise CommandError(f"the reference {text!r} is not NAME=SUBJECT[:VERSION]", exit_code=2)
        subject, version = subject_and_version(target)
        number = registry.version(subject, version).version if version == LATEST else int(version)
        found.append({"name": name, "subject": subject, "version": number})
    return content | ({"references": found} if found else {})
