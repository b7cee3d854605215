"""The leader's writes to a manifest and to its intent.

Every write is conditional on the version that this leader wrote last, and a new leader begins by rewriting both
objects with its own epoch. So a deposed leader's write either precedes that claim or fails.

A write that failed may still land. The next claim decides: it reads whatever is there and replaces that version, after
which no earlier request can succeed. Until then, nothing is concluded and nothing is deleted.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import NamedTuple

from odradek.log.partition.partition_log import PartitionLog
from odradek.log.remote.intent import DECIDING, Contradiction, Intent, Recorded, command_for, load_intent, save_intent
from odradek.log.remote.manifest import UNCLAIMED, Manifest
from odradek.log.remote.manifest_format import Loaded, load, save
from odradek.log.remote.remote_logs import RemoteLog
from odradek.log.remote.store.interface import Damaged, StoreError
from odradek.platform.chance import Chance

EPOCH_MARGIN = 1_000
"""How far a leader epoch that has gone back is raised past the store's. Others may have been used above that."""
_REMEMBERED = 32
"""Deleted segments that stay doomed, in case a request of their upload lands late."""


class Deposed(Exception):
    """This broker no longer leads the partition in this epoch."""


@dataclass(frozen=True, slots=True)
class Leadership:
    """One leader epoch of a partition on this broker."""

    log: PartitionLog
    epoch: int
    is_current: Callable[[], bool]
    """Whether it has lasted until now, with this log. Takes no lock."""
    adopt: Callable[[Manifest, bytes, int, bool], bool]
    """Continue the log at the manifest's end, with that producer snapshot; False unless the log ends at the given
    offset. The last argument asks to set its segments aside instead of deleting them."""
    describe: Callable[[], tuple[int, Mapping[str, str]]]
    """The topic's partition count and configs."""
    serve: Callable[[bool], None]
    """Begin to take requests, or refuse them however long the store is down."""
    ask_for_epoch: Callable[[int], None]
    """Ask the controller for this leader epoch. Does not block."""
    generation: Callable[[int], int | None]
    """Raise the generation of the settings in ZooKeeper to at least this, and return it. None without a response."""
    is_sole: Callable[[], bool]
    """Whether no copy of the cluster is found to use the store, after a look for one. Does not block."""
    unclean_epoch: int = -1
    """That of the last unclean election that this replica knows of."""

    def check(self) -> None:
        """Raises `Deposed`. What was read from the log before a successful check is this leader's history."""
        if not self.is_current():
            raise Deposed(f"{self.log.topic_partition}: leader epoch {self.epoch} has ended")


class Found(NamedTuple):
    """What the store has of a partition, in the order of the reads: a listed upload is in the intent already."""

    names: list[str]
    recorded: Recorded
    manifest: Manifest | None
    version: str | None


