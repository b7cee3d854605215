"""Restores a run of a backup.

The schemas and ACLs come before the records, so that nobody reads those without them. The positions come before the
topics are opened, so that a repeated restore knows from an open topic that nothing is left to do for it.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping
from concurrent.futures import Executor
from dataclasses import dataclass, replace

from odradek.client.admin.origins import Origin, read_origins
from odradek.client.groups.view import view
from odradek.client.placement.machines import machine_count
from odradek.cluster_file.additions import add_missing
from odradek.cluster_file.export import read_cluster
from odradek.cluster_file.reading import parse_text
from odradek.cluster_file.writing import to_text
from odradek.copying.acls import acls_for
from odradek.copying.backup.files_source import FilesSource
from odradek.copying.backup.runs import SavedRun
from odradek.copying.copier.cluster_target import ClusterTarget
from odradek.copying.copier.rounds import Copier, CopyProgress
from odradek.copying.copier.sides import SourceTopic, TopicFailure
from odradek.copying.groups import FAILURES, set_positions
from odradek.copying.markers import commit_write_markers
from odradek.copying.settings import (
    LIMITS,
    POLICY,
    UNLIMITED,
    TopicSettings,
    apply_settings,
    default_settings,
    for_copy,
    read_settings,
)
from odradek.copying.subjects import import_subjects
from odradek.copying.topics import create_copy, replica_count
from odradek.log.remote.store.interface import Store
from odradek.network.client.cluster_client import ClusterClient
from odradek.schemas.registry.admin import RegistryAdmin

_EXPORT = "the run's export"


def restored_part(run: SavedRun, names: Mapping[str, str], target: ClusterClient) -> SavedRun:
    """What belongs to these topics alone. `names` has their new names, and a renamed one gets only its schemas."""
    same = {name for name, new in names.items() if name == new}
    subjects = run.subjects and run.subjects.of_topics(names)
    return SavedRun(
        {name: run.topics[name] for name in names},
        to_text(acls_for(parse_text(run.cluster, _EXPORT), same, target)),
        run.groups if same else {},
        run.markers if same else [],
        subjects if subjects and subjects.versions else None,
    )


@dataclass(frozen=True)
class Restoration:
    """`names` has the name of each topic in the cluster. Without `replication_factor`, each keeps its own if it can.

    The methods raise CommandError, ApiError, OSError, RegistryError and StoreError.
    """

    client: ClusterClient
    registry: RegistryAdmin | None
    run: SavedRun
    names: Mapping[str, str]
    replication_factor: int | None
    warn: Callable[[str], None]

    def restore(
        self, store: Store, downloads: Executor, bytes_per_second: int, on_progress: Callable[[CopyProgress], None]
    ) -> dict[str, str]:
        """Returns the topics that are not restored, with the reasons."""
        client = self.client
        source, target = (
            FilesSource(store, downloads, self.run.topics),
            ClusterTarget(client, client.clock, self._create, self.names),
        )
        if self.registry is not None and self.run.subjects is not None:
            import_subjects(self.registry, self.run.subjects)
        self._restore_access()
        names = self._unfinished()
        for name in sorted(self.names[each] for each in self.run.topics.keys() - names):
            self.warn(f"topic {name} was restored from this run before, and stays as it is, with any newer records")
        failures = self._prepare(target, [source.topic(name) for name in names])
        failures |= self._configure(names - failures.keys(), self.warn)
        copier = Copier(
            source,
            target,
            client.clock,
            names - failures.keys(),
            bytes_per_second=bytes_per_second,
            on_progress=on_progress,
            warn=self.warn,
        )
        copier.catch_up(closing=True)
        failures |= copier.failures | self._configure(copier.topics, lambda _: None)  # one may have been created again
        failures |= self._restore_positions(copier.topics.keys() - failures.keys())
        return failures | dict(target.open(each for name, each in copier.topics.items() if name not in failures))

    def _restore_access(self) -> None:
        """Add the ACLs, the quotas and the configs of groups, and name the users that the cluster lacks."""
        declaration = parse_text(self.run.cluster, _EXPORT)
        add_missing(self.client, replace(declaration, topics={}), warn=self.warn)
        if declaration.users:
            present = read_cluster(self.client, [], warn=lambda _: None).users
            if missing := sorted(declaration.users.keys() - present.keys()):
                self.warn(
                    f"a backup has no passwords; create these users with `odradek users set`: {', '.join(missing)}"
                )

    def _unfinished(self) -> set[str]:
        """The topics that no earlier restore of this run has opened."""
        known = self.client.metadata(self.names.values()).topics
        origins = read_origins(self.client, [name for name, each in known.items() if each.partitions])
        return {
            name
            for name, saved in self.run.topics.items()
            if origins.get(self.names[name], Origin(b"", None))[:2]
            != (saved.topic_id, tuple(each.end for each in saved.partitions))
        }

    def _prepare(self, target: ClusterTarget, topics: list[SourceTopic]) -> dict[str, str]:
        """Create and mark the topics. Returns those that the cluster refuses."""
        prepared = target.prepare(topics) if topics else {}
        failures = dict(each for each in prepared.values() if isinstance(each, TopicFailure))
        accepted = {name: tails for name, tails in prepared.items() if not isinstance(tails, TopicFailure)}
        empty = {name for name, tails in accepted.items() if all(each.start == each.end for each in tails)}
        # What counts for a copy's tombstones is the time of the run that it is made from, and not today's.
        run_ms = max((each.retaken_ms for each in topics), default=0)
        target.note_progress({it.name: Origin(it.topic_id, None, run_ms) for it in topics if it.name in empty})
        return failures

    def _create(self, topic: SourceTopic) -> None:
        """Create a topic with the settings that decide which records it keeps. The others may be unknown here."""
        name = self.names[topic.name]
        replicas = self.replication_factor or min(
            self.run.topics[topic.name].replication_factor, machine_count(self.client)
        )
        wanted, _ = self._settings_for(topic.name, TopicSettings({}, default_settings(self.client, name)), replicas)
        configs = {key: value for key, value in wanted.items() if key in (POLICY, *LIMITS)}
        create_copy(self.client, name, len(topic.ends), replicas, configs)

    def _configure(self, names: Collection[str], warn: Callable[[str], None]) -> dict[str, str]:
        """Set the settings that the topics lack, and say which are withheld. Returns the topics that fail."""
        here = {self.names[name]: name for name in names}
        present, refused = read_settings(self.client, here)
        placed = self.client.metadata(present).topics
        failures = {here[name]: str(error) for name, error in refused.items()}
        for name, settings in present.items():
            replicas = replica_count(placed[name])
            wanted, withheld = self._settings_for(here[name], settings, replicas)
            for key, reason in apply_settings(self.client, name, wanted).items():
                if key in (POLICY, *LIMITS):
                    failures[here[name]] = f"the cluster refuses {key}={wanted[key]}: {reason}"
                else:
                    withheld[f"{key}={wanted[key]}"] = f"the cluster refuses it: {reason}"
            for setting, reason in withheld.items():
                warn(f"topic {name}: {setting} is withheld, because {reason}")
        return failures

    def _settings_for(self, name: str, present: TopicSettings, replicas: int) -> tuple[dict[str, str], dict[str, str]]:
        """What to set on a topic, and each KEY=VALUE that is withheld, with the reason.

        The topic's own settings stay, but for a retention that would delete restored records.
        """
        saved, now_ms = self.run.topics[name], self.client.clock.wall_ms()
        extent, withheld = saved.extent(now_ms), {}
        kept = {key: value for key, value in present.own.items() if value != UNLIMITED}
        settings = TopicSettings(saved.settings.own | kept, saved.settings.inherited)
        wanted, reasons = for_copy(settings, present.in_effect, extent, replicas, now_ms)
        for key, reason in reasons.items():
            if key in wanted or key not in present.own:
                withheld[f"{key}={settings.in_effect[key]}"] = reason
        return {key: value for key, value in wanted.items() if present.own.get(key) not in (value, UNLIMITED)}, withheld

    def _restore_positions(self, names: Collection[str]) -> dict[str, str]:
        """Move the groups without members, and commit Spark's markers. Returns the topics that have to stay closed."""
        failures: dict[str, str] = {}
        for group, positions in self.run.groups.items():
            wanted = {
                (name, number): (min(offset, self.run.topics[name].partitions[number].end), metadata)
                for (name, number), (offset, metadata) in positions.items()
                if name in names and number < len(self.run.topics[name].partitions)
            }
            try:
                if wanted and view(self.client, group.name).members:
                    self.warn(f"group {group.name} has members, so it is not moved to its positions in the run")
                elif wanted:
                    set_positions(self.client, group, wanted)
            except FAILURES as error:
                failures |= {name: f"group {group.name} cannot be moved: {error}" for name, _ in wanted}
        marked = {each.topic for each in self.run.markers if each.topic in names}
        ids = {name: each.topic_id for name, each in self.client.metadata(marked).topics.items()}
        for refusal in commit_write_markers(self.client, self.run.markers, ids):
            failures |= dict.fromkeys(marked, f"cannot commit {refusal}")
        return failures
