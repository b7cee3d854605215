"""What the active controller has heard from the replicas, the ballots that it makes of that, and the partitions
for which they yield no leader. Only the event thread calls this module.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import dataclass, replace
from typing import Final, Protocol

from odradek.controller.elections.eligibility import Ballot, Verdict, barred_of, with_eligibility
from odradek.controller.elections.quorum import (
    Machines,
    default_min_isr,
    machines_of,
    settled_machines,
    settled_min_isr,
    suffice,
)
from odradek.controller.zk.znodes.payloads import NO_LEADER, Eligibility, PartitionState, ReplicaAssignment
from odradek.controller.zk.znodes.registrations import LogEnd, Registration
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.replica_tags import Doubt, Report
from odradek.reporting.plurals import first_few
from odradek.timer.lasting import Lasting

logger = logging.getLogger("controller.elections.ballots")

_NAMED = 3
"""A message gives the reasons of so many partitions."""

_PATIENCE_MS: Final = 30_000


class _Cluster(Protocol):
    epoch: int

    def assignment(self, partition: TopicPartition) -> ReplicaAssignment: ...
    def replicas(self, partition: TopicPartition) -> tuple[int, ...]: ...
    def online_replicas(self, partition: TopicPartition) -> set[int]: ...


@dataclass(frozen=True, slots=True)
class Timing:
    """The clocks and timers of elections. The default is for a controller in which no time passes."""

    now_ms: Callable[[], int] = lambda: 0
    wall_ms: Callable[[], int] = lambda: 0
    elect_in: Callable[[int], None] = lambda delay_ms: None
    """Has the partitions without a leader looked at again."""
    long_wait_ms: int = 0
    call_in: Callable[[int, Callable[[], None]], object] = lambda delay_ms, call: None
    """Has the event thread make the call."""


class Ballots:
    """The replicas' reports in one controller term, from which it makes the ballots of leaderless partitions."""

    def __init__(self, cluster: _Cluster, timing: Timing) -> None:
        self._cluster = cluster
        self.timing = timing
        self.reporting: set[int] = set()
        """Brokers, live or not, that report on their replicas."""
        self.reports: dict[TopicPartition, dict[int, Report]] = {}
        """Of the replicas of partitions without a leader, and of eligible replicas."""
        self.disputed: set[TopicPartition] = set()
        """A follower's report has deposed their last leader."""
        self.min_isrs: dict[str, int | None] = {}
        """By topic. None stands for the default, which depends on each partition's machines."""
        self.machine_of: Mapping[int, int] = {}
        """This has the machine of each broker that a supervisor runs."""
        self.may_share = False
        """Whether replicas on one machine count as separate copies in an ISR."""
        self.stalls: dict[int, tuple[int, frozenset[TopicPartition]]] = {}
        """By broker: when it last reported a stalled log directory, and the partitions there."""
        self._opened_ms: dict[TopicPartition, int] = {}
        self._changed_ms: dict[int, int] = {}
        self._acknowledged: dict[int, Mapping[TopicPartition, LogEnd]] = {}
        self._due_ms: int | None = None

    # -- news ----------------------------------------------------------------------------------------------------------

    def take_over(self, registrations: Mapping[int, Registration], zookeeper_ms: int) -> None:
        """Load the brokers' registrations at a failover, so that waits go on where the last controller left them.

        `zookeeper_ms` is the time by ZooKeeper's clock.
        """
        self.reporting, now = set(registrations), self.timing.now_ms()
        for broker, each in registrations.items():
            self._changed_ms[broker] = now - max(0, zookeeper_ms - each.stat.mtime)
            self._acknowledged[broker] = each.acknowledged

    def note_started(self, brokers: Iterable[int]) -> None:
        self._changed_ms.update(dict.fromkeys(brokers, self.timing.now_ms()))

    def note_stopped(self, broker: int, registration: Registration | None) -> None:
        self._changed_ms[broker] = self.timing.now_ms()
        self._acknowledged[broker] = {} if registration is None else registration.acknowledged

    def forget_reports(self, broker: int) -> None:
        for reports in self.reports.values():
            reports.pop(broker, None)

    def note_leadership(self, partition: TopicPartition, before: PartitionState | None, after: PartitionState) -> None:
        if after.leader == NO_LEADER:
            self._opened_ms.setdefault(partition, self.timing.now_ms())
        else:
            self._opened_ms.pop(partition, None)
            self.disputed.discard(partition)
        # Logs change only under a leader. With one, reports serve only to show which eligible replicas are in doubt.
        is_same_leader = before is not None and before.leader == after.leader
        if not (is_same_leader and (after.leader == NO_LEADER or after.eligibility.replicas)):
            self.reports.pop(partition, None)

    def forget_partition(self, partition: TopicPartition) -> None:
        self.reports.pop(partition, None)
        self._opened_ms.pop(partition, None)
        self.disputed.discard(partition)
        self.min_isrs.pop(partition.topic, None)

    # -- questions -----------------------------------------------------------------------------------------------------

    def is_guarded(self, partition: TopicPartition) -> bool:
        """Whether elections follow the replicas' reports. That takes several replicas, all of which report."""
        replicas = self._cluster.replicas(partition)
        return len(replicas) > 1 and self.reporting.issuperset(replicas)

    def of(self, partition: TopicPartition, state: PartitionState | None) -> Ballot | None:
        """Return a partition's ballot, or None unless it has no leader and gets one by the replicas' reports."""
        if state is None or state.leader != NO_LEADER or not self.is_guarded(partition):
            return None
        replicas, online = self._cluster.replicas(partition), self._cluster.online_replicas(partition)
        found, now = self.reports.get(partition, {}), self.timing.now_ms()
        reports = {broker: found[broker] for broker in replicas if broker in found and broker in online}
        barred = barred_of(reports, replicas, state)
        stops = ((broker, self._acknowledged.get(broker, {}).get(partition)) for broker in replicas)
        return Ballot(
            replicas,
            state,
            online,
            reports | dict.fromkeys(barred, Report(doubt=Doubt.LOST)),
            self.min_isr(partition),
            is_disputed=partition in self.disputed,
            acknowledged={broker: end for broker, end in stops if end is not None},
            ages_ms={broker: now - self._changed_ms.get(broker, now) for broker in replicas},
            open_ms=now - self._opened_ms.get(partition, now),
            long_wait_ms=self.timing.long_wait_ms,
            barred=barred,
            machines=self.machines(self._cluster.assignment(partition)),
        )

    def successor(
        self, partition: TopicPartition, before: PartitionState, after: PartitionState, *, keeps_all: bool = False
    ) -> PartitionState:
        """`after` as this controller writes it in place of `before`. Every change of a state passes through here.

        With `keeps_all`, those that leave the ISR stay eligible until the leader asks to drop them.
        """
        if self.is_guarded(partition):
            replicas = self._cluster.replicas(partition)
            min_isr = len(replicas) if keeps_all else self.min_isr(partition)
            after = with_eligibility(
                before, after, replicas, min_isr, self.machines(self._cluster.assignment(partition))
            )
        elif before.eligibility.is_stored or not after.eligibility.is_empty:
            after = replace(after, eligibility=Eligibility(is_stored=before.eligibility.is_stored))
        return replace(after, controller_epoch=self._cluster.epoch)

    def come_back(self, wait: Verdict | None) -> None:
        """Have the partitions looked at again when `wait` ends, unless that happens earlier anyway."""
        if wait is not None and wait.wait_ms is not None:
            now = self.timing.now_ms()
            if self._due_ms is None or not now < self._due_ms <= now + wait.wait_ms:
                self._due_ms = now + wait.wait_ms
                self.timing.elect_in(wait.wait_ms + 1)

    def machines(self, assignment: ReplicaAssignment) -> Machines | None:
        return None if self.may_share else machines_of(assignment.replicas, assignment.adding, self.machine_of)

    def settled_machines(self, assignment: ReplicaAssignment) -> int:
        return settled_machines(assignment.replicas, assignment.adding, self.machine_of)

    def can_commit(self, partition: TopicPartition, isr: Collection[int]) -> bool:
        assignment = self._cluster.assignment(partition)
        return suffice(isr, self.min_isr(partition), len(assignment.replicas), self.machines(assignment))

    def min_isr(self, partition: TopicPartition) -> int:
        """Return a partition's effective `min.insync.replicas`, which is a guess until a broker has reported it.

        Too high a guess is safe: a leader that could commit despite eligible replicas asks to drop them first.
        """
        assignment = self._cluster.assignment(partition)
        wanted = self.min_isrs.get(partition.topic, 2) or default_min_isr(self.settled_machines(assignment))
        return settled_min_isr(wanted, assignment.replicas, assignment.adding)


