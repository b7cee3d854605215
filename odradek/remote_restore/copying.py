"""Copies one partition's remote segments to a new topic, so that no epoch or producer of the old cluster matters.

Every batch gets leader epoch 0, the producer snapshots are empty, and open transactions are aborted. The copy's
manifest is committed after each segment, so a second run continues where the first one stopped. It verifies what
is there, so of the source and the copy, the one that is intact counts.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, replace
from functools import partial
from typing import cast

from odradek.client.errors import CommandError
from odradek.log.partition.leader_epoch import EpochEntry
from odradek.log.records.batch import RecordBatch
from odradek.log.records.record import ControlType, EndTxnMarker, build_end_txn_marker
from odradek.log.remote.batches import NO_PRODUCERS, batches_in
from odradek.log.remote.intent import load_intent, save_intent
from odradek.log.remote.manifest import UNCLAIMED, Manifest, Segment
from odradek.log.remote.manifest_format import load, save
from odradek.log.remote.reader import Reader
from odradek.log.remote.store.interface import Damaged, NotFound, Store
from odradek.log.remote.store.layout import Place
from odradek.log.remote.upload import Upload
from odradek.log.segments.txn_index import AbortedTxn
from odradek.platform.chance import Chance
from odradek.remote_restore.salvage import Salvage
from odradek.remote_restore.sources import SourcePartition
from odradek.timer.clock import Clock

_EPOCH = 0
_EPOCHS = (EpochEntry(_EPOCH, 0),)
_Start = Callable[[int], Upload]
"""Begins an upload at a base offset."""


def is_copy(copy: Segment, original: Segment) -> bool:
    """Checksums cannot tell, because they cover the leader epochs."""
    differing = {"name": "", "uploaded_ms": 0, "index_checksum": 0, "snapshot_checksum": 0}
    return {**copy._asdict(), **differing} == {**original._asdict(), **differing}


class _Nowhere:
    """In place of a store, to see what would be written."""

    def put(self, key: str, data: object) -> None:
        pass


_NOWHERE = cast(Store, _Nowhere())


@dataclass(frozen=True)
class Copier:
    """`progress` is called with the bytes of each part that is copied, and of each segment that already was.

    The methods return the source with the gaps that they have found, and raise CommandError and StoreError.
    """

    reader: Reader
    to_store: Store
    partition_count: int
    clock: Clock
    chance: Chance
    progress: Callable[[int], None]
    allows_gaps: bool = False

    def copy(self, source: SourcePartition, to: Place) -> SourcePartition:
        """To a topic that is not tiered yet."""
        manifest, version = load(self.to_store, to) or (Manifest(), None)
        if manifest.leader_epoch != UNCLAIMED:
            raise CommandError(f"{to} has been tiered before; delete the topic, or name another with --as")

        def commit(changed: Manifest) -> None:
            nonlocal manifest, version
            changed = replace(
                changed,
                revision=manifest.revision + 1,
                written_ms=self.clock.wall_ms(),
                high_watermark=changed.end_offset,
                partition_count=self.partition_count,
            )
            manifest, version = save(self.to_store, to, changed, version, self.chance)

        commit(earlier := _reusable(manifest, source.manifest))
        salvage = Salvage(self.reader, source, self.allows_gaps)
        for segment in source.manifest.segments:
            copy = self._reused(salvage, segment, to, earlier) or self.copy_segment(segment, salvage, self.uploader(to))
            if manifest.segment_at(copy.end_offset - 1) != copy:
                commit(manifest.ending_by(copy.base_offset).with_segment(copy, _EPOCHS))
        source = salvage.result()
        if source.open_transactions:
            commit(manifest.with_segment(self._markers(source, self.uploader(to)), _EPOCHS))
        self._record_gaps(source, to, manifest)
        return source

    def _record_gaps(self, source: SourcePartition, to: Place, copy: Manifest) -> None:
        """So that a restore of the copy lists them too. The copy reuses the offsets of a gap at its end."""
        known = (range(first, last + 1) for first, last in source.gaps if last is not None)
        intent, version = load_intent(self.to_store, to)
        changed = intent.with_holes(copy, [each for each in known if each.stop <= source.manifest.end_offset])
        if changed != intent:
            save_intent(self.to_store, to, changed, version)

    def rehearse(self, source: SourcePartition, to: Place | None = None, mends: bool = True) -> SourcePartition:
        """Read as `copy` does; the result has the segments that it would write.

        `to` has the copy of an earlier run. With `mends`, which is for a finished one that leaders have adopted, its
        damaged segments are written again in place.
        """
        loaded = None if to is None else load(self.to_store, to)
        finished, to = Manifest() if loaded is None else loaded.manifest, to or source.place
        salvage, earlier = Salvage(self.reader, source, self.allows_gaps), _reusable(finished, source.manifest)
        nowhere, silent = replace(self, to_store=_NOWHERE).uploader(to), replace(self, progress=lambda _: None)
        copies = []

        def mend(planned: Segment, write: Callable[[_Start], Segment]) -> None:
            copy = finished.segment_at(planned.end_offset - 1) if mends else None
            if copy is not None and copy.index_checksum == planned.index_checksum and not self._is_intact(to, copy):
                write(self.uploader(to, copy.name))

        for segment in source.manifest.segments:
            copy = self._reused(salvage, segment, to, earlier)
            if copy is None:
                again = partial(silent.copy_segment, segment, salvage.fork())
                mend(copy := self.copy_segment(segment, salvage, nowhere), again)
            copies.append(copy)
        source = salvage.result()
        if source.open_transactions:
            mend(self._markers(source, nowhere), partial(self._markers, source))
        return replace(source, manifest=replace(source.manifest, segments=tuple(copies)))

    def uploader(self, to: Place, name: str = "") -> _Start:
        return lambda base_offset: Upload(self.to_store, to, base_offset, _EPOCH, self.chance, name)

    def _reused(self, salvage: Salvage, segment: Segment, to: Place, earlier: Manifest) -> Segment | None:
        """The copy that an earlier run has made, if it is intact. The source need no longer be."""
        copy = earlier.segment_at(segment.end_offset - 1)
        if copy is None or not salvage.is_faithful or not self._is_intact(to, copy):
            return None
        salvage.follow(segment, Reader(self.to_store).parts(to, copy))
        self.progress(copy.size)
        return copy

    def _is_intact(self, to: Place, copy: Segment) -> bool:
        reader = Reader(self.to_store)
        try:
            reader.snapshot(to, copy)
            return sum(map(len, reader.parts(to, copy))) == copy.size
        except (NotFound, Damaged):
            return False

    def copy_segment(self, segment: Segment, salvage: Salvage, start: _Start) -> Segment:
        upload = start(segment.base_offset)
        for data in salvage.parts(segment):
            for _, batch in batches_in(data):
                if isinstance(batch, RecordBatch):
                    batch.set_partition_leader_epoch(_EPOCH)
            self.progress(upload.add(data))
        copy = upload.finish(segment.end_offset, salvage.aborted, NO_PRODUCERS, self.clock.wall_ms())
        return copy._replace(stable_offset=salvage.stable_offset(segment))  # an empty snapshot shows none as open

    def _markers(self, source: SourcePartition, start: _Start) -> Segment:
        base, end, now_ms = source.manifest.end_offset, source.restored_end, self.clock.wall_ms()
        # The markers expire with the last records, and no search by time finds them first.
        last = source.manifest.segments[-1].max_timestamp
        still_open = [*(each.first_offset for each in source.open_transactions[1:]), end]
        data, aborted = bytearray(), []
        for offset, producer in enumerate(source.open_transactions, base):
            marker = EndTxnMarker(ControlType.ABORT, producer.coordinator_epoch)
            data += build_end_txn_marker(
                producer.producer_id,
                producer.producer_epoch,
                marker,
                last if last >= 0 else now_ms,
                base_offset=offset,
                partition_leader_epoch=_EPOCH,
            )
            aborted.append(AbortedTxn(producer.producer_id, producer.first_offset, offset, still_open[offset - base]))
        upload = start(base)
        upload.add(data)
        return upload.finish(end, aborted, NO_PRODUCERS, now_ms)


def _reusable(earlier: Manifest, source: Manifest) -> Manifest:
    """What an interrupted run has copied of the source's first segments."""
    start = source.log_start_offset
    earlier = earlier.starting_at(start)
    end = start
    if earlier.log_start_offset == start:
        for copy, original in zip(earlier.segments, source.segments, strict=False):
            if not is_copy(copy, original):
                break
            end = copy.end_offset
    return earlier.ending_by(end) if end > start else Manifest(log_start_offset=start)
