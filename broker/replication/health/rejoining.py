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
_AWAITED: Final = (_CATCHING_UP, _UNTOLD)


class Rejoining:
    """Follows the replicas until none is left outside its ISR.

    Only the timer's `review` shortens the list of replicas, and only it may block. Any thread may ask how the listed
    ones stand at this moment.
    """

    def __init__(
        self, partitions: Partitions, lag: Callable[[], float], cache: MetadataCache, scheduler: Scheduler, clock: Clock
    ) -> None:
        """`lag` gives the largest lag of this broker's followers."""
        self._partitions = partitions
        self._lag = lag
        self._least_lag, self._progress_ms = math.inf, 0
        self._cache = cache
        self._scheduler = scheduler
        self._clock = clock
        self._left: list[TopicPartition] | None = None
        self._is_slow = False
        self._has_waited = False

    def problem(self) -> str | None:
        """Why the broker has to wait. Once it is None, it stays so."""
        if self._has_waited:
            return None
        if (outside := self._outside()) is None:
            return "the controller has not described all partitions yet"
        if (found := _summary({tp: why for tp, why in outside.items() if why in _AWAITED})) is None:
            self._has_waited = True
        return found

    def warning(self) -> str | None:
        """The replicas that have stayed outside their ISRs since the start, and for which the broker does not wait."""
        outside = self._outside() or {}
        return _summary({tp: why for tp, why in outside.items() if self._has_waited or why not in _AWAITED})

    def review(self) -> None:
        """Look at the disks, forget the replicas that have rejoined, and have that repeated while one is left."""
        self._is_slow = self._is_held_by_slow_disk()
        if (outside := self._outside()) is not None:
            self._left = list(outside)
            self.problem()  # the wait ends even if nobody asks
        if self._left != []:
            self._scheduler.schedule_once("rejoining replicas", self.review, _REVIEW_MS)

    def _outside(self) -> dict[TopicPartition, str] | None:
        """Why each listed replica is outside its ISR; None while the broker does not know all its replicas."""
        left, own = self._left, self._cache.broker_id
        if left is None and not self._cache.is_complete:
            return None
        snapshot = self._cache.snapshot
        if left is None:
            # The metadata has them before the controller's LeaderAndIsr has reached an empty disk.
            left = [
                TopicPartition(name, number)
                for name, partitions in snapshot.topics.items()
                for number, told in partitions.items()
                if own in told.replicas
            ]
        return {tp: why for tp in left if (why := self._why_outside(tp, snapshot))}

    def _is_held_by_slow_disk(self) -> bool:
        """Whether a disk is slow, and the lag has stopped falling. Leaders hear only of the slowest disk."""
        now_ms, directories = self._clock.monotonic_ms(), self._partitions.availability.disks.directories
        if not any(each.sync_history.speed(now_ms).is_slow for each in directories):
            self._least_lag = math.inf
            return False
        if (lag := self._lag()) < self._least_lag:
            self._least_lag, self._progress_ms = lag, now_ms
        return now_ms - self._progress_ms >= _PROGRESS_MS

    def _why_outside(self, tp: TopicPartition, snapshot: MetadataSnapshot) -> str | None:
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
        return "on a slow disk" if self._is_slow else _CATCHING_UP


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
