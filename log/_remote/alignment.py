"""Makes a manifest that a leader has claimed agree with that leader's log.

After a clean election they agree already. Otherwise the leader's history wins, as in Kafka, and the segments that it
displaces are kept for a while. A log without records has no history of its own and continues the manifest's.
"""

from __future__ import annotations

import logging
from dataclasses import replace

from odradek.log._remote.batches import NO_PRODUCERS, batches_in, below
from odradek.log._remote.lineage import covered_end, has_batch, verified_end
from odradek.log._remote.manifest import Manifest, Segment
from odradek.log._remote.manifest_format import save_displaced
from odradek.log._remote.reader import Reader
from odradek.log._remote.store import StoreError
from odradek.log._remote.upload import Upload
from odradek.log._remote.writer import ManifestWriter
from odradek.log.partition._producer_replay import producer_snapshot_at, replayed
from odradek.log.partition.partition_log import PartitionLog
from odradek.log.producers.producer_snapshot import decode_snapshot

logger = logging.getLogger("log.remote")


def refuse_wrong_store(manifest: Manifest | None, log: PartitionLog) -> None:
    """Raises `StoreError` if the store lacks what the log has left to it, and no election explains that.

    The setting may name another bucket by mistake. To continue there would split the partition's history.
    """
    with log.lock:
        start, recorded, local_start = log.log_start_offset, log.recorded_start, log.local_log_start_offset
    end = start if manifest is None else max(manifest.end_offset, recorded)
    if end < local_start and not (manifest is not None and manifest.was_cut):
        raise StoreError(
            f"the store lacks offsets {end} to {local_start - 1}, which were uploaded and deleted locally; "
            f"correct odradek.remote.store, or accept the loss by deleting the records below offset {local_start}"
        )


def align(writer: ManifestWriter, reader: Reader) -> None:
    """Afterwards the manifest holds only the leader's records, and reaches its local log.

    Raises as `commit` and `has_batch` do.
    """
    leadership, manifest = writer.leadership, writer.manifest
    log = leadership.log
    if log.log_start_offset == log.log_end_offset < manifest.end_offset:
        snapshot = _final_snapshot(writer, reader, manifest)
        if leadership.adopt(manifest, snapshot):
            logger.warning("%s: continuing the empty log at offset %d", log.topic_partition, manifest.end_offset)
    common = _common_end(writer, reader, manifest)
    with log.lock:
        start, local_start = log.recorded_start, log.local_log_start_offset
    leadership.check()
    aligned = manifest.starting_at(start)
    if common < aligned.end_offset and aligned.segments:
        aligned = _cut(writer, reader, aligned, common)
    if not aligned.segments and aligned.log_start_offset > max(common, local_start):
        # An earlier leader's log start offset must not delete local records that it may never have had.
        aligned = replace(aligned, log_start_offset=max(common, local_start), was_cut=True)
    if aligned.end_offset < local_start:
        aligned = _bridge(writer, aligned, local_start)
    if aligned != manifest:
        writer.commit(aligned)


def _final_snapshot(writer: ManifestWriter, reader: Reader, manifest: Manifest) -> bytes:
    return reader.snapshot(writer.remote.place, manifest.segments[-1]) if manifest.segments else NO_PRODUCERS


def _common_end(writer: ManifestWriter, reader: Reader, manifest: Manifest) -> int:
    """Where the histories part, to the batch: other replicas may have the records before it only in the store."""
    log = writer.leadership.log
    common, covered = verified_end(manifest, log), covered_end(manifest, log)
    segment = manifest.segment_at(max(common, manifest.log_start_offset))
    if segment is None or covered <= max(common, segment.base_offset):
        return common
    for part in reader.parts(writer.remote.place, segment, common, covered):
        for _, batch in batches_in(part):
            if batch.last_offset >= covered:
                return common
            if batch.last_offset >= common:
                if not has_batch(log, batch.last_offset, batch.crc):
                    return common
                common = batch.last_offset + 1
    return common


def _cut(writer: ManifestWriter, reader: Reader, manifest: Manifest, offset: int) -> Manifest:
    remote, epoch = writer.remote, writer.leadership.epoch
    kept = replace(manifest.ending_by(offset), was_cut=True)
    displaced = replace(manifest.starting_at(kept.end_offset), written_ms=_now_ms(writer))
    logger.error(
        "%s: leader epoch %d lacks the uploaded offsets %d to %d; `odradek remote restore --displaced` recovers them",
        remote.place, epoch, max(offset, manifest.log_start_offset), manifest.end_offset - 1,
    )  # fmt: skip
    save_displaced(remote.store, remote.place, displaced, epoch, writer.chance)
    if kept.end_offset >= offset:
        return kept
    before = _final_snapshot(writer, reader, kept)
    return kept.with_segment(_beginning(writer, reader, displaced.segments[0], offset, before), manifest.epochs)


def _beginning(writer: ManifestWriter, reader: Reader, segment: Segment, end: int, snapshot_before: bytes) -> Segment:
    """A copy of a remote segment up to `end`. The leader may have deleted these records locally."""
    place = writer.remote.place
    upload = Upload(reader.store, place, segment.base_offset, writer.leadership.epoch, writer.chance)
    snapshot = snapshot_before
    for part in reader.parts(place, segment, end=end):
        data = below(part, end)
        upload.add(data)
        batches = (batch for _, batch in batches_in(data))
        snapshot = replayed(writer.leadership.log.topic_partition, decode_snapshot(snapshot), batches)
    return upload.finish(end, reader.index(place, segment).aborted, snapshot, _now_ms(writer))


def _bridge(writer: ManifestWriter, manifest: Manifest, end: int) -> Manifest:
    """Fills the offsets that this log left to the store and another leader then cut, with a segment of no records."""
    remote, leadership = writer.remote, writer.leadership
    logger.error("%s: an unclean election has lost offsets %d to %d", remote.place, manifest.end_offset, end - 1)
    upload = Upload(remote.store, remote.place, manifest.end_offset, leadership.epoch, writer.chance)
    segment = upload.finish(end, (), producer_snapshot_at(leadership.log, end), _now_ms(writer))
    return manifest.with_segment(segment, leadership.log.leader_epoch_cache.entries)


def _now_ms(writer: ManifestWriter) -> int:
    return writer.leadership.log.env.clock.wall_ms()
