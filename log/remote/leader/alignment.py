"""Makes a manifest that a leader has claimed agree with that leader's log.

After a clean election they agree already. Otherwise `takeover` has decided that the leader's history wins, and the
segments that it displaces are kept for a while.
"""

from __future__ import annotations

import logging
from dataclasses import replace

from odradek.log.partition.producer_replay import producer_snapshot_at, replayed
from odradek.log.producers.snapshot import decode_snapshot
from odradek.log.remote.batches import NO_PRODUCERS, batches_in, below
from odradek.log.remote.leader.writer import ManifestWriter
from odradek.log.remote.lineage import covered_end, has_batch, verified_end
from odradek.log.remote.manifest import Manifest, Segment
from odradek.log.remote.manifest_format import save_displaced
from odradek.log.remote.reader import Reader
from odradek.log.remote.store.layout import DISPLACED, new_name
from odradek.log.remote.upload import Upload

logger = logging.getLogger("log.remote.leader.alignment")


def align(writer: ManifestWriter, reader: Reader, common: int) -> None:
    """Change the manifest so that it holds only the leader's records, and reaches its local log.

    The two have the same history below `common`. Raises as `commit` does.
    """
    leadership, manifest = writer.leadership, writer.manifest
    log = leadership.log
    with log.lock:
        start, local_start = log.recorded_start, log.local_log_start_offset
    leadership.check()
    aligned, kept = manifest.starting_at(start), set[str]()
    if manifest.segments and manifest.log_start_offset < min(start, writer.intent.doubted_below):
        last = manifest.segment_at(start - 1) or manifest.segments[-1]
        front = manifest.ending_by(last.end_offset)
        kept |= _displace(writer, front, "doubted settings may have deleted", is_partial=start < front.end_offset)
    if common < aligned.end_offset and aligned.segments:
        give_up(writer)
        shortened = replace(aligned.ending_by(common), was_cut=True)
        displaced = aligned.starting_at(shortened.end_offset)
        kept |= _displace(writer, displaced, f"leader epoch {leadership.epoch} lacks some of")
        aligned = shortened
        if shortened.end_offset < common:
            snapshot = final_snapshot(writer, reader, shortened)
            beginning = _beginning(writer, reader, displaced.segments[0], common, snapshot)
            aligned = shortened.with_segment(beginning, manifest.epochs)
    if not aligned.segments and aligned.log_start_offset > max(common, local_start):
        # An earlier leader's log start offset must not delete local records that it may never have had.
        give_up(writer)
        aligned = replace(aligned, log_start_offset=max(common, local_start), was_cut=True)
    if aligned.end_offset < local_start:
        if aligned.names - manifest.names:
            writer.commit(aligned, kept)  # the next upload would abandon this one
        aligned = _bridge(writer, aligned, local_start)
    if aligned != manifest:
        writer.commit(aligned, kept)
    if writer.intent.divergence is not None:
        writer.record(replace(writer.intent, divergence=None, may_displace=False))


def give_up(writer: ManifestWriter) -> None:
    """Record the manifest's end as given up, before that end goes back.

    A replica may have left the offsets up to there to the store.
    """
    if writer.manifest.end_offset > writer.intent.given_up_below:
        writer.record(replace(writer.intent, given_up_below=writer.manifest.end_offset))


def new_upload(writer: ManifestWriter, base_offset: int) -> Upload:
    """Begin an upload, and record it in the intent so that its objects may be deleted if it fails."""
    upload = Upload(writer.remote.store, writer.remote.place, base_offset, writer.leadership.epoch, writer.chance)
    writer.begin(upload.name)
    return upload


def final_snapshot(writer: ManifestWriter, reader: Reader, manifest: Manifest) -> bytes:
    return reader.snapshot(writer.remote.place, manifest.segments[-1]) if manifest.segments else NO_PRODUCERS


def common_end(writer: ManifestWriter, reader: Reader, manifest: Manifest) -> int:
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


def _displace(writer: ManifestWriter, displaced: Manifest, reason: str, *, is_partial: bool = False) -> set[str]:
    """Keep segments that the manifest is about to drop, and return their names. If `is_partial`, the last one stays."""
    remote, name = writer.remote, new_name(DISPLACED, writer.leadership.epoch, writer.chance)
    logger.error(
        "%s: %s the uploaded offsets %d to %d; `odradek remote restore --displaced` recovers them",
        remote.place, reason, displaced.log_start_offset, displaced.end_offset - 1,
    )  # fmt: skip
    if is_partial:
        writer.record(replace(writer.intent, partly_displaced=(*writer.intent.partly_displaced, name)))
    save_displaced(remote.store, remote.place, name, replace(displaced, written_ms=_now_ms(writer)))
    return displaced.names


def _beginning(writer: ManifestWriter, reader: Reader, segment: Segment, end: int, snapshot_before: bytes) -> Segment:
    """A copy of a remote segment up to `end`. The leader may have deleted these records locally."""
    place = writer.remote.place
    upload = new_upload(writer, segment.base_offset)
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
    upload = new_upload(writer, manifest.end_offset)
    segment = upload.finish(end, (), producer_snapshot_at(leadership.log, end), _now_ms(writer))
    return manifest.with_segment(segment, leadership.log.leader_epoch_cache.entries)


def _now_ms(writer: ManifestWriter) -> int:
    return writer.leadership.log.env.clock.wall_ms()
