"""What a leader does when it first reads the store, before it claims the manifest.

| the store                                                  | the leader                                          |
|------------------------------------------------------------|-----------------------------------------------------|
| has a manifest that is older than its intent or its objects | waits for `rebuild`                                 |
| has a beginning of the log                                 | goes on                                             |
| has the whole log, and more                                | continues at the manifest's end, in a later epoch   |
| has other records, or more, from before an unclean election | displaces them                                      |
| has other records                                          | waits for `displace`                                |
| lacks records that the log has left to it                  | waits for the right store, or for DeleteRecords     |

While it waits it changes nothing in the store, except that it records the divergence which `displace` is to end. It
takes no requests while the store has offsets beyond its log.
"""

from __future__ import annotations

import logging
from dataclasses import replace

from odradek.log.deletion.cuts import sync_start
from odradek.log.partition.partition_log import PartitionLog
from odradek.log.remote.intent import Contradiction, Divergence, command_for, save_intent
from odradek.log.remote.leader.alignment import common_end, final_snapshot
from odradek.log.remote.leader.retention import first_missing
from odradek.log.remote.leader.writer import EPOCH_MARGIN, Deposed, Found, Leadership, ManifestWriter
from odradek.log.remote.manifest import UNCLAIMED, Manifest
from odradek.log.remote.manifest_format import load_displaced
from odradek.log.remote.reader import Reader
from odradek.log.remote.rebuilding import describe, finished_index, uploaded_after
from odradek.log.remote.store.interface import StoreError
from odradek.log.remote.store.layout import base_offset_of, writer_epoch

logger = logging.getLogger("log.remote.leader.takeover")


def take_over(writer: ManifestWriter, reader: Reader) -> int:
    """Claim the manifest. Returns the offset up to which it holds the log's history.

    Raises `Contradiction`, `Deposed`, `StoreError` and `LogError`.
    """
    leadership, found = writer.leadership, writer.read()
    log, place = leadership.log, writer.remote.place
    refuse_outdated(writer, found)
    manifest = _with_finished_upload(writer, found)
    if found.manifest is not None and manifest.leader_epoch != UNCLAIMED:
        log.offsets.lower_unrecorded_start(manifest.log_start_offset)
    with log.lock:
        start, end, is_empty = log.recorded_start, log.log_end_offset, log.log_start_offset == log.log_end_offset
    common = end if is_empty else common_end(writer, reader, manifest)
    is_unclean = leadership.unclean_epoch > (manifest.epochs[-1].epoch if manifest.epochs else manifest.leader_epoch)
    is_short = end < manifest.end_offset
    is_behind = is_short and (is_empty or (not is_unclean and (common >= end or _has_expired(log, manifest))))
    differs = not is_behind and max(common, start, manifest.log_start_offset) < manifest.end_offset
    if differs and not is_unclean:
        offset = max(common, manifest.log_start_offset)
        log_epoch = log.leader_epoch_cache.epoch_at(min(offset, end - 1))
        _require_permission(writer, found, Divergence(offset, log_epoch, manifest.segments[-1].name), is_short)
    if not is_behind and manifest.leader_epoch != UNCLAIMED and common >= log.local_log_start_offset:
        _show_front(leadership, manifest)
    leadership.serve(not is_behind)
    if not is_behind:
        _refuse_gap(writer, found, manifest)
    require_later_epoch(writer, found, is_behind)
    # An empty log shows only a lost disk, and a short one after an unclean election only that election.
    writer.claim(found, manifest, is_behind=is_behind and end > 0 and not is_unclean)
    if not is_behind:
        return common
    is_stored = common >= end and first_missing(writer.remote, manifest, log.local_log_start_offset, end) is None
    if not leadership.adopt(manifest, final_snapshot(writer, reader, manifest), end, not (is_empty or is_stored)):
        raise StoreError("the log has changed while it was compared with the store")
    logger.warning("%s: the log ended at offset %d; continuing after the store, at %d", place, end, manifest.end_offset)
    leadership.serve(True)
    return manifest.end_offset


def _require_permission(writer: ManifestWriter, found: Found, divergence: Divergence, is_short: bool) -> None:
    """Raises `Contradiction` unless an operator has decided this very divergence."""
    (intent, version), store, place = found.recorded, writer.remote.store, writer.remote.place
    if intent.divergence == divergence and intent.may_displace:
        return
    writer.leadership.serve(not is_short)
    if intent.divergence != divergence:
        writer.leadership.check()
        save_intent(store, place, replace(intent, divergence=divergence, may_displace=False), version)
    raise Contradiction(
        f"the store has other records than this leader from offset {divergence.offset} on, "
        f"and no unclean election explains that; stop any copy of this cluster that uses the store, and then "
        f"keep the leader's records with {command_for('displace', place)}"
    )


