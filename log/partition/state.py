"""The state that all parts of a partition log share, and how an I/O error is reported."""

from __future__ import annotations

import logging
import os
from collections.abc import Callable, Collection, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from typing import TYPE_CHECKING, TypeVar

from odradek.log.config import LogConfig
from odradek.log.directory.admission import REFUSE, Use
from odradek.log.errors import (
    CorruptRecordError,
    LostFileError,
    NoDescriptorError,
    StorageError,
)
from odradek.log.files.checkpoint import CheckpointFile
from odradek.log.files.damage_file import Damage
from odradek.log.files.missing_front import NO_FRONT
from odradek.log.files.names import INDEX_SUFFIXES, LOG_SUFFIX, DirectoryKind, is_of_segment, offset_of, parse_dir_name
from odradek.log.files.spare_descriptors import NO_DESCRIPTOR
from odradek.log.journal.link import JournalLink
from odradek.log.partition.leader_epoch import EpochEntry, LeaderEpochCache
from odradek.log.partition.local.local_log import LocalLog
from odradek.log.partition.local.offset_metadata import LogOffsetMetadata
from odradek.log.partition.missing import NOTHING_MISSING, LossCause, Missing, MissingRanges
from odradek.log.partition.start.value import NEW, Start
from odradek.log.producers.state import ProducerStateManager
from odradek.log.segments.salvage import committed_in
from odradek.log.segments.window import CLOSED
from odradek.log.topic_partition import TopicPartition
from odradek.platform.disk import watched
from odradek.platform.traced_lock import TracedLock

if TYPE_CHECKING:
    from odradek.log.segments.segment import LogSegment

logger = logging.getLogger("log.partition.state")

T = TypeVar("T")


@dataclass(slots=True)
class CatchUp:
    """A follower's way to its leader's high watermark. It outlasts a change of leader."""

    until: int
    """That high watermark, as last told."""
    is_copy: bool
    """The log was empty when it began."""
    is_stale: bool = False
    """The log has not been written to for as long as tombstones are retained."""
    asked_epoch: int = -1
    """The leader epoch in which the leader was asked what it has removed."""
    unknown_below: int = 0
    """From its answer."""


@dataclass(slots=True)
class LogNotes:
    """What a broker has noted about a log in this run. Lock-free: each note is replaced as a whole."""

    as_loaded: tuple[int, int, int] | None = None
    """Its end offset, size and fingerprint before retention and the cleaner began; until they have been compared."""
    catch_up: CatchUp | None = None
    has_history_mark: bool = False
    """Whether the directory has the file of `log/recovery/history_mark.py`."""
    has_set_aside: bool = False
    """Whether the directory may have `.salvaged` files."""
    awaits_return: bool = False
    """Whether some of those have yet to be compared with the log, which may get their records back."""
    committed_aside: int = 0
    """The committed offsets in those files when they were last listed."""

    def count_set_aside(self, names: Collection[str]) -> None:
        """Count the committed records in all the log's `.salvaged` files, by their names.

        Hold the log's `files_lock`.
        """
        self.has_set_aside = self.has_set_aside or bool(names)
        self.committed_aside = sum(map(committed_in, names))