class ManifestWriter:
    """Writes the manifest and the intent for one leadership.

    It is for one thread at a time. Its methods raise `Deposed` and `StoreError`.
    """

    def __init__(self, remote: RemoteLog, leadership: Leadership, chance: Chance) -> None:
        self.remote = remote
        self.leadership = leadership
        self.chance = chance
        self._committed: Loaded | None = None
        self._recorded = Recorded(Intent(), None)

    @property
    def is_claimed(self) -> bool:
        """Whether the last write succeeded, and is still the newest that this broker has read."""
        return self._committed is not None and self._committed.manifest.revision == _revision(self.remote.manifest)

    @property
    def manifest(self) -> Manifest:
        """What was committed last. Call it only after a write that succeeded."""
        assert self._committed is not None
        return self._committed.manifest

    @property
    def intent(self) -> Intent:
        """What was recorded last."""
        return self._recorded.intent

    def is_intent_changed(self) -> bool:
        """Whether someone else has written the intent, as an operator's command does. Reads the store."""
        return load_intent(self.remote.store, self.remote.place).version != self._recorded.version

    def read(self) -> Found:
        """Read the partition's listing, intent and manifest, as the first half of a claim."""
        self._committed = None
        store, place = self.remote.store, self.remote.place
        names, recorded = store.folders(place.data_prefix), Recorded(Intent(), None)
        try:
            recorded = self._read_intent()
            manifest, version = load(store, place, self.remote.manifest) or (None, None)
        except Damaged as error:
            if self.leadership.log.log_end_offset < recorded.intent.end_offset:
                self.leadership.serve(False)
            raise Contradiction(f"{error}; if that lasts, run {command_for('rebuild', place)}") from error
        if manifest is not None:
            self.remote.saw(manifest)
        return Found(names, recorded, manifest, version)

    def _read_intent(self) -> Recorded:
        """Read the intent. If it is damaged or refused, the manifest can still show that the log is behind."""
        store, place = self.remote.store, self.remote.place
        try:
            return load_intent(store, place)
        except StoreError:
            with suppress(StoreError):
                loaded = load(store, place, self.remote.manifest)
                if loaded is not None and self.leadership.log.log_end_offset < loaded.manifest.end_offset:
                    self.leadership.serve(False)
            raise

    def claim(self, found: Found, manifest: Manifest, *, is_behind: bool = False) -> None:
        """Fence earlier leaders and earlier requests, whose uploads are thereby abandoned.

        A cluster that is older than the store may be a copy whose original still runs, so its settings are doubted.
        It shows by a restored ZooKeeper, or by a log that `is_behind` the uploads.
        """
        self._recorded = found.recorded
        is_outdated = not self.intent.revision or self.intent.lacks_uploads_of(manifest)
        if is_behind or self._is_restored(manifest) or (is_outdated and self._has_other_settings(manifest)):
            self.record(self.intent.doubting())
        self._write(manifest, found.version, self.intent.abandoning_uploads())

    def _is_restored(self, manifest: Manifest) -> bool:
        leadership = self.leadership
        is_in_use = bool(manifest.segments) or leadership.log.config.remote_storage_enable
        has_jumped = leadership.epoch - manifest.leader_epoch >= EPOCH_MARGIN // 2
        return manifest.leader_epoch != UNCLAIMED and is_in_use and has_jumped

    def _has_other_settings(self, manifest: Manifest) -> bool:
        _, configs = self.leadership.describe()
        is_in_use = manifest.leader_epoch != UNCLAIMED and bool(manifest.segments)
        return is_in_use and any(configs.get(key) != manifest.configs.get(key) for key in DECIDING)

    def commit(self, manifest: Manifest, kept: Collection[str] = ()) -> None:
        """Replace `self.manifest`. What it no longer names is doomed, apart from `kept`."""
        if dropped := self.manifest.names - manifest.names:
            doomed = (*self.intent.doomed, *sorted(dropped.difference(kept)))
            self.record(replace(self.intent, doomed=doomed, log_start_offset=manifest.log_start_offset))
        assert self._committed is not None
        self._write(manifest, self._committed.version, self.intent)

    def begin(self, name: str) -> None:
        """Record an upload in the intent, before its first object. That abandons the previous one."""
        self.record(replace(self.intent.abandoning_uploads(), uploads=(name,)))

    def doom(self, names: Collection[str]) -> None:
        if new := sorted(set(names).difference(self.intent.doomed)):
            self.record(replace(self.intent, doomed=(*self.intent.doomed, *new)))

    def forget_all_but(self, present: Collection[str]) -> None:
        """Forget the older doomed names that have no objects any more. The store learns it with the next write."""
        doomed = self.intent.doomed
        left = (*(name for name in doomed[:-_REMEMBERED] if name in present), *doomed[-_REMEMBERED:])
        self._recorded = self._recorded._replace(intent=replace(self.intent, doomed=left))

    def record(self, intent: Intent) -> None:
        """Replace `self.intent`."""
        committed, self._committed = self._committed, None
        self.leadership.check()
        self._recorded = save_intent(self.remote.store, self.remote.place, intent, self._recorded.version)
        self._committed = committed

    def _write(self, manifest: Manifest, version: str | None, intent: Intent) -> None:
        leadership, remote = self.leadership, self.remote
        self._committed = None
        partition_count, configs = leadership.describe()
        manifest = replace(
            manifest,
            revision=max(manifest.revision, intent.revision, _revision(remote.manifest)) + 1,
            leader_epoch=leadership.epoch,
            written_ms=leadership.log.env.clock.wall_ms(),
            high_watermark=leadership.log.high_watermark,
            partition_count=partition_count,
            configs=configs,
        )
        leadership.check()
        self._committed = committed = save(remote.store, remote.place, manifest, version, self.chance)
        remote.saw(committed.manifest)
        self.record(intent.after(committed.manifest))


def _revision(manifest: Manifest | None) -> int:
    return 0 if manifest is None else manifest.revision
