"""Checkpoint files: a version line, a count line and one line an entry, replaced atomically."""

from __future__ import annotations

import contextlib
import logging
import os
import re
from collections.abc import Callable, Iterable, Mapping
from pathlib import Path
from typing import Generic, TypeVar

from odradek.log.errors import CorruptCheckpointError, StorageError
from odradek.log.files.handles import NamedFile, unlink_if_exists, write_fully
from odradek.log.files.read_errors import read_file
from odradek.log.files.spare_descriptors import open_with_spare, opened_with_spare, with_spare
from odradek.log.records.checksum import crc32c
from odradek.log.topic_partition import TopicPartition
from odradek.platform import IS_WINDOWS
from odradek.platform.disk import full_sync, watched, watched_close, watched_read
from odradek.platform.files import fs, read_bytes
from odradek.platform.interning import interned
from odradek.platform.traced_lock import TracedLock

logger = logging.getLogger("log.files.checkpoint")

T = TypeVar("T")
_NUMBER = re.compile(r"[+-]?[0-9]{1,20}")

CHECKPOINT_VERSION = 0
RECORDED_START = "recorded-log-start"

RECOVERY_POINT_CHECKPOINT = "recovery-point-offset-checkpoint"
LOG_START_OFFSET_CHECKPOINT = "log-start-offset-checkpoint"
HIGH_WATERMARK_CHECKPOINT = "replication-offset-checkpoint"
CLEANER_CHECKPOINT = "cleaner-offset-checkpoint"
OFFSET_CHECKPOINTS = (
    RECOVERY_POINT_CHECKPOINT,
    LOG_START_OFFSET_CHECKPOINT,
    HIGH_WATERMARK_CHECKPOINT,
    CLEANER_CHECKPOINT,
)

START_CHECKPOINT = "remote-log-start-checkpoint"
"""The file that tells a loader that a log begins before its first segment.

It holds a log start offset, which may be out of date but is never too high. It is written before the first local
segment of a tiered log is deleted. Unlike the log directory's checkpoint, it moves with the partition directory.
"""


def fsync_directory(path: str | os.PathLike[str]) -> None:
    """Makes the names in a directory durable, except on Windows, which has no such call. Raises OSError."""
    if IS_WINDOWS:
        return
    with opened_with_spare(path, os.O_RDONLY | os.O_DIRECTORY) as fd:
        full_sync(fd)


def replace_file(
    path: str | os.PathLike[str], data: bytes, *, sync: bool = True, sync_name: bool | None = None
) -> None:
    """Writes `data` to `<path>.tmp`, syncs it, renames it over `path` and syncs the directory.

    A reader sees the old content or the new one, never a mixture. Raises OSError; the old file is then still there.
    Without `sync` the content outlives the process, but the machine may come up with the old file, the new one, or an
    empty one, as XFS does; without `sync_name` with the old or the new.
    """
    path = os.fspath(path)
    temporary = path + ".tmp"
    with opened_with_spare(temporary, os.O_WRONLY | os.O_CREAT | os.O_TRUNC) as fd:
        try:
            write_fully(fd, data)
            if sync:
                full_sync(fd)
        except BaseException:
            # A half-written temporary is of no use, and on a full disk its space is.
            with contextlib.suppress(OSError):
                watched(fs.unlink, temporary)
            raise
    watched(fs.replace, temporary, path)
    if sync if sync_name is None else sync_name:
        fsync_directory(os.path.dirname(path) or ".")


