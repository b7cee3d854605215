"""`damaged-offsets` of a partition directory, which exists only while the log has damage."""

from __future__ import annotations

import os
from collections.abc import Iterable
from typing import NamedTuple

from odradek.log.files.checkpoint import fsync_directory, read_checked, write_checked
from odradek.log.files.handles import unlink_if_exists

DAMAGE_FILE = "damaged-offsets"
FILE_IS_GONE = "the file is missing or empty"
"""The reason for a segment of which nothing is left."""


class Damage(NamedTuple):
    """Offsets of the segment with base offset `segment` whose records cannot be read; both bounds are included."""

    segment: int
    first_offset: int
    last_offset: int
    reason: str
    undecided_from: int = -1
    """If the transaction index is lost too: from here on, records may belong to a transaction aborted in the range."""

    def __str__(self) -> str:
        return f"offsets {self.first_offset} to {self.last_offset} of segment {self.segment} ({self.reason})"


def read_damage(directory: str) -> tuple[Damage, ...]:
    """Read the damage that a partition directory records.

    Raises `OSError`. The result is empty if the file is itself damaged, since the checks find the same again.
    """
    rows = (line.split(" ", 4) for line in read_checked(os.path.join(directory, DAMAGE_FILE)) or ())
    return tuple(Damage(int(base), int(first), int(last), why, int(since)) for base, first, last, since, why in rows)


def write_damage(directory: str, damage: Iterable[Damage]) -> None:
    """Replace the record of damage durably, or delete the file if there is none. Raises `OSError`."""
    path = os.path.join(directory, DAMAGE_FILE)
    lines = [
        f"{d.segment} {d.first_offset} {d.last_offset} {d.undecided_from} {' '.join(d.reason.split())}" for d in damage
    ]
    if lines:
        write_checked(path, lines)
    elif unlink_if_exists(path):
        fsync_directory(directory)