def refuse_outdated(writer: ManifestWriter, found: Found) -> None:
    """Raises `Contradiction` if the manifest is lost or has gone back. Objects show it if the intent has gone too."""
    log, place, intent, manifest = writer.leadership.log, writer.remote.place, found.recorded.intent, found.manifest
    reached = _unlisted_end(writer, found)
    has_locally = manifest is not None and log.local_log_start_offset <= manifest.end_offset
    if intent.is_ahead_of(manifest) or (reached and not (has_locally and reached <= log.log_end_offset)):
        reached = max(reached, intent.end_offset)
        writer.leadership.serve(reached <= log.log_end_offset)
        state = "is missing" if manifest is None else f"has gone back, and ends at offset {manifest.end_offset}"
        raise Contradiction(
            f"the manifest {state}, but uploads had reached {reached}; run {command_for('rebuild', place)}"
        )


def _unlisted_end(writer: ManifestWriter, found: Found) -> int:
    """Where the unexplained segments end that were uploaded after the manifest was written; 0 without any."""
    store, place, manifest = writer.remote.store, writer.remote.place, found.manifest or Manifest()
    later = uploaded_after(store, place, found.names, manifest, found.recorded.intent)
    finished = filter(None, (finished_index(store, place, name) for name in reversed(later)))
    return next((index.chunks[-1].last_offset + 1 for _, _, index in finished), 0)


def _with_finished_upload(writer: ManifestWriter, found: Found) -> Manifest:
    """Return the manifest that was found, with an upload added that lacks only its commit.

    A manifest that had it may have been replaced by this one.
    """
    leadership, remote, intent, manifest = writer.leadership, writer.remote, found.recorded.intent, found.manifest
    if manifest is None:
        return Manifest(log_start_offset=leadership.log.log_start_offset)
    for name in intent.uploads if intent.revision == manifest.revision else ():
        if base_offset_of(name) == manifest.end_offset and (writer_epoch(name) or 0) >= leadership.unclean_epoch:
            described = describe(remote.store, remote.place, name, leadership.log.env.clock.wall_ms())
            if described is not None:
                return described.after(manifest)
    return manifest


def _has_expired(log: PartitionLog, manifest: Manifest) -> bool:
    """Whether the whole log lies before the manifest's start, and has no record that is newer than the manifest."""
    end = log.log_end_offset
    return end <= manifest.log_start_offset and (log.leader_epoch_cache.epoch_at(end - 1) or 0) <= manifest.leader_epoch


def _show_front(leadership: Leadership, manifest: Manifest) -> None:
    """A log that has lost its checkpoints starts at its first segment. Serve the store's earlier records again."""
    log = leadership.log
    with log.access.io(f"restoring the start of {log.topic_partition}"), log.lock:
        leadership.check()
        start, own = max(manifest.log_start_offset, log.recorded_start), log.leader_epoch_cache.entries
        if not start < log.log_start_offset <= manifest.end_offset or (epochs := manifest.epochs_before(own)) == [*own]:
            return
        with log.files_lock:
            log.leader_epoch_cache.replace(epochs, start)
            sync_start(log, start)
        log.offsets.lower_unrecorded_start(start)


def _refuse_gap(writer: ManifestWriter, found: Found, manifest: Manifest) -> None:
    """Raises `Contradiction` if the store lacks what the log has left to it, and no recorded decision has dropped that.

    The setting may name another bucket by mistake. To continue there would split the partition's history.
    """
    log, remote = writer.leadership.log, writer.remote
    with log.lock:
        start, end, local_start = log.log_start_offset, log.recorded_start, log.local_log_start_offset
    end = max(end, manifest.end_offset)
    if end >= local_start or (manifest.was_cut and not manifest.segments and start == local_start):
        return
    displaced = load_displaced(remote.store, remote.place, found.names).values()
    given_up = max([found.recorded.intent.given_up_below, *(each.end_offset for each in displaced)])
    if found.manifest is None or given_up < local_start:
        raise Contradiction(
            f"the store lacks offsets {end} to {local_start - 1}, which were uploaded and deleted locally; "
            f"correct odradek.remote.store, or accept the loss by deleting the records below offset {local_start}"
        )


def require_later_epoch(writer: ManifestWriter, found: Found, is_behind: bool = False) -> None:
    """Raises `Deposed` if the store has seen a later leader epoch, or this one with records that the log lacks.

    The controller ignores the request of a leader that it has deposed.
    """
    leadership, manifest = writer.leadership, found.manifest or Manifest()
    stored = max(manifest.leader_epoch, found.recorded.intent.leader_epoch)
    if stored > leadership.epoch or (is_behind and stored == leadership.epoch):
        is_news = stored > leadership.epoch and not writer.intent.revision
        leadership.ask_for_epoch(stored + (EPOCH_MARGIN if is_news else 1))
        raise Deposed(f"the store has seen leader epoch {stored}; waiting for the controller to assign a later one")
