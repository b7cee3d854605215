"""JSON payloads, validated against their schema in both directions."""

from __future__ import annotations

import json
import re
from typing import Any

from odradek.network.inputs.json_text import as_written, exact_json, parse_json
from odradek.network.inputs.limits import measure
from odradek.schemas.depth import MAX_DEPTH, TOO_DEEP
from odradek.schemas.errors import RecordError
from odradek.schemas.json_schema.schema import validator
from odradek.schemas.registry.client import Schema

_ENCODER = json.JSONEncoder(ensure_ascii=False, allow_nan=False, separators=(",", ":"))


class JsonCodec:
    """Decodes, encodes and validates the payloads of one schema. Raises UnsupportedSchemaError."""

    def __init__(self, schema: Schema) -> None:
        self._id = schema.id
        self._validate = validator(schema)

    def decode(self, payload: bytes) -> Any:
        """Parse and validate a payload. Numbers keep their stored text for `exact_json`. Raises RecordError."""
        try:
            value = parse_json(payload)
        except ValueError as error:
            raise RecordError(f"schema {self._id}: the value is not valid JSON: {error}") from None
        try:
            self.encode(value)  # Python's parser also accepts NaN and lone surrogates
        except RecordError as error:
            raise RecordError(f"schema {self._id}: {error}") from None
        return json.loads(payload, parse_float=as_written)

    def encode(self, value: Any) -> bytes:
        """Validate a value, and return its payload. Raises RecordError."""
        try:
            payload = exact_json(value, _ENCODER).encode()
            if payload.count(b"[") + payload.count(b"{") > MAX_DEPTH and measure(value)[0] > MAX_DEPTH:
                raise ValueError(TOO_DEEP)
            self._validate(value)
        except (ValueError, TypeError, ArithmeticError, RecursionError) as error:
            raise RecordError(_reason(str(error))) from None
        return payload


def _reason(text: str) -> str:
    """The validator calls the value ``data``, and its fields ``data.name``."""
    return re.sub(r"^data\b\.?", lambda found: "field " if found[0].endswith(".") else "the value", text)
