"""Gives the target of a restore the archived schemas, settings and positions."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import Any

import click

from odradek.copying.groups import FAILURES, Group, Positions, set_positions
from odradek.copying.settings import RETENTION_BYTES, UNLIMITED, Extent, apply_settings, for_copy, settings_of
from odradek.copying.subjects import Subjects
from odradek.network.client.cluster_client import ClusterClient
from odradek.reporting.plurals import counted
from odradek.schemas.errors import RegistryError
from odradek.schemas.registry.admin import RegistryAdmin
from odradek.spark_jobs.driver.session import Files, say
from odradek.spark_jobs.jobs.backup.catalog import Catalog, Commit, Topic
from odradek.spark_jobs.jobs.backup.levels import read_levels
from odradek.spark_jobs.jobs.backup.lives import Lives, life_at
from odradek.spark_jobs.jobs.backup.restored_topics import restored_settings
from odradek.spark_jobs.jobs.backup.schemas import Schemas, import_schemas
from odradek.spark_jobs.jobs.backup.subjects import archived_subjects, around
from odradek.spark_jobs.tables.formats.delta import LIFE

_WAY_OUT = "Nothing was restored. To restore the records although they may decode wrongly, add --no-schemas"


def bring_schemas(
    files: Files, topics: Collection[str], registry: RegistryAdmin | None, at_home: Collection[str]
) -> list[str]:
    """Make each schema id of these topics mean the same in the registry. Raises click.ClickException.

    Returns what could not be restored of the versions that no record names. The topics ``at_home`` were archived from
    the target cluster, where their ids still mean the same.
    """
    schemas = Schemas.read(files) or Schemas()
    if lacks := schemas.lacks(topic for topic in topics if topic not in at_home):
        raise click.ClickException(f"the archive lacks {'; '.join(lacks)}. {_WAY_OUT}")
    for each in schemas.lacks(topics):
        say(f"warning: the archive lacks {each}")
    named = Subjects(schemas.of_topics(topics), schemas.deleted)
    whole = around(named, archived_subjects(files), topics)
    if not whole.versions:
        return []
    if registry is None:
        if named.versions:
            raise click.ClickException(f"the records name schemas; add --schema-registry with the target's. {_WAY_OUT}")
        names = ", ".join(sorted({each.subject for each in whole.versions}))
        say(f"warning: the subjects {names} were not restored; add --schema-registry with the target's")
        return []
    levels = read_levels(files)
    if (refusal := _import(registry, whole, levels)) is None:
        return []
    if named.versions and (error := _import(registry, named, levels)) is not None:
        raise click.ClickException(f"cannot restore the schemas: {error}. {_WAY_OUT}")
    return [f"the schema versions that no record names, and the highest id: {refusal}"]


def _import(registry: RegistryAdmin, subjects: Subjects, levels: Mapping[str, str]) -> RegistryError | None:
    """Import subjects, and return the error if that fails."""
    try:
        imported = import_schemas(registry, subjects, levels)
    except RegistryError as error:
        return error
    say(f"imported {counted(imported, 'schema version')}; the registry had {len(subjects.versions) - imported}")
    return None


def bring_settings(client: ClusterClient, topic: str, archived: Topic, extent: Extent | None) -> list[str]:
    """Give a topic its archived settings. Returns what the cluster has refused."""
    if archived.settings is None:
        say(f"warning: the archive lacks the settings of topic {topic}")
        return []
    source = restored_settings(archived)
    settings = source.in_effect
    try:
        replicas = min(len(each.replicas) for each in client.topic(topic).partitions.values())
        present = settings_of(client, topic).in_effect
        wanted, reasons = for_copy(source, present, extent, replicas, client.clock.wall_ms())
        wanted.setdefault(RETENTION_BYTES, UNLIMITED)  # in place of the mark of an unfinished topic
        refused = apply_settings(client, topic, wanted)
    except FAILURES as error:
        return [f"the settings of topic {topic} ({_pairs(settings)}): {error}"]
    if applied := {name: value for name, value in wanted.items() if name not in refused | reasons}:
        say(f"topic {topic}: set {_pairs(applied)}")
    for name, reason in sorted(reasons.items()):
        say(f"topic {topic}: left out {name}={settings[name]}, because {reason}")
    return [f"{name}={wanted[name]} of topic {topic}: {reason}" for name, reason in refused.items()]


def new_positions(records: Any, catalog: Catalog, lives: Lives, names: Mapping[str, str]) -> dict[Group, Positions]:
    """Where each group continues in new topics that have just these records. ``names`` maps archived to new topics.

    The new offsets have no gaps, so a group's is the number of records before its old one.
    """
    from pyspark.sql import functions as f

    commits: list[tuple[str, Commit]] = [(topic, each) for topic in names for each in catalog[topic].commits]
    if not commits:
        return {}
    distinct = sorted({(topic, each.partition, each.offset) for topic, each in commits})
    places = [
        (topic, number, at, life_at(lives.get(topic, ()), catalog[topic].id, number, at))
        for topic, number, at in distinct
    ]
    marks = records.sparkSession.createDataFrame(places, "topic string, partition int, mark bigint, mark_life int")
    is_before = f"{LIFE} < mark_life OR {LIFE} = mark_life AND offset < mark"
    before = records.join(f.broadcast(marks), ["topic", "partition"]).where(is_before)
    counts = {tuple(row[:3]): row[3] for row in before.groupBy("topic", "partition", "mark").count().collect()}
    found: dict[Group, Positions] = {}
    for topic, each in commits:
        offset = counts.get((topic, each.partition, each.offset), 0)
        found.setdefault(each.owner, {})[names[topic], each.partition] = (offset, each.metadata)
    return found


def bring_groups(client: ClusterClient, groups: Mapping[Group, Positions]) -> list[str]:
    """Set the groups' positions. Returns what the cluster has refused."""
    refused = []
    for group, positions in sorted(groups.items()):
        places = ", ".join(f"{topic}-{number} at {at}" for (topic, number), (at, _) in sorted(positions.items()))
        try:
            set_positions(client, group, positions, is_reset=True)
        except FAILURES as error:
            refused.append(f"group {group.name} ({places}): {error}")
        else:
            say(f"group {group.name}: {places}")
    return refused


def _pairs(settings: Mapping[str, str]) -> str:
    return ", ".join(map("=".join, sorted(settings.items())))
