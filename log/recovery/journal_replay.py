"""Writes what a crash has left in a journal into the segments. It comes before any log is loaded, and can be repeated.

| A log's pieces | are |
|---|---|
| of the open term in a directory's link, and continue its segment | written by position, and synced |
| of an ended term, or of a log that is being deleted | skipped: the segments were synced, or are not needed |
| of the open term, but the segment is gone, shorter or has other batches | not written, and the log has a known loss |
| in no link, as after other software has used the directory | not written; reported unless the log has them |

If entries are missing, each log with an open term has a known loss. A journal with anything to report is kept.
"""

from __future__ import annotations

import logging
import os
from collections import defaultdict
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from itertools import count

from odradek.log.directory.files import DirectoryFiles
from odradek.log.errors import CorruptRecordError
from odradek.log.files.checkpoint import fsync_directory
from odradek.log.files.handles import keeping_modified_time, pwrite_fully
from odradek.log.files.names import DELETION_MARKER, LOG_SUFFIX, DirectoryKind, offset_file, parse_dir_name
from odradek.log.files.read_errors import pread_around
from odradek.log.files.spare_descriptors import opened_with_spare
from odradek.log.journal.layout import ANCHOR_BYTES, JOURNAL_FILE, Content, Head, Piece, read_journal
from odradek.log.journal.link import JournalLink, read_link, write_link
from odradek.log.journal.writer import store_head
from odradek.log.records.batch import LOG_OVERHEAD, MAGIC_OFFSET, MIN_SIZE_FOR_MAGIC
from odradek.log.records.checksum import crc32c
from odradek.log.recovery.last_run import read_losses, write_losses
from odradek.log.segments.file_records import parse_batch
from odradek.platform.disk import full_sync, watched
from odradek.platform.files import fs
from odradek.reporting.plurals import counted

logger = logging.getLogger("log.recovery.journal_replay")

_NAMED = 10


@dataclass(slots=True)
class LinkedLog:
    """A partition directory whose link has an open term."""

    directory: str
    link: JournalLink
    pieces: list[Piece]


@dataclass(slots=True)
class ReplayPlan:
    linked: list[LinkedLog] = field(default_factory=list)
    unlinked: list[list[Piece]] = field(default_factory=list)
    """For each log that no link names, the pieces of its last term."""
    of_other_journals: list[str] = field(default_factory=list)
    """The directories whose open term is in a journal that is not here."""


def plan_replay(directories: Iterable[str], content: Content | None) -> ReplayPlan:
    """Match a journal's pieces with the links of partition directories. It changes nothing. Raises `OSError`."""
    by_log: defaultdict[int, list[Piece]] = defaultdict(list)
    for piece in content.pieces if content else ():
        by_log[piece.log_id].append(piece)
    plan = ReplayPlan()
    for directory in directories:
        if (link := read_link(directory)) is None:
            continue
        is_own = content is not None and (content.head is None or content.head.journal_id == link.journal_id)
        pieces = by_log.pop(link.log_id, []) if is_own else []
        if not link.is_open or _is_deleted(directory):
            continue
        if is_own:
            plan.linked.append(LinkedLog(directory, link, _joined(each for each in pieces if each.term == link.term)))
        else:
            plan.of_other_journals.append(directory)
    plan.unlinked = [_joined(each for each in pieces if each.term == pieces[-1].term) for pieces in by_log.values()]
    return plan


def _is_deleted(directory: str) -> bool:
    return directory.endswith(DirectoryKind.DELETE) or watched(os.path.exists, os.path.join(directory, DELETION_MARKER))


def _joined(pieces: Iterable[Piece]) -> list[Piece]:
    """Join the pieces that follow each other. Between the others, the log has synced its own segment."""
    groups: list[list[Piece]] = []
    for piece in pieces:
        if groups and groups[-1][-1].position + len(groups[-1][-1].data) == piece.position:
            groups[-1].append(piece)
        else:
            groups.append([piece])
    return [
        group[0]._replace(end_offset=group[-1].end_offset, data=b"".join(each.data for each in group))
        for group in groups
    ]


def is_in_segment(directory: str, pieces: Sequence[Piece]) -> bool:
    """Whether a reader of the partition directory finds all these pieces. Raises `OSError`."""
    return all(_read(directory, each, each.position, len(each.data)) == each.data for each in pieces)


def _read(directory: str, piece: Piece, position: int, size: int) -> bytes | None:
    """Read from the piece's segment, with zeros for unreadable pages. None if there is no such file."""
    with (
        suppress(FileNotFoundError),
        opened_with_spare(offset_file(directory, piece.base_offset, LOG_SUFFIX), os.O_RDONLY) as fd,
    ):
        return pread_around(fd, size, position)[0]
    return None