class CheckpointFile(NamedFile, Generic[T]):
    """One checkpoint file whose lines are written by `format_entry` and read by `parse_entry`.

    `parse_entry` gets the whitespace-separated fields of a line and raises ValueError when they are no entry.
    Reads and writes of one object exclude each other. I/O errors are raised as StorageError with `log_directory`.
    """

    __slots__ = ("_format", "_log_directory", "_parse", "lock")

    def __init__(
        self,
        path: str | os.PathLike[str],
        format_entry: Callable[[T], str],
        parse_entry: Callable[[list[str]], T],
        log_directory: str | None = None,
    ) -> None:
        self.path = os.fspath(path)
        self._format = format_entry
        self._parse = parse_entry
        self._log_directory = interned(log_directory or os.path.dirname(self.path))
        self.lock = TracedLock()

    def create_if_absent(self) -> None:
        """Makes an empty file, as Kafka does when it opens a checkpoint for the first time."""
        try:
            watched_close(open_with_spare(self.path, os.O_WRONLY | os.O_CREAT))
        except OSError as e:
            raise StorageError(f"cannot create {self.path}: {e}", self._log_directory) from e

    def write(self, entries: Iterable[T], *, sync: bool = True, sync_name: bool | None = None) -> None:
        """Replaces the content, durably but for what `replace_file` is told to leave out. Raises StorageError."""
        lines = [self._format(entry) for entry in entries]
        text = "\n".join([str(CHECKPOINT_VERSION), str(len(lines)), *lines]) + "\n"
        with self.lock:
            try:
                replace_file(self.path, text.encode(), sync=sync, sync_name=sync_name)
            except OSError as e:
                raise StorageError(f"cannot write checkpoint {self.path}: {e}", self._log_directory) from e

    def read(self) -> list[T]:
        """All entries; an absent or empty file, or one with a version only, has none.

        Raises CorruptCheckpointError, which names file and line, and StorageError when the file cannot be read.
        """
        with self.lock:
            try:
                data = with_spare(lambda: watched_read(read_bytes, Path(self.path)))
            except FileNotFoundError:
                return []
            except OSError as e:
                raise StorageError(f"cannot read checkpoint {self.path}: {e}", self._log_directory) from e
        try:
            lines = data.decode().splitlines()
        except UnicodeDecodeError as e:
            raise self._corrupt(1, f"not UTF-8 text ({e.reason})") from None
        if not lines:
            return []
        version = self._number(lines[0], 1, "a version")
        if version != CHECKPOINT_VERSION:
            raise self._corrupt(1, f"version {version} is not supported, only {CHECKPOINT_VERSION}")
        if len(lines) == 1:
            return []
        count = self._number(lines[1], 2, "an entry count")
        entries = []
        for number, line in enumerate(lines[2:], start=3):
            try:
                entries.append(self._parse(line.split()))
            except ValueError:
                raise self._corrupt(number, f"malformed entry: {line!r}") from None
        if len(entries) != count:
            raise self._corrupt(2, f"expected {count} entries but found {len(entries)}")
        return entries

    def _number(self, text: str, line: int, what: str) -> int:
        try:
            return parse_integer(text.strip(), 32)
        except ValueError:
            raise self._corrupt(line, f"expected {what}, found {text!r}") from None

    def _corrupt(self, line: int, message: str) -> CorruptCheckpointError:
        return CorruptCheckpointError(f"checkpoint {self.path}, line {line}: {message}", self._log_directory)


class OffsetCheckpoint:
    """An offset per partition: recovery points, log start offsets, high watermarks or the cleaner's positions."""

    def __init__(self, path: str | os.PathLike[str], log_directory: str | None = None) -> None:
        self._file: CheckpointFile[tuple[TopicPartition, int]] = CheckpointFile(
            path, _format_offset, _parse_offset, log_directory
        )
        self.path = self._file.path

    def create_if_absent(self) -> None:
        """See `CheckpointFile.create_if_absent`."""
        self._file.create_if_absent()

    def write(self, offsets: Mapping[TopicPartition, int]) -> None:
        """Replaces all entries, durably. Raises StorageError."""
        self._file.write(offsets.items())

    def read(self) -> dict[TopicPartition, int]:
        """All entries. Raises CorruptCheckpointError or StorageError."""
        return dict(self._file.read())

    def read_intact(self) -> dict[TopicPartition, int]:
        """As `read`, but a damaged file has no entries: each reader is safe without them. Raises StorageError."""
        return dict(intact_entries(self._file))


