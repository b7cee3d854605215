"""Parsing and comparing in the calling process, without a limit on time or memory. A server uses `Pool` instead.

Every function raises InvalidSchemaError, and MissingPackageError without the ``schemas`` extra. A format's libraries
are imported when its first schema arrives.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from odradek.registry.formats import avro_rules
from odradek.registry.formats.avro_schema import AvroSchema
from odradek.registry.formats.values import InvalidSchemaError, Parsed, Reason, Source, below
from odradek.schemas.errors import missing
from odradek.schemas.registry.client import AVRO, JSON, PROTOBUF

_CACHE_CHARACTERS = 2 << 20
_MIN_CHARACTERS = 16 << 10
"""The least that an entry counts for: a short Protobuf file may import large built-in ones."""

_cache: dict[Source, tuple[Any, int]] = {}
"""Parsed schemas with their sizes, the most recently used last."""


def parse(source: Source) -> Parsed:
    """Read a schema and print it."""
    with _translated_errors():
        parsed: Parsed = _load(source).printed()
        # The registry stores these texts, and must be able to parse them again.
        for text in (parsed.canonical, parsed.normalized):
            source._replace(text=text).check_limits()
        return parsed


def serialized(source: Source) -> str:
    """A Protobuf schema's FileDescriptorProto in base64. For another kind, the text."""
    with _translated_errors():
        return str(_load(source).serialized()) if source.kind == PROTOBUF else source.text


def resolved(source: Source) -> str:
    """An Avro schema with the types of its references written out."""
    with _translated_errors():
        return str(_load(source).resolved())


def reasons(reader: Source, writer: Source, lenient: bool = False) -> list[str]:
    """Why `reader` cannot read the data of `writer`; empty if it can. `lenient` matters to JSON Schema only."""
    with _translated_errors():
        if reader.kind != writer.kind:
            found = [
                Reason("SCHEMA_TYPE_CHANGED", "the root", f"the reader is {reader.kind}, the writer {writer.kind}")
            ]
        elif reader.kind == AVRO:
            found = avro_rules.reasons(_load(reader), _load(writer))
        elif reader.kind == JSON:
            from odradek.registry.formats import json_rules

            found = json_rules.reasons(_load(reader), _load(writer), lenient)
        else:
            from odradek.registry.formats import protobuf_rules

            found = protobuf_rules.reasons(_load(reader), _load(writer))
    return [str(each) for each in below("", found)]


def changed_meanings(reader: Source, writer: Source) -> list[str]:
    """Where `reader` would silently take a value of `writer` for another."""
    if reader.kind != writer.kind:
        return []
    with _translated_errors():
        if reader.kind == AVRO:
            from odradek.registry.formats import avro_meaning

            found = avro_meaning.changes(_load(reader), _load(writer))
        elif reader.kind == JSON:
            from odradek.registry.formats import json_meaning

            found = json_meaning.changes(_load(reader), _load(writer))
        else:
            from odradek.registry.formats import protobuf_meaning

            found = protobuf_meaning.changes(_load(reader), _load(writer))
        return [str(each) for each in below("", found)]


def _load(source: Source) -> Any:
    source.check_limits()
    size = len(source.text) + sum(len(name) + len(text) for name, text in source.references)
    entry = _cache.pop(source) if source in _cache else (_build(source), max(size, _MIN_CHARACTERS))
    _cache[source] = entry
    while sum(each for _, each in _cache.values()) > _CACHE_CHARACTERS:
        del _cache[next(iter(_cache))]
    return entry[0]


def _build(source: Source) -> Any:
    if source.kind == AVRO:
        return AvroSchema(source)
    if source.kind == JSON:
        from odradek.registry.formats.json_schema import JsonSchema

        return JsonSchema(source)
    from odradek.registry.formats.protobuf_schema import ProtobufSchema

    return ProtobufSchema(source)


@contextmanager
def _translated_errors() -> Iterator[None]:
    try:
        yield
    except RecursionError:
        raise InvalidSchemaError("the schema's types are nested too deeply") from None
    except ModuleNotFoundError as error:
        raise missing(str(error.name)) from None
