"""Writes what a crash has left in a journal into the segments. It comes before any log is loaded, and can be repeated.

| A log's pieces | are |
|---|---|
| of the open term in a directory's link, and continue its segment | written by position, and synced |
| the same, but the disk has no room for them | written once it has; the log waits, and the journal is kept |
| of an ended term, or of a log that is being deleted | skipped: the segments were synced, or are not needed |
| of the open term, but the segment is gone, shorter or has other batches | not written, and the log has a known loss |
| in no link, as after other software has used the directory | not written; reported unless the log has them |

If entries are missing, each log with an open term has a known loss. A journal with anything to report is kept
as `journal-N.salvaged`. Such a file is replayed into a log whose open link names it, as when its files are put back.
On a full disk, the journal first gives up its unused blocks, which are the only ones that a broker can spare.
"""

from __future__ import annotations

import fnmatch
import logging
import os
from collections import defaultdict
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from itertools import count

from odradek.log.directory.files import DirectoryFiles
from odradek.log.errors import CorruptRecordError
from odradek.log.files.checkpoint import fsync_directory
from odradek.log.files.handles import file_names, keeping_modified_time, pwrite_fully
from odradek.log.files.names import DELETION_MARKER, LOG_SUFFIX, DirectoryKind, offset_file, parse_dir_name
from odradek.log.files.read_errors import pread_around
from odradek.log.files.spare_descriptors import opened_with_spare
from odradek.log.journal.layout import ANCHOR_BYTES, JOURNAL_FILE, Content, Head, Piece, read_journal
from odradek.log.journal.link import JournalLink, read_link, write_link
from odradek.log.journal.writer import release_unused, store_head
from odradek.log.records.batch import LOG_OVERHEAD, MAGIC_OFFSET, MIN_SIZE_FOR_MAGIC
from odradek.log.records.checksum import crc32c
from odradek.log.recovery.completeness import ends_below
from odradek.log.recovery.last_run import read_losses, write_losses
from odradek.log.recovery.room import CHECKPOINT_BYTES, RECOVERY_BYTES, Room, is_lack_of_room
from odradek.log.segments.file_records import parse_batch
from odradek.log.topic_partition import TopicPartition
from odradek.platform.disk import full_sync, watched
from odradek.platform.files import fs
from odradek.platform.traced_lock import TracedLock
from odradek.reporting.plurals import counted, first_few

logger = logging.getLogger("log.recovery.journal_replay")

_NAMED = 10
_SALVAGED = "journal-{}.salvaged"


@dataclass(slots=True)
class LinkedLog:
    """A partition directory whose link has an open term."""

    directory: str
    link: JournalLink
    pieces: list[Piece]
    is_damaged: bool
    """Whether its journal is, so that pieces may be missing."""


@dataclass(slots=True)
class ReplayPlan:
    linked: list[LinkedLog] = field(default_factory=list)
    unlinked: list[list[Piece]] = field(default_factory=list)
    """For each log that no link names, the pieces of its last term."""
    of_other_journals: list[str] = field(default_factory=list)
    """The directories whose open term is in a journal that is not here."""
    synced: dict[str, int] = field(default_factory=dict)
    """For each directory with a link, how far that or the pieces show its log to have been synced."""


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
        plan.synced[directory] = link.synced_offset
        if not link.is_open or _is_deleted(directory):
            continue
        if content is not None and is_own:
            pieces = _joined(each for each in pieces if each.term == link.term)
            plan.linked.append(LinkedLog(directory, link, pieces, content.is_damaged))
            plan.synced[directory] = max([link.synced_offset, *(each.end_offset for each in pieces)])
        else:
            plan.of_other_journals.append(directory)
    plan.unlinked = [_joined(each for each in pieces if each.term == pieces[-1].term) for pieces in by_log.values()]
    return plan


def _is_current(directory: str) -> bool:
    return parse_dir_name(os.path.basename(directory))[1] is DirectoryKind.CURRENT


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


