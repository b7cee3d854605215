"""The ways to decode the values of records, other than plain JSON."""

from __future__ import annotations

import contextvars
from collections.abc import Callable
from dataclasses import dataclass
from typing import Protocol

import numpy as np
import pyarrow as pa

from odradek.frames.reading.casts import Refuse, converted
from odradek.frames.reading.undeclared import Undeclared
from odradek.frames.schemas.avro.decoder import AvroDecoder
from odradek.frames.schemas.columnar.arrays import taken, valid_of
from odradek.frames.schemas.decoding import decode_frames, make_decoder, with_headers
from odradek.frames.schemas.framing import frames_of
from odradek.frames.schemas.protobuf.decoder import ProtobufDecoder
from odradek.frames.schemas.protobuf.nanoseconds import ARE_CUT
from odradek.reporting.plurals import first_few
from odradek.schemas.errors import UnknownSchemaError, UnsupportedSchemaError
from odradek.schemas.registry.client import Registry, Schema

_UNDECLARED = "the schema does not declare it; register a version that does, or read the values as plain JSON"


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

    `warn` is told of what the reader schema leaves out by design: the fields and symbols that only a writer's version
    has, and Protobuf's nanoseconds. A JSON property that neither version declares is refused.
    """

    def __init__(self, registry: Registry, reader: Schema, message: str | None, warn: Callable[[str], None]) -> None:
        self._registry, self._reader, self._warn = registry, reader, warn
        self._decoder = make_decoder(registry.place, reader, message)
        self._compared: dict[int, Undeclared | None] = {}
        self._has_cut = False

    def decode(self, batch: pa.RecordBatch, refuse: Refuse) -> pa.Array:
        column, of_headers = with_headers(batch, "value", "value")
        frames, context = frames_of(column), contextvars.copy_context()
        context.run(ARE_CUT.set, False)
        values, errors = context.run(decode_frames, self._registry, self._reader, self._decoder, frames)
        is_read = valid_of(values).copy()
        for number, every in frames.groups.items():
            rows = every[is_read[every]]
            if len(rows) and (undeclared := self._compare(number)):
                for position, path in undeclared.find(frames.data, frames.spans[rows]):
                    is_read[rows[position]] = False
                    errors[int(rows[position])] = f"field {path}: {_UNDECLARED}"
        for row, reason in sorted((errors | of_headers).items()):
            refuse(row, reason)
        if context[ARE_CUT] and not self._has_cut:
            self._has_cut = True
            self._warn("timestamps are cut to microseconds; read the values as bytes to keep their nanoseconds")
        return taken(values, np.where(is_read, np.arange(len(values)), -1)) if errors else values

    def fix(self) -> pa.DataType:
        return self._decoder.arrow_type

    def _compare(self, number: int) -> Undeclared | None:
        """Warn once of what only this writer schema has. For JSON, return the finder of what no schema has."""
        if number not in self._compared:
            writer, undeclared = self._reader if number == self._reader.id else self._registry.by_id(number), None
            if isinstance(self._decoder, AvroDecoder | ProtobufDecoder):
                left_out = self._decoder.left_out(writer)
            else:
                undeclared = Undeclared(self.fix(), self._type_of(writer))
                left_out = undeclared.left_out
            self._compared[number] = undeclared
            if left_out:
                self._warn(
                    f"records of schema {number} may have what schema {self._reader.id}, which gives the columns, "
                    f"lacks: {first_few(sorted(set(left_out)))}; choose another version of the subject to read that"
                )
        return self._compared[number]

    def _type_of(self, writer: Schema) -> pa.DataType:
        try:
            return make_decoder(self._registry.place, writer, None).arrow_type
        except UnsupportedSchemaError:  # it can be read, but has no columns of its own
            return pa.null()


def subject_schema(registry: Registry, topic: str, part: str = "value") -> Schema | None:
    """Return the latest schema of a topic's values or keys, or None without that subject. Raises RegistryError."""
    try:
        return registry.by_subject(f"{topic}-{part}", "latest")
    except UnknownSchemaError:
        return None
