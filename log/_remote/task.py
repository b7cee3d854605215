"""What a leader does in the store: claim the manifest, drop expired segments, sweep, and upload."""

from __future__ import annotations

import logging
import math
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import NamedTuple

from odradek.log._remote.alignment import align, refuse_wrong_store
from odradek.log._remote.local_segments import closed_segment
from odradek.log._remote.manifest import UNCLAIMED, Manifest
from odradek.log._remote.reader import Reader
from odradek.log._remote.remote_logs import RemoteLog
from odradek.log._remote.store import StoreError
from odradek.log._remote.sweep import Grace, delete_keys, displaced_retention_ms, unlisted
from odradek.log._remote.upload import Upload
from odradek.log._remote.writer import Leadership, ManifestWriter
from odradek.log.config import LogConfig
from odradek.log.errors import CorruptRecordError, LogError
from odradek.log.partition._damage import suspect
from odradek.log.partition._producer_replay import producer_snapshot_at
from odradek.timer.chance import Chance

logger = logging.getLogger("log.remote")

SWEEP_EVERY = 20
"""Runs between sweeps without a known reason. They find what a deposed leader wrote late."""
DELETIONS_PER_RUN = 100
"""Segments, so that uploads continue while a long history expires."""


class _Unfinished(NamedTuple):
    """An upload that the next run continues if this one fails. Its objects, the snapshot too, must not change."""

    extent: tuple[int, int, int]
    """The base offset, the end offset and the size."""
    upload: Upload
    snapshot: bytes


