"""The `.salvaged` files of a log: listing, copying and removing them, and which of them the log has made needless.

| A file | Goes once the replica is in sync and has no missing range, if |
|---|---|
| Of a compacted log that was fetched again (`.superseded.salvaged`) | No later leader epoch has taken its offsets |
| Any other | The log has each of its batches again |

The functions raise `OSError`, and those for a move `StorageError`.
"""

from __future__ import annotations

import logging
import os
from collections.abc import Collection, Iterator
from contextlib import closing, contextmanager, suppress
from functools import partial

from odradek.log.config import MAX_INT64
from odradek.log.deletion.retention import remove_below_start
from odradek.log.deletion.returned import keep_unloaded
from odradek.log.files.checkpoint import fsync_directory
from odradek.log.files.handles import file_names, unlink_if_exists, write_fully
from odradek.log.files.names import DELETED_SUFFIX
from odradek.log.files.read_errors import pread_around, read_at
from odradek.log.files.spare_descriptors import opened_with_spare
from odradek.log.management.lacking_records import batches_from
from odradek.log.partition.partition_log import PartitionLog
from odradek.log.records.batch import ATTRIBUTES_OFFSET
from odradek.log.segments.batch_scan import BatchScan, Broken
from odradek.log.segments.file_records import FileRecords
from odradek.log.segments.salvage import SALVAGED_SUFFIX, salvaged_names
from odradek.platform.disk import full_sync, watched
from odradek.platform.files import fs

logger = logging.getLogger("log.management.set_aside")

_SUPERSEDED = ".superseded" + SALVAGED_SUFFIX
_UNFINISHED = DELETED_SUFFIX
"""Of a copy. A start removes such a file."""


def recount_set_aside(log: PartitionLog) -> None:
    """Count the log's `.salvaged` files again, after some have come or gone. An operator may remove them by hand."""
    with log.files_lock:
        if not log.offline:
            log.notes.count_set_aside(salvaged_names(log.directory))


def set_aside_sizes(log: PartitionLog) -> dict[str, int]:
    """The sizes of the log's `.salvaged` files, by name. The directory is not read if the log never had any."""
    sizes = {}
    with suppress(FileNotFoundError):  # the directory has just been renamed
        for name in salvaged_names(log.directory) if log.notes.has_set_aside else ():
            with suppress(FileNotFoundError):
                sizes[name] = watched(os.stat, os.path.join(log.directory, name)).st_size
    return sizes


def remove_set_aside(log: PartitionLog, names: Collection[str], reason: str) -> None:
    """Delete the log's `.salvaged` files with these names. Other names are ignored."""
    with log.files_lock:
        for name in set_aside_sizes(log).keys() & names:
            unlink_if_exists(os.path.join(log.directory, name))
            logger.info("%s: removed %s: %s", log.topic_partition, name, reason)
        if log.notes.committed_aside:
            recount_set_aside(log)


def has_same_set_aside(source: PartitionLog, target: PartitionLog) -> bool:
    wanted = source.access.reading(partial(set_aside_sizes, source))
    return wanted == target.access.reading(partial(set_aside_sizes, target))


def copy_set_aside(source: PartitionLog, target: PartitionLog, max_bytes: int) -> int | None:
    """One step towards `has_same_set_aside`, for a move. Returns the bytes copied, or None if nothing is left to do."""
    _keep_returned(source)
    wanted = source.access.reading(partial(set_aside_sizes, source))
    if not (wanted or target.notes.has_set_aside):
        return None
    with target.access.io("copying .salvaged files"):
        with target.files_lock:
            name, position = (None, 0) if target.offline else _next_part(target, wanted)
        if name is None:
            return None
        data = source.access.reading(partial(_read_part, source, name, position, max_bytes))
        with target.files_lock:
            if not target.offline:
                _write_part(target, name, data, is_last=not data or position + len(data) >= wanted[name])
        return len(data)


def _keep_returned(source: PartitionLog) -> None:
    """Set aside the segment files that have returned, which would otherwise be deleted with the directory."""
    if source.start.passed:
        remove_below_start(source)
    if (first := source.local.segments.first_base_offset or 0) > source.deleted_below:
        with source.access.io("looking for files that have returned"):
            keep_unloaded(source, first)