class Replay:
    """Applies and frees the journal of one directory. The methods raise `OSError`."""

    def __init__(self, log_dir: DirectoryFiles) -> None:
        self.room = Room(log_dir.path)
        self.head: Head | None = None
        """That of the journal once it is freed. None if no journal is left to be used."""
        self.is_short = False
        """Whether the disk has too little room for the journal to be used in this run."""
        self.log_dir = log_dir
        self.synced: dict[str, int] = {}
        """See `ReplayPlan.synced`."""
        self.unlinked: dict[TopicPartition, int] = {}
        """Where the pieces end that no link names, as those of a directory that is missing."""
        self.without_journal: set[str] = set()
        """The directories whose open term is in a journal that is missing, or of which nothing can be read."""
        self.is_needed = False
        """Whether a log keeps its open term, so that the journal must not be removed."""
        self._is_damaged = False
        self._waiting: dict[str, LinkedLog] = {}
        self._finish: Callable[[], None] = lambda: None
        self._lock = TracedLock()

    def run(self, map_logs: Map) -> None:
        """Apply the pieces of each log that has room. `map_logs` may call its function on several threads."""
        path, directories = self.log_dir.path, self.log_dir.partition_directories()
        content = read_journal(path)
        plan = plan_replay(directories, content)
        self.synced = plan.synced
        self.unlinked = {parse_dir_name(each[0].name)[0]: each[-1].end_offset for each in plan.unlinked}
        if orphans := self._apply_salvaged(list(filter(_is_current, plan.of_other_journals))):
            logger.warning(
                "%s: the journal of %s is missing. If their machine has lost power, they may lack their last records",
                path, _names(orphans),
            )  # fmt: skip
        if content is not None and content.head is None:
            orphans += filter(_is_current, (log.directory for log in plan.linked))
        self.without_journal = set(orphans)
        if content is not None:
            self._make_room(content, plan, len(directories))
        self.room.kept = min(CHECKPOINT_BYTES, self.room.free() // 2)
        if content is None:
            return
        self._is_damaged = content.is_damaged
        fitted = map_logs(self._apply_or_wait, plan.linked)
        lost = [log.directory for log, fits in zip(plan.linked, fitted, strict=True) if content.is_damaged or not fits]
        left = [each[0].name for each in plan.unlinked if not is_in_segment(os.path.join(path, each[0].name), each)]
        if lost:
            write_losses(path, read_losses(path) | {parse_dir_name(os.path.basename(each))[0] for each in lost})
        applied = [log for log, fits in zip(plan.linked, fitted, strict=True) if log.pieces and fits]
        if number := len(applied) - len(self._waiting):
            logger.info("%s: replayed the journal into %s", path, counted(number, "log"))
        if content.head is None or content.is_damaged or lost or left:
            self._finish = partial(self._report, [*lost, *left])
        elif content.pieces:
            self._finish = partial(self._free, content.head._replace(first_sequence=content.next_sequence))
        else:
            self.head = content.head
        if not self._waiting:
            self._finish()
            return
        self.is_short = self.log_dir.keeps_journal = True
        for directory in (each for each in directories if each not in self._waiting):
            _sync_link(directory)

    def catch_up(self, directory: str) -> bool:
        """Apply the pieces of a log that has had no room, if it is one. After the last, the journal is freed.

        Returns False if they no longer fit. The journal is then kept for the next start, which records the loss.
        """
        if (log := self._waiting.get(directory)) is None:
            return True
        with self._lock:
            if not (self._apply(log) or self._is_damaged):  # that loss is recorded already
                return False
            _sync_link(directory)
            del self._waiting[directory]
            if not self._waiting:
                self._finish()
                self.log_dir.keeps_journal = False
        return True

    def sync_links(self) -> None:
        """Make the ends of all terms durable, before the journal goes. An open link would otherwise miss it."""
        for directory in self.synced:
            _sync_link(directory)

    def _apply_salvaged(self, directories: list[str]) -> list[str]:
        """Apply the journals that were set aside to these logs. Returns those whose journal is not among them."""
        names = fnmatch.filter(file_names(self.log_dir.path), _SALVAGED.format("*")) if directories else []
        for content in (read_journal(self.log_dir.path, name) for name in sorted(names)):
            if content is not None and content.head is not None:
                plan = plan_replay(directories, content)
                directories = plan.of_other_journals
                self.synced |= plan.synced
                for log in plan.linked:
                    try:
                        self._apply(log)
                        _sync_link(log.directory)
                    except OSError as error:  # without room, the log stays short until the next start
                        if not is_lack_of_room(error):
                            raise
        return directories

    def _make_room(self, content: Content, plan: ReplayPlan, logs: int) -> None:
        """Have the journal give up its unused blocks if the disk cannot hold what this start has to write."""
        is_clean = content.head is not None and content.head.is_closed
        needed = CHECKPOINT_BYTES + sum(map(_growth, plan.linked)) + (0 if is_clean else logs * RECOVERY_BYTES)
        if self.room.free() < needed and not content.is_damaged:
            self.is_short = True
            release_unused(self.log_dir.path, content)

    def _apply_or_wait(self, log: LinkedLog) -> bool:
        try:
            return self._apply(log)
        except OSError as error:
            if not is_lack_of_room(error) or not _is_current(log.directory):
                raise
        self._waiting[log.directory] = log
        return True  # or nothing would have been written, unless the journal is damaged

    def _apply(self, log: LinkedLog) -> bool:
        """Write and sync a log's pieces, and end its term. Returns whether they all fit.

        Otherwise none is written, unless the journal is damaged. Bytes that seem to be there are written too: after a
        failed sync, they may be only in the page cache.
        """
        pieces = [each for each in log.pieces if _continues_segment(log.directory, each)]
        fits = len(pieces) == len(log.pieces)
        if pieces and (fits or log.is_damaged):
            if growth := _growth(log):
                self.room.require(growth)
            _write(offset_file(log.directory, log.link.base_offset, LOG_SUFFIX), pieces)
        synced = self.synced[log.directory]
        is_short = not log.pieces and ends_below(log.directory, file_names(log.directory), synced, 0)
        # A repeated replay has to find a loss again, and the files of a shortened log stay as they are.
        if fits and not (log.is_damaged or is_short):
            write_link(log.directory, log.link._replace(synced_offset=synced, is_open=False))
        else:
            self.is_needed = True
        return fits

    def _free(self, head: Head) -> None:
        store_head(self.log_dir.path, head)
        self.head = head

    def _report(self, lacking: Sequence[str]) -> None:
        path = self.log_dir.path
        self.sync_links()
        reason = "is damaged" if self._is_damaged else "has records for logs that have been changed or removed since"
        logger.error(
            "%s: the journal %s, and is kept as %s. Acknowledged records may be missing from %s",
            path, reason, _set_aside(path), _names(lacking),
        )  # fmt: skip


def _growth(log: LinkedLog) -> int:
    """The bytes by which a log's pieces would lengthen their segment."""
    with suppress(FileNotFoundError):
        size = watched(os.stat, offset_file(log.directory, log.link.base_offset, LOG_SUFFIX)).st_size
        return max([size, *(each.position + len(each.data) for each in log.pieces)]) - size
    return 0


def _write(path: str, pieces: Sequence[Piece]) -> None:
    """Write and sync pieces. After a lack of room, the segment gives back the blocks that it has taken."""
    with opened_with_spare(path, os.O_WRONLY) as fd, keeping_modified_time(path):
        size = watched(os.fstat, fd).st_size
        try:
            for piece in pieces:
                pwrite_fully(fd, piece.data, piece.position)
            full_sync(fd)
        except OSError as error:
            if is_lack_of_room(error):
                watched(fs.ftruncate, fd, size)
            raise


def _sync_link(directory: str) -> None:
    """Make the end of a term durable. While the journal is kept, a later replay would otherwise apply it again."""
    if (link := read_link(directory)) is not None:
        write_link(directory, link, sync=True)


def _set_aside(log_dir: str) -> str:
    names = (_SALVAGED.format(number) for number in count())
    name = next(each for each in names if not watched(os.path.exists, os.path.join(log_dir, each)))
    watched(fs.rename, os.path.join(log_dir, JOURNAL_FILE), os.path.join(log_dir, name))
    fsync_directory(log_dir)
    return name


def _names(directories: Sequence[str]) -> str:
    names = first_few(map(os.path.basename, directories), _NAMED)
    return counted(len(directories), "log") + (f" ({names})" if names else "")
