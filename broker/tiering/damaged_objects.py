"""Remembers the reads that have found a remote object damaged, missing or archived, so that health checks show it."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from typing import TypeVar

from odradek.log.remote.remote_logs import RemoteLog
from odradek.log.remote.store.interface import Archived, Damaged, StoreError
from odradek.network.protocol.errors import ApiError

T = TypeVar("T")

_REMEMBERED = 16
"""Of each partition."""


def noting_damage(remote: RemoteLog, read: Callable[[], T]) -> T:
    """Call `read`, and remember it if it finds a damaged or archived object.

    `read` is repeated later, and must stop raising `Damaged` once the partition no longer needs the object.
    """
    try:
        return read()
    except (Archived, Damaged) as error:
        if len(remote.damage) < _REMEMBERED:
            remote.damage[str(error)] = read
        raise


def forget_repaired(remote: RemoteLog) -> None:
    """Repeat the reads, up to the first that still fails. Blocks."""
    with suppress(StoreError):
        for message, read in remote.damage.copy().items():
            remote.refresh()
            with suppress(ApiError):  # the manifest no longer has the offsets
                read()
            remote.damage.pop(message, None)


def damage_problem(remote: RemoteLog) -> str | None:
    """Return the health problem of a partition's first failed read, or None. It does not block."""
    message = next(iter(remote.damage.copy()), None)
    return message and f"{remote.place}: a read has failed: {message}; `odradek remote verify` lists all such objects"
