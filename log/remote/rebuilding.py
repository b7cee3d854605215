"""Finds the history of a partition in its objects, when the manifest is lost, damaged or outdated."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from itertools import groupby
from operator import attrgetter
from typing import NamedTuple

from odradek.log.errors import LogError
from odradek.log.partition.leader_epoch import EpochEntry
from odradek.log.records.checksum import crc32c
from odradek.log.remote.batches import batches_in
from odradek.log.remote.intent import Intent, Recorded, command_for, intent_if_intact, load_intent, save_intent
from odradek.log.remote.manifest import UNCLAIMED, Manifest, Segment
from odradek.log.remote.manifest_format import load, load_displaced, save
from odradek.log.remote.reader import Reader
from odradek.log.remote.segment_index import SegmentIndex, decode_index
from odradek.log.remote.store.interface import Damaged, NotFound, Store
from odradek.log.remote.store.layout import INDEX_FILE, SNAPSHOT_FILE, Place, base_offset_of, writer_epoch
from odradek.log.remote.upload import segment_of
from odradek.platform.chance import Chance


class Described(NamedTuple):
    """A segment, and the leader epochs of its records."""

    segment: Segment
    epochs: Sequence[EpochEntry]

    def after(self, manifest: Manifest) -> Manifest:
        """Return the manifest with this segment and its epochs added. Raises as `with_segment` does."""
        last = manifest.epochs[-1].epoch if manifest.epochs else -1
        return manifest.with_segment(self.segment, [*manifest.epochs, *(it for it in self.epochs if it.epoch > last)])


def finished_index(store: Store, place: Place, name: str) -> tuple[bytes, bytes, SegmentIndex] | None:
    """The index and snapshot of an upload that was finished and has records. Raises `StoreError`."""
    with suppress(NotFound, Damaged):
        snapshot = store.get(place.key(name, SNAPSHOT_FILE)).data  # written last
        data = store.get(place.key(name, INDEX_FILE)).data
        if (index := decode_index(data)).chunks:
            return data, snapshot, index
    return None


def describe(store: Store, place: Place, name: str, now_ms: int) -> Described | None:
    """Describe a segment by reading and verifying all its objects.

    None unless it is whole and has records. Raises `StoreError`.
    """
    base, found = base_offset_of(name), finished_index(store, place, name)
    if base is None or found is None:
        return None
    data, snapshot, index = found
    epochs: list[EpochEntry] = []
    try:
        end = index.chunks[-1].last_offset + 1
        segment = segment_of(name, range(base, end), index, crc32c(data), snapshot, now_ms)
        for _, chunks in groupby(index.chunks, attrgetter("part")):
            for _, batch in batches_in(Reader(store).read(place, segment, list(chunks))):
                if batch.partition_leader_epoch > (epochs[-1].epoch if epochs else -1):
                    epochs.append(EpochEntry(batch.partition_leader_epoch, max(batch.base_offset, base)))
                segment = segment._replace(last_offset=batch.last_offset, last_checksum=batch.crc)
    except (NotFound, Damaged, LogError):
        return None
    return Described(segment, epochs) if base < end == segment.last_offset + 1 else None


def unexplained(names: Iterable[str], manifests: Iterable[Manifest], intent: Intent) -> list[str]:
    """The segments that no manifest lists and no decision covers, in the order of their offsets."""
    explained = {*intent.uploads, *intent.doomed}.union(*(each.names for each in manifests))
    return sorted(name for name in names if name not in explained and base_offset_of(name) is not None)


def uploaded_after(store: Store, place: Place, names: list[str], manifest: Manifest, intent: Intent) -> list[str]:
    """The unexplained segments that are newer than the manifest, in order. `names` was listed before both were read."""
    later = [
        name
        for name in unexplained(names, [manifest], intent)
        if (base_offset_of(name) or 0) >= manifest.end_offset and (writer_epoch(name) or 0) >= manifest.leader_epoch
    ]
    return later and unexplained(later, load_displaced(store, place, names).values(), intent)


def why_outdated(store: Store, place: Place) -> str | None:
    """What shows that a manifest is lost or has gone back, if anything does. Raises `StoreError`.

    A segment at its very end does not: that may be the running upload of a release that records none.
    """
    names, intent = store.folders(place.data_prefix), intent_if_intact(store, place)
    manifest, _ = load(store, place) or (Manifest(), None)
    bases = [base_offset_of(name) or 0 for name in uploaded_after(store, place, names, manifest, intent)]
    if not intent.is_ahead_of(manifest) and max(bases, default=0) <= manifest.end_offset:
        return None
    state = f"has gone back, and ends at offset {manifest.end_offset}" if manifest.revision else "is missing"
    reached = max([intent.end_offset, *bases])
    return f"the manifest {state}, but uploads had reached {reached}; run {command_for('rebuild', place)}"


@dataclass(frozen=True)
class Rebuild:
    """A manifest that has not been written yet."""

    place: Place
    before: Manifest | None
    manifest: Manifest
    gaps: Sequence[range]
    """Offsets without a usable segment. With this manifest, readers skip them."""
    is_needed: bool
    version: str | None
    recorded: Recorded

    def write(self, store: Store, chance: Chance) -> None:
        """Write the rebuilt manifest and its intent.

        Raises `Conflict` if a leader has written meanwhile, and `StoreError`.
        """
        intent, version = self.recorded
        if self.gaps:
            intent = intent.with_holes(self.manifest, [*intent.holes_in(self.manifest), *self.gaps])
            if self.gaps[-1].stop > self.manifest.end_offset:
                intent = replace(intent, given_up_below=max(intent.given_up_below, self.gaps[-1].stop))
        if self.gaps or intent.doubted is not None:  # first, so that no interruption leaves the manifest without them
            intent, version = save_intent(store, self.place, intent, version)
        manifest, _ = save(store, self.place, self.manifest, self.version, chance)
        save_intent(store, self.place, intent.after(manifest), version)


def plan_rebuild(store: Store, place: Place, now_ms: int) -> Rebuild:
    """Work out a new manifest from the partition's objects, and change nothing.

    It downloads the segments that the present manifest does not describe. Raises `StoreError`.
    """
    names = store.folders(place.data_prefix)
    before: Manifest | None
    is_damaged = False
    try:
        recorded = load_intent(store, place)
    except Damaged:  # then nothing shows that the settings are the latest
        recorded, is_damaged = Recorded(Intent(doubted={}), store.get(place.intent_key).version), True
    try:
        before, version = load(store, place) or (None, None)
    except Damaged:
        before, version = None, store.get(place.manifest_key).version
    intent, old = recorded.intent, before or Manifest()
    displaced = [
        each.ending_by(each.end_offset - 1) if name in intent.partly_displaced else each
        for name, each in load_displaced(store, place, names).items()
    ]
    is_outdated = before is None or intent.is_ahead_of(before)
    usable = unexplained(names, displaced, intent)
    if is_outdated or uploaded_after(store, place, names, old, intent):
        usable += intent.uploads  # they may have been committed since
        # If the intent has gone back too, only the objects show that retention has moved on.
        is_outdated |= not all(_is_finished(store, place, each.name) for each in old.segments[:1])
    if is_outdated:
        lowest = min((base_offset_of(name) or 0 for name in usable), default=old.end_offset)
        start = intent.log_start_offset if intent.revision else max(old.log_start_offset, lowest)
        beginning = Manifest(log_start_offset=start)
    else:
        beginning = old
    manifest, gaps = _Chain(store, place, old, usable, now_ms).after(beginning)
    if is_outdated and manifest.end_offset < intent.end_offset:
        gaps.append(range(manifest.end_offset, intent.end_offset))
    source = intent if intent.revision > old.revision else old
    epochs = (writer_epoch(name) or 0 for name in names)
    is_needed = is_outdated or is_damaged or manifest.end_offset > old.end_offset
    manifest = replace(
        manifest,
        revision=max(old.revision, intent.revision) + 1,
        leader_epoch=max(old.leader_epoch, intent.leader_epoch, *epochs, UNCLAIMED),
        written_ms=old.written_ms,  # only a leader knows the high watermark and the configs of a later time
        was_cut=old.was_cut or intent.given_up_below > 0,
        high_watermark=max(old.high_watermark, intent.end_offset, manifest.end_offset),
        partition_count=max(source.partition_count, place.partition + 1),
        configs=source.configs,
    )
    if intent.lacks_uploads_of(manifest):  # then it may lack later settings too
        recorded = recorded._replace(intent=intent.doubting())
    return Rebuild(place, before, manifest, gaps, is_needed, version, recorded)


class _Chain:
    """Links segments by their offsets. Where several begin at one, the latest leader's is its history."""

    def __init__(self, store: Store, place: Place, old: Manifest, names: Iterable[str], now_ms: int) -> None:
        self._store = store
        self._place = place
        self._old = old
        self._known = {each.name: each for each in old.segments}
        self._names = sorted(names, key=lambda name: (base_offset_of(name), -(writer_epoch(name) or 0), name))
        self._now_ms = now_ms

    def after(self, manifest: Manifest) -> tuple[Manifest, list[range]]:
        gaps: list[range] = []
        for name in self._names:
            base = base_offset_of(name) or 0
            found = None if manifest.segments and base < manifest.end_offset else self._described(name)
            if found is None or found.segment.end_offset <= manifest.end_offset:
                continue
            if manifest.epochs and found.epochs and found.epochs[0].epoch < manifest.epochs[-1].epoch:
                continue  # of a history that was abandoned
            if base > manifest.end_offset:
                gaps.append(range(manifest.end_offset, base))
                manifest = _reaching(manifest, base)
            manifest = found.after(manifest)
        return manifest, gaps

    def _described(self, name: str) -> Described | None:
        segment = self._known.get(name)
        if segment is None:
            return describe(self._store, self._place, name, self._now_ms)
        if not _is_finished(self._store, self._place, name):
            return None
        alone = replace(self._old, segments=(segment,), pages=())
        start = max(segment.base_offset, alone.log_start_offset)
        return Described(segment, replace(alone, log_start_offset=start).with_epochs(alone.epochs).epochs)


def _is_finished(store: Store, place: Place, name: str) -> bool:
    """Whether the segment has its index and snapshot.

    That is false once its deletion has begun, which an outdated manifest does not know.
    """
    return {place.key(name, INDEX_FILE), place.key(name, SNAPSHOT_FILE)}.issubset(store.keys(place.key(name)))


def _reaching(manifest: Manifest, offset: int) -> Manifest:
    """Extend the manifest up to `offset` with offsets that have no records, as compaction leaves them."""
    if not manifest.segments:
        return replace(manifest, log_start_offset=offset)
    last = manifest.segments[-1]
    return manifest.replacing(last, last._replace(end_offset=offset))