class Absences:
    """Reports the partitions for which an election has found no leader.

    Brokers start and stop one after another, so that is normal for a while after a controller's election and after a
    controlled shutdown. The warning then comes only for the partitions that still have no leader, or one that is
    stopping.
    """

    def __init__(self, timing: Timing, needs_leader: Callable[[TopicPartition], bool]) -> None:
        self._timing = timing
        self._needs_leader = needs_leader
        self._expected_until_ms = 0
        self._failed: dict[TopicPartition, str] = {}
        """The last reason of each partition that may yet be warned of."""
        self._lasting = Lasting[TopicPartition](timing.now_ms, _PATIENCE_MS)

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
        self._failed |= expected
        for each in expected:
            self._lasting.note(each)

    def note_leader(self, partition: TopicPartition) -> None:
        self._failed.pop(partition, None)
        self._lasting.end(partition)

    def _warn(self) -> None:
        due = {each: self._failed.pop(each) for each in self._lasting.new_among(self._failed)}
        for each in due:
            self._lasting.end(each)
        _log(logging.WARNING, {each: reason for each, reason in due.items() if self._needs_leader(each)})


def _log(level: int, failed: Mapping[TopicPartition, str]) -> None:
    if failed:
        reasons = (f"{each}: {reason}" for each, reason in failed.items())
        logger.log(level, "No leader was elected for %s", first_few(reasons, _NAMED, "; "))
