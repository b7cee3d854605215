"""What the share coordinator and the persister need to know about the cluster."""

from __future__ import annotations

from typing import Protocol

from odradek.broker.coordinators.share.persister import ShareKey


class Cluster(Protocol):
    """The cluster's topics and leaders, as the share coordinator and the persister see them.

    Thread-safe. Only the methods that say so may block.
    """

    @property
    def state_partitions(self) -> int | None:
        """The partition count of the state topic; None until `ensure_state_topic` has found the topic."""

    def ensure_state_topic(self) -> None:
        """Look the state topic up, and create it if it is missing. Waits for ZooKeeper, and raises its errors."""

    def coordinator_of(self, state_partition: int) -> int | None:
        """The live leader of a partition of the state topic."""

    def has_partition(self, key: ShareKey) -> bool:
        """Whether this broker's metadata has the key's topic and partition."""

    def deleted_topics(self, topic_ids: set[bytes]) -> set[bytes]:
        """Those of the topics that certainly no longer exist. Waits for ZooKeeper, and raises its errors."""
