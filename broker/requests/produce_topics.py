"""The topics of a Produce request that has topic ids in place of names (KIP-516)."""

from __future__ import annotations

from typing import Final

from odradek.broker.cluster.metadata_cache import MetadataSnapshot
from odradek.log.partition.partition_log import PartitionLog
from odradek.network.protocol.messages.produce import ProduceRequest

TOPIC_IDS_VERSION: Final = 13
TOPIC_ID_BYTES: Final = 16


def name_topics(request: ProduceRequest, snapshot: MetadataSnapshot) -> None:
    """Fill in the names; that of an unknown id is empty."""
    for topic in request.topic_data:
        topic.name = snapshot.topic_names.get(topic.topic_id, "")


def is_other_topic(log: PartitionLog | None, topic_id: bytes) -> bool:
    """Whether the log belongs to an earlier or later topic of the same name, as it may until the metadata arrives."""
    return log is not None and log.topic_id not in (topic_id, None)
