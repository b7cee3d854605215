"""The record that `Cluster.produce` and `Cluster.consume` return."""

from __future__ import annotations

from typing import NamedTuple


class Record(NamedTuple):
    """A stored record. `timestamp` is in milliseconds since the epoch."""

    value: bytes | None
    key: bytes | None
    headers: tuple[tuple[str, bytes | None], ...]
    partition: int
    offset: int
    timestamp: int
