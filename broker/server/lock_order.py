"""The order of a broker's locks, outermost first. A thread that holds one may wait only for those that follow it.

A name is the class that makes the lock, and the attribute that it assigns. A lock that is not listed must not close a
circle with any others. The simulation checks both rules whenever a thread takes a lock while it holds another
(`tests/simulation/real/lock_order.py`). Entering a lock again is always allowed, and so is a wait with a timeout.
"""

from __future__ import annotations

LOCK_ORDER = (
    "BrokerServer._stop_lock",
    "ConfigListener._applying",
    "OriginAdmin._applying",
    # Changes of roles, and replication.
    "Partitions.state_change_lock",
    "FetcherManager._lock",
    "Followed.lock",  # a fetcher's
    # Coordinators append, and share partitions read, under their own locks.
    "Group.lock",
    "TransactionMetadata.lock",
    "Shard.lock",
    "SharePartition._lock",
    "Ownership.lock",
    # A replica and its files.
    "Partition.lock",
    "LogTable.lock",
    "PartitionLog.lock",
    "LeaderEpochCache.write_lock",  # the log's `files_lock`
    "LogSegment.lock",
)

NESTED = ("Group.lock",)
"""A thread may hold several of these. Those of groups are taken in the order of the group ids."""
