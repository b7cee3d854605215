"""A broker's part in a planned change of leader, which `controller/events/drains.py` orders.

The leader *drains* the partition. Producers' writes wait, and it reports to the controller once the successor has all
that they wrote earlier, and those writes have their responses. Markers and coordinators' records are still appended.
The successor, a follower, has writes wait too: a producer whose first batch it refused would lose its connection at
the second (`broker/requests/produce/overtaking.py`).

The controller's request takes no partition's lock and touches no disk. A timer watches the progress.
"""

from __future__ import annotations

import logging
import threading
from collections.abc import Callable, Hashable
from dataclasses import dataclass
from functools import partial
from typing import Final

from odradek.broker.replication.partition import Partition
from odradek.broker.replication.partitions import Partitions
from odradek.broker.replication.purgatories import DelayedOperations
from odradek.broker.replication.replica import events
from odradek.broker.replication.replica.state import Drain
from odradek.controller.events.drains import DRAIN_MS, EXPECT_MS, PATIENCE_MS
from odradek.log.directory.admission import GO, Use
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.replica_tags import Drained, DrainOutcome, PlannedChange, PlannedChanges
from odradek.reporting.plurals import first_few
from odradek.timer.clock import Clock
from odradek.timer.timer import CallTask

logger = logging.getLogger("broker.replication.leader.drains")

_LOOK_MS: Final = 2
_NAMED: Final = 10
_TOGETHER_MS: Final = 50
"""For this long, drained partitions wait for the others of their order, so that one election moves them all."""
_FIRST: Final = 100
"""So many of the partitions that were written last get their own election. One for thousands can outlast a drain."""
_RESPONSES_MS: Final = 400
"""Writes that wait for another follower get less time than the successor. They can only be repeated, whereas a late
handover loses records."""


@dataclass(slots=True, eq=False)
class Pause:
    """The time in which one partition has writes wait. It is their key in `Holds`."""

    partition: Partition
    controller_epoch: int
    until_ms: int
    clock: Clock
    wake: Callable[[Hashable], None]
    is_over: bool = False
    can_wait: bool = True
    """Whether all its orders can. Otherwise an election follows, also after writes have resumed."""

    def has_ended(self) -> bool:
        """Whether the pause is over. This does not depend on a timer that may be late."""
        is_changing = self.partition.replica.state.drain is not Drain.NONE
        return self.is_over or not is_changing or self.clock.monotonic_ms() >= self.until_ms


@dataclass(slots=True)
class _DrainOrder:
    """What the leader has yet to report of one request. One task at a time uses it."""

    controller_epoch: int
    number: int
    left: list[tuple[PlannedChange, Pause]]
    report: Callable[[Drained], None]
    began_ms: int
    can_wait: bool
    appending: set[Hashable]
    """Of `Drains.admitted`, those that may have come before the pauses."""
    done: list[PlannedChange]
    ends: dict[Pause, int] | None = None
    """The log end offsets once those have been appended."""


