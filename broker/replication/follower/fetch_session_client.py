"""Client side of incremental fetch sessions (KIP-227), in terms of messages."""

from __future__ import annotations

from collections.abc import Collection, Mapping

from odradek.broker.replication.follower.session import INITIAL_EPOCH as INITIAL_EPOCH
from odradek.broker.replication.follower.session import Session
from odradek.broker.replication.results import FetchPartitionData
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.messages.fetch import FetchRequest


class FetchSessionClient(Session):
    """Not thread-safe: one fetcher thread owns it."""

    def build(
        self, wanted: Mapping[TopicPartition, FetchPartitionData], changed: Collection[TopicPartition], version: int
    ) -> tuple[FetchRequest, int]:
        """The partitions and session fields of the next request, and the version to send it in."""
        to_send, forgotten, version = self.advance(wanted, changed, version)
        return self.message(to_send, forgotten), version
