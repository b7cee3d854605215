"""How the files of a log are used: under which locks, until when, and what becomes of an I/O error.

An `OSError` takes the log directory offline (through `LogEnvironment.on_io_error`) and is raised as `StorageError`.
One for a lack of descriptors, or for a single lost file, is only raised.
"""

from __future__ import annotations

import logging
import os
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import TypeVar

from odradek.log.directory.admission import REFUSE, Use
from odradek.log.errors import CorruptRecordError, LostFileError, NoDescriptorError, StorageError
from odradek.log.files.names import INDEX_SUFFIXES, LOG_SUFFIX, is_of_segment, offset_of
from odradek.log.files.spare_descriptors import NO_DESCRIPTOR
from odradek.log.partition.local.local_log import LocalLog
from odradek.platform.disk import watched
from odradek.platform.traced_lock import TracedLock

logger = logging.getLogger("log.partition.local.access")

T = TypeVar("T")


class LogAccess:
    """Guards the work on a log's files. Every part of a `PartitionLog` is handed it."""

    __slots__ = ("files_lock", "local", "lock", "offline")

    def __init__(self, local: LocalLog, lock: TracedLock, files_lock: TracedLock) -> None:
        self.local = local
        self.lock = lock
        self.files_lock = files_lock
        self.offline = False

    # ---- locks

    @contextmanager
    def both_locks(self) -> Iterator[None]:
        """Take both locks of the log for background work.

        A slow sync may keep `files_lock`. This waits for it without the log's lock, which appends need.
        """
        while True:
            with self.lock:
                if self.files_lock.acquire(blocking=False):
                    try:
                        yield
                    finally:
                        self.files_lock.release()
                    return
            with self.files_lock:
                pass

    # ---- errors

    def go_offline(self) -> None:
        """Refuse all further work, and wake the requests that wait for the log. Hold both locks."""
        self.offline = True
        self.local.changes.announce()

    @property
    def has_failed(self) -> bool:
        """Whether its log directory has failed. It goes offline a little later."""
        return self.offline or self.local.log_dir.admit(Use.FOLLOW) is REFUSE

    def reading(self, work: Callable[[], T]) -> T:
        """Run `work`, which reads without the lock.

        A file may be renamed, removed or cut under its feet, which looks like a loss or like damage. So it gets a
        second chance when that is over, and another for each cut that comes in between.
        """
        cuts = None
        while True:
            try:
                return work()
            except (FileNotFoundError, CorruptRecordError) as error:
                if cuts == self.local.truncations:
                    if isinstance(error, CorruptRecordError):
                        raise
                    raise self.access_error(f"reading {self.local.topic_partition}", error) from error
            except OSError as error:
                raise self.access_error(f"reading {self.local.topic_partition}", error) from error
            with self.lock:
                cuts = self.local.truncations
            if self.offline:
                raise self.offline_error()

    @contextmanager
    def io(self, what: str) -> Iterator[None]:
        """Turn an `OSError` inside into `StorageError`, and report it. An offline log refuses at once."""
        try:
            yield
        except OSError as error:
            raise self.storage_error(what, error) from error
        except StorageError as error:
            cause = error.__cause__
            self.local.io_error(what, cause if isinstance(cause, OSError) else OSError(str(error)))
            raise

    def storage_error(self, what: str, error: OSError) -> StorageError:
        """Report `error` for the log directory and make the exception to raise."""
        self.local.io_error(what, error)
        return StorageError(f"I/O error while {what}: {error}", self.local.parent_dir)

    def access_error(self, what: str, error: OSError) -> StorageError:
        """As `storage_error`, for work that leaves nothing half done: where the broker has no descriptor left, the
        disk is well and stays in use."""
        if self.suspects_lost_file(error):
            return LostFileError(f"I/O error while {what}: {error}", self.local.parent_dir)
        if error.errno in NO_DESCRIPTOR:
            if self.local.env.faults.is_new("descriptors"):
                logger.error("%s: out of file descriptors while %s: %s", self.local.parent_dir, what, error)
            return NoDescriptorError(f"I/O error while {what}: {error}", self.local.parent_dir)
        return self.storage_error(what, error)

    def suspects_lost_file(self, error: OSError) -> bool:
        """Whether one file of a segment is gone from a directory that is there. Then the scrub is told."""
        if not isinstance(error, FileNotFoundError) or not isinstance(error.filename, str):
            return False
        directory, name = os.path.split(error.filename)
        is_lost = is_of_segment(name) and name.endswith((LOG_SUFFIX, *INDEX_SUFFIXES))
        if is_lost and directory == self.local.directory and watched(os.path.isdir, directory):
            self.local.env.on_suspicion(self.local.topic_partition, offset_of(name))
            return True
        return False

    def offline_error(self) -> StorageError:
        return StorageError(
            f"{self.local.topic_partition}: the log directory {self.local.parent_dir} is offline", self.local.parent_dir
        )

    # ---- background writes

    def write_soon(self, name: str, write: Callable[[], None]) -> None:
        """Have a small file written in the background. Repeated requests share one write."""
        writes = self.local.env.writes
        writes.coalesced.request((name, write), write, lambda task: writes.soon(name, self._in_directory(task)))

    def write_later(self, write: Callable[[], None]) -> None:
        """As `write_soon`, for a write that can wait until the appends that came with it are done."""
        writes = self.local.env.writes
        writes.coalesced.request(write, write, lambda task: writes.later(self._in_directory(task)))

    def _in_directory(self, write: Callable[[], None]) -> Callable[[], None]:
        return self.local.env.disks[self.local.parent_dir].in_background(write)
