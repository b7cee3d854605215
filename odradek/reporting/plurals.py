"""Counts and lists in messages."""

from __future__ import annotations

from collections.abc import Iterable


def counted(number: int, singular: str, plural: str | None = None) -> str:
    """Return a number with its noun, as in ``1 record``. Pass `plural` for a noun that does not just add an s."""
    return f"{number} {singular if number == 1 else plural or singular + 's'}"


def first_few(items: Iterable[object], most: int = 10, separator: str = ", ") -> str:
    """Join the items, as in ``a, b``. With more than `most` of them, the text is like ``a, b, and 3 more``."""
    texts = list(map(str, items))
    return separator.join(texts[:most] + ([f"and {len(texts) - most} more"] if len(texts) > most else []))
