"""The logs that a start has no room to replay or recover. They are not opened until there is room.

Meanwhile their directory keeps its journal and their lines in its checkpoints, and no stop of it counts as clean.
"""

from __future__ import annotations

import logging
import os
from collections.abc import Callable
from dataclasses import replace
from typing import Final, NamedTuple

from odradek.log.directory.log_dir import LogDir
from odradek.log.errors import StorageError
from odradek.log.files.handles import unlink_all_but
from odradek.log.files.names import DirectoryKind, parse_dir_name
from odradek.log.journal.link import LINK_FILE
from odradek.log.partition.partition_log import PartitionLog
from odradek.log.recovery.journal_replay import Replay
from odradek.log.recovery.loader import LoadOptions
from odradek.log.recovery.log_dir_loading import Open
from odradek.log.recovery.room import CHECKPOINT_BYTES, is_lack_of_room
from odradek.log.topic_partition import TopicPartition
from odradek.platform.disk import watched
from odradek.reporting.plurals import counted, first_few

logger = logging.getLogger("log.management.waiting_logs")

BLIND_RETRY: Final = 30
"""One of so many retries ignores the free space, which does not show a user's quota."""


class _Attempt(NamedTuple):
    directory: str
    options: LoadOptions
    free: int


class WaitingLogs:
    """Opens the logs of one directory, each as soon as there is room. `LogDir.waiting` names the others.

    Several threads may call `open` at the start. Afterwards one at a time calls `retry`.
    """

    def __init__(self, log_dir: LogDir, replay: Replay, open_log: Open) -> None:
        self._log_dir = log_dir
        self.replay = replay
        self._open_log = open_log
        self._attempts: dict[TopicPartition, _Attempt] = {}
        self._changed: set[str] = set()
        self._retries = 0

    def open(self, directory: str, options: LoadOptions) -> PartitionLog | None:
        """Open a log, or return None if it has to wait. Raises what `open_log` raises for other reasons.

        One that has been changed or removed meanwhile goes on waiting, since only a start records a loss.
        """
        tp, kind = parse_dir_name(os.path.basename(directory))
        options = replace(options, synced_offset=self.replay.synced.get(directory, 0))
        if kind is DirectoryKind.DELETE:
            return self._open_deleted(directory, options)
        if kind is not DirectoryKind.CURRENT:
            return self._open_log(directory, options)
        free = 0
        try:
            free = self.replay.room.free()
            if watched(os.path.isdir, directory) and self.replay.catch_up(directory):
                return self._open_log(directory, options)
            self._report_change(directory)
        except (OSError, StorageError) as error:
            if not (is_lack_of_room(error) and self._log_dir.is_online):
                raise
        again = replace(options, clean=False, on_progress=None)  # it may be half recovered
        self._attempts[tp] = _Attempt(directory, again, free)
        self._log_dir.waiting.add(tp)
        return None

    def _open_deleted(self, directory: str, options: LoadOptions) -> PartitionLog | None:
        """Open a log that is to be deleted. Without room for that, free its files and leave the rest to the next start.

        Its link stays, since a kept journal may have its records.
        """
        try:
            return self._open_log(directory, options)
        except (OSError, StorageError) as error:
            if not (is_lack_of_room(error) and self._log_dir.is_online):
                raise
            logger.warning(
                "removing the files of the deleted log %s; the next start removes the rest: %s", directory, error
            )
        unlink_all_but(directory, LINK_FILE)
        return None

    def _report_change(self, directory: str) -> None:
        if directory not in self._changed:
            self._changed.add(directory)
            logger.error(
                "%s was changed or removed while it waited for room, and stays offline. Put it back as it was, or "
                "restart the broker to go on with what is there",
                directory,
            )

    def announce(self) -> None:
        if waiting := sorted(self._attempts):
            logger.error(
                "the disk of log directory %s has no room to recover %s: %s. Their records are safe, and they stay "
                "offline until there is room",
                self._log_dir.path, counted(len(waiting), "log"), first_few(waiting),
            )  # fmt: skip

    def retry(self, take: Callable[[PartitionLog], None]) -> None:
        """Pass the logs that have room now to `take`. Raises as `open` does.

        A failed attempt may fill the disk for a moment. So it is repeated once more is free, and otherwise rarely.
        """
        room, self._retries = self.replay.room, self._retries + 1
        room.kept, free = CHECKPOINT_BYTES, room.free()
        for tp, (directory, options, was_free) in sorted(self._attempts.items()):
            if free < was_free + CHECKPOINT_BYTES and self._retries % BLIND_RETRY:
                continue
            del self._attempts[tp]  # `open` notes another, unless the log now waits for its files
            if (log := self.open(directory, options)) is not None:
                take(log)
                self._log_dir.waiting.remove(tp)
                logger.info("%s: recovered the log, since there is room again", tp)
