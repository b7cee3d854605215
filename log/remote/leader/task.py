"""What a leader does in the store: claim the manifest, drop expired segments, sweep, and upload."""

from __future__ import annotations

import logging
import math
from collections.abc import Callable, Generator, Iterator
from contextlib import contextmanager
from dataclasses import replace
from typing import NamedTuple

from odradek.log.config import LogConfig
from odradek.log.errors import CorruptRecordError, LogError
from odradek.log.partition.damage import suspect
from odradek.log.partition.producer_replay import producer_snapshot_at
from odradek.log.remote.batches import below
from odradek.log.remote.intent import Contradiction, Hole, changes_of, command_for, deciding_settings
from odradek.log.remote.leader.alignment import align, give_up, new_upload
from odradek.log.remote.leader.local_segments import closed_segment
from odradek.log.remote.leader.retention import first_missing, leave_store
from odradek.log.remote.leader.sweep import Grace, deletable, delete_keys, displaced_retention_ms
from odradek.log.remote.leader.takeover import refuse_outdated, require_later_epoch, take_over
from odradek.log.remote.leader.writer import Leadership, ManifestWriter
from odradek.log.remote.manifest import UNCLAIMED, Manifest, Segment
from odradek.log.remote.reader import Reader
from odradek.log.remote.remote_logs import RemoteLog
from odradek.log.remote.store.interface import StoreError
from odradek.log.remote.upload import Upload
from odradek.platform.chance import Chance
from odradek.timer.backoff import Backoff

logger = logging.getLogger("log.remote.leader.task")

SWEEP_EVERY = 20
"""Runs between sweeps without a known reason. They find what a deposed leader wrote late."""
MAX_SWEEP_SPACING = 128
"""That number doubles with each sweep that finds nothing, up to this factor."""
DELETIONS_PER_RUN = 100
"""Segments, so that uploads continue while a long history expires."""


class SettingsCheck:
    """Keeps one leadership from deleting by settings that are older than those that the store has seen.

    Each change of the deciding settings gets a higher generation, first in ZooKeeper and then in the intent. So a
    ZooKeeper that has gone back has a lower one than the store, and keeps it, whatever is changed afterwards.
    `may_delete` is for any thread, the rest for the leader's task.
    """

    def __init__(self, writer: ManifestWriter) -> None:
        self._writer = writer
        self._generation: int | None = None  # lock-free: replaced in one step

    def reset(self) -> None:
        """Allow nothing until `settle` has succeeded again."""
        self._generation = None

    def may_delete(self, config: LogConfig) -> bool:
        """Whether this config is current enough to delete by. It asks ZooKeeper, but not the store."""
        needed = self._generation
        if needed is None or not (self._writer.leadership.is_sole() and self.is_current(config)):
            return False
        found = self._writer.leadership.generation(0)
        if found is not None and found < needed:
            self.reset()
        return found is not None and found >= needed

    def is_current(self, config: LogConfig) -> bool:
        log = self._writer.leadership.log
        return log.env.is_config_current(log.topic_partition, log.topic_id, config)

    def settle(self, config: LogConfig) -> bool:
        """Record the settings, or the doubt about them. Returns whether the store vouches for them.

        Call it after a claim. Raises `Deposed` and `StoreError`.
        """
        writer, values = self._writer, deciding_settings(config)
        intent, generation = writer.intent, writer.leadership.generation
        if (self._generation, values, None) == (intent.generation, intent.settings, intent.doubted):
            return True
        if not self.is_current(config) or (found := generation(0)) is None:
            return False
        is_doubted = found < intent.generation or intent.doubted is not None
        if is_doubted and not (intent.is_accepted and intent.doubted == values):
            self.reset()
            if intent.doubted != values:
                writer.record(replace(intent, doubted=values, is_accepted=False))
            return False
        if is_doubted:
            intent = replace(intent, doubted=None, is_accepted=False, doubted_below=writer.manifest.end_offset)
        if is_doubted or values != intent.settings:
            number = max(found, intent.generation) + 1
            if generation(number) is None:
                return False
            writer.record(replace(intent, generation=number, settings=values))
        self._generation = writer.intent.generation
        return True

    def refuse_doubted(self) -> None:
        """Raises `Contradiction` while the settings await an operator."""
        intent, place = self._writer.intent, self._writer.remote.place
        if intent.doubted is not None:
            raise Contradiction(
                f"nothing is deleted, since ZooKeeper may have gone back ({changes_of(intent)}); check the topic's "
                f"configs and that no other cluster uses the store, and then run {command_for('accept', place)}"
            )


