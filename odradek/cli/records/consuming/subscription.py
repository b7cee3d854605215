"""The partitions that the topic names or patterns of a command line stand for."""

from __future__ import annotations

import re
from collections.abc import Sequence

from odradek.client.errors import CommandError
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.cluster_client import ClusterClient
from odradek.reporting.plurals import counted

Leaders = dict[TopicPartition, int]
"""Partitions with the ids of their leaders; -1 for one that is offline."""


class Subscription:
    """Finds the partitions to read, by topic names or patterns.

    Raises CommandError for a pattern that is not a regular expression.
    """

    def __init__(self, topics: Sequence[str], partition: int | None = None, *, is_regex: bool = False) -> None:
        self.names = list(dict.fromkeys(topics))
        self.topic_ids: dict[str, bytes] = {}
        """The latest id of each topic that `leaders` has returned."""
        self.partition_counts: dict[str, int] = {}
        """The latest number of partitions of each such topic, including those that are not read."""
        self._partition = partition
        try:
            self._patterns = [re.compile(each) for each in topics] if is_regex else []
        except (re.error, OverflowError, RecursionError) as error:
            raise CommandError(f"TOPIC is not a regular expression: {error}", exit_code=2) from None

    def leaders(self, client: ClusterClient) -> Leaders | None:
        """Return the leaders of the subscribed partitions, or None if the broker has just started and has no metadata.

        Raises ApiError or CommandError for a named topic or partition that does not exist.
        """
        metadata = client.metadata(None if self._patterns else self.names)
        if not metadata.brokers:
            return None
        if self._patterns:
            topics = [
                topic
                for name, topic in sorted(metadata.topics.items())
                if not topic.internal and any(pattern.fullmatch(name) for pattern in self._patterns)
            ]
        else:
            topics = [client.topic(name) for name in self.names]
            for topic in topics:
                if self._partition is not None and self._partition not in topic.partitions:
                    raise CommandError(
                        f"topic {topic.name} has no partition {self._partition}; it has "
                        f"{counted(len(topic.partitions), 'partition')}"
                    )
        self.topic_ids.update((topic.name, topic.topic_id) for topic in topics)
        self.partition_counts.update((topic.name, len(topic.partitions)) for topic in topics)
        return {
            TopicPartition(topic.name, number): partition.leader
            for topic in topics
            for number, partition in topic.partitions.items()
            if self._partition in (None, number)
        }
