"""Finds the manifests that a restore copies."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from operator import attrgetter
from typing import NamedTuple

from odradek.client.errors import CommandError
from odradek.log.producers.snapshot import decode_snapshot
from odradek.log.remote.intent import Intent, command_for, intent_if_intact
from odradek.log.remote.manifest import Manifest, Segment
from odradek.log.remote.manifest_format import load
from odradek.log.remote.reader import Reader
from odradek.log.remote.rebuilding import plan_rebuild, uploaded_after
from odradek.log.remote.store.interface import Damaged, NotFound, Store, is_name
from odradek.log.remote.store.layout import (
    INTENTS,
    MANIFESTS,
    SNAPSHOT_FILE,
    Place,
    clusters,
    data_prefix,
    id_text,
    places,
)
from odradek.remote_restore.displaced import Displaced

GAPS_ADVICE = (
    "`odradek remote verify` lists all such objects; repair the store, or add --allow-gaps to restore the rest"
)


class Gap(NamedTuple):
    """Offsets whose records the store should have and lacks. `last_offset` is None if it is not known."""

    first_offset: int
    last_offset: int | None

    def __str__(self) -> str:
        return f"{self.first_offset}-{'' if self.last_offset is None else self.last_offset}"


class OpenTransaction(NamedTuple):
    first_offset: int
    producer_id: int
    producer_epoch: int
    coordinator_epoch: int = 0


@dataclass(frozen=True)
class SourcePartition:
    """`is_known` is false for a partition without a usable manifest."""

    place: Place
    manifest: Manifest
    is_known: bool
    open_transactions: list[OpenTransaction]
    """Those without a marker in the store, by first offset."""
    has_snapshot: bool = True
    """Otherwise only the records can tell the open transactions."""
    gaps: list[Gap] = field(default_factory=list)
    faults: list[str] = field(default_factory=list)
    """What is missing or damaged, as far as it has been read."""

    @property
    def as_of_ms(self) -> int | None:
        """When the manifest's high watermark was the partition's; None if that is not known."""
        return (self.is_known and self.manifest.written_ms) or None

    @property
    def merged_gaps(self) -> list[Gap]:
        merged: list[Gap] = []
        for gap in sorted(self.gaps, key=attrgetter("first_offset")):
            if merged and (last := merged[-1].last_offset) is not None and gap.first_offset <= last + 1:
                gap = Gap(merged.pop().first_offset, None if gap.last_offset is None else max(last, gap.last_offset))
            merged.append(gap)
        return merged

    @property
    def restored_end(self) -> int:
        """Each open transaction gets an abort marker."""
        return self.manifest.end_offset + len(self.open_transactions)


@dataclass(frozen=True)
class Source:
    partitions: list[SourcePartition]
    configs: Mapping[str, str] | None
    """None if the store has lost them."""


def find_topic(
    store: Store, topic: str, cluster_id: str | None, topic_id: str | None, target_id: bytes | None
) -> list[Place]:
    """The partitions of the one topic that is meant, other than the restore's own target. Raises CommandError."""

    def having(kind: str) -> list[Place]:
        return [
            place
            for cluster in (clusters(store, f"{kind}/") if is_name(topic) else ())
            if cluster_id in (None, cluster)
            for place in places(store, cluster, topic, kind)
            if topic_id in (None, id_text(place.topic_id))
        ]

    found = having(MANIFESTS)
    if all(place.topic_id == target_id for place in found):
        found += having(INTENTS)  # the source may have lost all its manifests
    if not found:
        chosen = " with these ids" if cluster_id or topic_id else ""
        raise CommandError(f"the store {store} has no manifest of a topic {topic}{chosen}")
    found = [place for place in found if place.topic_id != target_id]
    if not found:
        raise CommandError(f"the cluster's topic {topic} is the source itself; name the copy with --as")
    choices = sorted({f"--cluster-id={each.cluster_id} --topic-id={id_text(each.topic_id)}" for each in found})
    if len(choices) > 1:
        raise CommandError(f"the store holds several topics named {topic}; add one of: {'; '.join(choices)}")
    return found


