"""Finds the manifests that a restore copies."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from operator import attrgetter

from odradek.client.errors import CommandError
from odradek.log._remote.layout import Place, clusters, id_text, places, writer_epoch
from odradek.log._remote.manifest import Manifest
from odradek.log._remote.manifest_format import load, load_displaced
from odradek.log._remote.reader import Reader
from odradek.log._remote.store import Store, is_name
from odradek.log.producers.producer_entry import ProducerStateEntry
from odradek.log.producers.producer_snapshot import decode_snapshot


@dataclass(frozen=True)
class SourcePartition:
    """`is_known` is false for a partition without a manifest, which is restored as an empty one."""

    place: Place
    manifest: Manifest
    is_known: bool
    open_transactions: list[tuple[int, ProducerStateEntry]]
    """Those without a marker in the store, by first offset."""

    @property
    def restored_end(self) -> int:
        """Each open transaction gets an abort marker."""
        return self.manifest.end_offset + len(self.open_transactions)


@dataclass(frozen=True)
class Source:
    partitions: list[SourcePartition]
    configs: dict[str, str]


def find_topic(
    store: Store, topic: str, cluster_id: str | None, topic_id: str | None, target_id: bytes | None
) -> list[Place]:
    """The partitions of the one topic that is meant, other than the restore's own target. Raises CommandError."""
    found = [
        place
        for cluster in (clusters(store) if is_name(topic) else ())
        if cluster_id in (None, cluster)
        for place in places(store, cluster, topic)
        if topic_id in (None, id_text(place.topic_id))
    ]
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


def read_source(reader: Reader, found: list[Place], displaced: bool, by_epoch: int | None) -> Source:
    """With `displaced`, the partitions hold what an unclean election has cut. Raises CommandError and StoreError."""
    store = reader.store
    current = {place.partition: loaded.manifest for place in found if (loaded := load(store, place))}
    if not current:
        raise CommandError(f"topic {found[0].topic} was deleted from the store")
    count = max(max(number + 1, manifest.partition_count) for number, manifest in current.items())
    chosen = current
    if displaced:
        chosen = {each.partition: cut for each in found if (cut := _displaced(store, each, by_epoch)) is not None}
        if not chosen:
            by = "" if by_epoch is None else f" by leader epoch {by_epoch}"
            raise CommandError(f"the store has no records of topic {found[0].topic} that were displaced{by}")
    partitions = [_partition(reader, found[0]._replace(partition=n), chosen.get(n)) for n in range(count)]
    return Source(partitions, dict(_newest(current.values()).configs))


def _newest(manifests: Iterable[Manifest]) -> Manifest:
    return max(manifests, key=attrgetter("written_ms"))


def _displaced(store: Store, place: Place, by_epoch: int | None) -> Manifest | None:
    found = load_displaced(store, place)
    epochs = sorted({writer_epoch(name) or 0 for name in found})
    if by_epoch is None and len(epochs) > 1:
        raise CommandError(
            f"records of {place} were displaced several times; set --displaced-by to one of the leader epochs "
            + ", ".join(map(str, epochs))
        )
    matching = [manifest for name, manifest in found.items() if by_epoch in (None, writer_epoch(name))]
    return _newest(matching) if matching else None


def _partition(reader: Reader, place: Place, manifest: Manifest | None) -> SourcePartition:
    if manifest is None:
        return SourcePartition(place, Manifest(), False, [])
    entries = decode_snapshot(reader.snapshot(place, manifest.segments[-1])) if manifest.segments else []
    opened = [(first, each) for each in entries if (first := each.current_txn_first_offset) is not None]
    return SourcePartition(place, manifest, True, sorted(opened, key=lambda each: each[0]))
