"""The leader's writes to a manifest.

Every write is conditional on the version that this leader wrote last, and a new leader begins by rewriting the
manifest with its own epoch. So a deposed leader's write either precedes that claim or fails.

A write that failed may still land. The next claim decides: it reads whatever is there and replaces that version, after
which no earlier request can succeed. Until then, nothing is concluded and nothing is deleted.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace

from odradek.log._remote.manifest import Manifest
from odradek.log._remote.manifest_format import Loaded, load, save
from odradek.log._remote.remote_logs import RemoteLog
from odradek.log.partition.partition_log import PartitionLog
from odradek.timer.chance import Chance


class Deposed(Exception):
    """This broker no longer leads the partition in this epoch."""


@dataclass(frozen=True, slots=True)
class Leadership:
    """One leader epoch of a partition on this broker."""

    log: PartitionLog
    epoch: int
    holds: Callable[[], bool]
    """Whether it has lasted until now, with this log. Takes no lock."""
    adopt: Callable[[Manifest, bytes], bool]
    """Continue the log at the manifest's end, with that producer snapshot; False if it has records by now."""
    describe: Callable[[], tuple[int, Mapping[str, str]]]
    """The topic's partition count and configs."""

    def check(self) -> None:
        """Raises `Deposed`. What was read from the log before a successful check is this leader's history."""
        if not self.holds():
            raise Deposed(f"{self.log.topic_partition}: leader epoch {self.epoch} has ended")


class ManifestWriter:
    """For one thread at a time. Its methods raise `Deposed` and `StoreError`."""

    def __init__(self, remote: RemoteLog, leadership: Leadership, chance: Chance) -> None:
        self.remote = remote
        self.leadership = leadership
        self.chance = chance
        self._committed: Loaded | None = None

    @property
    def is_claimed(self) -> bool:
        """Whether the last write succeeded, and is still the newest that this broker has read."""
        return self._committed is not None and self._committed.manifest.revision == _revision(self.remote.manifest)

    @property
    def manifest(self) -> Manifest:
        """What was committed last. Call it only after a write that succeeded."""
        assert self._committed is not None
        return self._committed.manifest

    def read(self) -> Loaded | None:
        """The first half of a claim."""
        self._committed = None
        loaded = load(self.remote.store, self.remote.place, self.remote.manifest)
        if loaded is not None:
            self.remote.saw(loaded.manifest)
            if loaded.manifest.leader_epoch > self.leadership.epoch:
                raise Deposed(f"{self.remote.place}: the manifest has leader epoch {loaded.manifest.leader_epoch}")
        return loaded

    def claim(self, loaded: Loaded | None) -> None:
        """Fence earlier leaders and earlier requests. `loaded` is the result of `read`."""
        if loaded is None:
            self._write(Manifest(log_start_offset=self.leadership.log.log_start_offset), None)
        else:
            self._write(*loaded)

    def commit(self, manifest: Manifest) -> None:
        """Replace `self.manifest`."""
        assert self._committed is not None
        self._write(manifest, self._committed.version)

    def _write(self, manifest: Manifest, version: str | None) -> None:
        leadership, remote = self.leadership, self.remote
        self._committed = None
        partition_count, configs = leadership.describe()
        manifest = replace(
            manifest,
            revision=max(manifest.revision, _revision(remote.manifest)) + 1,
            leader_epoch=leadership.epoch,
            written_ms=leadership.log.env.clock.wall_ms(),
            high_watermark=leadership.log.high_watermark,
            partition_count=partition_count,
            configs=configs,
        )
        leadership.check()
        self._committed = save(remote.store, remote.place, manifest, version, self.chance)
        remote.saw(self._committed.manifest)


def _revision(manifest: Manifest | None) -> int:
    return 0 if manifest is None else manifest.revision
