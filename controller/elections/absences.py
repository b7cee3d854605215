"""Reports the partitions for which an election has found no leader.

Brokers start and stop one after another, so that is normal for a while after a controller's election and after a
controlled shutdown. The warning then comes only for the partitions that still have no leader, or one that is stopping.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Mapping
from typing import Final

from odradek.controller.elections.ballots import Timing
from odradek.log.topic_partition import TopicPartition

logger = logging.getLogger("controller.partition_state_machine")

_PATIENCE_MS: Final = 30_000


class Absences:
    """Only the event thread uses it."""

    def __init__(self, timing: Timing, needs_leader: Callable[[TopicPartition], bool]) -> None:
        self._timing = timing
        self._needs_leader = needs_leader
        self._expected_until_ms = 0
        self._failed: dict[TopicPartition, tuple[str, int]] = {}
        """The last reason of each partition that may yet be warned of, and when that is due."""

    def expect(self) -> None:
        self._expected_until_ms = self._timing.now_ms() + _PATIENCE_MS

    def report(self, failed: Mapping[TopicPartition, str]) -> None:
        now_ms = self._timing.now_ms()
        expected = {
            each: it for each, it in failed.items() if now_ms < self._expected_until_ms and self._needs_leader(each)
        }
        _log(logging.WARNING, {each: it for each, it in failed.items() if each not in expected})
        _log(logging.INFO, expected)
        if expected.keys() - self._failed.keys():
            self._timing.call_in(_PATIENCE_MS + 1, self._warn)
        for each, reason in expected.items():
            self._failed[each] = reason, self._failed.get(each, (reason, now_ms + _PATIENCE_MS))[1]

    def note_leader(self, partition: TopicPartition) -> None:
        self._failed.pop(partition, None)

    def _warn(self) -> None:
        now_ms = self._timing.now_ms()
        due = {each: self._failed.pop(each)[0] for each, (_, due_ms) in list(self._failed.items()) if due_ms <= now_ms}
        _log(logging.WARNING, {each: reason for each, reason in due.items() if self._needs_leader(each)})


def _log(level: int, failed: Mapping[TopicPartition, str]) -> None:
    if failed:
        logger.log(level, "No leader was elected for: %s", {str(each): reason for each, reason in failed.items()})
