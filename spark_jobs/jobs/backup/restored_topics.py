"""Checks and creates the topics that a restore writes to.

A new topic has unlimited retention until it gets its settings. A topic that already has archived records is refused,
unless `--where`, `--to`, `--no-verify` or `--records-only` is set.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping

import click

from odradek.client.admin.configs import TOPIC_RESOURCE, describe_configs
from odradek.client.admin.topics import BROKER_DEFAULT
from odradek.copying.settings import Extent
from odradek.log.records.compression.codecs import Codec
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.protocol.messages.create_topics import CreatableTopic, CreateTopicsRequest
from odradek.spark_jobs.jobs.target_topics import ensure_topics
from odradek.spark_jobs.options.read import Partition
from odradek.spark_jobs.options.write import WriteOptions
from odradek.timer.plurals import counted

# Restored records keep their timestamps, so a broker's retention time could delete old ones within minutes.
NEW_TOPIC_CONFIGS = {"retention.ms": "-1", "message.timestamp.type": "CreateTime"}
_SIZE_LIMIT = "max.message.bytes"
_KAFKAS_LIMIT = 1_048_588
# By how much an `Extent` may overstate a record.
_DOUBT_BYTES = 1024
_TIMEOUT_MS = 60_000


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
        self.cluster_id = found.cluster_id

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
        for topic in sorted(self._existing.keys() & self._largest.keys()):
            if (limit := self._size_limit(topic)) is not None and self._largest[topic] > limit + _DOUBT_BYTES:
                raise click.ClickException(
                    f"topic {topic} has {_SIZE_LIMIT}={limit}, and the largest record needs {self._largest[topic]}; "
                    "increase that limit"
                )

    def create(self) -> set[str]:
        """Create the missing topics, each with room for its largest record, and return them."""
        created = set()
        for topic in sorted(self._wanted.keys() - self._existing.keys()):
            configs, largest = dict(NEW_TOPIC_CONFIGS), self._largest.get(topic, 0)
            if largest > (self._size_limit(topic) or _KAFKAS_LIMIT):
                configs[_SIZE_LIMIT] = str(max(largest, _KAFKAS_LIMIT))
            if not ensure_topics(self._options, {topic: self._wanted[topic]}, configs):
                created.add(topic)
        return created

    def _size_limit(self, topic: str) -> int | None:
        """The topic's limit, or that which it would be created with. None if this login may not know it."""
        if topic in self._existing:
            (result,) = describe_configs(self._client, TOPIC_RESOURCE, [topic], [_SIZE_LIMIT])
        else:
            trial = CreatableTopic(name=topic, num_partitions=BROKER_DEFAULT, replication_factor=BROKER_DEFAULT)
            request = CreateTopicsRequest(topics=[trial], timeout_ms=_TIMEOUT_MS, validate_only=True)
            (result,) = self._client.call_controller(request).topics
        return next((int(each.value) for each in result.configs or () if each.name == _SIZE_LIMIT), None)