class LeaderTask:
    """The work of one `Leadership`. A partition runs one task at a time.

    `count` takes the name of one of Kafka's meters and an amount.
    """

    def __init__(
        self,
        remote: RemoteLog,
        reader: Reader,
        leadership: Leadership,
        chance: Chance,
        count: Callable[[str, int], None] = lambda name, amount: None,
    ) -> None:
        self.leadership = leadership
        self.has_more = False
        """Whether the last run has uploaded a segment or left deletions, so that more work may be waiting."""
        self._remote = remote
        self._reader = reader
        self._count = count
        self._writer = ManifestWriter(remote, leadership, chance)
        self._is_aligned = False
        self._grace = Grace()
        self._unfinished: _Unfinished | None = None
        self._runs_until_sweep = 0

    def run(self, delete_delay_ms: int) -> Iterator[int]:
        """Upload at most one segment. Yields the bytes uploaded after each request, where it may be paused or closed.

        Raises `Deposed`, `StoreError` and `LogError`; the next run continues safely.
        """
        self.has_more = False
        config = self.leadership.log.config
        if config.remote_log_copy_disable or not config.remote_storage_enable:
            self._unfinished = None
        if not config.remote_storage_enable:
            if self._is_current(config):
                yield from self._run_disabled(delete_delay_ms, config)
            return
        if not (self._is_aligned and self._writer.is_claimed):
            with self._counted("Copy", is_request=False):
                self._claim()
        self._synchronize()
        try:
            yield from self._sweep(config, delete_delay_ms, self._now_ms() - displaced_retention_ms(config))
            failure = None
        except StoreError as error:
            failure = error  # a store that refuses to delete must not fill the disks
        if not config.remote_log_copy_disable:
            yield from self._copy()
        if failure is not None:
            raise failure

    def _claim(self) -> None:
        self._is_aligned, self._runs_until_sweep = False, 0
        loaded = self._writer.read()
        if loaded is not None and loaded.manifest.leader_epoch != UNCLAIMED:
            self.leadership.log.lower_unrecorded_start(loaded.manifest.log_start_offset)
        refuse_wrong_store(None if loaded is None else loaded.manifest, self.leadership.log)
        self._writer.claim(loaded)
        align(self._writer, self._reader)
        self._is_aligned = True

    def _synchronize(self) -> None:
        """The higher recorded start wins; a new leader may not have heard of its predecessor's."""
        log, manifest = self.leadership.log, self._writer.manifest
        with log.lock:
            self.leadership.check()
            offset = min(manifest.log_start_offset, log.high_watermark)
            log.maybe_increment_log_start_offset(offset, "the remote manifest starts there")
        updated = manifest.starting_at(log.recorded_start)
        if updated is not manifest or self.leadership.describe() != (manifest.partition_count, manifest.configs):
            self._runs_until_sweep = 0
            with self._counted("Delete", is_request=False):
                self._writer.commit(updated)

    def _run_disabled(self, delete_delay_ms: int, config: LogConfig) -> Iterator[int]:
        """The manifest stays, empty, since it fences earlier leaders."""
        writer = self._writer
        if self._is_aligned or not writer.is_claimed:
            self._is_aligned = False
            with self._counted("Delete", is_request=False):
                loaded = writer.read()
                if loaded is None or loaded.manifest.leader_epoch == UNCLAIMED:
                    return
                start, revision = self.leadership.log.log_start_offset, loaded.manifest.revision
                writer.claim(loaded._replace(manifest=Manifest(revision, log_start_offset=start, was_cut=True)))
            self._runs_until_sweep = 0
        yield from self._sweep(config, delete_delay_ms, math.inf)

    def _is_current(self, config: LogConfig) -> bool:
        log = self.leadership.log
        return log.env.is_config_current(log.topic_partition, log.topic_id, config)

    def _sweep(self, config: LogConfig, delay_ms: int, displaced_since_ms: float) -> Iterator[int]:
        if self._runs_until_sweep > 0:
            self._runs_until_sweep -= 1
            return
        store, place = self._remote.store, self._remote.place
        with self._counted("Delete", is_request=False):
            names = unlisted(store, place, self._writer.manifest, displaced_since_ms)
        if self._unfinished is not None:
            names = [name for name in names if name != self._unfinished.upload.name]
        expired = self._grace.expired(names, self.leadership.log.env.clock.monotonic_ms(), delay_ms)
        if expired and not self._is_current(config):
            return
        for name in expired[:DELETIONS_PER_RUN]:
            with self._counted("Delete"):
                yield from (0 for _ in delete_keys(store, store.keys(place.key(name))))
        self.has_more = len(expired) > DELETIONS_PER_RUN
        if len(expired) == len(names) and not self.has_more and self._unfinished is None:
            self._runs_until_sweep = SWEEP_EVERY

    def _copy(self) -> Iterator[int]:
        log, manifest = self.leadership.log, self._writer.manifest
        closed = closed_segment(self.leadership, manifest.end_offset)
        if closed is None:
            self._unfinished = None
            return
        runs_until_sweep, self._runs_until_sweep = self._runs_until_sweep, 0  # an upload that fails leaves objects
        with self._counted("Copy"):
            # After a power failure, this leader could otherwise write other records at these offsets in this epoch.
            log.flush_up_to(closed.end_offset)
            remote, epoch = self._remote, self.leadership.epoch
            extent = manifest.end_offset, closed.end_offset, closed.records.size
            if self._unfinished is None or self._unfinished.extent != extent:
                upload = Upload(remote.store, remote.place, manifest.end_offset, epoch, self._writer.chance)
                self._unfinished = _Unfinished(extent, upload, producer_snapshot_at(log, closed.end_offset))
            _, upload, snapshot = self._unfinished
            position = upload.size
            while position < closed.records.size:
                try:
                    size = upload.add(closed.read(position))
                except CorruptRecordError:
                    suspect(log, closed.end_offset - 1)
                    raise
                position += size
                self._count("RemoteCopyBytesPerSec", size)
                yield size
                self.leadership.check()
                if log.config.remote_log_copy_disable or not log.config.remote_storage_enable:
                    return
            segment = upload.finish(closed.end_offset, closed.aborted, snapshot, self._now_ms())
            with log.lock:
                start, epochs = log.recorded_start, log.leader_epoch_cache.entries
            self._writer.commit(manifest.with_segment(segment, epochs).starting_at(start))
        self._unfinished = None
        logger.info("%s: uploaded offsets %d to %d", remote.place, segment.base_offset, segment.end_offset - 1)
        self.has_more = True
        if start <= manifest.log_start_offset:
            self._runs_until_sweep = runs_until_sweep

    @contextmanager
    def _counted(self, kind: str, *, is_request: bool = True) -> Iterator[None]:
        if is_request:
            self._count(f"Remote{kind}RequestsPerSec", 1)
        try:
            yield
        except (StoreError, LogError):
            self._count(f"Remote{kind}ErrorsPerSec", 1)
            raise

    def _now_ms(self) -> int:
        return self.leadership.log.env.clock.wall_ms()