class Drains:
    """Pauses the writes to partitions during planned changes of leader. Thread-safe."""

    def __init__(self, partitions: Partitions, delayed: DelayedOperations, clock: Clock) -> None:
        self.pauses: dict[Partition, Pause] = {}
        """This is empty unless a leader is about to change. Reading it needs no lock."""
        self.admitted: set[Hashable] = set()
        """A thread adds a Produce request before it looks at `pauses`, and removes it once it waits or is done.

        Lock-free: each operation is one step.
        """
        self._partitions = partitions
        self._delayed = delayed
        self._clock = clock
        self._lock = threading.Lock()

    def take(
        self,
        broker_id: int,
        controller_epoch: int,
        planned: PlannedChanges,
        wake: Callable[[Hashable], None],
        report: Callable[[Drained], None],
    ) -> None:
        """Begin this broker's part in planned changes, as their leader or their successor.

        `wake` gets each pause at its end. A leader reports each change once, when a longer wait would not help.
        """
        self.review(controller_epoch)
        is_successor, now_ms = all(each.successor == broker_id for each in planned.changes), self._clock.monotonic_ms()
        event, length_ms = (events.Chosen, EXPECT_MS) if is_successor else (events.DrainBegun, DRAIN_MS)
        left, done = [], []
        with self._lock:
            for change in planned.changes:
                if (partition := self._begin(change, event(change.leader_epoch))) is None:
                    change.outcome = DrainOutcome.OUTDATED
                    done.append(change)
                else:  # a pause that is under way is not made longer
                    pause = Pause(partition, controller_epoch, now_ms + length_ms, self._clock, wake)
                    pause = self.pauses.setdefault(partition, pause)
                    pause.can_wait &= planned.can_wait
                    left.append((change, pause))
        self._call_in(now_ms + length_ms + 1 - self._clock.monotonic_ms(), self.review)
        if not is_successor:
            order = _DrainOrder(
                controller_epoch, planned.number, left, report, now_ms, planned.can_wait, self.admitted.copy(), done
            )
            self._call_in(0, partial(self._look, order))

    def review(self, controller_epoch: int = 0) -> None:
        """End the pauses whose time is up, whose replica has another role, or that an earlier controller ordered."""
        self._end(lambda pause: pause.controller_epoch < controller_epoch or pause.has_ended(), events.DrainEnded())

    def close(self) -> None:
        """End all pauses for good.

        Call it before the listeners close. They wait for held requests, and read no more from the controller.
        """
        self._end(lambda _: True, events.DrainEnded(is_final=True))

    def _end(self, is_due: Callable[[Pause], bool], event: events.DrainEnded) -> None:
        with self._lock:
            ended = list(filter(is_due, self.pauses.values()))
            in_vain = [each for each in ended if each.partition.replica.state.drain is Drain.DRAINING]
            for pause in ended:
                if (replica := pause.partition.replica).state.drain is not Drain.NONE:
                    replica.take(event)
                pause.is_over = True
                del self.pauses[pause.partition]
            if not self.pauses:
                self.pauses.clear()  # a dict keeps the table of its largest size otherwise
        for pause in ended:
            pause.wake(pause)
        if not event.is_final:
            _warn(
                "the drain has ended without a handover, so writes resume",
                [each for each in in_vain if not each.can_wait],
            )

    def _call_in(self, delay_ms: int, call: Callable[[], None]) -> None:
        """Schedule a call on the timer of elections, since the scheduler's threads may all wait for disks."""
        self._delayed.elect_leader.timer.add(CallTask(max(delay_ms, 0), call))

    def _begin(self, change: PlannedChange, event: events.Event) -> Partition | None:
        """Apply a planned change to its replica, and return the partition.

        None if the change is outdated, or the partition's disk is stalled.
        """
        tp = TopicPartition(change.topic, change.partition)
        partition = self._partitions.get(tp)
        if partition is None or self._partitions.availability.admit(Use.APPEND, tp) is not GO:
            return None
        return None if partition.replica.take(event).drain is Drain.NONE else partition

    def _look(self, order: _DrainOrder) -> None:
        waited_ms = self._clock.monotonic_ms() - order.began_ms
        order.appending &= self.admitted
        if not order.appending and order.ends is None:
            order.ends = {pause: log.log_end_offset for _, pause in order.left if (log := pause.partition.log)}
        left, order.left, behind = order.left, [], []
        for change, pause in left:
            if (outcome := self._outcome(order, pause, change, waited_ms)) is None:
                order.left.append((change, pause))
                continue
            change.outcome, change.pause_ms = outcome, pause.until_ms - order.began_ms
            order.done.append(change)
            if outcome is DrainOutcome.BEHIND and not order.can_wait:
                behind.append(pause)
        if waited_ms >= PATIENCE_MS:
            self.admitted -= order.appending  # they are stuck, and must not delay later drains too
        _warn("the successor has not caught up in a drain, so records with acks=1 may be lost", behind)
        if order.done and (not order.left or waited_ms >= _TOGETHER_MS):
            done, order.done = sorted(order.done, key=self._written_ns, reverse=True), []
            for changes in filter(None, (done[:_FIRST], done[_FIRST:])):
                order.report(Drained(controller_epoch=order.controller_epoch, number=order.number, changes=changes))
        if order.left:
            self._call_in(_LOOK_MS + len(order.left) // 100, partial(self._look, order))

    def _written_ns(self, change: PlannedChange) -> int:
        partition = self._partitions.get(tp := TopicPartition(change.topic, change.partition))
        return 0 if partition is None or (log := partition.log) is None else log.env.written_ns.get(tp, 0)

    def _outcome(self, order: _DrainOrder, pause: Pause, change: PlannedChange, waited_ms: int) -> DrainOutcome | None:
        """The outcome of one partition's drain, or None while a longer wait may help.

        A pause that an earlier order has begun leaves less time.
        """
        partition, is_late = pause.partition, order.began_ms + waited_ms >= pause.until_ms - DRAIN_MS + PATIENCE_MS
        log, follower, tp = partition.log, partition.remote_replicas.get(change.successor), partition.topic_partition
        if log is None or follower is None or partition.leader_epoch != change.leader_epoch:
            return DrainOutcome.OUTDATED
        if pause.has_ended():
            return DrainOutcome.EXPIRED
        end = None if order.ends is None else order.ends.get(pause, 0)
        if end is None or max(follower.log_end_offset, log.high_watermark) < end:
            return DrainOutcome.BEHIND if is_late else None
        is_committed, writes = log.high_watermark >= end, self._delayed.produce
        writes.check_and_complete(tp)  # the thread that moved the high watermark may not have got to it
        if is_committed or tp not in writes.by_key:
            return DrainOutcome.DRAINED
        return DrainOutcome.UNREPLICATED if is_late or (waited_ms >= _RESPONSES_MS and not order.can_wait) else None


def _warn(text: str, pauses: list[Pause]) -> None:
    if pauses:
        logger.warning("%s: %s", first_few((each.partition.topic_partition for each in pauses), _NAMED), text)
