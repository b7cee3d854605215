"""Counts in messages."""

from __future__ import annotations


def counted(number: int, singular: str, plural: str | None = None) -> str:
    """``1 record``, ``2 records``. Pass `plural` for a noun that does not just add an s."""
    return f"{number} {singular if number == 1 else plural or singular + 's'}"
