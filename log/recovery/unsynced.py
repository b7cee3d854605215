"""Gives a loaded log its link, and makes durable what a recovery has kept beyond the last successful sync.

Linux marks the pages of a failed sync clean. A broker that restarts without a reboot then reads records which are not
on the disk, and which no sync would write. So they are written again.
"""

from __future__ import annotations

from odradek.log.config import MAX_INT64
from odradek.log.errors import CorruptRecordError
from odradek.log.files.handles import keeping_modified_time, pwrite_fully
from odradek.log.files.read_errors import read_at
from odradek.log.journal.link import JournalLink, read_link, write_link
from odradek.log.partition.partition_log import PartitionLog
from odradek.log.segments.segment import LogSegment

_CHUNK_BYTES = 1 << 20


def keep_link(log: PartitionLog) -> None:
    """Go on with the link that a clean stop has left, so that the first write need not sync the directory.

    No loss of power can need that sync. The stop has synced the names of the link and of the active segment before it
    wrote its marker, and other software removes the link. A segment that this start has made is dirty, so its log does
    not keep the link. Raises `OSError`.
    """
    is_usable = log.config.syncs_by_default and log.parent_dir in log.env.journals
    if is_usable and not log.active_segment.records.dirty and (link := read_link(log.directory)) is not None:
        _put_link(log, link)
        log.local.note_durable_names()


def hold_link(log: PartitionLog) -> None:
    """Go on with a link that explains replayed pieces of a kept journal, whatever happens to their records.

    An open link's pieces did not fit. It is dropped, so that the next start reports them too. Raises `OSError`.
    """
    link = read_link(log.directory)
    if link is not None and link.log_id and not link.is_open:
        log.journal.link = link if log.is_deleting else link._replace(synced_offset=log.local.synced.message_offset)
        if (has_gap := log.losses.gap_offset is not None) or log.journal.link != link:
            write_link(log.directory, log.journal.link, sync=has_gap)


def _put_link(log: PartitionLog, found: JournalLink | None, *, sync: bool = False) -> None:
    """Have the link say that the whole log is synced, and that it has no term."""
    log.journal.link = JournalLink(log.log_end_offset)
    if sync or found is None or found.is_open or found.synced_offset != log.log_end_offset:
        write_link(log.directory, log.journal.link, sync=sync or (found is not None and found.is_open))
    if found is None:
        log.local.note_new_name()


def rewrite_unsynced(log: PartitionLog) -> None:
    """Rewrite and sync the records beyond the recovery point and the offset in the log's link.

    A log whose settings ask for no syncs is left to the operating system. Raises `OSError` and `StorageError`.
    """
    local, end = log.local, log.log_end_offset
    if not log.config.syncs_by_default and log.config.flush_messages == MAX_INT64:
        return
    link = read_link(log.directory)
    synced = min(max(log.recovery_point, 0 if link is None else link.synced_offset), end)
    if synced < end:
        for segment in local.segments.from_floor(synced):
            with keeping_modified_time(segment.path):
                _rewrite(segment, synced)
        log.journal.sync()
    local.synced = local.end
    if log.recovery_point < end and log.parent_dir in log.env.journals:  # the next crash may precede the next sync
        # A kept gap must not pass for an unsynced end later.
        _put_link(log, link, sync=log.losses.gap_offset is not None)


def _rewrite(segment: LogSegment, offset: int) -> None:
    file = segment.records.open()
    segment.records.dirty = True
    for position in range(segment.size_below(offset), segment.size, _CHUNK_BYTES):
        try:
            data = read_at(file.fd, min(_CHUNK_BYTES, segment.size - position), position)
        except CorruptRecordError:  # it is not in the page cache, and the loader has recorded the damage
            continue
        pwrite_fully(file.fd, data, position)
