"""Elections that somebody asks for: ElectLeaders, `/admin/preferred_replica_election`, and the automatic rebalancer."""

from __future__ import annotations

import logging
from collections.abc import Sequence
from dataclasses import dataclass
from enum import Enum
from functools import partial

from odradek.controller.events.core import ControllerCore
from odradek.controller.events.manager import ControllerState
from odradek.controller.events.reply import Reply
from odradek.controller.events.term import enqueue_in_term
from odradek.controller.partitions.preferred import PreferredElection, Rebalance
from odradek.controller.state_machines.partitions import StateChangeFailed
from odradek.controller.states import PartitionStatus
from odradek.controller.zk.znodes import paths
from odradek.controller.zk.znodes.payloads import NO_LEADER, PartitionState, PayloadError
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.errors import ErrorCode

logger = logging.getLogger("controller.partitions.election_requests")


class ElectionType(Enum):
    """The election types of ElectLeaders, by their numbers on the wire."""

    PREFERRED = 0
    UNCLEAN = 1


class ElectionTrigger(Enum):
    """Who asked for an election."""

    ADMIN = "admin"
    ZNODE = "znode"
    AUTO = "auto"


@dataclass(frozen=True, slots=True)
class ElectionResult:
    """The outcome for one partition: its new leader, or why there is none."""

    code: ErrorCode
    message: str | None = None
    leader: int = NO_LEADER


_FAILED = {
    ElectionType.PREFERRED: ErrorCode.PREFERRED_LEADER_NOT_AVAILABLE,
    ElectionType.UNCLEAN: ErrorCode.ELIGIBLE_LEADERS_NOT_AVAILABLE,
}


class LeaderElections:
    """Runs the elections that a request, the znode or the rebalancer asks for, on the event thread."""

    def __init__(self, core: ControllerCore) -> None:
        self._core = core
        self._rebalance = Rebalance(
            core, partial(self._run, election=ElectionType.PREFERRED, trigger=ElectionTrigger.AUTO)
        )

    def from_api(
        self, partitions: Sequence[TopicPartition], election: ElectionType
    ) -> dict[TopicPartition, ElectionResult]:
        self._core.zk.exists(paths.PREFERRED_ELECTION)
        return self._run(partitions, election, ElectionTrigger.ADMIN)

    def from_znode(self) -> None:
        """Run what `/admin/preferred_replica_election` asks for, remove it and look again."""
        if not self._core.zk.exists(paths.PREFERRED_ELECTION):
            return
        asked = self._asked_in_znode()
        self._run_for_znode(asked, asked)

    def _run_for_znode(self, asked: list[TopicPartition], partitions: list[TopicPartition]) -> None:
        """Elect `partitions`, which are of those that the znode has `asked` for."""

        def finish() -> None:
            """Finish the znode's request, or start over if somebody has deleted or replaced it during the drain."""
            if self._asked_in_znode() == asked:
                self.finish_znode()
            else:
                self.from_znode()

        draining = False
        try:
            elect = partial(self._run, election=ElectionType.PREFERRED, trigger=ElectionTrigger.ZNODE)
            draining = PreferredElection(self._core, partitions, elect).start(Reply(finish))
        finally:
            if not draining:
                self.finish_znode()

    def pending_at_failover(self) -> None:
        """Elections of the znode that the previous controller did not get to; the znode is removed in any case."""
        context, asked = self._core.context, self._asked_in_znode()
        pending = [
            item
            for item in asked
            if context.replicas(item)
            and not context.is_led_by_preferred(item)
            and not context.is_queued_for_deletion(item.topic)
        ]
        self._run_for_znode(asked, pending)

    def _asked_in_znode(self) -> list[TopicPartition]:
        try:
            return self._core.zk.preferred_election()
        except PayloadError as error:
            logger.warning("Ignoring an invalid %s: %s", paths.PREFERRED_ELECTION, error)
            return []

    def finish_znode(self) -> None:
        self._core.zk.delete_preferred_election(self._core.fence)
        # Our own deletion may have used up the watch: look again, which arms it.
        enqueue_in_term(
            self._core, "ReplicaLeaderElection(znode)", ControllerState.MANUAL_LEADER_BALANCE, self.from_znode
        )

    def rebalance(self) -> None:
        """Give partitions back to their preferred leaders, for brokers where too many are led elsewhere."""
        self._rebalance.check()

    def _run(
        self, partitions: Sequence[TopicPartition], election: ElectionType, trigger: ElectionTrigger
    ) -> dict[TopicPartition, ElectionResult]:
        context = self._core.context
        results: dict[TopicPartition, ElectionResult] = {}
        electable: list[TopicPartition] = []
        for partition in partitions:
            if not context.has_partition(partition):
                results[partition] = ElectionResult(
                    ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, "The partition does not exist."
                )
            elif context.is_queued_for_deletion(partition.topic):
                results[partition] = ElectionResult(ErrorCode.INVALID_TOPIC_EXCEPTION, "The topic is being deleted")
            elif self._has_valid_leader(partition, election):
                results[partition] = ElectionResult(
                    ErrorCode.ELECTION_NOT_NEEDED, ErrorCode.ELECTION_NOT_NEEDED.message
                )
            else:
                electable.append(partition)
        results.update(self._elect(electable, election, trigger))
        return results

    def _has_valid_leader(self, partition: TopicPartition, election: ElectionType) -> bool:
        context = self._core.context
        if election is ElectionType.PREFERRED:
            return context.is_led_by_preferred(partition)
        state = context.leadership.get(partition)
        return state is not None and state.leader != NO_LEADER and context.is_live(state.leader)

    def _elect(
        self, partitions: Sequence[TopicPartition], election: ElectionType, trigger: ElectionTrigger
    ) -> dict[TopicPartition, ElectionResult]:
        machine = self._core.partitions
        if election is ElectionType.PREFERRED:
            rule = machine.preferred_rule()
        else:
            rule = machine.offline_rule(force_unclean=trigger is ElectionTrigger.ADMIN)
        results: dict[TopicPartition, ElectionResult] = {}
        for partition, outcome in machine.change(partitions, PartitionStatus.ONLINE, rule).items():
            if isinstance(outcome, PartitionState):
                results[partition] = ElectionResult(ErrorCode.NONE, leader=outcome.leader)
            elif isinstance(outcome, StateChangeFailed):
                results[partition] = ElectionResult(_FAILED[election], str(outcome))
            else:
                results[partition] = ElectionResult(ErrorCode.UNKNOWN_SERVER_ERROR, str(outcome))
        return results