def intact_entries(file: CheckpointFile[T]) -> list[T]:
    """Read a checkpoint's entries. A damaged file is emptied, since Kafka would not start with it."""
    try:
        return file.read()
    except CorruptCheckpointError as error:
        logger.warning("discarding a damaged file, whose content will be rebuilt: %s", error)
        file.write([])
        return []


def _format_offset(entry: tuple[TopicPartition, int]) -> str:
    (topic, partition), offset = entry
    return f"{topic} {partition} {offset}"


def _parse_offset(fields: list[str]) -> tuple[TopicPartition, int]:
    topic, partition, offset = fields
    return TopicPartition(topic, parse_integer(partition, 32)), parse_integer(offset, 64)


def parse_integer(text: str, bits: int) -> int:
    """A number of so many bits, as Java reads it. Raises ValueError for any other text."""
    if not _NUMBER.fullmatch(text):
        raise ValueError(f"{text[:40]!r} is not a number")
    number = int(text)
    if not -(1 << (bits - 1)) <= number < 1 << (bits - 1):
        raise ValueError(f"{text} does not fit in {bits} bits")
    return number


def read_start(directory: str) -> int | None:
    """The offset in the file of a partition directory; None without one. Raises `StorageError`."""
    return min(intact_entries(start_file(directory)), default=None)


def write_start(directory: str, offset: int) -> None:
    """Have the file hold `offset`, durably. Raises `StorageError`."""
    if read_start(directory) != offset:
        start_file(directory).write([offset])


def remove_start(directory: str) -> None:
    """Delete the file of `write_start`, so that the log begins in its first segment again. Raises `OSError`."""
    if unlink_if_exists(os.path.join(directory, START_CHECKPOINT)):
        fsync_directory(directory)


def start_file(directory: str) -> CheckpointFile[int]:
    return CheckpointFile(os.path.join(directory, START_CHECKPOINT), str, _parse_start, os.path.dirname(directory))


def _parse_start(fields: list[str]) -> int:
    (text,) = fields
    offset = parse_integer(text, 64)
    if offset < 0:
        raise ValueError(f"expected an offset, found {text}")
    return offset


def write_checked(path: str, lines: Iterable[str]) -> None:
    """Replace a file durably: a version line, `lines`, and the CRC-32C of all that. Raises `OSError`."""
    replace_file(path, checked_text(lines))


def checked_text(lines: Iterable[str]) -> bytes:
    data = "".join(f"{line}\n" for line in (CHECKPOINT_VERSION, *lines)).encode()
    return b"%s%08x\n" % (data, crc32c(data))


def read_checked(path: str, *, may_be_torn: bool = False) -> list[str] | None:
    """The lines that `write_checked` was given; None if the file is missing or damaged. Raises `OSError`.

    A file that `may_be_torn` was not synced, so it is worth no warning.
    """
    try:
        content = read_file(path) or b""
    except FileNotFoundError:
        return None
    data, checksum = content[:-9], content[-9:]
    if checksum != b"%08x\n" % crc32c(data) or not data.startswith(b"%d\n" % CHECKPOINT_VERSION):
        if not may_be_torn:
            logger.warning("ignoring %s, which is damaged", path)
        return None
    return data.decode().splitlines()[1:]


def read_recorded_start(directory: str) -> tuple[int, int]:
    """Where retention or DeleteRecords last moved the start of a log, 0 without a record; and its leader epoch then."""
    offset, epoch = read_checked(os.path.join(directory, RECORDED_START)) or (0, -1)
    return int(offset), int(epoch)


def write_recorded_start(directory: str, offset: int, leader_epoch: int | None) -> None:
    write_checked(
        os.path.join(directory, RECORDED_START), [str(offset), str(-1 if leader_epoch is None else leader_epoch)]
    )