def _continues_segment(directory: str, piece: Piece) -> bool:
    """Whether the segment has the bytes that preceded the piece, and no other batch in its place."""
    size = min(piece.position, ANCHOR_BYTES)
    found = _read(directory, piece, piece.position - size, size + len(piece.data))
    if found is None or len(found) < size or crc32c(found[:size]) != piece.anchor:
        return False
    return piece.data.startswith(found[size:]) or not _has_other_batch(memoryview(found)[size:], piece.data)


def _has_other_batch(found: memoryview, data: bytes) -> bool:
    """Whether an intact batch of other content lies where one of `data` belongs. No torn write leaves that."""
    at = 0
    while at + MIN_SIZE_FOR_MAGIC <= len(found):
        own, other = (int.from_bytes(each[at + 8 : at + LOG_OVERHEAD]) + LOG_OVERHEAD for each in (data, found))
        if other > MIN_SIZE_FOR_MAGIC and found[at + MAGIC_OFFSET : at + other] != data[at + MAGIC_OFFSET : at + own]:
            with suppress(CorruptRecordError):
                parse_batch(found[at : at + other]).ensure_valid()
                return True
        at += own
    return False


Map = Callable[[Callable[[LinkedLog], bool], Sequence[LinkedLog]], list[bool]]


def replay(log_dir: DirectoryFiles, map_logs: Map) -> Head | None:
    """Apply and free a directory's journal. Returns its head, or None if no journal is left to be used.

    `map_logs` may call its function on several threads. Raises `OSError`.
    """
    path, content = log_dir.path, read_journal(log_dir.path)
    plan = plan_replay(log_dir.partition_directories(), content)
    if plan.of_other_journals:
        logger.warning(
            "%s: the journal of %s is missing. If their machine has lost power, they may lack their last records",
            path, _names(plan.of_other_journals),
        )  # fmt: skip
    if content is None:
        return None
    is_damaged = content.is_damaged
    fitted = map_logs(lambda log: _apply(log, is_partial=is_damaged), plan.linked)
    lost = [log.directory for log, fits in zip(plan.linked, fitted, strict=True) if is_damaged or not fits]
    left = [each[0].name for each in plan.unlinked if not is_in_segment(os.path.join(path, each[0].name), each)]
    if lost:
        write_losses(path, read_losses(path) | {parse_dir_name(os.path.basename(each))[0] for each in lost})
    if applied := sum(bool(log.pieces) and fits for log, fits in zip(plan.linked, fitted, strict=True)):
        logger.info("%s: replayed the journal into %s", path, counted(applied, "log"))
    if content.head is None or is_damaged or lost or left:
        reason = "is damaged" if is_damaged else "has records for logs that have been changed or removed since"
        logger.error(
            "%s: the journal %s, and is kept as %s. Acknowledged records may be missing from %s",
            path, reason, _set_aside(path), _names([*lost, *left]),
        )  # fmt: skip
        return None
    if not content.pieces:
        return content.head
    store_head(path, head := content.head._replace(first_sequence=content.next_sequence))
    return head


def _apply(log: LinkedLog, *, is_partial: bool) -> bool:
    """Write and sync a log's pieces, and end its term. Returns whether they all fit.

    Otherwise none is written, unless the journal `is_partial`. Bytes that seem to be there are written too: after a
    failed sync, they may be only in the page cache.
    """
    pieces = [each for each in log.pieces if _continues_segment(log.directory, each)]
    fits = len(pieces) == len(log.pieces)
    if pieces and (fits or is_partial):
        path = offset_file(log.directory, log.link.base_offset, LOG_SUFFIX)
        with opened_with_spare(path, os.O_WRONLY) as fd:
            with keeping_modified_time(path):
                for piece in pieces:
                    pwrite_fully(fd, piece.data, piece.position)
            full_sync(fd)
    if fits and not is_partial:  # otherwise a repeated replay has to find the loss again
        synced_offset = max([log.link.synced_offset, *(each.end_offset for each in pieces)])
        write_link(log.directory, log.link._replace(synced_offset=synced_offset, is_open=False))
    return fits


def _set_aside(log_dir: str) -> str:
    names = (f"journal-{number}.salvaged" for number in count())
    name = next(each for each in names if not watched(os.path.exists, os.path.join(log_dir, each)))
    watched(fs.rename, os.path.join(log_dir, JOURNAL_FILE), os.path.join(log_dir, name))
    fsync_directory(log_dir)
    return name


def _names(directories: Sequence[str]) -> str:
    names = ", ".join(map(os.path.basename, directories[:_NAMED])) + (", ..." if len(directories) > _NAMED else "")
    return counted(len(directories), "log") + (f" ({names})" if names else "")
