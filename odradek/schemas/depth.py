"""The limit on how deeply a value may nest."""

from __future__ import annotations

MAX_DEPTH = 100
"""Levels of records, arrays and maps. Protobuf's own parsers have the same limit."""

TOO_DEEP = f"the value is nested more than {MAX_DEPTH} levels deep"
