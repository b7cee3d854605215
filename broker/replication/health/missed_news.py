"""Warns of replicas that keep waiting for the controller.

A follower is fenced, or a leader's change of the ISR is refused, whenever another broker hears of a new epoch first.
That is over within moments, so only a wait that lasts is worth a warning.
"""

from __future__ import annotations

import logging
from typing import Final

from odradek.broker.replication.follower.fetcher import FailedPartitions
from odradek.broker.replication.partitions import Partitions
from odradek.log.topic_partition import TopicPartition
from odradek.timer.clock import Clock

logger = logging.getLogger("broker.replication.replica_manager")

_PATIENCE_MS: Final = 10_000
_NAMED: Final = 10


class MissedNews:
    """One task at a time calls `look`."""

    def __init__(self, partitions: Partitions, clock: Clock) -> None:
        self._partitions = partitions
        self._clock = clock
        self._since_ms: dict[tuple[TopicPartition, int, int], int | None] = {}
        """By partition, leader epoch and partition epoch. None once the wait has been reported."""

    def look(self, suspended: FailedPartitions) -> None:
        """`suspended` has the partitions that no fetcher copies."""
        now_ms, earlier, self._since_ms = self._clock.monotonic_ms(), self._since_ms, {}
        lasting = []
        for each in self._partitions.online():
            if each.isr_state.proposal is not None or each.topic_partition in suspended:
                key = each.topic_partition, each.leader_epoch, each.partition_epoch
                since_ms = self._since_ms[key] = earlier.get(key, now_ms)
                if since_ms is not None and now_ms - since_ms >= _PATIENCE_MS:
                    self._since_ms[key] = None
                    lasting.append(str(each.topic_partition))
        if lasting:
            logger.warning(
                "%d partitions have waited over %d s for the controller, and neither fetch nor change their ISR: %s",
                len(lasting), _PATIENCE_MS // 1000, ", ".join(lasting[:_NAMED]),
            )  # fmt: skip
