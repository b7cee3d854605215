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
from odradek.reporting.plurals import first_few
from odradek.timer.clock import Clock
from odradek.timer.lasting import Lasting

logger = logging.getLogger("broker.replication.health.missed_news")

_PATIENCE_MS: Final = 10_000
_NAMED: Final = 10


class MissedNews:
    """Finds the partitions that have waited too long for the controller. One task at a time calls `look`."""

    def __init__(self, partitions: Partitions, clock: Clock) -> None:
        self._partitions = partitions
        self._waits = Lasting[tuple[TopicPartition, int, int]](clock.monotonic_ms, _PATIENCE_MS)

    def look(self, suspended: FailedPartitions) -> None:
        """Warn of the partitions that keep waiting. `suspended` has the partitions that no fetcher copies."""
        waiting = [
            (each.topic_partition, each.leader_epoch, each.partition_epoch)
            for each in self._partitions.online()
            if each.isr_state.proposal is not None or each.topic_partition in suspended
        ]
        if lasting := [str(partition) for partition, _, _ in self._waits.new_among(waiting)]:
            logger.warning(
                "%d partitions have waited over %d s for the controller, and neither fetch nor change their ISR: %s",
                len(lasting), _PATIENCE_MS // 1000, first_few(lasting, _NAMED),
            )  # fmt: skip
