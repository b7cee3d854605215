"""Checks and creates the topics that a restore writes to.

A new topic neither deletes nor compacts records until it gets its settings. Until then its `retention.bytes` marks it
as unfinished, so that a restore which is repeated after a crash does not take it for someone else's topic.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping

import click

from odradek.copying.settings import (
    KAFKAS_WEEK,
    POLICY,
    RETENTION_BYTES,
    SIZE_LIMIT,
    TOMBSTONE_MS,
    UNLIMITED,
    Extent,
    TopicSettings,
    default_settings,
    read_settings,
)
from odradek.log.records.compression.codecs import Codec
from odradek.network.client.cluster_client import ClusterClient
from odradek.reporting.plurals import counted
from odradek.spark_jobs.jobs.backup.catalog import Topic
from odradek.spark_jobs.jobs.target_topics import ensure_topics
from odradek.spark_jobs.options.read import Partition
from odradek.spark_jobs.options.write import WriteOptions

# Restored records keep their timestamps, so a broker's retention time could delete old ones within minutes.
NEW_TOPIC_CONFIGS = {"retention.ms": "-1", "message.timestamp.type": "CreateTime"}
_UNFINISHED = str(9 * 10**18)
_KAFKAS_LIMIT = 1_048_588
_KEEPING_ALL = {POLICY: "delete", RETENTION_BYTES: UNLIMITED}
# What a new topic is taken to inherit if the login may not know.
_KAFKAS_DEFAULTS = _KEEPING_ALL | {
    SIZE_LIMIT: str(_KAFKAS_LIMIT),
    TOMBSTONE_MS: "86400000",
    "min.compaction.lag.ms": "0",
}
# By how much an `Extent` may overstate a record.
_DOUBT_BYTES = 1024


class TargetTopics:
    """The archived topics with these partition counts, or the one ``target`` that gets all their records."""

    def __init__(
        self,
        client: ClusterClient,
        sink_options: Mapping[str, str],
        partitions: Mapping[str, int],
        extents: Mapping[str, Extent],
        target: str | None,
    ) -> None:
        self._client, self._options = client, sink_options
        self._wanted = partitions if target is None else {target: max(partitions.values())}
        largest = {topic: each.largest_bytes for topic, each in extents.items()}
        self._largest = largest if target is None else {target: max(largest.values(), default=0)}
        found = client.metadata(self._wanted)
        self._existing = {name: len(each.partitions) for name, each in found.topics.items() if each.partitions}
        self._settings = read_settings(client, self._existing)[0]
        self.cluster_id = found.cluster_id
        self.unfinished = {
            topic for topic, each in self._settings.items() if each.own.get(RETENTION_BYTES) == _UNFINISHED
        }
        """The topics that this or an earlier restore has created, and that still need their settings."""

    def check(self, places: Collection[Partition]) -> None:
        """Raise click.ClickException if an existing topic cannot take the records for these partitions."""
        for topic, partition in sorted(places):
            if partition >= self._existing.get(topic, self._wanted[topic]):
                raise click.ClickException(
                    f"topic {topic} has {counted(self._existing[topic], 'partition')} and the archive has "
                    f"{self._wanted[topic]}; add partitions, or use --by-key"
                )
        if WriteOptions.parse(self._options).codec is not Codec.NONE:
            return
        for topic in sorted(self._settings.keys() & self._largest.keys()):
            limit = self._settings[topic].in_effect.get(SIZE_LIMIT)
            if limit is not None and self._largest[topic] > int(limit) + _DOUBT_BYTES:
                raise click.ClickException(
                    f"topic {topic} has {SIZE_LIMIT}={limit}, and the largest record needs {self._largest[topic]}; "
                    "increase that limit"
                )

    def create(self, archived: Mapping[str, Topic]) -> set[str]:
        """Create the missing topics, each with room for its largest record, and return them.

        A topic is marked only if its ``archived`` settings differ, because removing the mark needs AlterConfigs.
        """
        created = set()
        for topic in sorted(self._wanted.keys() - self._existing.keys()):
            defaults = _KAFKAS_DEFAULTS | default_settings(self._client, topic).settings
            configs = NEW_TOPIC_CONFIGS.copy()
            if topic in archived and archived[topic].settings is not None:
                configs |= {name: value for name, value in _KEEPING_ALL.items() if defaults[name] != value}
                if restored_settings(archived[topic]).to_set(defaults | configs).items() - configs.items():
                    configs[RETENTION_BYTES] = _UNFINISHED
            if (largest := self._largest.get(topic, 0)) > int(defaults[SIZE_LIMIT]):
                configs[SIZE_LIMIT] = str(max(largest, _KAFKAS_LIMIT))
            if not ensure_topics(self._options, {topic: self._wanted[topic]}, configs):
                created.add(topic)
                if configs.get(RETENTION_BYTES) == _UNFINISHED:
                    self.unfinished.add(topic)
        return created


def restored_settings(archived: Topic) -> TopicSettings:
    """Return the archived settings that a restore gives to a topic, if they are safe there."""
    own = dict(archived.settings or {})
    if own.get(RETENTION_BYTES) == _UNFINISHED:
        own[RETENTION_BYTES] = UNLIMITED
    settings = TopicSettings(own, dict(archived.inherited.items() - {KAFKAS_WEEK}))
    return settings if archived.is_translated else settings.translated()