def read_source(
    reader: Reader, found: list[Place], displaced: Displaced | None = None, rebuilds: bool = False
) -> Source:
    """Read a topic's manifests from the store. Raises CommandError and StoreError.

    With `displaced`, the partitions hold those records instead of their history.
    With `rebuilds`, the segments take the place of a manifest that is lost, damaged or outdated.
    """
    store, first = reader.store, found[0]
    numbers = map(int, filter(str.isdecimal, store.folders(data_prefix(first.cluster_id, first.topic_id))))
    # Before the manifests, so that an upload which is committed meanwhile is in them.
    uploads = {each: store.folders(each.data_prefix) for each in (first._replace(partition=n) for n in numbers)}
    intents = {each: intent_if_intact(store, each) for each in (*found, *uploads)}
    current, damage = {}, {}
    for place in found:
        try:
            if loaded := load(store, place):
                current[place.partition] = loaded.manifest
        except Damaged as error:
            damage[place.partition] = str(error)
    if not (current or damage or uploads):
        raise CommandError(f"topic {first.topic} was deleted from the store, or all its objects are lost")
    counts = [each.partition_count for each in current.values()] + [each.partition_count for each in intents.values()]
    count = max(*counts, *(each.partition + 1 for each in (*found, *uploads)))
    chosen = current
    if displaced:
        chosen = {each.partition: cut for each in found if (cut := displaced.find(store, each)) is not None}
        if not chosen:
            raise CommandError(f"the store has no records of topic {found[0].topic} that were {displaced}")
    every = (first._replace(partition=n) for n in range(count))
    partitions = [_partition(reader, each, chosen.get(each.partition), intents.get(each, Intent())) for each in every]
    for number, each in enumerate(partitions):
        why: str | None
        if number not in current and number not in chosen:
            why = damage.get(number, f"{each.place.manifest_key} does not exist")
        else:
            why = None if displaced else _why_incomplete(store, each, uploads.get(each.place, []), intents[each.place])
        if why is not None and rebuilds and not displaced:
            partitions[number] = _rebuilt(reader, each.place, why)
        elif why is not None:
            can_rebuild = each.place in intents
            each.faults.append(f"{why} (see {command_for('rebuild', each.place)})" if can_rebuild else why)
            each.gaps.append(Gap(each.manifest.end_offset, None))
    return Source(partitions, _newest_configs(current.values() or [each.manifest for each in partitions]))


def _rebuilt(reader: Reader, place: Place, why: str) -> SourcePartition:
    """The store is not changed. Only the intent can confirm that no later segment is lost."""
    plan = plan_rebuild(reader.store, place, 0)
    manifest, intent = plan.manifest, plan.recorded.intent
    source = _partition(reader, place, manifest, intent.with_holes(manifest, [*intent.holes_in(manifest), *plan.gaps]))
    gaps = [Gap(gap.start, gap.stop - 1) for gap in plan.gaps]
    if not intent.revision or _why_incomplete(reader.store, source, reader.store.folders(place.data_prefix), intent):
        gaps.append(Gap(manifest.end_offset, None))
    return replace(source, is_known=False, gaps=[*source.gaps, *gaps], faults=[why, *source.faults])


def _split(segment: Segment, hole: range | None) -> Iterator[Segment]:
    """A hole at its end becomes a segment without objects, in which any transaction may have been aborted."""
    if hole is None or not segment.base_offset <= segment.last_offset < hole.start:
        yield segment
        return
    yield segment._replace(end_offset=hole.start)
    yield Segment(f"{hole.start:020d}", hole.start, hole.stop, 0, -1, 0, -1, 0, 0, 0, last_offset=hole.stop - 1)


def _why_incomplete(store: Store, source: SourcePartition, names: list[str], intent: Intent) -> str | None:
    """What shows that uploads had gone further than the manifest. A finished one counts, even if it is recorded."""
    place, manifest = source.place, source.manifest
    for name in uploaded_after(store, place, names, manifest, replace(intent, uploads=())):
        if place.key(name, SNAPSHOT_FILE) in store.keys(place.key(name)):  # it is written last
            return f"the manifest is older than the segment {place.key(name)}"
    may_be_displaced = 0 < manifest.end_offset <= intent.given_up_below
    if intent.is_ahead_of(manifest) and (manifest.end_offset < intent.end_offset or may_be_displaced):
        return f"the manifest is older than {place.intent_key}"
    return None


def _newest_configs(manifests: Iterable[Manifest]) -> Mapping[str, str] | None:
    """A rebuilt manifest has configs only if the intent still had them."""
    known = [each for each in manifests if each.written_ms or each.configs]
    return max(known, key=attrgetter("written_ms")).configs if known else None


def _partition(reader: Reader, place: Place, manifest: Manifest | None, intent: Intent) -> SourcePartition:
    if manifest is None:
        return SourcePartition(place, Manifest(), False, [])
    start, holes = manifest.log_start_offset, {hole.stop: hole for hole in intent.holes_in(manifest)}
    segments = tuple(part for each in manifest.segments for part in _split(each, holes.get(each.end_offset)))
    manifest = replace(manifest, segments=segments)
    empty = (range(max(each.base_offset, start), each.end_offset) for each in segments if not each.size)
    gaps = sorted({Gap(each.start, each.stop - 1) for each in (*empty, *holes.values())})
    faults = [f"the store has no records at offsets {gap}" for gap in gaps]
    try:
        entries = decode_snapshot(reader.snapshot(place, manifest.segments[-1])) if manifest.segments else []
    except (NotFound, Damaged) as error:
        return SourcePartition(place, manifest, True, [], False, gaps, [*faults, str(error)])
    opened = [
        OpenTransaction(first, each.producer_id, each.producer_epoch, max(each.coordinator_epoch, 0))
        for each in entries
        if (first := each.current_txn_first_offset) is not None
    ]
    return SourcePartition(place, manifest, True, sorted(opened), True, gaps, faults)
