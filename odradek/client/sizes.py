"""Sizes as people type them."""

from __future__ import annotations

import re
from decimal import Decimal

_SIZE = re.compile(r"([0-9]{1,19}(?:\.[0-9]{1,9})?) ?(?:([kmgt])(ib?|b)?|b)?", re.IGNORECASE | re.ASCII)


def parse_size(text: str, *, kilobyte: int = 1000) -> int | None:
    """Bytes of `1000`, `50MB`, `64MiB` or the JVM's `64m`, which is binary too. None for other text.

    Spark counts 1024 for a `kilobyte`.
    """
    found = _SIZE.fullmatch(text.strip())
    if found is None:
        return None
    number, prefix, suffix = (each.lower() for each in found.groups(""))
    if not prefix:
        return int(number) if number.isdigit() else None
    base = Decimal(kilobyte if suffix == "b" else 1024)
    return round(Decimal(number) * base ** ("kmgt".index(prefix) + 1))
