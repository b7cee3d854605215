"""The blocks that XFS allocates beyond the end of a growing file, and reports as used for minutes.

They can be as large as the file. Truncating a file to its own size releases them, and the next append gets new ones.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Iterable
from contextlib import suppress
from typing import Final

from odradek.log.errors import LogError
from odradek.log.files.handles import keeping_modified_time
from odradek.log.partition.local.offset_metadata import LogOffsetMetadata
from odradek.log.partition.partition_log import PartitionLog
from odradek.log.segments.segment import LogSegment
from odradek.platform.disk import watched
from odradek.platform.files import fs

_BLOCK_BYTES: Final = 512
_SLACK_BYTES, _SLACK_PART = 32 << 10, 512
"""Any file system may need this much, and this part of a file's size, for its last block and its map of blocks."""
_TRIALS: Final = 8
"""So many files show whether truncation frees anything. No sample is taken meanwhile."""


class Preallocations:
    """The preallocated blocks of the `.log` files in one log directory.

    Lock-free: a measurement replaces its findings as a whole.
    """

    def __init__(self, logs: Callable[[], Iterable[PartitionLog]], path: str) -> None:
        self.is_found = False
        self._logs = logs
        self._prefix = path + os.sep
        self._is_futile = False
        """Truncation frees nothing: the extra blocks are parity or copies, as on ZFS."""
        self._findings: tuple[dict[PartitionLog, LogOffsetMetadata], dict[LogSegment, PartitionLog]] = {}, {}
        """The end of each log at the last measurement, and the segments that had such blocks."""

    def measure(self) -> int:
        """Return the preallocated bytes.

        It asks only about the files that have grown, or that had such blocks the last time.
        """
        if self._is_futile:
            return 0
        earlier, suspects = self._findings[0], dict(self._findings[1])
        ends = {log: log.local.end for log in self._logs() if log.local.directory.startswith(self._prefix)}
        for log, end in ends.items():
            if (last := earlier.get(log)) is not end:
                since = 0 if last is None else last.segment_base_offset
                suspects |= dict.fromkeys(log.local.segments.between(since, end.message_offset), log)
        sizes = {segment: size for segment in suspects if (size := _excess(segment))}
        self._findings = ends, {segment: suspects[segment] for segment in sizes}
        self.is_found |= bool(sizes)
        return sum(sizes.values())

    def release(self) -> None:
        """Release what the last measurement has found."""
        before = after = 0
        for number, (segment, log) in enumerate(self._findings[1].items()):
            if number >= _TRIALS and after > before // 2:
                break
            with suppress(LogError, OSError):  # the log has been closed or deleted, or its own work meets the error
                log.flush()  # or the truncation would write the file out while appends wait for the lock
                with log.lock:  # an append writes before it updates the size
                    if not log.offline and (size := _excess(segment)):
                        _truncate_to_own_size(segment.records.path)
                        before, after = before + size, after + _excess(segment)
        if after > before // 2:
            self._is_futile, self.is_found = True, False


def _excess(segment: LogSegment) -> int:
    try:
        found = watched(os.stat, segment.records.path)
    except OSError:
        return 0
    size = getattr(found, "st_blocks", 0) * _BLOCK_BYTES - found.st_size
    return size if size > _SLACK_BYTES + found.st_size // _SLACK_PART else 0


def _truncate_to_own_size(path: str) -> None:
    with keeping_modified_time(path):
        watched(fs.truncate, path, watched(os.stat, path).st_size)
