"""Text and settings for the statements of a table."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator, Mapping
from typing import Any


def literal(text: str) -> str:
    """A text as an SQL string."""
    return "'" + text.replace("\\", "\\\\").replace("'", "\\'") + "'"


def assignments(properties: Mapping[str, str]) -> str:
    """The list after TBLPROPERTIES."""
    return "(" + ", ".join(f"{literal(key)} = {literal(value)}" for key, value in properties.items()) + ")"


@contextlib.contextmanager
def configured(spark: Any, settings: Mapping[str, str]) -> Iterator[None]:
    """Change settings of the session for a block."""
    before = {key: spark.conf.get(key, None) for key in settings}
    try:
        for key, value in settings.items():
            spark.conf.set(key, value)
        yield
    finally:
        for key, old in before.items():
            if old is None:
                spark.conf.unset(key)
            else:
                spark.conf.set(key, old)
