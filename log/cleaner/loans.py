"""Compaction needs space before it frees any, so it may borrow half of a disk's reserve, and more for a coordinator."""

from __future__ import annotations

import logging
from collections.abc import Callable
from typing import Final, NamedTuple

from odradek.log.config import LogConfig
from odradek.log.directory.file_system import sync_file_system
from odradek.log.directory.space import Claim
from odradek.log.errors import LogCleaningAbortedError
from odradek.log.partition.partition_log import PartitionLog
from odradek.log.segments.file_records import MAX_FILE_SIZE
from odradek.timer.clock import Clock

logger = logging.getLogger("log.cleaner.loans")

RETRY_MS: Final = 300_000
_SYNCS_PER_RESERVE: Final = 16


class _Failure(NamedTuple):
    free: int
    """The free bytes before the cleaning."""
    config: LogConfig
    at_ms: int


class Loans:
    """Remembers the cleanings that ran out of space. Repeating them would starve other logs, and stop producers."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._failures: dict[str, _Failure] = {}  # by directory. Lock-free: one thread at a time cleans a log

    def is_postponed(self, log: PartitionLog) -> bool:
        failure = self._standing_failure(log)
        return failure is not None and self._clock.monotonic_ms() - failure.at_ms < RETRY_MS

    def begin(self, log: PartitionLog) -> Callable[[int], None]:
        """Returns the check to make between writes, which raises `LogCleaningAbortedError`.

        It takes the bytes that were read or written since. A sample may not show the writes until they are synced.
        """
        disks, path = log.env.disks, log.parent_dir
        before = disks.reserves.measured(path)
        # A mere repetition must not make the disk full once more.
        spares_producers = self._standing_failure(log) is not None and not disks[path].state.is_full
        self._failures.pop(log.directory, None)
        unsynced = 0

        def check(size: int) -> None:
            nonlocal unsynced
            claim = Claim.UPKEEP if disks.is_pressed(path, log.topic_partition.topic) else Claim.REWRITE
            space = disks.reserves.space(path)
            unsynced = min(unsynced + size, MAX_FILE_SIZE)  # the cleaner syncs each segment that it finishes
            if space.reserve and unsynced > max(space.spare(claim), space.core // _SYNCS_PER_RESERVE):
                sync_file_system(path)
                disks.reserves.sample(path)
                unsynced = 0
            space = disks.reserves.measured(path)
            if space.is_full(was_full=True) if spares_producers else not space.allows(claim):
                self._failures[log.directory] = _Failure(before.free, log.config, self._clock.monotonic_ms())
                logger.warning("%s: compaction waits for more free space in %s", log.topic_partition, path)
                raise LogCleaningAbortedError(f"the cleaning of {log.topic_partition} was aborted for lack of space")

        return check

    def _standing_failure(self, log: PartitionLog) -> _Failure | None:
        """The last failure, unless the log has gained space or other settings since."""
        if (failure := self._failures.get(log.directory)) is None or failure.config != log.config:
            return None
        space = log.env.disks.reserves.space(log.parent_dir)
        return failure if space.reserve and space.free <= failure.free + space.reserve // 8 else None
