"""Seals: what a closed segment was when it was flushed, so that a later loss is not taken for compaction.

`OFFSET.seal.deleted` is removed, durably, before its segment is changed on purpose, and written after the segment is
flushed. It is synced only once it shows damage: until then, a segment without it is only checked less strictly. All
functions raise `OSError`.
"""

from __future__ import annotations

import os
from collections.abc import Collection, Iterable, Mapping
from contextlib import suppress
from typing import NamedTuple

from odradek.log.files.checkpoint import checked_text, fsync_directory, read_checked
from odradek.log.files.handles import unlink_if_exists, write_fully
from odradek.log.files.names import DELETED_SUFFIX, is_of_segment, offset_file, offset_of
from odradek.log.files.spare_descriptors import opened_with_spare
from odradek.platform.disk import full_sync

# Kafka and earlier releases change segments without regard to seals, and remove `.deleted` files when they start.
SEAL_SUFFIX = ".seal" + DELETED_SUFFIX
REMOVALS_FILE = "removals" + DELETED_SUFFIX
UNKNOWN = -1


class Seal(NamedTuple):
    size: int
    """Of the `.log` file; `UNKNOWN` for a segment that was lost together with its seal, or cut after damage."""
    end_offset: int
    """The next segment's base offset."""
    aborts: int
    """The CRC-32 of the transaction index; `UNKNOWN` if it may lack aborts whose markers are damaged."""
    max_timestamp: int
    """Retention goes by it."""
    headers: int = UNKNOWN
    """The CRC-32 of the batches' header fields that their own checksums do not cover. The first check adds it."""
    compacted: int = UNKNOWN
    """1 if a cleaner has written the segment, or the one that it was copied from; else 0. The first check adds it."""

    @classmethod
    def of_loss(cls, end_offset: int) -> Seal:
        """Make the seal of a segment of which only the end is known."""
        return cls(UNKNOWN, end_offset, UNKNOWN, -1)


def is_seal(name: str) -> bool:
    return name.endswith(SEAL_SUFFIX) and is_of_segment(name)


def read_seal(directory: str, base_offset: int) -> Seal | None:
    """Read a segment's seal. Returns None if it is missing or damaged."""
    lines = read_checked(offset_file(directory, base_offset, SEAL_SUFFIX))
    return None if lines is None else Seal(*map(int, lines[: len(Seal._fields)]))


def read_seals(directory: str, names: Iterable[str]) -> dict[int, Seal]:
    bases = (offset_of(name) for name in names if is_seal(name))
    return {base: seal for base in bases if (seal := read_seal(directory, base)) is not None}


def remove_if_torn(path: str) -> None:
    """Remove a seal whose content has not reached the disk before a crash. If it returns, it is as void as before."""
    if read_checked(path, may_be_torn=True) is None:
        unlink_if_exists(path)


def lost_bases(bases: Collection[int], seals: Mapping[int, Seal], start_offset: int, *, is_tiered: bool) -> list[int]:
    """The base offsets of the segments that seals prove lost, in a log that starts at `start_offset`.

    A log without its last segments is just shorter. The local part of a tiered log starts at whichever is first.
    """
    first, last = min(bases, default=0), max(bases, default=0)
    kept = [base for base, seal in seals.items() if seal.end_offset > start_offset and (base >= first or not is_tiered)]
    named = {each for base in kept for each in (base, seals[base].end_offset) if each < last}
    return sorted(named.difference(bases))


def write_seal(directory: str, base_offset: int, seal: Seal) -> None:
    with opened_with_spare(
        offset_file(directory, base_offset, SEAL_SUFFIX), os.O_WRONLY | os.O_CREAT | os.O_TRUNC
    ) as fd:
        write_fully(fd, checked_text(map(str, seal)))


def sync_seals(directory: str, base_offsets: Iterable[int]) -> None:
    """Sync those seals of these segments that exist, and the directory."""
    for base in base_offsets:
        with (
            suppress(FileNotFoundError),
            opened_with_spare(offset_file(directory, base, SEAL_SUFFIX), os.O_WRONLY) as fd,
        ):
            full_sync(fd)
    fsync_directory(directory)


def unseal(directory: str, base_offsets: Iterable[int], *, sync: bool = True) -> None:
    removed = [unlink_if_exists(offset_file(directory, base, SEAL_SUFFIX)) for base in base_offsets]
    if sync and any(removed):
        fsync_directory(directory)
