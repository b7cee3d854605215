"""The topics of a Produce request that has topic ids in place of names (KIP-516)."""

from __future__ import annotations

from typing import Final

from odradek.log.partition.partition_log import PartitionLog

TOPIC_IDS_VERSION: Final = 13
TOPIC_ID_BYTES: Final = 16


def is_other_topic(log: PartitionLog | None, topic_id: bytes) -> bool:
    """Whether the log belongs to an earlier or later topic of the same name, as it may until the metadata arrives."""
    return log is not None and log.topic_id not in (topic_id, None)