def _next_part(target: PartitionLog, wanted: dict[str, int]) -> tuple[str | None, int]:
    """The file and the position to go on with. Copies whose source has gone or changed are removed."""
    target.notes.has_set_aside = True
    held = set_aside_sizes(target)
    remove_set_aside(target, [name for name in held if wanted.get(name) != held[name]], "its source is gone")
    name, position = next((name for name in wanted if wanted[name] != held.get(name)), None), 0
    for found in (each for each in file_names(target.directory) if each.endswith(SALVAGED_SUFFIX + _UNFINISHED)):
        if found.removesuffix(_UNFINISHED) == name:
            position = watched(os.stat, os.path.join(target.directory, found)).st_size
        else:
            unlink_if_exists(os.path.join(target.directory, found))
    return name, position


def _write_part(target: PartitionLog, name: str, data: bytes, *, is_last: bool) -> None:
    path = os.path.join(target.directory, name)
    with opened_with_spare(path + _UNFINISHED, os.O_WRONLY | os.O_CREAT | os.O_APPEND) as fd:
        write_fully(fd, data)
        if not is_last:
            return
        full_sync(fd)
    watched(fs.rename, path + _UNFINISHED, path)
    fsync_directory(target.directory)


def _read_part(log: PartitionLog, name: str, position: int, size: int) -> bytes:
    """Read part of a file, with zeros for what the disk cannot read. It is empty if the file has been removed."""
    with suppress(FileNotFoundError), opened_with_spare(os.path.join(log.directory, name), os.O_RDONLY) as fd:
        size = max(0, min(size, watched(os.fstat, fd).st_size - position))
        return pread_around(fd, size, position, tries_all=True)[0]
    return b""


@contextmanager
def superseding(log: PartitionLog) -> Iterator[None]:
    """Mark the files set aside inside the block as superseded: another compaction of their records replaces them."""
    earlier = set(salvaged_names(log.directory))
    yield
    with log.access.io("setting the log aside"), log.files_lock:
        for name in sorted(set(salvaged_names(log.directory)) - earlier):
            target = name.removesuffix(SALVAGED_SUFFIX) + _SUPERSEDED
            if target not in earlier:
                watched(fs.rename, os.path.join(log.directory, name), os.path.join(log.directory, target))
        recount_set_aside(log)


def drop_returned(log: PartitionLog) -> None:
    """Delete the `.salvaged` files whose records the log has again. It is for a replica that has caught up."""
    cuts, log.notes.awaits_return = log.local.truncations, False
    try:
        returned = [name for name in set_aside_sizes(log) if _has_returned(log, name)]
    except BaseException:
        log.notes.awaits_return = True
        raise
    with log.files_lock:
        if log.local.truncations == cuts:
            remove_set_aside(log, returned, "the log has its records again")
        else:
            log.notes.awaits_return = True


def _has_returned(log: PartitionLog, name: str) -> bool:
    """Whether the log has the records of this `.salvaged` file again.

    The same batch at the same offset has the same history, so damaged bytes before it have returned too.
    """
    with closing(FileRecords(os.path.join(log.directory, name))) as records:
        file, own, last = records.open(), None, None
        for last in BatchScan(partial(read_at, file.fd), records.size, range(MAX_INT64)):
            if isinstance(last, Broken):
                continue
            batch = last.batch
            if name.endswith(_SUPERSEDED):
                epoch = log.leader_epoch_cache.epoch_at(batch.last_offset)
                if batch.last_offset >= log.log_end_offset or (epoch or -1) > batch.partition_leader_epoch:
                    return False
            else:
                own = own or batches_from(log, batch.last_offset)
                same = next((each for each in own if each.last_offset >= batch.last_offset), None)
                if same is None or same.view != batch.view:
                    return False
        if isinstance(last, Broken):  # its header has the offset, the leader epoch and the checksum
            header = read_at(file.fd, ATTRIBUTES_OFFSET, last.positions.start)
            found = next(batches_from(log, int.from_bytes(header[:8])), None)
            is_one_batch = found is not None and found.size_in_bytes >= len(last.positions)
            return found is not None and is_one_batch and found.view[:ATTRIBUTES_OFFSET] == header
        return True
