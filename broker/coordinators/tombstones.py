"""Splits the tombstones of a coordinator into batches that its topic accepts."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from typing import TypeVar

T = TypeVar("T")


def in_batches(items: Iterable[T], size_of: Callable[[T], int], limit: int) -> Iterator[list[T]]:
    """Consecutive items whose sizes add up to `limit` at most. A larger item is a batch of its own."""
    batch: list[T] = []
    room = limit
    for item in items:
        size = size_of(item)
        if batch and size > room:
            yield batch
            batch, room = [], limit
        batch.append(item)
        room -= size
    if batch:
        yield batch
