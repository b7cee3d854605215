"""Partition directories that wait to be removed."""

from __future__ import annotations

import logging
import os
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from threading import Lock
from typing import TYPE_CHECKING

from odradek.log.directory.log_dir import Lane
from odradek.log.errors import StorageError
from odradek.log.files.checkpoint import replace_file
from odradek.log.files.names import DELETION_MARKER
from odradek.log.partition.local.local_log import HELD_RETRY_MS, LogEnvironment
from odradek.platform.disk import watched
from odradek.platform.files import HeldError, waiting_at_most

if TYPE_CHECKING:
    from odradek.log.partition.partition_log import PartitionLog

logger = logging.getLogger("log.deletion.directories")

PATIENCE_MS = 500
"""For the holder of a file, which is usually a virus scanner or a read that is about to end."""


class DeletionQueue:
    """Logs whose directories are renamed `-delete`, in the order in which they were, each removed after `delay_ms`.

    `run` is a background task that schedules itself again.
    """

    def __init__(self, env: LogEnvironment, delay_ms: int) -> None:
        self._env = env
        self.delay_ms = delay_ms
        self._lock = Lock()
        self._queue: deque[tuple[PartitionLog, int]] = deque()
        self._sizes: dict[PartitionLog, int] = {}
        """The bytes of each log that waits or is being removed."""
        self._held: dict[PartitionLog, str] = {}
        """The new names of the directories that have yet to be renamed, because Windows has found a file open."""
        self._stopped = False

    def retire(self, log: PartitionLog, name: str) -> None:
        """Close a log, give its directory the name of a deleted one, and `add` it. Raises `StorageError`.

        If a holder refuses the rename, it is done in the background, by `free_name`, or at the next start.
        """
        try:
            with waiting_at_most(PATIENCE_MS):
                log.rename_dir(name)
        except HeldError as error:
            logger.warning("%s: %s; it will be deleted once its files are closed", log.topic_partition, error)
            with log.access.io(f"marking {log.directory} as deleted"):
                replace_file(os.path.join(log.directory, DELETION_MARKER), b"")
            with self._lock:
                self._held[log] = name
            self._later(self._retry_rename, log)
            return
        finally:
            log.close_handles()  # if its directory has just failed nobody else does: it is in no table any more
        self.add(log)

    def free_name(self, name: str) -> None:
        """Wait until no retired log has a directory of this name. The wait counts as a dragging call of that disk."""

        def rename(_: str) -> None:
            self._rename(log)

        with self._lock:
            found = [log for log in self._held if os.path.basename(log.directory).lower() == name.lower()]
        for log in found:
            watched(rename, log.directory)

    def _retry_rename(self, log: PartitionLog) -> None:
        try:
            with waiting_at_most(0):
                self._rename(log)
        except HeldError:
            self._later(self._retry_rename, log)

    def _rename(self, log: PartitionLog) -> None:
        if (name := self._held.get(log)) is None:
            return
        with suppress(StorageError):  # it has been reported
            log.rename_dir(name)
        with self._lock:
            is_first = self._held.pop(log, None) is not None
        if is_first and log.is_deleting:
            self.add(log)

    def _later(self, work: Callable[[PartitionLog], None], log: PartitionLog) -> None:
        if not self._stopped:
            self._env.schedule_in(log.parent_dir, "delete-held-log", partial(work, log), HELD_RETRY_MS)

    def add(self, log: PartitionLog) -> None:
        with self._lock:
            self._queue.append((log, self._env.clock.wall_ms()))
            self._sizes[log] = log.size

    def bytes_in(self, log_dir: str) -> int:
        """The space that the removals will free in a log directory."""
        with self._lock:
            return sum(size for log, size in self._sizes.items() if log.parent_dir == log_dir)

    def remove_dir(self, log_dir: str) -> list[PartitionLog]:
        """Forget the logs of a directory that has failed; returns them."""
        with self._lock:
            gone = [log for log, _ in self._queue if log.parent_dir == log_dir]
            self._queue = deque(item for item in self._queue if item[0].parent_dir != log_dir)
            self._sizes = {log: size for log, size in self._sizes.items() if log.parent_dir != log_dir}
            return gone

    def logs(self) -> list[PartitionLog]:
        with self._lock:
            return [log for log, _ in self._queue]

    def stop(self) -> None:
        self._stopped = True

    def run(self) -> None:
        """Remove what is due, and come again when the next is."""
        while True:
            with self._lock:
                if not self._queue or self._wait_ms() > 0:
                    wait = self._wait_ms() if self._queue else self.delay_ms
                    break
                log, _ = self._queue.popleft()
            self._env.disks[log.parent_dir].submit(Lane.BACKGROUND, partial(self._delete, log))
        if not self._stopped:
            self._env.scheduler.schedule_once("kafka-delete-logs", self.run, max(1, wait))

    def _wait_ms(self) -> int:
        return self._queue[0][1] + self.delay_ms - self._env.clock.wall_ms()

    def _delete(self, log: PartitionLog) -> None:
        try:
            with waiting_at_most(0):
                log.delete()
            logger.info("%s: deleted the log in %s", log.topic_partition, log.directory)
        except HeldError:
            self._later(self._delete, log)
        except StorageError:
            logger.exception("%s: could not delete %s", log.topic_partition, log.directory)
        finally:
            with self._lock:
                self._sizes.pop(log, None)
