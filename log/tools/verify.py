"""Checks the files of a data directory against each other, without changing them: for `odradek log verify`."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass
from enum import StrEnum
from itertools import pairwise, zip_longest
from pathlib import Path
from typing import NamedTuple

from odradek.log.config import MAX_INT64
from odradek.log.directory.processes import process_directories
from odradek.log.errors import CorruptSnapshotError, LogError
from odradek.log.files.checkpoint import (
    OFFSET_CHECKPOINTS,
    RECORDED_START,
    RECOVERY_POINT_CHECKPOINT,
    START_CHECKPOINT,
    OffsetCheckpoint,
    read_checked,
    read_recorded_start,
    start_file,
)
from odradek.log.files.handles import file_names
from odradek.log.files.meta_properties import META_PROPERTIES, read_meta_properties
from odradek.log.files.missing_front import MISSING_FRONT
from odradek.log.files.names import (
    CLEAN_SHUTDOWN_FILE,
    INDEX_SUFFIXES,
    LOG_SUFFIX,
    DirectoryKind,
    is_spare,
    offset_file,
    offset_in,
    parse_dir_name,
    segment_bases,
)
from odradek.log.files.partition_metadata import PARTITION_METADATA, PartitionMetadataFile
from odradek.log.files.seals import lost_bases, read_seal, read_seals
from odradek.log.integrity.index_checks import MISSING
from odradek.log.integrity.segment_check import Expected, SegmentCheck
from odradek.log.partition.leader_epoch import LEADER_EPOCH_CHECKPOINT, LeaderEpochCache, leader_epoch_checkpoint
from odradek.log.producers.snapshot import list_snapshots, read_snapshot, snapshot_name
from odradek.log.records.batch import MAX_INT32
from odradek.log.records.compression.codecs import STORED_DECOMPRESSION_LIMIT
from odradek.log.records.old_formats import LegacyBatch
from odradek.log.records.record import control_type_of, iter_records, reader_of
from odradek.log.segments.batch_scan import Intact
from odradek.log.tools.unreplayed import find_unreplayed
from odradek.log.topic_partition import TopicPartition
from odradek.reporting.plurals import counted


class Severity(StrEnum):
    """How bad a finding is: damage, something that a start repairs, or something worth knowing."""

    ERROR = "error"
    WARNING = "warning"
    NOTE = "note"


@dataclass(frozen=True, slots=True)
class Finding:
    """One thing about one file."""

    severity: Severity
    path: str
    message: str


@dataclass(slots=True)
class Totals:
    """What was looked at."""

    partitions: int = 0
    segments: int = 0
    batches: int = 0
    records: int = 0
    bytes: int = 0


def partition_directories(path: str | os.PathLike[str]) -> list[Path]:
    """The partition directories at or in `path`: `path` itself when it holds segments, else its sub-directories."""
    path = Path(path)
    if _logs(path):
        return [path]
    return [child for child, _, kind in _named_children(path) if kind is not DirectoryKind.DELETE and child.is_dir()]


def _named_children(path: Path) -> Iterator[tuple[Path, TopicPartition, DirectoryKind]]:
    """The entries of a log directory that are named after a partition, in order."""
    for child in sorted(path.iterdir()):
        with suppress(LogError):
            yield child, *parse_dir_name(child.name)


def _logs(directory: Path) -> list[Path]:
    """Its `.log` files, in order."""
    return [Path(offset_file(str(directory), base, LOG_SUFFIX)) for base in segment_bases(file_names(directory))]


def is_log_directory(path: str | os.PathLike[str]) -> bool:
    """Whether `path` looks like a log directory, even one without partitions, or like a partition directory."""
    path = Path(path)
    return (path / META_PROPERTIES).exists() or any(
        directory == path or _logs(directory) for directory in partition_directories(path)
    )


def log_bytes(path: str | os.PathLike[str]) -> int:
    """How many bytes of `.log` files a verification will read."""
    own = sum(log.stat().st_size for directory in partition_directories(path) for log in _logs(directory))
    return own + sum(map(log_bytes, process_directories(path).values()))


class Verifier:
    """One verification. `progress(n)` is told of every `n` bytes of `.log` files that have been read.

    With `deep` the records of every batch are expanded and walked, not only its checksum computed.
    """

    def __init__(self, *, deep: bool = True, progress: Callable[[int], None] = lambda size: None) -> None:
        self.totals = Totals()
        self._deep = deep
        self._gaps = 0
        self._progress = progress

    def verify(self, path: str | os.PathLike[str]) -> Iterator[Finding]:
        """The findings about a log directory or a partition directory. Raises OSError."""
        path = Path(path)
        if path.name in ("", ".."):  # the checkpoints know a partition by its directory's name
            path = path.resolve()
        ends: dict[str, int] = {}
        directories = partition_directories(path)
        is_partition = directories == [path]
        log_directory = path.parent if is_partition else path
        clean, before = (log_directory / CLEAN_SHUTDOWN_FILE).exists(), _Flushed.of(log_directory, path)
        for found in find_unreplayed(directories):
            yield Finding(Severity.WARNING, str(found.directory), found.message)
        for directory in directories:
            yield from self._partition(directory, clean, ends)
        if is_partition:
            yield from _own_recovery_point(path, ends, before)
        else:
            yield from self._log_directory(path, ends, before)
        for nested in process_directories(path).values():
            yield from self.verify(nested)

    # A log directory

    def _log_directory(self, path: Path, ends: dict[str, int], before: _Flushed) -> Iterator[Finding]:
        try:
            if read_meta_properties(path) is None:
                yield Finding(Severity.NOTE, str(path / META_PROPERTIES), "is missing")
        except LogError as error:
            yield Finding(Severity.ERROR, str(path / META_PROPERTIES), str(error))
        for name in OFFSET_CHECKPOINTS:
            floors = before.floors(_Flushed.of(path, path), ends) if name == RECOVERY_POINT_CHECKPOINT else {}
            try:
                yield from _compare(path / name, _offsets_in(path / name), ends, floors)
            except LogError as error:
                yield Finding(Severity.ERROR, str(path / name), str(error))

    # A partition directory

    def _partition(self, directory: Path, clean: bool, ends: dict[str, int]) -> Iterator[Finding]:
        self.totals.partitions += 1
        logs = _logs(directory)
        yield from self._what_is_no_file_of_it(directory, logs)
        bases = [int(path.stem) for path in logs]
        yield from _lost_segments(directory, bases)
        epochs = _stored_epochs(directory)
        opened: dict[int, int] = {}
        following: int | None = None
        self._gaps = 0
        for base, end in zip_longest(bases, bases[1:]):
            seal = read_seal(str(directory), base)
            end = end if seal is None or end is None else min(end, seal.end_offset)
            expected = Expected(
                range(base, MAX_INT64 if end is None else end),
                seal=seal if end is not None else None,
                is_growing=end is None and not clean,
                open_transactions=opened,
                epoch_at=epochs.epoch_at,
            )
            check = SegmentCheck(str(directory), expected)
            yield from self._segment(directory, check, following)
            opened, following = check.open_transactions, check.intact[-1][1].stop if check.intact else following
            ends[directory.name] = max(base, following or 0)
            following = None if check.damage else following
        if self._gaps:
            text = f"{counted(self._gaps, 'gap')} between offsets, as compaction or `odradek log give-up` leaves"
            yield Finding(Severity.NOTE, str(directory), text)
        yield from self._small_files(directory, set(bases))

    def _what_is_no_file_of_it(self, directory: Path, logs: list[Path]) -> Iterator[Finding]:
        own = {log.with_suffix(suffix).name for log in logs for suffix in INDEX_SUFFIXES}
        own |= {LEADER_EPOCH_CHECKPOINT, PARTITION_METADATA, START_CHECKPOINT, RECORDED_START}
        for path in sorted(directory.iterdir()):
            if path.is_dir() and path.name in own:
                yield Finding(
                    Severity.ERROR, str(path), "is a directory where a file is expected; loading the log will fail"
                )
            elif path.is_dir():
                yield Finding(Severity.WARNING, str(path), "is a directory; the broker ignores it")
            elif path.suffix in (".cleaned", ".swap"):
                yield Finding(
                    Severity.WARNING,
                    str(path),
                    "is left over from log cleaning; the broker completes or discards it at startup",
                )

    def _segment(self, directory: Path, check: SegmentCheck, following: int | None) -> Iterator[Finding]:
        """What the scrub finds, and with `deep` the records that do not parse."""
        path = Path(offset_file(str(directory), check.base_offset, LOG_SUFFIX))
        self.totals.segments += 1
        for found in check.steps():
            size = found.batch.size_in_bytes if isinstance(found, Intact) else len(found.positions)
            self.totals.bytes += size
            self._progress(size)
            if isinstance(found, Intact):
                self._gaps += following is not None and found.first_offset > following
                following = found.batch.last_offset + 1
                yield from self._records(path, found, check.base_offset)
            else:
                following = None  # damaged offsets are not a gap
        for damage, positions in zip(check.damage, check.broken, strict=True):
            if damage.last_offset < MAX_INT64 - 1:
                text = f"offsets {damage.first_offset} to {damage.last_offset} are damaged: {damage.reason}"
                yield Finding(Severity.ERROR, str(path), text)
                continue
            text = f"{check.seal.size - positions.start} bytes after the last complete batch ({damage.reason})"
            if check.expected.is_growing:
                yield Finding(Severity.WARNING, str(path), f"{text}, which the broker truncates at startup")
            else:
                yield Finding(Severity.ERROR, str(path), text)
        for suffix, fault in check.faults.items():
            if not path.with_suffix(suffix).is_dir():  # that has been told of
                severity = Severity.WARNING if fault == MISSING else Severity.ERROR
                yield Finding(severity, str(path.with_suffix(suffix)), f"{fault}; the broker rebuilds it")
        if check.has_wrong_epochs and not check.expected.is_growing:
            text = f"does not match the batches of {path.name}; the broker rebuilds it"
            yield Finding(Severity.ERROR, str(directory / LEADER_EPOCH_CHECKPOINT), text)

    def _records(self, path: Path, found: Intact, base_offset: int) -> Iterator[Finding]:
        position, _, batch = found
        self.totals.batches += 1
        if batch.last_offset - base_offset > MAX_INT32:
            text = f"position {position}: offset {batch.last_offset} is too far from the base offset"
            yield Finding(Severity.ERROR, str(path), text)
        try:
            if isinstance(batch, LegacyBatch):
                self.totals.records += sum(1 for _ in batch.iter_records(STORED_DECOMPRESSION_LIMIT, check_inner=True))
                return
            self.totals.records += batch.record_count
            if batch.is_control:
                for record in iter_records(batch):
                    control_type_of(record.key)
            elif self._deep:
                reader = reader_of(batch, STORED_DECOMPRESSION_LIMIT)
                while reader.next():
                    pass
        except LogError as error:
            yield Finding(Severity.ERROR, str(path), f"position {position}, offset {batch.last_offset}: {error}")

    def _small_files(self, directory: Path, bases: set[int]) -> Iterator[Finding]:
        for offset in list_snapshots(directory):
            path = directory / snapshot_name(offset)
            try:
                read_snapshot(path)
            except CorruptSnapshotError as error:
                yield Finding(
                    Severity.WARNING, str(path), f"{error}; the broker falls back to an older snapshot at startup"
                )
        try:
            entries = leader_epoch_checkpoint(directory).read()
            for before, after in pairwise(entries):
                if after.epoch <= before.epoch or after.start_offset <= before.start_offset:
                    text = (
                        f"epoch {after.epoch} at {after.start_offset} follows {before.epoch} at {before.start_offset}"
                    )
                    yield Finding(Severity.WARNING, str(directory / LEADER_EPOCH_CHECKPOINT), text)
        except LogError as error:
            yield Finding(Severity.ERROR, str(directory / LEADER_EPOCH_CHECKPOINT), str(error))
        try:
            start_file(str(directory)).read()
        except LogError as error:
            yield Finding(Severity.ERROR, str(directory / START_CHECKPOINT), str(error))
        for recorded in (directory / RECORDED_START, directory / MISSING_FRONT):
            if recorded.is_file() and read_checked(str(recorded)) is None:
                yield Finding(
                    Severity.WARNING, str(recorded), "is damaged; the broker ignores it, and keeps more records"
                )
        metadata = PartitionMetadataFile(directory)
        try:
            metadata.read()
        except LogError as error:
            yield Finding(Severity.ERROR, str(metadata.path), str(error))
        for path in sorted([*directory.glob("*.index"), *directory.glob("*.timeindex"), *directory.glob("*.txnindex")]):
            if path.is_file() and (base := offset_in(path.stem)) is not None and base not in bases:
                yield Finding(Severity.WARNING, str(path), "has no .log file; the broker deletes it at startup")


def _stored_epochs(directory: Path) -> LeaderEpochCache:
    try:
        return LeaderEpochCache(leader_epoch_checkpoint(directory))
    except LogError:  # `_small_files` reports it
        return LeaderEpochCache(None)


class _Flushed(NamedTuple):
    """One reading of how far a log directory's logs are flushed. A running broker changes it during a verification."""

    points: Mapping[str, int]
    renamed: set[str]
    """The partitions that have a directory which is being moved or deleted, or a stray that a start may restore."""

    @classmethod
    def of(cls, log_directory: Path, verified: Path) -> _Flushed:
        children = (each for each in _named_children(verified) if not is_spare(each[0].name))
        renamed = {str(tp) for _, tp, kind in children if kind is not DirectoryKind.CURRENT}
        try:
            return cls(_offsets_in(log_directory / RECOVERY_POINT_CHECKPOINT), renamed)
        except LogError:  # it is reported when the checkpoint is compared
            return cls({}, renamed)

    def floors(self, after: _Flushed, ends: Mapping[str, int]) -> dict[str, int]:
        """The offsets below which missing records are lost, by the readings before and after the `ends` were found."""
        elsewhere = (self.renamed | after.renamed) - ends.keys()
        return {name: min(it, after.points.get(name, 0)) for name, it in self.points.items() if name not in elsewhere}


