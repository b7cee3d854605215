"""Turns a run of a backup into the inventory that a restore wants, and the source of its records."""

from __future__ import annotations

from collections.abc import Sequence
from concurrent.futures import Executor
from dataclasses import dataclass, field, replace
from itertools import zip_longest

from odradek.client.errors import CommandError
from odradek.client.times import time_text
from odradek.cluster_file.edits import Drift
from odradek.copying.backup.catalog import RunEntry, read_run, readable_runs
from odradek.copying.backup.cuts import find_cuts
from odradek.copying.backup.files_source import FilesSource
from odradek.copying.backup.losses import continues
from odradek.copying.backup.runs import SavedPartition, SavedTopic
from odradek.copying.groups import Group, Positions, within
from odradek.copying.inventory.model import Inventory, TopicState
from odradek.copying.selection import Selection
from odradek.log.remote.store.interface import Store
from odradek.reporting.plurals import counted, first_few


@dataclass
class Restorable:
    """The selected part of a run. `runs` are all that the backup has. The methods raise CommandError, `StoreError`."""

    store: Store
    downloads: Executor
    runs: Sequence[RunEntry]
    entry: RunEntry
    selection: Selection
    topics: dict[str, SavedTopic] = field(init=False)
    left_out: list[Drift] = field(default_factory=list)
    """The records that `cut` has left out, for people."""
    notes: list[str] = field(default_factory=list)
    _used_ends: dict[str, list[int]] = field(default_factory=dict)
    """For each topic that is cut, the highest ends that the backup knows of it."""
    _failures: dict[str, str] = field(default_factory=dict)

    def __post_init__(self) -> None:
        entry, selection = self.entry, self.selection
        self._run = run = read_run(self.store, entry)
        names = selection.among(run.topics)
        for name in sorted({*(names - run.topics.keys()), *selection.idle_patterns({*run.topics, *entry.failures})}):
            reason = f": {entry.failures[name]}" if name in entry.failures else ""
            raise CommandError(f"run {entry.number} has no topic {name}{reason}; choose another run with --run")
        self.topics = {name: run.topics[name] for name in names}
        self.notes += [
            f"run {entry.number} has no topic {each} to exclude"
            for each in selection.idle_exclusions({*run.topics, *entry.failures})
        ]
        if filling := sorted(name for name, each in self.topics.items() if each.is_filling):
            self.notes.append(
                f"run {entry.number} has {first_few(filling)} only in part, since a restore or a move had not ended"
            )

    def source(self) -> FilesSource:
        """Return the source of the records."""
        return FilesSource(self.store, self.downloads, self.topics)

    def inventory(self, gap: int) -> Inventory:
        """Return what the target is to have. New records begin `gap` offsets after all that the topics have used."""
        entry, run = self.entry, self._run
        began_ms = (each.began_ms for topic in self.topics.values() for each in topic.partitions)
        lacking = {name: reason for name, reason in entry.failures.items() if name in self.selection}
        return Inventory(
            entry.cluster_id,
            max(entry.created_ms, *began_ms, 0),
            {name: self._state(name, gap) for name in self.topics},
            {*run.topics, *entry.failures},
            run.groups,
            markers=run.markers,
            declared=replace(run.declaration(), topics={}),
            subjects=run.subjects,
            features=run.features,
            unread_topics={name: f"run {entry.number} lacks it: {it}" for name, it in lacking.items()} | self._failures,
            unread_sections=run.unread,
        )

    def _state(self, name: str, gap: int) -> TopicState:
        state = self.topics[name].state()
        new_starts = tuple(end + gap for end in self._used_ends.get(name, state.ends))
        return state if new_starts == state.ends else replace(state, new_starts=new_starts)

    def cut(self, until_ms: int) -> None:
        """Let each partition end before its first record from that time on.

        Later runs add the partitions, the used offsets and the positions that this one lacks.
        """
        positions: dict[Group, Positions] = {}
        self._used_ends = {name: [each.end for each in topic.partitions] for name, topic in self.topics.items()}
        for _, later in readable_runs(self.store, (each for each in self.runs if each.number > self.entry.number)):
            names = {
                it for it in self.topics.keys() & later.topics.keys() if continues(later.topics[it], self.topics[it])
            }
            for name in names:
                self._extend(name, later.topics[name])
            positions |= within(later.groups, names)
        for group, own in positions.items():
            self._run.groups[group] = own | self._run.groups.get(group, {})
        for name, topic in sorted(self.topics.items()):
            try:
                self._cut_topic(name, topic, until_ms)
            except CommandError as error:
                self._failures[name] = str(error)
                del self.topics[name]

    def _extend(self, name: str, later: SavedTopic) -> None:
        used, topic = self._used_ends[name], self.topics[name]
        used[:] = map(max, zip_longest(used, (each.end for each in later.partitions), fillvalue=0))
        added = [SavedPartition(0, self.entry.created_ms) for _ in later.partitions[len(topic.partitions) :]]
        self.topics[name] = replace(topic, partitions=topic.partitions + added)

    def _cut_topic(self, name: str, topic: SavedTopic, until_ms: int) -> None:
        retaken = [at for at, each in enumerate(topic.partitions) if each.began_ms > until_ms and each.files]
        if topic.settings.is_compacted and retaken:
            earlier = (each for each in reversed(self.runs) if each.created_ms <= until_ms)
            before = next((entry for entry, run in readable_runs(self.store, earlier) if name in run.topics), None)
            cure = (
                "no earlier run has it" if before is None else f"restore it with --run {before.number} ({before.time})"
            )
            raise CommandError(
                f"{name}-{retaken[0]} is compacted, and was copied again after {time_text(until_ms)}, so later "
                f"records may have replaced its earlier ones; {cure}"
            )
        cuts = find_cuts(self.store, self.downloads, name, topic, until_ms)
        for number, (cut, saved) in enumerate(zip(cuts, topic.partitions, strict=True)):
            if cut.left_out:
                offsets = f"the offsets {cut.offset} to {saved.end - 1}"
                what = f"{counted(cut.left_out, 'record')} of partition {number}, at {offsets}"
                self.left_out.append(Drift("topic", name, what, "", None))
            if cut.earlier:
                count = counted(cut.earlier, "record")
                self.notes.append(
                    f"{name}-{number} also loses {count} with earlier timestamps, after offset {cut.offset}"
                )
        partitions = [
            replace(saved, end=cut.offset, files=[each for each in saved.files if each.base_offset < cut.offset])
            for cut, saved in zip(cuts, topic.partitions, strict=True)
        ]
        self.topics[name] = replace(topic, partitions=partitions)
