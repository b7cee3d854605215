"""Keeps a key or value that was decoded in its place, for the dead letters of decoding the other one."""

from __future__ import annotations

import weakref
from collections.abc import Sequence
from typing import Any

ORIGINALS = {"key": "_original_key", "value": "_original_value"}
"""The hidden column for each part of a record."""

with_originals: weakref.WeakKeyDictionary[Any, Any] = weakref.WeakKeyDictionary()
"""For a result of ``from_schema_registry``, the same rows with their hidden columns."""


def letter_columns(names: Sequence[str], decoded: str) -> tuple[str | None, str | None]:
    """Among the columns `names`, those with a dead letter's key and value, when the column `decoded` fails."""
    key, value = (next((each for each in (ORIGINALS[part], part) if each in names), None) for part in ORIGINALS)
    return key, decoded if value is None and decoded != "key" else value