class LogBase:
    """All attributes of a `PartitionLog`; the other base classes add methods only."""

    __slots__ = (
        "_epoch_checkpoint",
        "_first_unstable",
        "_high_watermark",
        "_kind",
        "env",
        "epoch_on_disk",
        "front_on_disk",
        "leader_epoch_cache",
        "link",
        "local",
        "lock",
        "metadata_dirty",
        "missing",
        "name_sync",
        "notes",
        "offline",
        "producers",
        "start",
        "start_on_disk",
        "topic_id",
    )

    def __init__(
        self,
        local: LocalLog,
        log_start_offset: int,
        epochs: LeaderEpochCache,
        epoch_checkpoint: CheckpointFile[EpochEntry],
        producers: ProducerStateManager,
        topic_id: bytes | None,
    ) -> None:
        self.local = local
        self.env = local.env
        self.lock = TracedLock()
        self.start = Start(log_start_offset, log_start_offset, log_start_offset) if log_start_offset else NEW
        """Lock-free: `start/owner.py` replaces it as a whole."""
        self.start_on_disk = log_start_offset
        self.front_on_disk: range | None = NO_FRONT
        self.epoch_on_disk = -1
        self.missing = NOTHING_MISSING
        """Lock-free: replaced as a whole, under `files_lock`."""
        self.link: JournalLink | None = None
        """What its file says. Lock-free: replaced as a whole, under `files_lock`."""
        self.notes = LogNotes()
        self.leader_epoch_cache = epochs
        self.producers = producers
        self.topic_id = topic_id
        self._epoch_checkpoint = epoch_checkpoint
        self.metadata_dirty = False
        self.name_sync = 0
        """Until this log has made its directory's name durable: the sync of the log directory that covers the name."""
        self._high_watermark = LogOffsetMetadata(self.local_log_start_offset)
        self._first_unstable: LogOffsetMetadata | None = None
        self._kind = parse_dir_name(local.name)[1]
        self.offline = False

    # ---- facts

    @property
    def topic_partition(self) -> TopicPartition:
        return self.local.topic_partition

    @property
    def directory(self) -> str:
        """Path of the partition directory."""
        return self.local.directory

    @property
    def parent_dir(self) -> str:
        """Path of the log directory that holds it."""
        return self.local.parent_dir

    @property
    def config(self) -> LogConfig:
        return self.local.config

    def update_config(self, config: LogConfig) -> None:
        """Use new topic settings from the next operation on."""
        with self.lock:
            self.local.config = config
            if not config.syncs_by_default:  # `flush.messages` has the segments themselves synced
                self.local.tail = None
            for segment in self.local.segments:
                segment.config = config
            self._note_change()

    def _note_change(self) -> None:
        """Drop the cached decisions that appends rest on. Hold the log's lock."""
        self.active_segment.window = CLOSED
        self.env.revision = object()

    @property
    def segments(self) -> list[LogSegment]:
        """The segments at this moment, in order."""
        return list(self.local.segments)

    @property
    def number_of_segments(self) -> int:
        return len(self.local.segments)

    @property
    def active_segment(self) -> LogSegment:
        return self.local.segments.active

    @property
    def size(self) -> int:
        """Bytes of all `.log` files."""
        return self.local.segments.size_in_bytes

    @property
    def log_start_offset(self) -> int:
        """The first offset that is served."""
        return self.start.offset

    @property
    def recorded_start(self) -> int:
        """Records below this offset are never served again."""
        return self.start.recorded

    @property
    def deleted_below(self) -> int:
        """Retention or DeleteRecords has removed the records below this offset."""
        return self.start.deleted_below

    @property
    def local_log_start_offset(self) -> int:
        """The first offset that can be read from this broker's disk."""
        local = self.local
        if not local.config.remote_storage_enable:
            return self.start.offset
        return max(self.log_start_offset, local.segments.first_base_offset or 0)

    @property
    def log_end_offset(self) -> int:
        return self.local.end.message_offset

    @property
    def recovery_point(self) -> int:
        return self.local.recovery_point

    @property
    def last_flushed_ms(self) -> int:
        return self.local.last_flushed_ms

    @property
    def latest_epoch(self) -> int | None:
        return self.leader_epoch_cache.latest_epoch

    @property
    def files_lock(self) -> TracedLock:
        """Keeps the directory and its file names as they are, for slow work that must not hold `lock`.

        For the order of the two, see `broker/server/lock_order.py`.
        """
        return self.leader_epoch_cache.write_lock

    @property
    def is_future(self) -> bool:
        """Whether this is a copy for a move between log directories."""
        return self._kind is DirectoryKind.FUTURE

    @property
    def is_deleting(self) -> bool:
        return self._kind is DirectoryKind.DELETE

    @property
    def damage(self) -> tuple[Damage, ...]:
        """A view of `missing`; see `damage.py`."""
        return tuple(each.damage for each in self.missing if each.damage is not None)

    @damage.setter
    def damage(self, found: tuple[Damage, ...]) -> None:
        self._set_missing(LossCause.DAMAGE, [(range(each.first_offset, each.last_offset + 1), each) for each in found])

    @property
    def gap_offset(self) -> int | None:
        """A view of `missing`: where recovery found offsets missing between segments that were not flushed."""
        return next((each.start for each in self.missing.of(LossCause.UNFLUSHED)), None) if self.missing else None

    @gap_offset.setter
    def gap_offset(self, offset: int | None) -> None:
        self._set_missing(LossCause.UNFLUSHED, [] if offset is None else [(range(offset, offset + 1), None)])

    @property
    def is_shortened(self) -> bool:
        """A view of `missing`: whether loading found that records which had been flushed are gone."""
        return bool(self.missing.of(LossCause.TAIL))

    @is_shortened.setter
    def is_shortened(self, value: bool) -> None:
        self._set_missing(
            LossCause.TAIL, [(range(self.log_end_offset, self.log_end_offset + 1), None)] if value else []
        )

    def _set_missing(self, cause: LossCause, found: list[tuple[range, Damage | None]]) -> None:
        if found or self.missing.of(cause):
            with self.files_lock:
                others = (each for each in self.missing if each.cause is not cause)
                self.missing = MissingRanges((*others, *(Missing(cause, *each) for each in found)))

    @property
    def has_failed(self) -> bool:
        """Whether its log directory has failed. It goes offline a little later."""
        return self.offline or self.local.log_dir.admit(Use.FOLLOW) is REFUSE

    # ---- errors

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
                    raise self.access_error(f"reading {self.topic_partition}", error) from error
            except OSError as error:
                raise self.access_error(f"reading {self.topic_partition}", error) from error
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
        return StorageError(f"I/O error while {what}: {error}", self.parent_dir)

    def access_error(self, what: str, error: OSError) -> StorageError:
        """As `storage_error`, for work that leaves nothing half done: where the broker has no descriptor left, the
        disk is well and stays in use."""
        if self.suspects_lost_file(error):
            return LostFileError(f"I/O error while {what}: {error}", self.parent_dir)
        if error.errno in NO_DESCRIPTOR:
            if self.env.faults.is_new("descriptors"):
                logger.error("%s: out of file descriptors while %s: %s", self.parent_dir, what, error)
            return NoDescriptorError(f"I/O error while {what}: {error}", self.parent_dir)
        return self.storage_error(what, error)

    def suspects_lost_file(self, error: OSError) -> bool:
        """Whether one file of a segment is gone from a directory that is there. Then the scrub is told."""
        if not isinstance(error, FileNotFoundError) or not isinstance(error.filename, str):
            return False
        directory, name = os.path.split(error.filename)
        is_lost = is_of_segment(name) and name.endswith((LOG_SUFFIX, *INDEX_SUFFIXES))
        if is_lost and directory == self.directory and watched(os.path.isdir, directory):
            self.env.on_suspicion(self.topic_partition, offset_of(name))
            return True
        return False

    def offline_error(self) -> StorageError:
        return StorageError(f"{self.topic_partition}: the log directory {self.parent_dir} is offline", self.parent_dir)


@contextmanager
def both_locks(log: LogBase) -> Iterator[None]:
    """How background work takes both locks of a log.

    A slow sync may keep `files_lock`. This waits for it without the log's lock, which appends need.
    """
    while True:
        with log.lock:
            if log.files_lock.acquire(blocking=False):
                try:
                    yield
                finally:
                    log.files_lock.release()
                return
        with log.files_lock:
            pass
