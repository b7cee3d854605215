"""A bounded cache of compiled schemas."""

from __future__ import annotations

from collections.abc import Callable
from typing import TypeVar

from odradek.schemas.registry.client import Schema

T = TypeVar("T")
# Writers' schemas that a decoder remembers.
MAX_WRITERS = 1000


def remembered(cache: dict[int, T], schema: Schema, make: Callable[[Schema], T]) -> T:
    """What was made of a writer's schema, or is now; all is forgotten when there are too many."""
    found = cache.get(schema.id)
    if found is None:
        if len(cache) >= MAX_WRITERS:
            cache.clear()
        found = cache[schema.id] = make(schema)
    return found
