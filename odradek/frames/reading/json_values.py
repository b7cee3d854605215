"""Decodes values that are JSON objects without a schema.

The compiled loop reads the records that fit the types known so far. Python reads the others: it lets the types grow, or
says why a value does not fit.
"""

from __future__ import annotations

import contextlib
import json
from collections.abc import Mapping
from typing import Any

import numpy as np
import pyarrow as pa

from odradek.frames.reading.casts import Refuse, converted
from odradek.frames.reading.json_types import AS_JSON, count_fields, grown, object_plan, plan, settled
from odradek.frames.records.columns import Int64s
from odradek.frames.schemas.carried import check_carried
from odradek.frames.schemas.columnar.arrays import MISFITS, valid_of
from odradek.frames.schemas.columnar.program import Program
from odradek.frames.schemas.decoding import in_order
from odradek.frames.schemas.framing import spans_of
from odradek.frames.schemas.json_schema.checks import no_validator
from odradek.frames.schemas.json_schema.plan import Target, json_program
from odradek.frames.schemas.shapes import FieldError
from odradek.network.inputs.json_text import as_written
from odradek.schemas.errors import RecordError, UnsupportedSchemaError
from odradek.schemas.identity import HEAD_SIZES
from odradek.schemas.json_schema.digits import text_of
from odradek.schemas.json_schema.form import Node

JSON_TEXT = "json"
"""In place of a type: the column has each value as JSON text."""
MAX_FIELDS = 2_000
"""More are not inferred. They usually mean that the names of an object are data, and each would cost a whole column."""
_FIRST_RECORDS = 16
_MISFITS = (*MISFITS, UnsupportedSchemaError)


class JsonValues:
    """Gives a struct of the objects' fields. Those that are not `given` get their types from the values, until `fix`.

    Raises TypeError for a given type that JSON cannot fill.
    """

    def __init__(self, given: Mapping[str, Any]) -> None:
        self._plans = {
            name: AS_JSON if each == JSON_TEXT else plan(each, is_fixed=True) for name, each in given.items()
        }
        self._given = [pa.field(name, pa.string() if each == JSON_TEXT else each) for name, each in given.items()]
        self._inferred, self._is_fixed = pa.struct([]), False
        self._node, self._target = self._plan(self._inferred)
        self._program: tuple[Target, Program | None] | None = None

    def decode(self, batch: pa.RecordBatch, refuse: Refuse) -> pa.Array:
        data, spans = _objects(batch["value"])
        is_wanted, patience = valid_of(batch["value"]), _FIRST_RECORDS
        if self._program is None:  # a record that the loop refuses is slow, and without types it would refuse all
            for start, end in spans[is_wanted][:patience]:
                with contextlib.suppress(*_MISFITS):
                    self._read(data[start:end].tobytes())
        while True:
            target, values = self._target, {}
            parts, left = self._by_loop(data, spans, np.flatnonzero(is_wanted))
            for count, row in enumerate(left.tolist()):
                try:
                    values[row] = self._read(data[spans[row, 0] : spans[row, 1]].tobytes())
                except _MISFITS as error:
                    is_wanted[row] = False
                    refuse(row, str(RecordError(error)))
                if count >= patience and self._target is not target:
                    break
            if self._target is target:
                break
            patience *= 4
        if values:
            parts.append((np.fromiter(values, np.int64), pa.array(values.values(), target.type)))
        return converted(in_order(parts, len(batch), target.type), pa.struct([*self._given, *self._inferred]), refuse)

    def fix(self) -> pa.DataType:
        self._is_fixed = True
        self._inferred = pa.struct([each.with_type(settled(each.type)) for each in self._inferred])
        self._node, self._target = self._plan(self._inferred)
        return pa.struct([*self._given, *self._inferred])

    def _plan(self, inferred: pa.DataType) -> tuple[Node, Target]:
        node, target = object_plan(
            self._plans | {each.name: plan(each.type, is_fixed=self._is_fixed) for each in inferred}
        )
        return node | {"type": ["object"]}, target

    def _by_loop(self, data: Any, spans: Int64s, rows: Int64s) -> tuple[list[tuple[Int64s, pa.Array]], Int64s]:
        """Return the rows that the compiled loop has read, with their values, and the rows that it has refused."""
        if self._program is None or self._program[0] is not self._target:
            self._program = self._target, json_program(self._node, no_validator, self._target, is_exact=True)
        program, is_left = self._program[1], np.ones(len(rows), np.bool_)
        parts = list(program.read(data, spans.take(rows, axis=0))) if program else []
        for positions, _ in parts:
            is_left[positions] = False
        return [(rows[positions], array) for positions, array in parts], rows[is_left]

    def _read(self, payload: bytes) -> Any:
        """Read one value. The types grow only for a value that then fits."""
        value = _parsed(payload)
        try:
            return self._target.read(value)
        except ValueError:
            if self._is_fixed:
                raise
        inferred = grown(self._inferred, {name: each for name, each in value.items() if name not in self._plans})
        if count_fields(inferred) > MAX_FIELDS:
            raise ValueError(
                f"the values have more than {MAX_FIELDS:,} fields; an object with many names needs a map type"
            )
        check_carried("the value", inferred)
        node, target = self._plan(inferred)
        found = target.read(value)
        self._inferred, self._node, self._target = inferred, node, target
        return found


def _objects(column: pa.Array) -> tuple[Any, Int64s]:
    """Return the bytes and spans of the values, without the schema id that a registry's serializer puts before JSON."""
    data, spans = spans_of(column)
    firsts = data.take(spans[:, 0], mode="clip") if len(data) else data
    for first, size in HEAD_SIZES.items():
        rows = np.flatnonzero(firsts == first)
        rows = rows[spans[rows, 1] - spans[rows, 0] > size]
        spans[rows[data[spans[rows, 0] + size] == ord("{")], 0] += size
    return data, spans


def _unique(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    found: dict[str, Any] = {}
    for name, value in pairs:
        if name in found:
            raise FieldError(name, "the object has it twice")
        found[name.encode().decode()] = value  # it may have half of a surrogate pair
    return found


_DECODER = json.JSONDecoder(parse_float=as_written, object_pairs_hook=_unique)


def _parsed(payload: bytes) -> dict[str, Any]:
    try:
        value = _DECODER.decode(text_of(payload))
    except (json.JSONDecodeError, UnicodeDecodeError) as error:
        reason = "it begins with a zero byte, as the formats of a schema registry do" if payload[:1] == b"\0" else error
        raise ValueError(f"the value is not JSON: {reason}") from None
    if not isinstance(value, dict):
        raise ValueError("the value is JSON, but not an object")
    return value
