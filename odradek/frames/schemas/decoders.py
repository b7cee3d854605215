"""What the decoders of all three kinds have in common."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Protocol

import pyarrow as pa

from odradek.schemas.registry.client import Schema


class Decoder(Protocol):
    """Turns payloads into the reader schema's type. Made on the driver for the type, and on executors for the work."""

    arrow_type: pa.DataType

    def read(self, writer: Schema, payload: bytes) -> Any:
        """One value, of a form that only `to_arrow` knows. Raises RecordError, and UnsupportedSchemaError where the
        writer's schema itself is the trouble."""

    def to_arrow(self, values: Sequence[Any]) -> pa.Array:
        """Values, None among them, as one array. Raises RecordError or an ArrowException for values that don't fit."""
