"""The file that tells a loader that a log begins before its first segment.

It holds a log start offset, which may be out of date but is never too high. It is written before the first local
segment of a tiered log is deleted. Unlike the log directory's checkpoint, it moves with the partition directory.
"""

from __future__ import annotations

import os

from odradek.log.files.checkpoint import CheckpointFile, fsync_directory, parse_integer
from odradek.log.files.handles import unlink_if_exists

START_CHECKPOINT = "remote-log-start-checkpoint"


def read_start(directory: str) -> int | None:
    """The offset in the file of a partition directory; None without one. Raises `StorageError`."""
    return min(_file(directory).read(), default=None)


def write_start(directory: str, offset: int) -> None:
    """Have the file hold `offset`, durably. Raises `StorageError`."""
    if read_start(directory) != offset:
        _file(directory).write([offset])


def remove_start(directory: str) -> None:
    """The log begins in its first segment again. Raises `OSError`."""
    if unlink_if_exists(os.path.join(directory, START_CHECKPOINT)):
        fsync_directory(directory)


def _file(directory: str) -> CheckpointFile[int]:
    return CheckpointFile(os.path.join(directory, START_CHECKPOINT), str, _parse, os.path.dirname(directory))


def _parse(fields: list[str]) -> int:
    (text,) = fields
    offset = parse_integer(text, 64)
    if offset < 0:
        raise ValueError(f"expected an offset, found {text}")
    return offset