def _offsets_in(checkpoint: Path) -> dict[str, int]:
    """A checkpoint's offsets by directory name. Raises `LogError`."""
    return {str(tp): offset for tp, offset in OffsetCheckpoint(checkpoint).read().items()}


def _own_recovery_point(directory: Path, ends: Mapping[str, int], before: _Flushed) -> Iterator[Finding]:
    """Compare a single partition directory with the checkpoint beside it."""
    path = directory.parent / RECOVERY_POINT_CHECKPOINT
    try:
        own = {name: offset for name, offset in _offsets_in(path).items() if name in ends}
    except LogError as error:  # it is not one of the files that the user has asked about
        yield Finding(Severity.WARNING, str(path), f"{error}; the log's end is not checked")
    else:
        yield from _compare(path, own, ends, before.floors(_Flushed.of(directory.parent, directory), ends))


def _compare(
    checkpoint: Path, offsets: Mapping[str, int], ends: Mapping[str, int], floors: Mapping[str, int]
) -> Iterator[Finding]:
    """Compare a checkpoint's offsets with the `ends` of the logs. What is missing below their `floors` is lost."""
    for name, offset in offsets.items():
        end = ends.get(name)
        is_lost = floors.get(name, 0) > (end or 0)
        if end is None:
            text = f"lists {name}, which has no segments in this log directory"
            if is_lost:
                yield Finding(Severity.ERROR, str(checkpoint), f"{text}; unless you have moved them out, they are lost")
            else:
                yield Finding(Severity.NOTE, str(checkpoint), text)
        elif offset > end:
            text = f"has offset {offset} for {name}, whose log ends at {end}"
            yield Finding(Severity.ERROR if is_lost else Severity.WARNING, str(checkpoint), text)


def _lost_segments(directory: Path, bases: list[int]) -> Iterator[Finding]:
    """Those that a seal names, and the first ones if the log starts after its recorded start."""
    name, is_tiered = str(directory), (directory / START_CHECKPOINT).exists()
    start = 0 if (directory / RECORDED_START).is_dir() else read_recorded_start(name)[0]
    seals = read_seals(name, file_names(directory))
    lost = lost_bases(bases, seals, start, is_tiered=is_tiered)
    for base in lost:
        end = min(each for each in (*bases, *lost) if each > base)
        text = f"offsets {base} to {end - 1} are damaged: the file is missing"
        yield Finding(Severity.ERROR, offset_file(name, base, LOG_SUFFIX), text)
    first = min((*bases, *lost), default=0)
    if start < first and not is_tiered:
        # Only this release seals segments and records starts. Kafka's retention leaves the same files as a loss.
        severity = Severity.ERROR if seals or start else Severity.NOTE
        text = f"offsets {start} to {first - 1} are missing, and no retention or DeleteRecords is recorded for them"
        yield Finding(severity, name, text)
