"""Makes a run of a backup.

It reads the positions, then the records up to their results, and then the schemas. So no position is beyond the records
or ahead of what it has produced, and no record lacks its schema.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping
from concurrent.futures import Executor
from dataclasses import dataclass, replace

from odradek.client.admin.topics import current_ids
from odradek.cluster_file.model import TopicSpec
from odradek.cluster_file.writing import to_text
from odradek.copying.backup.catalog import CatalogWriter, RunEntry, readable_runs
from odradek.copying.backup.choosing import was_restored
from odradek.copying.backup.files_target import FilesTarget
from odradek.copying.backup.runs import RECORDS, SCHEMAS, SavedRun, SavedTopic
from odradek.copying.copier.cluster_source import ClusterSource
from odradek.copying.copier.rounds import Copier, CopyProgress
from odradek.copying.groups import UNDESCRIBED, within
from odradek.copying.inventory.model import Inventory
from odradek.copying.inventory.reading import as_source, read_progress, with_definitions, without_hidden_subjects
from odradek.copying.results import WAIT_MS, copy_results
from odradek.copying.selection import Selection
from odradek.copying.subjects import read_subjects
from odradek.log.remote.store.interface import Store
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.protocol.origin_tags import Fate
from odradek.reporting.plurals import counted, first_few
from odradek.schemas.registry.admin import RegistryAdmin

DAY_MS = 86_400_000
ERASURE_DAYS = 30
_FILLING = "it is being filled by a restore or a move, and must not replace its copy in run {}"


@dataclass(frozen=True)
class Creation:
    """Its methods raise CommandError, ApiError, OSError, RegistryError and StoreError."""

    client: ClusterClient
    registry: RegistryAdmin | None
    store: Store
    transfers: Executor
    writer: CatalogWriter
    selection: Selection
    warn: Callable[[str], None]
    note: Callable[[str], None]
    without_schemas: bool = False
    wait_ms: int = WAIT_MS
    """For the transactions that are open when the run begins."""
    erasure_ms: int = ERASURE_DAYS * DAY_MS
    """How long after a tombstone the values that it has deleted may still be in a new run."""

    def survey(self) -> Inventory:
        """Read the inventory of the cluster."""
        client, selection = self.client, self.selection
        found = with_definitions(read_progress(client, selection), client, self.warn)
        found = as_source(found, client, selection, has_registry=self.without_schemas or self.registry is not None)
        for each in selection.idle_exclusions(found.names):
            self.warn(f"the cluster has no topic {each} to exclude")
        return without_hidden_subjects(found, self.registry, selection, self.warn)

    def run(self, found: Inventory, bytes_per_second: int, on_progress: Callable[[CopyProgress], None]) -> RunEntry:
        """Add a run with the inventory's topics. One that fails is left out of it."""
        client, writer = self.client, self.writer
        known = writer.latest({*found.topics, *found.unread_topics})
        failures = found.unread_topics | self._unfinished(found, known)
        names = found.topics.keys() - failures.keys()
        target = FilesTarget(
            self.store, self.transfers, client.clock, writer.number, known.topics, lambda: writer.save_progress(known)
        )
        for partition in {*self._with_missing_files(known, names), *self._outgrown(found, known, names)}:
            target.forget(partition)
        copier = Copier(
            ClusterSource(client),
            target,
            client.clock,
            names,
            bytes_per_second=bytes_per_second,
            on_progress=on_progress,
            warn=lambda text: self.note(f"{text}."),
        )
        copier.catch_up()
        copied = _finished(found, known, copier)
        if outgrown := self._outgrown(found, known, copier.topics, is_copied=True):
            copier.select(copier.topics.keys() - {each.topic for each in outgrown} | copier.failures.keys())
            for partition in outgrown:
                target.forget(partition)
            copier.select(names)
            copier.catch_up()
        held = copy_results(client, copier, found, self.wait_ms, self.note)
        failures |= copier.failures
        deleted = self._deleted(found, failures, copied)
        topics = {name: copied[name] for name in deleted & copied.keys()} | _finished(found, known, copier)
        if failures := {name: reason for name, reason in failures.items() if name not in deleted}:
            writer.save_progress(SavedRun(known.topics | topics))
        run = self._described(found, topics)
        unread_schemas = {SCHEMAS}.intersection(found.names if self.registry is None else ()) - failures.keys()
        entry = RunEntry(
            writer.number,
            found.taken_ms,
            found.cluster_id,
            len(topics),
            sum(each.size for each in topics.values()),
            target.added_bytes,
            failures=failures,
            lacks=self._lacks(found) + [f"records that its groups may have produced, since {each}" for each in held],
            selected=sorted(self.selection.named),
            excluded=sorted(self.selection.excluded | unread_schemas),
        )
        return writer.commit(run, replace(entry, is_restored=was_restored(self.store, writer.catalog.runs, entry, run)))

    def _deleted(self, found: Inventory, failed: Collection[str], copied: Collection[str]) -> set[str]:
        """Return the topics that have failed only because they were deleted during the run.

        One that was not `copied` before counts as deleted before the run, unless it is named or has been created again.
        """
        deleted = set()
        for name, topic_id in current_ids(self.client, set(failed).intersection(found.names)).items():
            if name in copied and topic_id != found.topics[name].topic_id:
                deleted.add(name)
            elif topic_id is None and name not in self.selection.named:
                self.note(f"Topic {name} was deleted before it was copied.")
                deleted.add(name)
        return deleted

    def _unfinished(self, found: Inventory, known: SavedRun) -> dict[str, str]:
        """Return the topics that are being filled, and have a good copy in the backup that they would replace."""
        filling = {
            name: topic
            for name, topic in found.topics.items()
            if topic.origin.is_filling
            and topic.origin.known_fate is not Fate.DELETED
            and (name not in known.topics or known.topics[name].topic_id != topic.topic_id)
        }
        failures: dict[str, str] = {}
        for entry, run in readable_runs(self.store, self.writer.catalog.runs) if filling else ():
            good = {name: each for name, each in run.topics.items() if not each.is_filling}
            failures |= {name: _FILLING.format(entry.number) for name in filling.keys() & good.keys()}
        return failures

    def _with_missing_files(self, known: SavedRun, names: Collection[str]) -> set[TopicPartition]:
        reused = {file.key(partition): partition for partition, file in known.files() if partition.topic in names}
        for key in self.store.keys(RECORDS) if reused else ():
            reused.pop(key, None)
        if reused:
            self.warn(
                f"{counted(len(reused), 'file')} of earlier runs cannot be found, so this run copies "
                f"{first_few(sorted(set(reused.values())))} afresh: {first_few(reused, 3)}"
            )
        return set(reused.values())

    def _outgrown(
        self, found: Inventory, known: SavedRun, names: Collection[str], *, is_copied: bool = False
    ) -> list[TopicPartition]:
        """Return the compacted partitions whose files have too much that compaction has removed at the source."""
        outgrown = []
        for partition, topic in found.partitions(names):
            saved = known.topics.get(partition.topic)
            if not topic.settings.is_compacted or saved is None or partition.partition >= len(saved.partitions):
                continue
            own, size = saved.partitions[partition.partition], topic.sizes.get(partition.partition)
            if own.began_ms >= found.taken_ms or not own.files:
                continue
            # The files may also have records that were written after the size was read.
            is_large = size is not None and own.size >= 2 * size and own.end <= topic.written[partition.partition]
            is_due = own.tombstone_ms is not None and own.tombstone_ms + self.erasure_ms <= found.taken_ms
            if is_large or (is_due and not is_copied):
                outgrown.append(partition)
        return outgrown

    def _described(self, found: Inventory, topics: Mapping[str, SavedTopic]) -> SavedRun:
        specs = {
            name: TopicSpec(len(each.partitions), each.replication_factor, each.settings.own or None)
            for name, each in topics.items()
        }
        return SavedRun(
            dict(topics),
            to_text(replace(found.declared, topics=specs)),
            within(found.groups, topics),
            [each for each in found.markers if each.topic in topics],
            None if self.registry is None else read_subjects(self.registry),
            sorted(found.features),
            found.unread_sections,
            self.client.clock.wall_ms(),
        )

    def _lacks(self, found: Inventory) -> list[str]:
        """Return what keeps the run from being whole. A login that selects its topics need not see the cluster."""
        sections = [f"the {name}: {reason}" for name, reason in found.unread_sections.items()]
        for name, reason in found.unread_sections.items() if self.selection.is_partial else ():
            self.warn(f"the {name} are left out: {reason}")
        if UNDESCRIBED in found.unread_groups:
            self.warn(f"the run lacks {UNDESCRIBED}")
        return sorted({*found.unread_groups, *([] if self.selection.is_partial else sections)} - {UNDESCRIBED})


def _finished(found: Inventory, known: SavedRun, copier: Copier) -> dict[str, SavedTopic]:
    """Return the topics as they are after a round, with their ends and with what the inventory says of them."""
    topics = {}
    for name, source in copier.topics.items():
        saved, topic = known.topics[name], found.topics[name]
        partitions = [
            replace(it, end=max(end, it.end), complete_ms=max(found.taken_ms, it.began_ms), files=it.files.copy())
            for it, end in zip(saved.partitions, source.ends, strict=True)
        ]
        is_filling = topic.origin.is_filling
        # What a topic that is being filled has in common with others is not settled yet.
        history = topic.origin.history if topic.topic_id == saved.topic_id and not is_filling else ()
        topics[name] = SavedTopic(saved.topic_id, partitions, topic.replicas, topic.settings, history, is_filling)
    return topics
