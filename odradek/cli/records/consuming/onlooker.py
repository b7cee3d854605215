"""Reads from a group's offsets without joining it, for a dry run."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping

from odradek.cli.records.consuming.group_offsets import stable_offsets
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.cluster_client import ClusterClient


class Onlooker:
    """Has the methods of a group's member, but gets all partitions and commits nothing."""

    def __init__(self, client: ClusterClient, group: str) -> None:
        self._client = client
        self.group = group
        self.must_rejoin = True

    def join(self, topics: Iterable[str]) -> list[TopicPartition]:
        self.must_rejoin = False
        return [TopicPartition(name, number) for name in set(topics) for number in self._client.topic(name).partitions]

    def committed(self, partitions: Collection[TopicPartition]) -> dict[TopicPartition, int]:
        return stable_offsets(self._client, self._client.clock, self.group, partitions)

    def commit(self, offsets: Mapping[TopicPartition, int]) -> bool:
        return True

    def check(self, topics: Iterable[str]) -> None:
        """Do nothing, since there is no rebalance to ask for."""

    def leave(self) -> None:
        """Do nothing, since there is no membership to end."""
