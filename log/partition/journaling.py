"""How a partition log makes its records durable: by a sync of its own segments, or through its directory's journal.

The journal only continues what is durable. So a log *joins* it by a sync of its own, which begins a *term* for the
active segment. It *leaves* it before that segment is cut, replaced or deleted. The link is written under `files_lock`.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from contextlib import suppress
from functools import partial
from typing import NamedTuple

from odradek.log.errors import CorruptRecordError
from odradek.log.files.checkpoint import fsync_directory
from odradek.log.files.read_errors import read_at
from odradek.log.journal.layout import ANCHOR_BYTES, pack_source
from odradek.log.journal.link import JournalLink, write_link
from odradek.log.journal.tail import UnsyncedTail
from odradek.log.journal.writer import Journal
from odradek.log.partition.local.access import LogAccess
from odradek.log.partition.local.offset_metadata import LogOffsetMetadata
from odradek.log.segments.segment import LogSegment


class TakenTail(NamedTuple):
    piece: bytes
    end: LogOffsetMetadata
    truncations: int


class LogJournal:
    """One log's side of the journal, and the syncs of its own segments on which that rests.

    The methods that touch the disk raise `StorageError`, unless they say otherwise.
    """

    __slots__ = ("_access", "_local", "link", "name_sync")

    def __init__(self, access: LogAccess) -> None:
        self._access = access
        self._local = access.local
        self.link: JournalLink | None = None
        """What its file says. Lock-free: replaced as a whole, under `files_lock`."""
        self.name_sync = 0
        """Until this log has made its directory's name durable: the sync of the log directory that covers the name."""

    # ---- its own segments

    def sync(self) -> None:
        """Make the records durable in the segments, and raise `local.synced` unless the log was cut meanwhile.

        The leader epochs and the indexes can wait for a flush: a recovery finds them in the batches.
        """
        local = self._local
        with self._access.lock:
            end, truncations = local.end, local.truncations
        try:
            self._sync_segments(end.message_offset + 1)  # with an active segment that is still empty
            self._note_in_link(end.message_offset, truncations)
        except OSError as error:
            raise self._access.storage_error(f"syncing {self._local.topic_partition}", error) from error
        # After a failure the kernel may have dropped the pages, and then reports success.
        if not self._access.has_failed:
            self.note_synced(end, truncations)

    def _note_in_link(self, synced_offset: int, truncations: int) -> None:
        """Raise the link's offset. That only saves later work, so it does not wait for the lock."""
        if self.link is not None and self._access.files_lock.acquire(blocking=False):
            try:
                is_current = self._local.truncations == truncations and not self._access.has_failed
                if is_current and synced_offset > self.link.synced_offset:
                    self._store_link(self.link._replace(synced_offset=synced_offset))
            finally:
                self._access.files_lock.release()

    def note_synced(self, end: LogOffsetMetadata, truncations: int) -> None:
        """Raise `local.synced` to an earlier end of the log, unless the log has been cut since."""
        local = self._local
        with self._access.lock:
            if local.truncations == truncations and end.message_offset >= local.synced.message_offset:
                local.synced = end

    def _sync_segments(self, offset: int) -> None:
        # The recovery point rises with the log start offset, past records that only the journal may have.
        since = None if self.link is None else min(self.link.synced_offset, self._local.recovery_point)
        self.write_through(partial(self._local.sync, since=since), offset)

    def sync_name(self) -> None:
        """Make the name of the log's directory durable, which precedes any sync within it. Raises `OSError`."""
        if number := self.name_sync:
            self._local.log_dir.sync_names(number)
            self.name_sync = 0

    def write_through(self, write: Callable[[int], None], offset: int) -> None:
        """Call `write`, a sync up to `offset`, once the directory's name is durable. Raises `OSError`."""
        self.sync_name()
        try:
            write(offset)
        except FileNotFoundError:
            # The directory is being renamed, for a deletion or a move: the disk is well.
            with self._access.lock:
                if not self._access.offline:
                    write(offset)
                    fsync_directory(self._local.directory)

    # ---- the journal

    def join(self, journal: Journal) -> bool:
        """`sync`, and keep what is appended from now on for the journal's rounds. Returns whether a term has begun."""
        local, has_begun = self._local, False
        with self._access.io(f"joining the journal with {self._local.topic_partition}"):
            if self.link is None:
                self.create_link(local.synced.message_offset)
            with self._access.lock:
                segment = local.segments.active
                tail = local.tail = UnsyncedTail(segment.size, journal.tail_memory)
        self.sync()
        with self._access.io(f"joining the journal with {self._local.topic_partition}"):
            link = self.link
            if link is not None and not (link.is_open and link.base_offset == segment.base_offset):
                link = self._begin_term(journal, tail, segment)
                has_begun = link is not None
            if link is not None and local.tail is tail and not self._access.has_failed:
                size = min(tail.position, ANCHOR_BYTES)
                with suppress(CorruptRecordError, FileNotFoundError):  # the log then goes on with its own syncs
                    file = segment.records.open()
                    before = read_at(file.fd, size, tail.position - size)
                    tail.open(pack_source(local.name, link.log_id, link.term, link.base_offset), before)
        return has_begun

    def _begin_term(self, journal: Journal, tail: UnsyncedTail, segment: LogSegment) -> JournalLink | None:
        """Durably void the earlier pieces, whose records have been synced. Returns None if the `tail` is outdated."""
        with self._access.files_lock:
            if (link := self.link) is None or self._local.tail is not tail or self._access.has_failed:
                return None
            log_id, term = link.log_id or next(journal.log_ids), link.term + 1
            synced_offset = max(link.synced_offset, segment.base_offset)  # `_note_in_link` may have been skipped
            link = JournalLink(synced_offset, journal.journal_id, log_id, term, segment.base_offset, True)
            self._store_link(link, sync=True)
            return link

    def create_link(self, synced_offset: int) -> None:
        """Write a link without a term. The next sync makes its name durable. Raises `OSError`."""
        with self._access.files_lock:
            if self.link is None and not self._access.offline:
                write_link(self._local.directory, link := JournalLink(synced_offset))
                self._local.note_new_name()
                self.link = link

    def take_tail(self) -> TakenTail | None:
        """Hand what has been appended since the last call to a round. None if the log has to `join` first."""
        local = self._local
        with self._access.lock:
            if (tail := local.tail) is None or not tail.source or self._access.offline:
                return None
            return tuple.__new__(TakenTail, (tail.take(local.end[0]), local.end, local.truncations))

    def drop_tail(self) -> None:
        """Keep no more appends for the journal, as when it has refused a piece that later ones would continue."""
        with self._access.lock:
            self._local.tail = None

    def sync_journaled(self, offset: int) -> None:
        """Sync the segments with the records below `offset`, if the journal may be all that has them."""
        if (
            (link := self.link) is not None
            and link.is_open
            and link.synced_offset < offset
            and not self._access.offline
        ):
            self.sync()

    def leave(self, end_offset: int) -> None:
        """Sync the segments, and durably void the journal's pieces, before the log is cut to `end_offset`.

        The caller has both locks. Raises `OSError`.
        """
        self._local.tail = None
        if (link := self.link) is not None:
            self._end_term(link._replace(synced_offset=min(link.synced_offset, end_offset)))

    def leave_with(self, closed: Iterable[LogSegment]) -> None:
        """`leave` if the term is for one of the closed segments, which are about to be replaced or deleted.

        The caller has `files_lock`. Raises `OSError`.
        """
        link = self.link
        if link is not None and link.is_open and any(each.base_offset == link.base_offset for each in closed):
            self._end_term(link)

    def _end_term(self, link: JournalLink) -> None:
        if link.is_open:
            self._local.sync(self._local.log_end_offset, since=min(link.synced_offset, self._local.recovery_point))
        # A start takes a log that ends below the link's offset for shortened.
        self._store_link(link._replace(is_open=False), sync=link.is_open or link != self.link)

    def close_link(self) -> None:
        """End the term of a log that has been closed. Its pieces could do no harm, so this need not be durable."""
        self._local.tail = None
        if self.link is not None and self.link.is_open and not self._access.has_failed:
            self._store_link(self.link._replace(synced_offset=self._local.log_end_offset, is_open=False))

    def _store_link(self, link: JournalLink, *, sync: bool = False) -> None:
        write_link(self._local.directory, link, sync=sync)
        self.link = link
