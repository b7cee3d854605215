"""Turns the rows of a frame into the keys, values, headers and timestamps of records."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from odradek.frames.record_columns import ALL, ERROR, HEADERS, KEY, TOMBSTONE
from odradek.frames.records.columns import HEADERS_TYPE
from odradek.frames.schemas.columnar import arrays as a
from odradek.frames.schemas.encoding import values as v
from odradek.frames.schemas.encoding.encoder import encode
from odradek.frames.schemas.encoding.json_text import plain_json
from odradek.frames.writing.plain_types import plain, plain_type
from odradek.reporting.plurals import first_few
from odradek.schemas.identity import HEADER_NAMES
from odradek.schemas.registry.client import Schema


class BadRow(ValueError):
    """A row that cannot be a record. `row` counts from 0."""

    def __init__(self, row: int, reason: str) -> None:
        super().__init__(reason)
        self.row = row


def may_be_raw(schema: pa.Schema) -> bool:
    """Whether these are the columns of values that were read whole. Objects with one field "value" have them too."""
    if KEY not in schema.names or [name for name in schema.names if name not in ALL] != ["value"]:
        return False
    return plain_type(schema.field("value").type) in (pa.string(), pa.binary())


class RowEncoder:
    """Encodes batches of one schema. Raises ValueError for columns that cannot be written.

    `key` and `timestamp` name columns. The value is an object of all columns but those that reading a topic has added,
    or with `is_raw` the text or bytes of the column "value". Of the added columns, the key, the headers and the mark of
    a tombstone go back into the record.
    """

    def __init__(self, schema: pa.Schema, key: str | None, timestamp: str | None, *, is_raw: bool = False) -> None:
        for name in (key, timestamp, "value" if is_raw else None):
            if name is not None and (not isinstance(name, str) or schema.names.count(name) != 1):
                raise ValueError(f"there is no single column {name!r}; the columns are {first_few(schema.names, 30)}")
        self._key, self._timestamp = KEY if key is None and KEY in schema.names else key, timestamp
        self._fields = [name for name in schema.names if name not in ALL]
        if not self._fields or len(set(schema.names)) < len(schema.names):
            raise ValueError(f"the value needs columns with distinct names; they are {first_few(schema.names, 30)}")
        self._is_raw = is_raw
        self._value_type = plain_type(pa.struct(map(schema.field, self._fields)))
        if is_raw and (kind := self._value_type.field("value").type) not in (pa.string(), pa.binary(), pa.null()):
            raise ValueError(f"the column 'value' has the type {kind}, which is neither text nor bytes")
        if is_raw and (others := set(self._fields) - {"value", key, timestamp}):
            raise ValueError(f"only the column 'value' would be sent, so drop {first_few(sorted(others))}")
        self.key_type = pa.null() if self._key is None else plain_type(schema.field(self._key).type)
        if pa.types.is_floating(self.key_type):
            raise ValueError(
                f"the key {key!r} has floats, so 7 would become the key 7.0; convert it to integers or text"
            )
        if timestamp is not None and not pa.types.is_timestamp(kind := schema.field(timestamp).type):
            raise ValueError(f"the column {timestamp!r} has the type {kind}; convert it to timestamps")
        self.schemas: dict[str, tuple[Schema, str | None]] = {}
        """The schema and the Protobuf message of each part that has one."""

    @property
    def has_new_keys(self) -> bool:
        """Whether there are keys other than the bytes of records that were read, which no schema may encode again."""
        return self._key not in (None, KEY)

    def use(self, part: str, choose: Callable[[pa.DataType], Schema], message: str | None) -> None:
        """Encode the "key" or the "value" with the schema that is chosen for its type. Raises SchemaError."""
        self.schemas[part] = choose(self.key_type if part == "key" else self._value_type), message

    def encode_all(self, batches: Iterable[pa.RecordBatch]) -> Iterator[pa.RecordBatch]:
        """Batches of key, value, headers, and timestamp in milliseconds. Raises `BadRow` instead of its batch."""
        done = 0
        for batch in batches:
            faults: dict[int, str] = {}
            records = self._records(batch, faults)
            if faults:
                raise BadRow(done + min(faults), faults[min(faults)])
            done += len(batch)
            yield records

    def _records(self, batch: pa.RecordBatch, faults: dict[int, str]) -> pa.RecordBatch:
        rows, names, fields = np.arange(len(batch)), batch.schema.names, batch.select(self._fields)

        def column(name: str) -> v.Values:
            return v.Values(batch.column(name), rows, faults, name)

        is_tombstone = a.mask_of(batch[TOMBSTONE].cast(pa.bool_())) if TOMBSTONE in names else np.zeros(len(rows), bool)
        if ERROR in names:
            column(ERROR).refuse(a.valid_of(batch.column(ERROR)), "says that the value could not be read; drop the row")
        whole = a.assembled(pa.struct(list(fields.schema)), ~is_tombstone, children=fields.columns)
        value = v.Values(pc.struct_field(whole, "value") if self._is_raw else whole, rows, faults)
        keys = pa.nulls(len(rows), pa.binary()) if self._key is None else self._encoded("key", column(self._key))
        if KEY in names and is_tombstone.any():  # a tombstone that was read has no fields to take a key from
            keys = pc.coalesce(keys, a.nulled(plain(column(KEY)).cast(pa.binary()), is_tombstone))
        return pa.record_batch({
            "key": keys,
            "value": self._encoded("value", value),
            "headers": self._headers(column(HEADERS)) if HEADERS in names else pa.nulls(len(rows), HEADERS_TYPE),
            "timestamp": _milliseconds(column(self._timestamp)) if self._timestamp else pa.nulls(len(rows), pa.int64()),
        })  # fmt: skip

    def _encoded(self, part: str, given: v.Values) -> pa.Array:
        values = given.of(plain(given))
        kind = values.array.type
        if part in self.schemas:
            found, errors = encode(self.schemas[part][0], values.array, self.schemas[part][1])
            for row, reason in errors.items():
                values.faults.setdefault(row, f"the key does not fit {reason}" if part == "key" else reason)
        elif v.is_text(kind) or v.is_bytes(kind):
            found = values.array
        else:
            found = plain_json(values)
            if pa.types.is_temporal(kind):
                found = pc.binary_slice(found, 1, -1)  # without the quotes
        return found.cast(pa.binary())

    def _headers(self, values: v.Values) -> pa.Array:
        """The headers, without one that names the former schema of a part that is re-encoded."""
        headers = plain(values).cast(HEADERS_TYPE)
        stale = [HEADER_NAMES["value"]] * (not self._is_raw) + [HEADER_NAMES["key"]] * self.has_new_keys
        offsets, pairs = a.items_of(headers)
        is_kept = ~a.mask_of(pc.is_in(pairs.field("key"), a.of_values(stale, pa.string())))
        offsets = np.append(0, np.cumsum(is_kept))[offsets]
        return a.collection(HEADERS_TYPE, a.valid_of(headers), offsets, [a.where(pairs, is_kept)])


def _milliseconds(values: v.Values) -> pa.Array:
    """A record's timestamp has no finer unit, and one without a zone is taken for UTC. -1 means none."""
    found = pc.floor_temporal(values.array.cast(pa.timestamp(values.array.type.unit)), unit="millisecond")
    numbers = found.cast(pa.timestamp("ms")).cast(pa.int64())
    values.refuse((a.integers_of(numbers) < -1) & a.valid_of(numbers), "is before 1970")
    return numbers
