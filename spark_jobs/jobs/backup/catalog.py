"""The settings and the committed offsets of an archive's topics, as the job last saw them.

An entry outlives its topic: a run after the topic's deletion, or on a cluster that is failing, erases nothing.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import asdict, dataclass, field
from typing import NamedTuple

from odradek.copying.groups import FAILURES, Group, read_groups
from odradek.copying.settings import read_settings
from odradek.network.protocol import uuids
from odradek.spark_jobs.connector.cluster import ClusterMetadata
from odradek.spark_jobs.driver.notes import Notes
from odradek.spark_jobs.driver.session import Files
from odradek.spark_jobs.jobs.backup.progress import STATE
from odradek.spark_jobs.options.read import ReadOptions
from odradek.timer.clock import Clock, pause

NOTES = f"{STATE}/topics"
# How long a broker may still list a topic whose offsets a coordinator has erased.
_DELETION_MS = 2_000


class Commit(NamedTuple):
    """A group's position in one partition."""

    group: str
    is_share: bool
    partition: int
    offset: int
    metadata: str

    @property
    def owner(self) -> Group:
        return Group(self.group, self.is_share)


@dataclass(frozen=True)
class Topic:
    """An archived topic. `settings` are its own, or None if they could never be read."""

    id: str
    cluster_id: str | None
    partitions: int
    settings: dict[str, str] | None
    commits: list[Commit]
    inherited: dict[str, str] = field(default_factory=dict)
    """The brokers' defaults that were in effect. Release 0.12 kept the changed ones among the `settings`."""
    is_translated: bool = False
    """Whether the settings are in Odradek's terms. Up to release 0.13, they have the source's own spelling."""


Catalog = dict[str, Topic]


def read_catalog(files: Files) -> Catalog:
    """Read an archive's catalog, which is empty for an archive of release 0.11 or earlier."""
    found = Notes(files, NOTES).read()
    return {
        name: Topic(**{**each, "commits": [Commit(*row) for row in each["commits"]]}) for name, each in found.items()
    }


def update_catalog(files: Files, options: ReadOptions, archived_ids: Mapping[str, bytes], clock: Clock) -> list[str]:
    """Bring the catalog up to date, and return what it lacks."""
    old = read_catalog(files)
    try:
        with ClusterMetadata(options) as cluster:
            new, lacks = surveyed(cluster, options, old, archived_ids, clock)
    except FAILURES as error:
        return [f"the current settings and committed offsets:  {error}"]
    if new != old:
        Notes(files, NOTES).write({name: asdict(each) for name, each in new.items()})
    return lacks


def surveyed(
    cluster: ClusterMetadata, options: ReadOptions, old: Catalog, archived_ids: Mapping[str, bytes], clock: Clock
) -> tuple[Catalog, list[str]]:
    """The catalog with what can be read now, and what cannot. Raises ApiError and OSError.

    A recreated topic counts only when ``archived_ids`` shows that its records are being archived.
    """
    client, before = cluster.client, _existing(cluster, options)
    if not before:
        return old, []
    groups, lacks = read_groups(client, {each.owner for topic in old.values() for each in topic.commits})
    commits: dict[str, list[Commit]] = {}
    for group, positions in groups.items():
        for (name, partition), position in positions.items():
            commits.setdefault(name, []).append(Commit(*group, partition, *position))
    new, cluster_id = {}, client.metadata([]).cluster_id
    settings, refused = read_settings(client, before)
    for name, (topic_id, partitions) in sorted(before.items()):
        last = old.get(name)
        wanted = uuids.to_text(archived_ids[name]) if name in archived_ids else last.id if last else topic_id
        if topic_id != wanted:
            continue
        if last is None or last.id != topic_id:
            last = Topic(topic_id, cluster_id, partitions, None, [])
        if name in refused:
            lacks.append(f"the current settings of topic {name}: {refused[name].code.name}")
        own, inherited = settings.get(name, (last.settings, last.inherited))
        unread = [each for each in last.commits if each.owner not in groups]
        kept, is_translated = sorted(unread + commits.get(name, [])), name in settings or last.is_translated
        new[name] = Topic(topic_id, cluster_id, partitions, own, kept, inherited, is_translated)
    if any(_committed(old[name]) - _committed(each) for name, each in new.items() if name in old):
        pause(clock, _DELETION_MS)
    after = _existing(cluster, options)
    return old | {name: each for name, each in new.items() if name in after and after[name][0] == each.id}, lacks


def _committed(topic: Topic) -> set[tuple[str, int]]:
    return {(each.group, each.partition) for each in topic.commits}


def _existing(cluster: ClusterMetadata, options: ReadOptions) -> dict[str, tuple[str, int]]:
    """The id and the number of partitions of each subscribed topic."""
    counts = {topic: number + 1 for topic, number in cluster.partitions(options, tolerate_missing=True)}
    ids = cluster.topic_ids(counts)
    return {name: (uuids.to_text(ids.get(name, uuids.ZERO_UUID)), count) for name, count in counts.items()}
