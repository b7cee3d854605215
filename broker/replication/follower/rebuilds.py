"""How a fetcher continues a tiered partition whose next records the leader has only in the remote store."""

from __future__ import annotations

from collections.abc import Callable
from typing import Protocol

from odradek.broker.replication.follower.followed import LeaderQueries
from odradek.broker.replication.partition import Partition

Finish = Callable[[], None]
"""Continues the log after the remote segments, or leaves it as it is if the attempt has failed. The fetcher calls it
under its lock, unless the leader epoch has changed. Raises only `StorageError` and `SupersededError`."""


class Rebuilds(Protocol):
    def begin(self, partition: Partition, leader: LeaderQueries, epoch: int, done: Callable[[Finish], None]) -> bool:
        """Ask `leader`, and read the store on another thread, which calls `done`. False if nothing was begun.

        A later call for the partition replaces an earlier one that is still queued.
        """
        ...
