"""The ways to decode the values of records, other than plain JSON."""

from __future__ import annotations

import contextlib
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from typing import NamedTuple, Protocol

import numpy as np
import pyarrow as pa

from odradek.frames.reading.casts import Refuse, converted
from odradek.frames.reading.undeclared import Undeclared
from odradek.frames.reading.versions import widened, with_field
from odradek.frames.records.columns import Int64s
from odradek.frames.schemas.avro.decoder import AvroDecoder
from odradek.frames.schemas.columnar.arrays import taken, valid_of
from odradek.frames.schemas.decoders import Decoder
from odradek.frames.schemas.decoding import decode_frames, in_order, make_decoder, with_headers
from odradek.frames.schemas.framing import Frames, frames_of
from odradek.frames.schemas.protobuf.decoder import ProtobufDecoder
from odradek.reporting.plurals import first_few
from odradek.schemas.errors import UnsupportedSchemaError
from odradek.schemas.registry.client import Registry, Schema

_UNDECLARED = "the schema does not declare it; register a version that does, or read the values as plain JSON"


class Values(Protocol):
    """Decodes the values of one read."""

    def decode(self, batch: pa.RecordBatch, refuse: Refuse) -> pa.Array:
        """Return the values of raw records. A tombstone is null, and so is a value that is refused."""

    def fix(self) -> pa.DataType:
        """Return the final type, to which all that `decode` returns can be `converted`."""


@dataclass(frozen=True)
class PlainValues:
    """Gives each value whole, as bytes or as UTF-8 text."""

    kind: pa.DataType

    def decode(self, batch: pa.RecordBatch, refuse: Refuse) -> pa.Array:
        return converted(batch["value"], self.kind, refuse)

    def fix(self) -> pa.DataType:
        return self.kind


PLAIN = {"text": PlainValues(pa.string()), "bytes": PlainValues(pa.binary())}


class _Version(NamedTuple):
    """How a writer schema differs from the reader."""

    schema: Schema
    added: list[tuple[str, ...]]
    """The paths of its fields that the columns get in addition to the reader's."""
    undeclared: Undeclared | None


class RegistryValues:
    """Decodes values in Confluent's wire format as the type of the `reader` schema. Raises SchemaError.

    Until `fix`, the type grows by the fields that only the records' own versions have, and by Protobuf's nanoseconds.
    A caller who wants only the reader's fields gives `on_left_out`, which gets a text that names the others. A JSON
    property that neither version declares is refused.
    """

    def __init__(
        self, registry: Registry, reader: Schema, message: str | None, on_left_out: Callable[[str], None] | None = None
    ) -> None:
        self._registry, self._reader, self._on_left_out = registry, reader, on_left_out
        self._decoder = make_decoder(registry.place, reader, message, is_exact=True)
        self._message = self._decoder.message if isinstance(self._decoder, ProtobufDecoder) else None
        self._kind, self._is_fixed = make_decoder(registry.place, reader, message).arrow_type, False
        self._versions: dict[int, _Version] = {}

    def decode(self, batch: pa.RecordBatch, refuse: Refuse) -> pa.Array:
        column, of_headers = with_headers(batch, "value", "value")
        frames = frames_of(column)
        values, errors = decode_frames(self._registry, self._reader, self._decoder, frames)
        parts = []
        for number, every in frames.groups.items():
            if not len(rows := every[valid_of(values)[every]]):
                continue
            version = self._version(number)
            if version.undeclared is not None:
                found = dict(version.undeclared.find(frames.data, frames.spans[rows]))
                errors |= {int(rows[at]): f"field {path}: {_UNDECLARED}" for at, path in found.items()}
                rows = np.delete(rows, list(found))
            try:
                parts.append(self._whole(version, values, frames._replace(groups={number: rows}), errors))
            except (ValueError, pa.ArrowException, UnsupportedSchemaError) as error:
                errors |= dict.fromkeys(rows.tolist(), f"schema {number}: {error}")
        parts = [(rows, converted(each, self._kind, partial(_note, errors, rows))) for rows, each in parts]
        for row, reason in sorted((errors | of_headers).items()):
            refuse(row, reason)
        return in_order(parts, len(values), self._kind)

    def fix(self) -> pa.DataType:
        self._is_fixed = True
        return self._kind

    def _whole(
        self, version: _Version, values: pa.Array, frames: Frames, errors: dict[int, str]
    ) -> tuple[Int64s, pa.Array]:
        """Return the rows of the one version in `frames`, and their values with its added fields."""
        (rows,) = frames.groups.values()
        if version.added:
            written, failed = decode_frames(self._registry, version.schema, self._own(version.schema), frames)
            errors |= failed
            rows = rows[valid_of(written)[rows]]
            values, written = taken(values, rows), taken(written, rows)
            for path in version.added:
                values = with_field(values, written, path)
        elif len(rows) < len(values):
            values = taken(values, rows)
        kind = widened(self._kind, values)
        self._kind = self._kind if self._is_fixed else kind
        return rows, values

    def _version(self, number: int) -> _Version:
        if number not in self._versions:
            writer, undeclared = self._reader if number == self._reader.id else self._registry.by_id(number), None
            if isinstance(self._decoder, AvroDecoder | ProtobufDecoder):
                paths = self._decoder.left_out(writer)
            else:
                written = pa.null()
                with contextlib.suppress(UnsupportedSchemaError):  # it can be read, but has no columns of its own
                    written = self._own(writer).arrow_type
                undeclared = Undeclared(self._decoder.arrow_type, written)
                paths = undeclared.left_out
            if paths and self._on_left_out is not None:
                names, paths = first_few(sorted(map(".".join, paths))), []
                self._on_left_out(f"records of schema {number} have fields that the chosen version lacks: {names}")
            self._versions[number] = _Version(writer, paths, undeclared)
        return self._versions[number]

    def _own(self, writer: Schema) -> Decoder:
        return make_decoder(self._registry.place, writer, self._message, is_exact=True)


def _note(errors: dict[int, str], rows: Int64s, position: int, reason: str) -> None:
    errors[int(rows[position])] = reason
