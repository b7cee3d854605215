"""Makes a run of a backup.

It reads the positions, then the ends, then the schemas. So no position is beyond the records, and no record lacks its
schema.
"""

from __future__ import annotations

from collections.abc import Callable, Collection
from concurrent.futures import Executor
from dataclasses import dataclass, replace

from odradek.cluster_file.export import read_cluster
from odradek.cluster_file.writing import to_text
from odradek.copying.backup.catalog import CatalogWriter, RunEntry
from odradek.copying.backup.files_target import FilesTarget
from odradek.copying.backup.runs import SavedRun, SavedTopic
from odradek.copying.copier.cluster_source import ClusterSource
from odradek.copying.copier.rounds import Copier, CopyProgress
from odradek.copying.groups import UNDESCRIBED, read_groups
from odradek.copying.markers import read_write_markers
from odradek.copying.settings import read_settings
from odradek.copying.subjects import read_subjects
from odradek.copying.topics import replica_count
from odradek.log.remote.store.interface import Store
from odradek.network.client.cluster_client import ClusterClient
from odradek.schemas.registry.admin import RegistryAdmin


@dataclass(frozen=True)
class Creation:
    """Its methods raise CommandError, ApiError, OSError, RegistryError and StoreError."""

    client: ClusterClient
    registry: RegistryAdmin | None
    store: Store
    transfers: Executor
    writer: CatalogWriter
    warn: Callable[[str], None]
    is_partial: bool = False
    """Whether the user has named the topics. The run is then whole even without the cluster's ACLs and quotas."""

    def run(
        self, names: Collection[str], bytes_per_second: int, on_progress: Callable[[CopyProgress], None]
    ) -> RunEntry:
        """Add a run with these topics. One that fails is left out of it."""
        client, created_ms = self.client, self.client.clock.wall_ms()
        metadata = client.metadata(names)
        groups, lacks = read_groups(client)
        markers, unread = read_write_markers(client, {name: each.topic_id for name, each in metadata.topics.items()})
        known = SavedRun({name: each for name, each in self.writer.latest().topics.items() if name in names})
        source = ClusterSource(client)
        target = FilesTarget(
            self.store,
            self.transfers,
            client.clock,
            self.writer.number,
            known.topics,
            lambda: self.writer.save_progress(known),
        )
        copier = Copier(
            source,
            target,
            client.clock,
            names,
            bytes_per_second=bytes_per_second,
            on_progress=on_progress,
            warn=self.warn,
        )
        copier.catch_up()
        for sentence in source.open_transactions():
            self.warn(f"{sentence}; the run ends there")
        topics, failures = self._finished_topics(copier, known, created_ms)
        if failures:
            self.writer.save_progress(known)
        declaration = read_cluster(client, topics, warn=self.warn, on_refusal=None if self.is_partial else lacks.append)
        run = SavedRun(
            topics,
            to_text(declaration),
            {
                group: kept
                for group, positions in groups.items()
                if (kept := {place: each for place, each in positions.items() if place[0] in topics})
            },
            [each for each in markers if each.topic in topics],
            None if self.registry is None else read_subjects(self.registry),
        )
        if UNDESCRIBED in lacks:
            self.warn(f"the run lacks {UNDESCRIBED}")
        entry = RunEntry(
            self.writer.number,
            created_ms,
            metadata.cluster_id or "",
            len(topics),
            sum(each.size for each in topics.values()),
            target.added_bytes,
            failures=failures,
            lacks=sorted({*lacks, *unread} - {UNDESCRIBED}),
        )
        self.writer.commit(run, entry)
        return entry

    def _finished_topics(
        self, copier: Copier, known: SavedRun, created_ms: int
    ) -> tuple[dict[str, SavedTopic], dict[str, str]]:
        """The topics that are copied, with their ends and settings, and why the others are not."""
        settings, refused = read_settings(self.client, copier.topics)
        placed = self.client.metadata(settings).topics
        failures, topics = copier.failures | {name: str(error) for name, error in refused.items()}, {}
        for name in settings:
            saved = known.topics[name]
            for partition, end in zip(saved.partitions, copier.topics[name].ends, strict=True):
                partition.end, partition.complete_ms = max(end, partition.end), max(created_ms, partition.began_ms)
            topics[name] = replace(saved, replication_factor=replica_count(placed[name]), settings=settings[name])
        return topics, failures
