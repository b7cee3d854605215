"""Copies one partition's remote segments to a new topic, so that no epoch or producer of the old cluster matters.

Every batch gets leader epoch 0, the producer snapshots are empty, and open transactions are aborted. The copy's
manifest is committed after each segment, so a second run continues where the first one stopped.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, replace

from odradek.cli._remote.sources import SourcePartition
from odradek.client.errors import CommandError
from odradek.log._remote.batches import NO_PRODUCERS, batches_in
from odradek.log._remote.layout import Place
from odradek.log._remote.manifest import UNCLAIMED, Manifest, Segment
from odradek.log._remote.manifest_format import load, save
from odradek.log._remote.reader import Reader
from odradek.log._remote.store import NotFound, Store
from odradek.log._remote.upload import Upload
from odradek.log.files.txn_index import AbortedTxn
from odradek.log.partition.leader_epoch import EpochEntry
from odradek.log.records.batch import RecordBatch
from odradek.log.records.record import ControlType, EndTxnMarker, build_end_txn_marker
from odradek.timer.chance import Chance
from odradek.timer.clock import Clock

_EPOCH = 0
_EPOCHS = (EpochEntry(_EPOCH, 0),)


def is_copy(copy: Segment, original: Segment) -> bool:
    """Checksums cannot tell, because they cover the leader epochs."""
    differing = {"name": "", "uploaded_ms": 0, "index_checksum": 0, "snapshot_checksum": 0}
    return {**copy._asdict(), **differing} == {**original._asdict(), **differing}


@dataclass(frozen=True)
class Copier:
    """`progress` is called with the bytes of each part that is copied, and of each segment that already was."""

    reader: Reader
    to_store: Store
    partition_count: int
    clock: Clock
    chance: Chance
    progress: Callable[[int], None]

    def copy(self, source: SourcePartition, to: Place) -> None:
        """Raises CommandError and StoreError."""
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

        commit(_reusable(manifest, source.manifest))
        self.progress(manifest.size)
        for segment in source.manifest.segments[len(manifest.segments) :]:
            commit(manifest.with_segment(self._segment(source.place, segment, to), _EPOCHS))
        if source.open_transactions:
            commit(manifest.with_segment(self._markers(source, to), _EPOCHS))

    def _upload(self, to: Place, base_offset: int) -> Upload:
        return Upload(self.to_store, to, base_offset, _EPOCH, self.chance)

    def _segment(self, place: Place, segment: Segment, to: Place) -> Segment:
        upload = self._upload(to, segment.base_offset)
        try:
            for part in self.reader.parts(place, segment):
                data = bytearray(part)
                for _, batch in batches_in(data):
                    if isinstance(batch, RecordBatch):
                        batch.set_partition_leader_epoch(_EPOCH)
                self.progress(upload.add(data))
            aborted = self.reader.index(place, segment).aborted
        except NotFound as error:
            raise CommandError(
                f"{error}; if retention has removed it, run the command again, and otherwise `odradek remote verify`"
            ) from None
        copy = upload.finish(segment.end_offset, aborted, NO_PRODUCERS, self.clock.wall_ms())
        return copy._replace(stable_offset=segment.stable_offset)  # an empty snapshot shows no open transaction

    def _markers(self, source: SourcePartition, to: Place) -> Segment:
        base, end, now_ms = source.manifest.end_offset, source.restored_end, self.clock.wall_ms()
        # The markers expire with the last records, and no search by time finds them first.
        last = source.manifest.segments[-1].max_timestamp
        still_open = [*(first for first, _ in source.open_transactions[1:]), end]
        data, aborted = bytearray(), []
        for offset, (first, producer) in enumerate(source.open_transactions, base):
            marker = EndTxnMarker(ControlType.ABORT, max(producer.coordinator_epoch, 0))
            data += build_end_txn_marker(
                producer.producer_id,
                producer.producer_epoch,
                marker,
                last if last >= 0 else now_ms,
                base_offset=offset,
                partition_leader_epoch=_EPOCH,
            )
            aborted.append(AbortedTxn(producer.producer_id, first, offset, still_open[offset - base]))
        upload = self._upload(to, base)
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