class _Unfinished(NamedTuple):
    """An upload that the next run continues if this one fails. Its objects, the snapshot too, must not change."""

    offsets: range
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
        self.settings = SettingsCheck(self._writer)
        self._is_tiered: bool | None = None
        """How the topic was configured at the claim."""
        self._common: int | None = None
        """From the claim until the manifest is aligned: where it parts from the log."""
        self._nothing_to_delete: LogConfig | None = None
        self._grace = Grace()
        self._unfinished: _Unfinished | None = None
        self._runs_until_sweep = self._sweep_spacing = 0

    def run(self, delete_delay_ms: int) -> Iterator[int]:
        """Upload at most one segment. Yields the bytes uploaded after each request, where it may be paused or closed.

        Raises `Deposed`, `StoreError` and `LogError`; the next run continues safely.
        """
        self.has_more = False
        config = self.leadership.log.config
        if config.remote_log_copy_disable or not config.remote_storage_enable:
            self._unfinished = None
        try:
            is_tiered = config.remote_storage_enable and config.after_leaving_store is None
            yield from (self._run_tiered if is_tiered else self._run_disabled)(delete_delay_ms, config)
        except Contradiction:
            self.settings.reset()
            raise

    def _run_tiered(self, delete_delay_ms: int, config: LogConfig) -> Iterator[int]:
        writer = self._writer
        with self._counted("Copy", is_request=False):
            if self._needs_claim(is_tiered=True):
                self._common = take_over(writer, self._reader)
                self._is_tiered = True
            is_settled, is_sole = self.settings.settle(config), self.leadership.is_sole()
            cuts_front = self.leadership.log.recorded_start > writer.manifest.log_start_offset
            cuts_end = self._common is not None and self._common < writer.manifest.end_offset
            if (cuts_front and not is_settled) or ((cuts_front or cuts_end) and not is_sole):
                self.settings.refuse_doubted()
                return
            if self._common is not None:
                align(writer, self._reader, self._common)
                self._common = None
        yield from self._fill_holes()
        self._synchronize()
        try:
            if is_settled:
                yield from self._sweep(config, delete_delay_ms, self._now_ms() - displaced_retention_ms(config))
            failure = None
        except StoreError as error:
            if not writer.is_claimed:
                raise
            failure = error  # a store that refuses to delete must not fill the disks
        yield from self._upload_again()
        if not config.remote_log_copy_disable:
            yield from self._copy()
        self.settings.refuse_doubted()
        if failure is not None:
            raise failure

    def _needs_claim(self, *, is_tiered: bool) -> bool:
        """Whether the manifest must be claimed again.

        While the settings are doubted, each run looks whether an operator has accepted them.
        """
        writer = self._writer
        is_claimed = self._is_tiered == is_tiered and writer.is_claimed
        if is_claimed and (writer.intent.doubted is None or not writer.is_intent_changed()):
            return False
        self._is_tiered, self._unfinished, self._runs_until_sweep = None, None, 0
        return True

    def _local_holes(self) -> list[range]:
        log, writer = self.leadership.log, self._writer
        return writer.intent.holes_from(writer.manifest, max(log.local_log_start_offset, log.recorded_start))

    def _fill_holes(self) -> Iterator[int]:
        """Upload the offsets that a rebuild has given up, as far as the local log has them."""
        writer, log = self._writer, self.leadership.log
        for hole in self._local_holes():
            if closed_segment(self.leadership, hole.stop - 1) is None:
                return
            self._runs_until_sweep = 0
            with self._counted("Copy"):
                segment = yield from self._upload(hole.start, hole.stop)
                if segment is None:
                    return
                manifest, intent = writer.manifest, writer.intent
                rest = (it for it in intent.holes_in(manifest) if it.start < hole.start and it.stop == hole.stop)
                if left := [Hole.of(manifest, range(each.start, hole.start)) for each in rest]:
                    writer.record(replace(intent, holes=tuple(sorted({*intent.holes, *left}))))
                writer.commit(manifest.filled_by(segment, manifest.epochs_before(log.leader_epoch_cache.entries)))
            logger.warning("%s: uploaded offsets %d to %d again", log.topic_partition, hole.start, hole.stop - 1)

    def _synchronize(self) -> None:
        """Give the log and the manifest the higher of their recorded starts, and the manifest the topic's configs.

        A new leader may not have heard of its predecessor's start.
        """
        log, manifest = self.leadership.log, self._writer.manifest
        with log.lock:
            self.leadership.check()
            offset = min(manifest.log_start_offset, log.high_watermark, *(each.start for each in self._local_holes()))
            if offset > log.recorded_start:  # or the manifest may only repeat a start that has passed missing files
                log.offsets.maybe_increment_log_start_offset(offset, "the remote manifest starts there")
        updated = manifest.starting_at(log.recorded_start)
        if updated is not manifest or self.leadership.describe() != (manifest.partition_count, manifest.configs):
            self._runs_until_sweep = 0
            with self._counted("Delete", is_request=False):
                self._writer.commit(updated)

    def _run_disabled(self, delete_delay_ms: int, config: LogConfig) -> Iterator[int]:
        """Delete the remote records of a topic whose tiering is disabled, if that is confirmed.

        The manifest stays, empty, since it fences earlier leaders.
        """
        writer, is_confirmed = self._writer, config.remote_log_delete_on_disable
        if config is self._nothing_to_delete:
            return
        with self._counted("Delete", is_request=False):
            if self._needs_claim(is_tiered=False):
                if not (self.settings.is_current(config) and self._claim_untiered(config)):
                    return
                self._is_tiered, self._common = False, 0
            manifest = writer.manifest
            if manifest.segments and not is_confirmed:
                raise Contradiction(
                    f"the topic is not tiered, but the store has its offsets {manifest.log_start_offset} to "
                    f"{manifest.end_offset - 1}; set remote.storage.enable=true to keep them, or "
                    "remote.log.delete.on.disable=true to delete them"
                )
            if not self.settings.settle(config):
                self.settings.refuse_doubted()
                return
            if self._common is not None:
                if not self.settings.may_delete(config):
                    return
                leave_store(log := self.leadership.log, config)
                if log.local_log_start_offset > log.log_start_offset:  # it is tiered again
                    return
                give_up(writer)
                start = log.log_start_offset
                writer.commit(Manifest(manifest.revision, log_start_offset=start, was_cut=True))
                self._common = None
        yield from self._sweep(config, delete_delay_ms, math.inf if is_confirmed else -math.inf)

    def _claim_untiered(self, config: LogConfig) -> bool:
        """Claim the manifest of a topic that is not tiered. Returns False if the partition never was.

        A log that ends before the uploads must not reuse their offsets.
        """
        writer, leadership = self._writer, self.leadership
        found = writer.read()
        manifest = found.manifest
        if manifest is None or manifest.leader_epoch != UNCLAIMED:  # or a restore is writing
            refuse_outdated(writer, found)
        if manifest is None or manifest.leader_epoch == UNCLAIMED:
            leadership.serve(True)
            leave_store(leadership.log, config)
            self._nothing_to_delete = config
            return False
        leadership.serve(not manifest.segments or manifest.end_offset <= leadership.log.log_end_offset)
        require_later_epoch(writer, found)
        writer.claim(found, manifest)
        return True

    def _sweep(self, config: LogConfig, delay_ms: int, displaced_since_ms: float) -> Iterator[int]:
        if self._runs_until_sweep > 0:
            self._runs_until_sweep -= 1
            return
        writer, store, place = self._writer, self._remote.store, self._remote.place
        with self._counted("Delete", is_request=False):
            if writer.intent.uploads and self._unfinished is None:
                writer.record(writer.intent.abandoning_uploads())
            names, displaced = deletable(writer, displaced_since_ms)
            expired = self._grace.expired(names, self.leadership.log.env.clock.monotonic_ms(), delay_ms)
            if expired and not self.settings.may_delete(config):
                return
            writer.doom(displaced if expired else ())
        for name in expired[:DELETIONS_PER_RUN]:
            with self._counted("Delete"):
                yield from (0 for _ in delete_keys(store, store.keys(place.key(name))))
        writer.forget_all_but({*names}.difference(expired[:DELETIONS_PER_RUN]))
        self.has_more = len(expired) > DELETIONS_PER_RUN
        if len(expired) == len(names) and not self.has_more and self._unfinished is None:
            self._sweep_spacing = 1 if names else Backoff(1, MAX_SWEEP_SPACING).following(self._sweep_spacing)
            self._runs_until_sweep = SWEEP_EVERY * self._sweep_spacing

    def _upload_again(self) -> Iterator[int]:
        """Replace a segment that has lost an object, if the local log still has all its records."""
        remote, manifest, old = self._remote, self._writer.manifest, self._remote.missing
        if old is None or manifest.segment_at(old.end_offset - 1) != old:
            return
        start = max(old.base_offset, manifest.log_start_offset)
        if start < self.leadership.log.local_log_start_offset:
            return
        if closed_segment(self.leadership, old.end_offset - 1) is None:
            return
        with self._counted("Copy"):
            if first_missing(remote, manifest, start, old.end_offset) is not None:
                self._runs_until_sweep = 0
                new = yield from self._upload(start, old.end_offset)
                if new is None:
                    return
                if old.last_offset >= start and (new.last_offset, new.last_checksum) != (
                    old.last_offset,
                    old.last_checksum,
                ):
                    raise CorruptRecordError(f"the local log does not end the segment {old.name} as the store did")
                self._writer.commit(manifest.replacing(old, new))
                logger.warning("%s: uploaded offsets %d to %d again", remote.place, start, old.end_offset - 1)
        remote.missing, self.has_more = None, True

    def _copy(self) -> Iterator[int]:
        log, manifest = self.leadership.log, self._writer.manifest
        closed = closed_segment(self.leadership, manifest.end_offset)
        if closed is None:
            self._unfinished = None
            return
        runs_until_sweep, self._runs_until_sweep = self._runs_until_sweep, 0  # an upload that fails leaves objects
        with self._counted("Copy"):
            segment = yield from self._upload(manifest.end_offset, closed.end_offset)
            if segment is None:
                return
            self._writer.commit(manifest.with_segment(segment, manifest.epochs_before(log.leader_epoch_cache.entries)))
        logger.info("%s: uploaded offsets %d to %d", log.topic_partition, segment.base_offset, segment.end_offset - 1)
        self.has_more, self._runs_until_sweep = True, runs_until_sweep

    def _upload(self, start: int, end: int) -> Generator[int, None, Segment | None]:
        """Upload these local offsets as one segment.

        None if the log no longer has them, or uploads have been stopped.
        """
        log, config = self.leadership.log, self.leadership.log.config
        # After a power failure, this leader could otherwise write other records at these offsets in this epoch.
        log.flush_up_to(end)
        if self._unfinished is None or self._unfinished.offsets != range(start, end):
            self._unfinished, snapshot = None, producer_snapshot_at(log, end)
            self._unfinished = _Unfinished(range(start, end), new_upload(self._writer, start), snapshot)
        _, upload, snapshot = self._unfinished
        aborted, offset, position = [], start, upload.size
        while offset < end:
            closed = closed_segment(self.leadership, offset)
            if closed is None:
                return None
            while position < closed.records.size:
                try:
                    data = closed.read(position)
                    size = upload.add(data if closed.end_offset <= end else below(data, end))
                except CorruptRecordError:
                    suspect(log, closed.end_offset - 1)
                    raise
                if not size:
                    break
                position += size
                self._count("RemoteCopyBytesPerSec", size)
                yield size
                self.leadership.check()
                if log.config.remote_log_copy_disable > config.remote_log_copy_disable:
                    return None
                if not log.config.remote_storage_enable:
                    return None
            aborted += closed.aborted
            offset, position = closed.end_offset, position - closed.records.size
        segment = upload.finish(end, aborted, snapshot, self._now_ms())
        self._unfinished = None
        return segment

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
