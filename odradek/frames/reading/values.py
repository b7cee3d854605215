"""The ways to decode the values of records, other than plain JSON."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Protocol

import pyarrow as pa

from odradek.frames.reading.casts import Refuse, converted
from odradek.frames.reading.undeclared import undeclared_finder
from odradek.frames.schemas.columnar.arrays import valid_of
from odradek.frames.schemas.decoding import decode_frames, make_decoder, with_headers
from odradek.frames.schemas.framing import frames_of
from odradek.reporting.plurals import first_few
from odradek.schemas.errors import UnknownSchemaError, UnsupportedSchemaError
from odradek.schemas.registry.client import JSON, Registry, Schema


class Values(Protocol):
    """Decodes the values of one read."""

    def decode(self, batch: pa.RecordBatch, refuse: Refuse) -> pa.Array:
        """Return the values of raw records. A tombstone is null, and so is a value that is refused."""

    def fix(self) -> pa.DataType:
        """Return the final type, to which all that `decode` returns can be `converted`."""


@dataclass
class PlainValues:
    """Gives each value whole, as bytes or as UTF-8 text."""

    kind: pa.DataType

    def decode(self, batch: pa.RecordBatch, refuse: Refuse) -> pa.Array:
        return converted(batch["value"], self.kind, refuse)

    def fix(self) -> pa.DataType:
        return self.kind


class RegistryValues:
    """Decodes values in Confluent's wire format as the type of the `reader` schema. Raises SchemaError.

    `warn` is told of the fields that records have and the reader schema lacks.
    """

    def __init__(self, registry: Registry, reader: Schema, message: str | None, warn: Callable[[str], None]) -> None:
        self._registry, self._reader, self._message, self._warn = registry, reader, message, warn
        self._decoder = make_decoder(registry.place, reader, message)
        self._compared = {reader.id}
        self._undeclared = undeclared_finder(self._decoder.arrow_type) if reader.kind == JSON else None

    def decode(self, batch: pa.RecordBatch, refuse: Refuse) -> pa.Array:
        column, of_headers = with_headers(batch, "value", "value")
        frames = frames_of(column)
        values, errors = decode_frames(self._registry, self._reader, self._decoder, frames)
        for row, reason in sorted((errors | of_headers).items()):
            refuse(row, reason)
        for number, rows in frames.groups.items():
            if number not in self._compared and not errors.keys() >= set(rows.tolist()):
                self._compare(number)
        if self._undeclared is not None and (path := self._undeclared(frames.data, frames.spans[valid_of(values)])):
            self._undeclared = None
            self._warn(
                f"schema {self._reader.id} does not declare all properties of the records, such as {path}; they are "
                "left out until a version of the subject declares them"
            )
        return values

    def fix(self) -> pa.DataType:
        return self._decoder.arrow_type

    def _compare(self, number: int) -> None:
        self._compared.add(number)
        try:
            written = make_decoder(self._registry.place, self._registry.by_id(number), self._message).arrow_type
        except UnsupportedSchemaError:  # it can be read, but has no columns of its own to compare
            return
        if lacking := sorted(set(_paths(written)) - set(_paths(self.fix()))):
            self._warn(
                f"records of schema {number} have fields that schema {self._reader.id}, which gives the columns, has "
                f"removed or renamed: {first_few(lacking)}; choose another version of the subject to read them"
            )


def _paths(kind: pa.DataType, prefix: str = "") -> Iterator[str]:
    for each in map(kind.field, range(kind.num_fields)):
        is_named = pa.types.is_struct(kind)
        yield from [prefix + each.name] * is_named
        yield from _paths(each.type, f"{prefix}{each.name}." if is_named else prefix)


def subject_schema(registry: Registry, topic: str, part: str = "value") -> Schema | None:
    """Return the latest schema of a topic's values or keys, or None without that subject. Raises RegistryError."""
    try:
        return registry.by_subject(f"{topic}-{part}", "latest")
    except UnknownSchemaError:
        return None
