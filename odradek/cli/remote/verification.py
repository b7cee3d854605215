"""Checks the objects of a store against its manifests, while brokers may be uploading and deleting."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator
from dataclasses import dataclass, field
from functools import partial
from itertools import groupby
from operator import attrgetter
from typing import NamedTuple, TypeVar

from odradek.log.remote.intent import TIERED, Intent, load_intent
from odradek.log.remote.manifest import UNCLAIMED, Manifest, Segment
from odradek.log.remote.manifest_format import load, load_displaced
from odradek.log.remote.reader import Reader
from odradek.log.remote.rebuilding import unexplained, why_outdated
from odradek.log.remote.store import layout
from odradek.log.remote.store.interface import Archived, Damaged, NotFound, Store
from odradek.log.remote.store.layout import INDEX_FILE, INTENTS, LIST_FILE, MANIFESTS, SNAPSHOT_FILE, Place, part_file

T = TypeVar("T")

MISSING, DAMAGED, UNLISTED, ARCHIVED = "missing", "damaged", "unlisted", "archived"
_UNREAD = "not checked; restore it to a readable storage class"
_ABSENT = "the partition is lost, unless it has just been created or tiered, or is being deleted"
_UNEXPLAINED = "no recorded decision explains it, so the brokers keep it"


class Finding(NamedTuple):
    """An object, or with a final slash all objects below a prefix."""

    kind: str
    key: str
    detail: str = ""


@dataclass
class Report:
    """The result for one partition. `place.topic` is empty for objects of a topic that has no manifest."""

    place: Place
    manifest: Manifest | None = None
    objects: int = 0
    """How many were read and found intact."""
    findings: list[Finding] = field(default_factory=list)


def clusters_in(store: Store) -> list[str]:
    """Also those that have lost all their manifests."""
    return sorted({each for top in (MANIFESTS, INTENTS, "data") for each in layout.clusters(store, f"{top}/")})


def verify(store: Store, cluster_id: str, topics: Collection[str] = ()) -> Iterator[Report]:
    """Of these topics, or of the whole cluster. Raises `StoreError` if the store does not respond."""
    with_data = layout.topics_with_data(store, cluster_id)  # first: a manifest is created before its objects
    listed = (each for kind in (MANIFESTS, INTENTS) for each in layout.places(store, cluster_id, kind=kind))
    known = [each for each in listed if not topics or each.topic in topics]
    names = {each.topic_id: each.topic for each in known}
    places = set(known)
    for topic_id in with_data & names.keys() if topics else with_data:
        numbers = filter(str.isdecimal, store.folders(layout.data_prefix(cluster_id, topic_id)))
        places.update(Place(cluster_id, names.get(topic_id, ""), topic_id, int(number)) for number in numbers)
    for _, of_topic in groupby(sorted(places), attrgetter("topic", "topic_id")):
        yield from _verify_topic(store, list(of_topic))


def _verify_topic(store: Store, places: list[Place]) -> Iterator[Report]:
    """Check these partitions, and those that only their manifests know of."""
    count, reported = 0, set()
    for place in places:
        report = _Partition(store, place).check()
        if report.manifest is not None or report.findings:
            count = max(count, _uploading_partitions(report.manifest))
            reported.add(place.partition)
            yield report
    for place in (places[0]._replace(partition=number) for number in range(count) if number not in reported):
        yield _Partition(store, place).check(needs_manifest=True)  # its leader may have written one meanwhile


def _uploading_partitions(manifest: Manifest | None) -> int:
    """How many partitions of the topic must have a manifest. None must if it is untiered, or is being restored."""
    if manifest is None or manifest.leader_epoch == UNCLAIMED or manifest.configs.get(TIERED) != "true":
        return 0
    return manifest.partition_count


def _finding(error: NotFound | Damaged | Archived, key: str, detail: str) -> Finding:
    if isinstance(error, Archived):
        return Finding(ARCHIVED, error.key, _UNREAD)
    return Finding(MISSING if isinstance(error, NotFound) else DAMAGED, key, detail)


class _Partition:
    def __init__(self, store: Store, place: Place) -> None:
        self._store = store
        self._place = place
        self._reader = Reader(store)
        self._report = Report(place)
        self._expected: set[str] = set()

    def check(self, *, needs_manifest: bool = False) -> Report:
        place, report = self._place, self._report
        present = set(self._store.keys(place.data_prefix))
        intent = self._intent()
        try:
            report.manifest, segments = self._listed()
            if report.manifest is None:
                self._without_manifest(present, intent, is_needed=needs_manifest)
                return report
            outdated = self._why_outdated()
            suspected = {segment: found for segment in segments if (found := self._check(segment))}
            # Retention drops a segment from the manifest before it deletes the objects.
            latest, current = self._listed()
            if outdated and latest is not None:  # or the topic is being deleted
                report.findings.append(Finding(DAMAGED, place.manifest_key, outdated))
        except (Archived, Damaged) as error:
            report.findings.append(_finding(error, place.manifest_key, str(error)))
            return report
        report.findings += (finding for segment in current for finding in suspected.get(segment, ()))
        # The objects of a segment cannot be named if it is new, or if its index is unreadable.
        unknown = {each.name for each in set(current).difference(segments).union(suspected)}
        unlisted = {key for key in present - self._expected if key.split("/")[-2] not in unknown}
        if unlisted:
            unlisted.intersection_update(self._store.keys(place.data_prefix))
        kept = set(unexplained({key.split("/")[-2] for key in unlisted}, (), intent))
        for key in sorted(unlisted):
            report.findings.append(Finding(UNLISTED, key, _UNEXPLAINED if key.split("/")[-2] in kept else ""))
        return report

    def _intent(self) -> Intent:
        try:
            return load_intent(self._store, self._place).intent if self._place.topic else Intent()
        except (Archived, Damaged) as error:
            self._report.findings.append(_finding(error, self._place.intent_key, str(error)))
            return Intent()

    def _why_outdated(self) -> str | None:
        try:
            return why_outdated(self._store, self._place)
        except Archived as error:
            if (finding := _finding(error, error.key, "")) not in self._report.findings:
                self._report.findings.append(finding)
            return None

    def _listed(self) -> tuple[Manifest | None, list[Segment]]:
        """The manifest, and its segments with those that an unclean election has displaced."""
        place = self._place
        loaded = load(self._store, place) if place.topic else None
        if loaded is None:
            return None, []
        displaced = load_displaced(self._store, place)
        self._expected.update(place.key(name, LIST_FILE) for name in displaced)
        self._expected.update(place.key(page.name, LIST_FILE) for page in loaded.manifest.pages)
        segments = (segment for each in (loaded.manifest, *displaced.values()) for segment in each.segments)
        return loaded.manifest, list(dict.fromkeys(segments))

    def _without_manifest(self, present: set[str], intent: Intent, *, is_needed: bool) -> None:
        if present and present.issubset(self._store.keys(self._place.data_prefix)):  # else they are being deleted
            detail = "these objects have no manifest; unless the topic is being deleted, run `odradek remote rebuild`"
            self._report.findings.append(Finding(MISSING, self._place.data_prefix, detail))
            return
        has_had_one = not present and intent.revision and self._intent().revision  # a deletion removes the intent last
        if has_had_one or (is_needed and not self._report.findings):
            self._report.findings.append(Finding(MISSING, self._place.manifest_key, _ABSENT))

    def _check(self, segment: Segment) -> list[Finding]:
        place, reader = self._place, self._reader
        findings: list[Finding] = []

        def attempt(file: str, read: Callable[[], T]) -> T | None:
            key = place.key(segment.name, file)
            self._expected.add(key)
            try:
                result = read()
            except (NotFound, Damaged, Archived) as error:
                offsets = f"in the segment of offsets {segment.base_offset} to {segment.end_offset - 1}"
                findings.append(_finding(error, key, offsets))
                return None
            self._report.objects += 1
            return result

        index = attempt(INDEX_FILE, partial(reader.index, place, segment))
        attempt(SNAPSHOT_FILE, partial(reader.snapshot, place, segment))
        for part, chunks in groupby(() if index is None else index.chunks, attrgetter("part")):
            attempt(part_file(part), partial(reader.read, place, segment, list(chunks)))
        return findings
