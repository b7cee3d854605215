"""Finds out when the replicas that a broker had at its start are back in their ISRs, for `/health/ready`.

A rollout stops the next broker as soon as this one is ready, which would otherwise leave too few in-sync copies.

| A replica outside its ISR | counts as |
|---|---|
| of a partition without a leader | nothing, so that the brokers of a whole cluster can start in any order |
| that a reassignment is adding | nothing |
| that stays out on purpose | a warning, since waiting would not help |
| any other | a reason to wait |

Catching up can itself make a disk slow, so a slow disk ends the wait only when the lag has stopped falling.

The broker waits only once. A replica that leaves its ISR later does not make it unready.
"""

from __future__ import annotations

import math
import threading
from collections import defaultdict
from collections.abc import Callable
from typing import Final

from odradek.broker.cluster.metadata_cache import MetadataCache, MetadataSnapshot
from odradek.broker.replication.availability import has_room
from odradek.broker.replication.partitions import Partitions
from odradek.broker.replication.replica.state import Role, resigns
from odradek.log.topic_partition import TopicPartition
from odradek.timer.clock import Clock
from odradek.timer.scheduler import Scheduler

_REVIEW_MS: Final = 200
_PROGRESS_MS: Final = 5_000
"""A replica on a slow disk is catching up if the lag reaches a new low within this time."""
_NAMED: Final = 3
_CATCHING_UP: Final = "catching up"
_UNTOLD: Final = "waiting for the controller"


class Rejoining:
    """Reviews the replicas until none is left outside its ISR. Thread-safe; only `review` may block."""

    def __init__(
        self, partitions: Partitions, lag: Callable[[], float], cache: MetadataCache, scheduler: Scheduler, clock: Clock
    ) -> None:
        """`lag` gives the largest lag of this broker's followers."""
        self._problem: str | None = "the controller has not described all partitions yet"
        self.warning: str | None = None
        """The replicas that have stayed outside their ISRs since the start, and for which the broker does not wait."""
        self._partitions = partitions
        self._lag = lag
        self._least_lag, self._progress_ms = math.inf, 0
        self._cache = cache
        self._scheduler = scheduler
        self._clock = clock
        self._left: list[TopicPartition] | None = None
        self._is_slow = False
        self._lock = threading.Lock()

    def problem(self) -> str | None:
        """Why the broker has to wait at this moment. Once it is None, it stays so."""
        with self._lock:
            self._update()
            return self._problem

    def review(self) -> None:
        """Look at the disks and the replicas, and have that repeated while a replica is left."""
        self._is_slow = self._is_held_by_slow_disk()
        self.problem()
        if self._left != []:
            self._scheduler.schedule_once("rejoining replicas", self.review, _REVIEW_MS)

    def _update(self) -> None:
        if self._left is None and self._cache.is_complete:
            topics = self._cache.snapshot.topics
            self._left = [TopicPartition(name, number) for name in topics for number in topics[name]]
        if self._left is not None:
            snapshot, is_slow = self._cache.snapshot, self._is_slow
            reasons = {tp: reason for tp in self._left if (reason := self._why_outside(tp, snapshot, is_slow))}
            awaited = {tp: why for tp, why in reasons.items() if self._problem and why in (_CATCHING_UP, _UNTOLD)}
            self.warning = _summary({tp: why for tp, why in reasons.items() if tp not in awaited})
            self._left, self._problem = list(reasons), _summary(awaited)

    def _is_held_by_slow_disk(self) -> bool:
        """Whether a disk is slow, and the lag has stopped falling. Leaders hear only of the slowest disk."""
        now_ms, directories = self._clock.monotonic_ms(), self._partitions.availability.disks.directories
        if not any(each.sync_history.speed(now_ms).is_slow for each in directories):
            self._least_lag = math.inf
            return False
        if (lag := self._lag()) < self._least_lag:
            self._least_lag, self._progress_ms = lag, now_ms
        return now_ms - self._progress_ms >= _PROGRESS_MS

    def _why_outside(self, tp: TopicPartition, snapshot: MetadataSnapshot, is_slow: bool) -> str | None:
        """Why this broker's replica is not in sync. None if it is, or if it does not count."""
        own, told = self._cache.broker_id, snapshot.partition(*tp)
        if told is None or own not in told.replicas or told.leader not in snapshot.brokers:
            return None
        if (partition := self._partitions.get(tp)) is None:
            return _UNTOLD
        state, log = partition.replica.state, partition.log
        if state.history.stays_out:
            return f"with a log that is {state.history.name.lower()}"
        if log is None or state.role is Role.NONE or resigns(state):
            return _UNTOLD
        if own in told.isr or partition.is_adding_local_replica:
            return None
        if not has_room(log):
            return "on a full disk"
        return "on a slow disk" if is_slow else _CATCHING_UP


def _summary(reasons: dict[TopicPartition, str]) -> str | None:
    """For example `4 catching up (a-0, a-1, a-2, ...); 1 on a full disk (b-0)`."""
    groups: defaultdict[str, list[str]] = defaultdict(list)
    for tp, reason in reasons.items():
        groups[reason].append(str(tp))
    parts = (
        f"{len(names)} {reason} ({', '.join(names[:_NAMED])}{', ...' if names[_NAMED:] else ''})"
        for reason, names in groups.items()
    )
    return "; ".join(parts) or None
