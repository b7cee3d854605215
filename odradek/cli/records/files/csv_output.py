"""Writes rows as a CSV file for spreadsheets."""

from __future__ import annotations

import base64
import codecs
import contextlib
import json
from collections.abc import Iterable
from typing import BinaryIO

import pyarrow as pa
import pyarrow.compute as pc
import pyarrow.csv

from odradek.cli.terminal.spreadsheets import FORMULA
from odradek.frames.record_columns import HEADERS, KEY
from odradek.frames.schemas.encoding.json_text import as_json


class CsvOutput:
    """Writes one file. If it `guards`, text that a spreadsheet would evaluate gets an apostrophe, and is counted."""

    def __init__(self, *, guards: bool) -> None:
        self._guards = guards
        self.guarded = 0

    def write(self, file: BinaryIO, schema: pa.Schema, batches: Iterable[pa.RecordBatch]) -> None:
        names = self._guarded(pa.array(schema.names, pa.string())).to_pylist()
        cells = pa.schema([(name, _cell_type(each.type)) for name, each in zip(names, schema, strict=True)])
        file.write(codecs.BOM_UTF8)  # without it, Excel assumes the system's code page
        with pyarrow.csv.CSVWriter(file, cells) as writer:
            for batch in batches:
                writer.write_batch(pa.record_batch(list(map(self._cells, schema.names, batch.columns)), schema=cells))

    def _cells(self, name: str, column: pa.Array) -> pa.Array:
        kind = column.type
        if _cell_type(kind) != pa.string():
            return column
        if name == KEY:
            column = pa.array(list(map(_text, column.to_pylist())), pa.string())
        elif name == HEADERS:
            column = pa.array([_headers(each) if each else None for each in column.to_pylist()], pa.string())
        elif kind != pa.string():
            column = as_json(column).cast(pa.string())
            column = column if pa.types.is_nested(kind) else pc.utf8_trim(column, '"')
        return self._guarded(column)

    def _guarded(self, texts: pa.Array) -> pa.Array:
        if not self._guards:
            return texts
        is_possible = pc.match_substring_regex(texts, r"^[^0-9A-Za-z{\[]").fill_null(False)
        possible = texts.filter(is_possible).to_pylist()
        guarded = [f"'{each}" if FORMULA.match(each) else each for each in possible]
        self.guarded += sum(map(str.__ne__, possible, guarded))
        return pc.replace_with_mask(texts, is_possible, pa.array(guarded, pa.string()))


def _cell_type(kind: pa.DataType) -> pa.DataType:
    """Numbers and booleans are written without quotes, and everything else as text."""
    tests = (pa.types.is_integer, pa.types.is_floating, pa.types.is_decimal, pa.types.is_boolean)
    return kind if any(test(kind) for test in tests) else pa.string()


def _text(data: bytes | None) -> str | None:
    """Text as it is, and other bytes as `consume --json` has them."""
    with contextlib.suppress(UnicodeDecodeError):
        if data is None or b"\0" not in data:
            return None if data is None else data.decode()
    return json.dumps({"base64": base64.b64encode(data or b"").decode()})


def _headers(headers: list[dict[str, bytes | None]]) -> str:
    return json.dumps([{"key": each["key"], "value": _text(each["value"])} for each in headers], ensure_ascii=False)
