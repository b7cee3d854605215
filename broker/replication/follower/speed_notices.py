"""Tells a leader how long this broker's syncs take, unless they are quick. `health/slow_disks.py` acts on that."""

from __future__ import annotations

from contextlib import suppress
from typing import Final

from odradek.broker.replication.follower.leader_endpoint import LeaderEndpoint
from odradek.broker.replication.repair.peers import NO_ANSWER
from odradek.log.directory.sync_speed import SLOW_SYNC_MS, SyncSpeed
from odradek.log.directory.watch import DiskWatch
from odradek.network.protocol.replica_tags import DiskNotice

_QUICK_MS: Final = SLOW_SYNC_MS // 4
_LOOK_MS: Final = 250


class SpeedNotices:
    """The notices of one fetcher, whose thread alone uses them. They give the speed of the slowest directory."""

    def __init__(self, leader: LeaderEndpoint, disks: DiskWatch) -> None:
        self.due_ms = 0
        """When the fetcher is to call `send` again, by the monotonic clock."""
        self._leader = leader
        self._disks = disks
        self._was_quick = True

    def send(self, now_ms: int) -> None:
        """Send a notice, unless the disks are quick and the leader knows that. Call it without the fetcher's lock."""
        self.due_ms = now_ms + _LOOK_MS
        speeds = (each.sync_history.speed(now_ms) for each in self._disks.directories)
        sync_ms, is_slow = max(speeds, key=lambda each: (each.is_slow, each.sync_ms), default=SyncSpeed())
        if sync_ms < _QUICK_MS and self._was_quick:
            return
        with suppress(*NO_ANSWER):  # the fetch that follows reports it
            self._leader.send_notice(DiskNotice(sync_ms=sync_ms, is_slow=is_slow))
            self._was_quick = sync_ms < _QUICK_MS
