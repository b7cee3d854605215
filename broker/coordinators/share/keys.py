"""The coordinator key of a share partition, `group:topic id:partition`, which determines its state partition."""

from __future__ import annotations

import re
from functools import lru_cache

from odradek.broker.coordinators.share.persister import ShareKey
from odradek.broker.internal_topic_names import partition_for
from odradek.network.protocol import uuids

_PARTITION = re.compile(r"[+-]?[0-9]{1,10}")
_SHORT = 128
"""Characters of a group id whose keys are cached."""


def coordinator_key(key: ShareKey) -> str:
    """The key as FindCoordinator takes it."""
    return f"{key.group_id}:{uuids.to_text(key.topic_id)}:{key.partition}"


def parse_coordinator_key(text: str) -> ShareKey:
    """The reverse of `coordinator_key`; the group id may contain colons. Raises ValueError."""
    parts = text.rsplit(":", 2)
    if len(parts) != 3 or not parts[0].strip() or not _PARTITION.fullmatch(parts[2]):
        raise ValueError(f"expected group:topic id:partition, found {text!r}")
    partition = int(parts[2])
    if not -(2**31) <= partition < 2**31:
        raise ValueError(f"partition {partition} is out of range for a 32-bit integer in the share coordinator key")
    return ShareKey(parts[0], uuids.from_text(parts[1]), partition)


def state_partition(key: ShareKey, partitions: int) -> int:
    """The partition of `__share_group_state` that stores the key."""
    return (_cached_partition if len(key.group_id) <= _SHORT else _partition)(key, partitions)


def _partition(key: ShareKey, partitions: int) -> int:
    return partition_for(coordinator_key(key), partitions)


_cached_partition = lru_cache(maxsize=4096)(_partition)
"""Every write asks for it twice."""
