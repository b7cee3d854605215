"""Lays records out as rows: the columns of the record, and then those of its value."""

from __future__ import annotations

import functools
import itertools
from collections import deque
from collections.abc import Iterable, Iterator
from math import inf

import numpy as np
import pyarrow as pa

from odradek.client.errors import CommandError
from odradek.frames.reading.casts import converted
from odradek.frames.reading.raw import RAW
from odradek.frames.reading.values import Values
from odradek.frames.record_columns import ERROR, PREFIX, TOMBSTONE
from odradek.frames.records.spread import gathered
from odradek.frames.schemas.columnar.arrays import of_values
from odradek.frames.schemas.decoding import in_order
from odradek.log.topic_partition import TopicPartition

SAMPLE_BYTES = 16 << 20
"""How much of a stream decides the types of its columns."""
DECODED_BYTES = 1 << 20
"""Smaller batches are joined, since decoding has a cost for each."""

_RECORD = [*(each.with_name(PREFIX + each.name) for each in RAW if each.name != "value"), (TOMBSTONE, pa.bool_())]


class MisfitError(CommandError):
    """A record's value does not fit the columns. The caller adds the cure, which depends on its options."""

    def __init__(self, partition: TopicPartition, offset: int, reason: str) -> None:
        super().__init__(f"{partition}, offset {offset}: {reason}")
        self.partition, self.offset = partition, offset


class Rows:
    """Makes rows of the batches of `raw_records`, for one read.

    A value that does not fit raises MisfitError. With `has_errors` it becomes null instead, the column `ERROR` has the
    reason, and `misfits` counts it.
    """

    def __init__(self, values: Values, *, has_errors: bool = False) -> None:
        self._values = values
        self._has_errors = has_errors
        self.misfits = 0

    def read(
        self, batches: Iterable[pa.RecordBatch], sample_bytes: float = inf
    ) -> tuple[pa.Schema, Iterator[pa.RecordBatch]]:
        """Decode the first `sample_bytes`, which fix the columns. Return those, and an iterator over all rows."""
        rest, sample = gathered(batches, DECODED_BYTES), deque[tuple[pa.RecordBatch, pa.Array, dict[int, str]]]()
        for batch in rest:
            sample.append(self._decoded(batch))
            if (sample_bytes := sample_bytes - batch.get_total_buffer_size()) <= 0:
                break
        kind = self._values.fix()
        own = [*_RECORD, *[(ERROR, pa.string())] * self._has_errors]
        schema = pa.schema([*own, *(kind if pa.types.is_struct(kind) else [("value", kind)])])
        if reserved := set(schema.names[: len(own)]) & set(schema.names[len(own) :]):
            raise CommandError(f"the values have the field {min(reserved)}, whose name is reserved; read them as text")
        decoded = itertools.chain((sample.popleft() for _ in range(len(sample))), map(self._decoded, rest))
        return schema, (self._laid_out(schema, kind, *each) for each in decoded)

    def _decoded(self, batch: pa.RecordBatch) -> tuple[pa.RecordBatch, pa.Array, dict[int, str]]:
        """Return the columns of the records, their values in the type that is known so far, and the errors by row."""
        errors: dict[int, str] = {}
        values = self._values.decode(batch, functools.partial(self._refuse, batch, errors))
        return batch.drop_columns("value").append_column(TOMBSTONE, batch["value"].is_null()), values, errors

    def _refuse(self, batch: pa.RecordBatch, errors: dict[int, str], row: int, reason: str) -> None:
        if not self._has_errors:
            topic, partition, offset = (batch[name][row].as_py() for name in ("topic", "partition", "offset"))
            raise MisfitError(TopicPartition(topic, partition), offset, reason)
        errors[row] = reason

    def _laid_out(
        self, schema: pa.Schema, kind: pa.DataType, records: pa.RecordBatch, values: pa.Array, errors: dict[int, str]
    ) -> pa.RecordBatch:
        values, columns = converted(values, kind, functools.partial(self._refuse, records, errors)), records.columns
        if self._has_errors:
            self.misfits += len(errors)
            reasons = (np.fromiter(errors, np.int64), of_values(list(errors.values()), pa.string()))
            columns.append(in_order([reasons], len(records), pa.string()))
        return pa.RecordBatch.from_arrays(
            [*columns, *(values.flatten() if pa.types.is_struct(kind) else [values])], schema=schema
        )
