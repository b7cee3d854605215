"""Decides, before any log is opened, about directories that may hold the only copy of records.

A stray is never opened as a log: recovery would truncate it by checkpoints that belong to the partition's current log.
"""

from __future__ import annotations

import logging
import os
from collections import defaultdict, deque
from collections.abc import Callable, Iterator
from contextlib import closing, suppress
from typing import NamedTuple

from odradek.log.deletion.directories import PATIENCE_MS
from odradek.log.directory.identity import LogDirLayoutError
from odradek.log.directory.log_dir import LogDir
from odradek.log.errors import CorruptRecordError, InconsistentMetadataError
from odradek.log.files.checkpoint import fsync_directory
from odradek.log.files.handles import file_names
from odradek.log.files.names import (
    DELETION_MARKER,
    LOG_SUFFIX,
    DirectoryKind,
    current_dir_name,
    is_spare,
    offset_file,
    parse_dir_name,
    renamed_dir_name,
    segment_bases,
    spare_dir_name,
)
from odradek.log.files.partition_metadata import PartitionMetadataFile
from odradek.log.records.batch import RecordBatch
from odradek.log.recovery.completeness import has_segments
from odradek.log.segments.file_records import FileRecords, parse_batch
from odradek.log.topic_partition import TopicPartition
from odradek.platform import IS_WINDOWS
from odradek.platform.chance import Chance
from odradek.platform.files import HeldError, fs, waiting_at_most

logger = logging.getLogger("log.recovery.strays")


class Assignment(NamedTuple):
    """A partition that is assigned to this broker, and its number of replicas."""

    topic_partition: TopicPartition
    replicas: int
    is_only: bool = False
    """Whether no other replica has its records. One that a reassignment adds counts once it is in sync."""


FindAssignment = Callable[[TopicPartition, bytes | None], Assignment | None]
"""Looks up a log by its directory name, in which a long topic name is cut, and its topic id."""


class _Batch(NamedTuple):
    base_offset: int
    last_offset: int
    leader_epoch: int


class StrayReview:
    """Decides which `-stray` and `-future` directories to rename.

    `inspect` each log directory, `plan`, then `apply_rename` for each step. Only the last changes anything.
    """

    def __init__(self, find_assignment: FindAssignment, chance: Chance) -> None:
        self._find_assignment = find_assignment
        self._chance = chance
        self._current: dict[TopicPartition, list[str]] = defaultdict(list)
        self._certain: list[tuple[str, str]] = []
        self._futures: list[tuple[TopicPartition, str]] = []
        self._strays: dict[Assignment, list[tuple[str, _Batch]]] = defaultdict(list)

    def inspect(self, log_dir: LogDir) -> None:
        """Note the partition directories of one log directory. Raises `OSError`, `LogError`."""
        for path in log_dir.partition_directories():
            name = os.path.basename(path)
            tp, kind = parse_dir_name(name)
            if IS_WINDOWS and kind is not DirectoryKind.DELETE and os.path.exists(os.path.join(path, DELETION_MARKER)):
                self._certain.append((path, renamed_dir_name(tp, DirectoryKind.DELETE, self._chance)))
            elif kind is DirectoryKind.CURRENT:
                self._current[tp].append(path)
            elif kind is DirectoryKind.FUTURE and _first_batch(path) is not None:
                self._futures.append((tp, path))
            elif kind is DirectoryKind.STRAY and not is_spare(name) and (last := _last_batch(path)) is not None:
                assignment = self._find_assignment(tp, topic_id_in(path))
                if assignment is not None:
                    self._strays[assignment].append((path, last))

    def plan(self, *, all_dirs_online: bool) -> list[tuple[str, str]]:
        """(directory, new name) of each rename. Raises `LogDirLayoutError` if the operator has to choose, `OSError`."""
        renames = list(self._certain)
        conflicts: list[str] = []
        for (tp, replicas, _), strays in self._strays.items():
            current = self._current[tp]
            hidden = [path for path, last in strays if all(_started_over(each, last) for each in current)]
            # A log that is missing may be in an offline directory; no empty one is created then.
            if not hidden or not (current or all_dirs_online):
                continue
            obstacle = _obstacle(hidden, current, replicas)
            if obstacle is None:
                renames += [(path, spare_dir_name(tp, self._chance)) for path in current]
                renames.append((hidden[0], current_dir_name(tp)))
            else:
                conflicts.append(f"{', '.join(hidden)} holds records that {tp} lacks, and {obstacle}")
                logger.error("%s", conflicts[-1])
        if conflicts:
            raise LogDirLayoutError(
                f"cannot restore {len(conflicts)} stray partition(s) automatically: {conflicts[0]}; if another "
                "replica has the records, move each stray out of log.dirs; otherwise stop all brokers with a replica "
                "and rename each stray to its partition's name"
            )
        if all_dirs_online:
            # The move would resume from a new, empty log and truncate the copy to match it.
            for tp, path in self._futures:
                if not any(has_segments(file_names(each)) for each in self._current[tp]):
                    renames.append((path, spare_dir_name(tp, self._chance)))
        return renames


def apply_rename(directory: str, name: str) -> None:
    """Rename a partition directory durably, as a step of `StrayReview.plan` says. Raises `OSError`."""
    parent = os.path.dirname(directory)
    try:
        with waiting_at_most(PATIENCE_MS):
            fs.rename(directory, os.path.join(parent, name))
    except HeldError as error:
        logger.warning("%s; the broker will start once its files are closed", error)
        fs.rename(directory, os.path.join(parent, name))
    fsync_directory(parent)
    if not name.endswith(DirectoryKind.DELETE):
        logger.warning("renamed %s to %s to preserve the partition's files", directory, name)


def _obstacle(strays: list[str], current: list[str], replicas: int) -> str | None:
    if len(strays) > 1:
        return "there is more than one stray"
    if topic_id_in(strays[0]) is None:
        return "it has no topic id"
    if not all(map(_never_written, current)):
        return f"{current[0]} has newer records at the same offsets"
    if replicas > 1:
        return "a leader on another broker could truncate them"
    return None


def _started_over(current: str, stray_end: _Batch) -> bool:
    """Whether the log is empty, or begins with a later leader's records at offsets that the stray had used."""
    first = _first_batch(current)
    if first is None:
        return _never_written(current)
    return first.leader_epoch > stray_end.leader_epoch and first.base_offset <= stray_end.last_offset


def _never_written(directory: str) -> bool:
    return segment_bases(file_names(directory)) in ([], [0]) and _first_batch(directory) is None


def topic_id_in(directory: str) -> bytes | None:
    """The topic id in a partition directory, unless its file is missing or damaged."""
    try:
        return PartitionMetadataFile(directory).read()
    except InconsistentMetadataError:
        return None


def _first_batch(directory: str) -> _Batch | None:
    return next((batch for base in segment_bases(file_names(directory)) for batch in _batches(directory, base)), None)


def _last_batch(directory: str) -> _Batch | None:
    for base in reversed(segment_bases(file_names(directory))):
        if last := deque(_batches(directory, base), maxlen=1):
            return last[0]
    return None


def _batches(directory: str, base_offset: int) -> Iterator[_Batch]:
    with closing(FileRecords(offset_file(directory, base_offset, LOG_SUFFIX))) as records, suppress(CorruptRecordError):
        for _, data in records.batches():
            batch = parse_batch(data)
            if isinstance(batch, RecordBatch):
                yield _Batch(batch.base_offset, batch.last_offset, batch.partition_leader_epoch)
            else:
                yield _Batch(batch.last_offset, batch.last_offset, -1)
