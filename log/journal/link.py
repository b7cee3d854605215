"""The file that says which of a journal's pieces belong to a partition directory, and how far its segments are synced.

It moves with the directory, and a recreated topic does not have it. Kafka and earlier releases remove `.deleted` files
when they start, so nothing is replayed into a log that they may have changed. It is smaller than a sector, and is
overwritten in place.
"""

from __future__ import annotations

import os
from struct import Struct
from typing import Final, NamedTuple

from odradek.log.files.handles import pwrite_fully
from odradek.log.files.names import DELETED_SUFFIX
from odradek.log.files.read_errors import read_file
from odradek.log.files.spare_descriptors import opened_with_spare
from odradek.log.journal.layout import checked_fields, with_checksum
from odradek.platform.disk import full_sync

LINK_FILE: Final = "journal-link" + DELETED_SUFFIX
_FIELDS: Final = Struct(">qQQIq?")


class JournalLink(NamedTuple):
    synced_offset: int
    """The records below it, and the names of their files, have been synced in the segments themselves.

    A rise need not be durable: it matters only to a restart that finds the same page cache.
    """
    journal_id: int = 0
    log_id: int = 0
    """Tells the log from the others of this run of the broker."""
    term: int = 0
    """Counts the times that the log has joined the journal. Pieces of earlier terms are void."""
    base_offset: int = -1
    """That of the segment which the term is for."""
    is_open: bool = False
    """Whether the term goes on, so that the journal may have records that the segment lacks."""


def read_link(directory: str) -> JournalLink | None:
    """Read a partition directory's link. Returns None if the file is missing or damaged. Raises `OSError`."""
    try:
        fields = checked_fields(read_file(os.path.join(directory, LINK_FILE)) or b"", _FIELDS)
    except FileNotFoundError:
        return None
    return None if fields is None else JournalLink(*_FIELDS.unpack(fields))


def write_link(directory: str, link: JournalLink, *, sync: bool = False) -> None:
    """Create or overwrite the file. Its name is not synced. Raises `OSError`."""
    with opened_with_spare(os.path.join(directory, LINK_FILE), os.O_WRONLY | os.O_CREAT) as fd:
        pwrite_fully(fd, with_checksum(_FIELDS.pack(*link)), 0)
        if sync:
            full_sync(fd)
