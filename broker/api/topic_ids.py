"""Topic names for the request versions that identify topics only by id (KIP-516)."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Protocol, TypeVar


class _Topic(Protocol):
    name: str
    topic_id: bytes


T = TypeVar("T", bound=_Topic)


def fill_in_names(topics: Iterable[T], names: Mapping[bytes, str]) -> tuple[list[T], list[T]]:
    """Set the name of each topic whose id is in `names`. Returns those topics, and the ones with an unknown id."""
    known: list[T] = []
    unknown: list[T] = []
    for topic in topics:
        topic.name = names.get(topic.topic_id, "")
        (known if topic.name else unknown).append(topic)
    return known, unknown
