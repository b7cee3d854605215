"""When and where a group's target assignment is computed (KIP-1263).

| group | waits for the interval | computed |
|---|---|---|
| small, and no partition is assigned yet | no | in the heartbeat |
| small | only if the broker or the group sets one | in the heartbeat, or in the background once the interval is over |
| large | yes | in the background, without the group's lock |

With `assignor.offload.enable=false` it is always computed in a heartbeat. Until then members keep their last target.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import partial
from typing import Any, Generic, NamedTuple

from odradek.broker.config.pace import Pace
from odradek.broker.coordinators.groups.assignment.assignors.spec import Partitions
from odradek.broker.coordinators.groups.assignment.update import E, GroupUpdate
from odradek.timer.scheduler import Scheduler

DEFAULT_INTERVAL_MS = 1_000
SMALL_GROUP = 500
"""The most members plus partitions of a small group. Its assignment takes about a millisecond."""

Targets = Mapping[str, Partitions]


class Job(NamedTuple, Generic[E]):
    """An assignment of one epoch. `compute` reads nothing of the group; `apply` needs the group's lock."""

    compute: Callable[[], Targets]
    apply: Callable[[GroupUpdate[E], Targets], None]

    def run(self, update: GroupUpdate[E]) -> None:
        self.apply(update, self.compute())


class Assigner(Generic[E]):
    """Computes the target assignments of groups, at once or on the scheduler.

    Thread-safe. Without a scheduler nothing is offloaded.
    """

    def __init__(
        self,
        scheduler: Scheduler | None,
        now_ms: Callable[[], int],
        pace_of: Callable[[str], Pace],
        prepare: Callable[[E], Job[E]],
        new_update: Callable[[E], GroupUpdate[E]],
        write: Callable[[Any, Callable[[object], None]], None],
    ) -> None:
        self._scheduler = scheduler
        self._now_ms = now_ms
        self._pace_of = pace_of
        self._prepare = prepare
        self._new_update = new_update
        self._write = write

    def advance(self, update: GroupUpdate[E]) -> None:
        """Compute or schedule the assignment of the group's epoch, if it has none. Called under the group's lock."""
        group = update.group
        if group.epoch <= group.target_epoch:
            return
        interval_ms, is_offloaded = self._pace_of(group.group_id)
        is_small = group.weight <= SMALL_GROUP
        if interval_ms is None:
            interval_ms = 0 if is_small else DEFAULT_INTERVAL_MS
        wait_ms = 0 if group.assigned_ms is None else group.assigned_ms + interval_ms - self._now_ms()
        # The first member of a group with many partitions costs as much to reconcile as to assign.
        is_first = not group.target_epoch or (len(group.members) <= SMALL_GROUP and not any(group.targets.values()))
        scheduler = self._scheduler if is_offloaded else None
        if is_first or (wait_ms <= 0 and (is_small or scheduler is None)):
            self._prepare(group).run(update)
            group.assigned_ms = self._now_ms()
        elif scheduler is not None and not group.is_assignment_scheduled:
            group.is_assignment_scheduled = True
            scheduler.schedule_once("group-assignment", partial(self._assign, group), wait_ms)

    def _assign(self, group: E) -> None:
        """Compute and write the group's target assignment. The computation holds no lock.

        If this fails, or the group has a later epoch by now, the next heartbeat schedules another.
        """
        try:
            with group.lock:
                epoch = group.epoch
                if group.is_dead or epoch <= group.target_epoch:
                    return
                job = self._prepare(group)
            targets = job.compute()
            with group.lock:
                if not group.is_dead and epoch > group.target_epoch:
                    update = self._new_update(group)
                    job.apply(update, targets)
                    group.assigned_ms = self._now_ms()
                    self._write(update, lambda _: None)
        finally:
            with group.lock:
                group.is_assignment_scheduled = False
