"""While a disk is full, the coordinators' logs roll and are compacted early, so that steady commits need little space.

Otherwise a partition's active segment would first grow to `segment.bytes`, and all of them share one reserve.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from contextlib import suppress
from functools import partial
from typing import Final

from odradek.log.cleaner.cleanable import cleanable_offsets, log_to_clean
from odradek.log.cleaner.threads import LogCleaner
from odradek.log.errors import LogError
from odradek.log.partition.local.local_log import LogEnvironment
from odradek.log.partition.partition_log import PartitionLog

_LOOK_MS: Final = 200
_PARTS_OF_RESERVE: Final = 64
"""One part may be uncompacted."""


class EarlyCompaction:
    """Rolls and compacts the coordinators' logs in full directories.

    Lock-free: `_scheduled` gets single operations, and a look may be repeated.
    """

    def __init__(self, logs: Callable[[], Iterable[PartitionLog]], env: LogEnvironment, cleaner: LogCleaner) -> None:
        self._logs = logs
        self._env = env
        self._cleaner = cleaner
        self._scheduled: set[str] = set()

    def look_soon(self) -> None:
        """Schedule a look at each full directory, without waiting. Call it repeatedly while a directory is full."""
        for path in self._env.disks.reserves.full():
            if path not in self._scheduled:
                self._scheduled.add(path)
                self._env.schedule_in(path, "early-compaction", partial(self._look, path), _LOOK_MS)

    def _look(self, path: str) -> None:
        try:
            logs = (log for log in self._logs() if self._env.disks.is_pressed(path, log.topic_partition.topic))
            sizes = {log: self._dirty_bytes(log) for log in logs if log.parent_dir == path and not log.is_future}
            if (total := sum(sizes.values())) > self._env.disks.reserves.space(path).core // _PARTS_OF_RESERVE:
                for log in (each for each, size in sizes.items() if size >= total / len(sizes) / 2):
                    with suppress(LogError, OSError):  # the log has just been deleted, or its directory has failed
                        self._advance(log)
        finally:
            self._scheduled.discard(path)

    def _dirty_bytes(self, log: PartitionLog) -> int:
        if not log.config.compact:
            return log.active_segment.size
        position = self._cleaner.manager.position_of(log) or 0
        return sum(each.size for each in log.local.segments.between(position, log.log_end_offset))

    def _advance(self, log: PartitionLog) -> None:
        """Roll the log, and ask the cleaner for it if it is compacted and has something to clean.

        A log rolls again only when its closed segments are compacted, which an open transaction can delay.
        """
        manager, now_ms = self._cleaner.manager, self._env.clock.wall_ms()
        if not log.config.compact:  # the share coordinator deletes obsolete records, which frees only closed segments
            log.roll()
            return
        if log.topic_partition in manager.requested:
            return
        offsets = cleanable_offsets(log, manager.position_of(log), now_ms)
        if offsets.first_dirty_offset >= log.active_segment.base_offset and log.active_segment.size:
            log.roll()
            offsets = cleanable_offsets(log, offsets.first_dirty_offset, now_ms)
        if log_to_clean(log, offsets, now_ms).cleanable_bytes:
            manager.requested.add(log.topic_partition)
            self._cleaner.wake()
