"""Moving partitions to other brokers, phase by phase.

The whole state of a move is in the topic's znode, so any controller can go on with it. From origin O to target T:

* U: the union T + O with `adding` and `removing` is written to the topic's znode, then to memory. Replicas that a
  replaced or cancelled move no longer needs are stopped and deleted; if one of them leads, another is elected first.
* A (while T is not in the ISR): the leader epoch is raised, LeaderAndIsr goes to O and, as new, to the adding ones.
* B (once T is in the ISR): adding replicas are online; the assignment in memory is T; a new leader is elected if the
  current one is not in T or is dead, else the leader epoch is raised; removing replicas leave the ISR and are deleted;
  last, the topic's znode gets T.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, replace

from odradek.controller._term import ChangeWatches, enqueue_in_term
from odradek.controller.core import ControllerCore
from odradek.controller.event_manager import ControllerState
from odradek.controller.state_writes import write_states
from odradek.controller.states import PartitionReplica, PartitionStatus, ReplicaStatus
from odradek.controller.topic_deletion import TopicDeletion
from odradek.controller.zk import paths
from odradek.controller.zk.access import ControllerMovedError
from odradek.controller.zk.ops import Code
from odradek.controller.zk.payloads import NO_LEADER, PartitionState, PayloadError, ReplicaAssignment, TopicZnode
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.errors import ErrorCode

logger = logging.getLogger("controller.reassignment")

# The target of one partition; None cancels.
Targets = Mapping[TopicPartition, "Sequence[int] | None"]


@dataclass(frozen=True, slots=True)
class PartitionError:
    """The outcome for one partition of a request."""

    code: ErrorCode = ErrorCode.NONE
    message: str | None = None

    @property
    def ok(self) -> bool:
        return self.code is ErrorCode.NONE


OK = PartitionError()


class Reassignment:
    """Drives reassignments on the event thread."""

    def __init__(self, core: ControllerCore, deletion: TopicDeletion) -> None:
        self._core = core
        self._deletion = deletion
        # State znodes that are watched because leaders of this IBP write ISR changes themselves.
        self._watches = ChangeWatches(core, ControllerState.ALTER_PARTITION_REASSIGNMENT)

    # -- requests ------------------------------------------------------------------------------------------------------

    def from_api(
        self, targets: Targets, *, allow_replication_factor_change: bool = True
    ) -> dict[TopicPartition, PartitionError]:
        """AlterPartitionReassignments: the outcome of each partition. The newest request wins, also over the znode."""
        results: dict[TopicPartition, PartitionError] = {}
        accepted: dict[TopicPartition, ReplicaAssignment] = {}
        for partition, target in targets.items():
            current = self._core.context.assignment(partition)
            if target is None and current.being_reassigned:
                accepted[partition] = current.reassign_to(current.origin)
            elif target is None:
                results[partition] = PartitionError(ErrorCode.NO_REASSIGNMENT_IN_PROGRESS)
            elif error := self._validate(current, target, allow_replication_factor_change):
                results[partition] = error
            else:
                accepted[partition] = current.reassign_to(target)
        self._remove_from_znode(lambda partition, _: partition in accepted)
        results.update(self._trigger(accepted))
        return results

    def from_znode(self) -> set[TopicPartition]:
        """Start what `/admin/reassign_partitions` asks for; returns the partitions that were started."""
        core = self._core
        if not core.zk.exists(paths.REASSIGN_PARTITIONS):
            return set()
        try:
            targets = core.zk.reassign_partitions()
        except PayloadError as error:
            logger.warning("Ignoring an invalid %s: %s", paths.REASSIGN_PARTITIONS, error)
            return set()
        current = core.context.assignment
        results = self._trigger({item: current(item).reassign_to(target) for item, target in targets.items()})
        failed = {partition: error for partition, error in results.items() if not error.ok}
        if failed:
            logger.warning("Could not start the reassignment of %s", failed)
            self._remove_from_znode(lambda partition, _: partition in failed)
        return results.keys() - failed.keys()

    def resume(self, wanted: Callable[[TopicPartition, ReplicaAssignment], bool]) -> None:
        """Go on with those running moves that `wanted` selects."""
        context = self._core.context
        for partition in sorted(context.reassigning):
            assignment = context.assignment(partition)
            if wanted(partition, assignment):
                self._advance(partition, assignment)

    def maybe_complete(self, partition: TopicPartition) -> None:
        """The ISR of a moving partition changed: enter phase B if the whole target is in it."""
        assignment = self._core.context.assignment(partition)
        if self._is_complete(partition, assignment):
            self._advance(partition, assignment)

    def isr_changed(self, partition: TopicPartition) -> None:
        """The watched state znode of a moving partition changed (IBP before AlterPartition)."""
        context = self._core.context
        if partition in context.reassigning:
            self.maybe_complete(partition)

    def running(self, wanted: Collection[TopicPartition] | None) -> dict[TopicPartition, ReplicaAssignment]:
        """The assignments of the partitions being moved (of those asked for)."""
        context = self._core.context
        chosen = context.reassigning if wanted is None else context.reassigning & set(wanted)
        return {
            partition: assignment
            for partition in sorted(chosen)
            if (assignment := context.assignment(partition)).being_reassigned
        }

    def stop_watching(self) -> None:
        """Drop the watches of a controller that resigns."""
        self._watches.clear()

    # -- deciding ------------------------------------------------------------------------------------------------------

    def _validate(
        self, current: ReplicaAssignment, target: Sequence[int], may_change_factor: bool
    ) -> PartitionError | None:
        def refuse(message: str) -> PartitionError:
            return PartitionError(ErrorCode.INVALID_REPLICA_ASSIGNMENT, message)

        if not target:
            return refuse("Empty replica list specified in partition reassignment.")
        if any(broker < 0 for broker in target):
            return refuse("Invalid broker id in replica list.")
        if len(set(target)) != len(target):
            return refuse("Duplicate replica ids in partition reassignment replica list.")
        adding = current.reassign_to(target).adding
        live = self._core.context.live_ids
        if not live.issuperset(adding):
            return refuse(
                f"Replica assignment has brokers that are not alive. Replica list: {list(adding)}, "
                f"live broker list: {sorted(live)}"
            )
        # During a reassignment, the replication factor is that of its target. An unknown partition has none.
        factor = len(current.target)
        if may_change_factor or factor in (0, len(target)):
            return None
        return PartitionError(
            ErrorCode.INVALID_REPLICATION_FACTOR, f"The replication factor is changed from {factor} to {len(target)}"
        )

    def _trigger(self, wanted: Mapping[TopicPartition, ReplicaAssignment]) -> dict[TopicPartition, PartitionError]:
        context = self._core.context
        results: dict[TopicPartition, PartitionError] = {}
        for partition, assignment in wanted.items():
            if context.is_queued_for_deletion(partition.topic):
                results[partition] = PartitionError(
                    ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, "The topic of the partition is being deleted."
                )
            elif not context.replicas(partition):
                results[partition] = PartitionError(
                    ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, "The partition does not exist."
                )
            else:
                results[partition] = self._trigger_one(partition, assignment)
        return results

    def _trigger_one(self, partition: TopicPartition, assignment: ReplicaAssignment) -> PartitionError:
        if self._drops_the_isr(partition, assignment):
            return PartitionError(
                ErrorCode.INVALID_REPLICA_ASSIGNMENT,
                f"The assignment of {partition} cannot be changed as requested: every in-sync replica would be "
                "deleted at once, which would require an unclean leader election.",
            )
        try:
            self._advance(partition, assignment)
        except ControllerMovedError:
            raise
        except Exception as error:
            logger.exception("Could not reassign %s", partition)
            return PartitionError(ErrorCode.UNKNOWN_SERVER_ERROR, str(error))
        return OK

    def _drops_the_isr(self, partition: TopicPartition, assignment: ReplicaAssignment) -> bool:
        """Whether a replaced or cancelled move would stop and delete all replicas that have every committed record.

        Kafka's ZooKeeper controller goes ahead and loses them; its KRaft controller refuses, and so do we.
        """
        unneeded = set(self._core.context.replicas(partition)) - set(assignment.replicas)
        if not unneeded:
            return False
        state = self._core.zk.partition_states([partition]).get(partition)
        if (ballot := self._core.context.ballots.of(partition, state)) is not None:
            return not unneeded.isdisjoint(ballot.candidates)  # any of them may be the only one that is complete
        return state is not None and set(state.isr) <= unneeded

    def _is_complete(self, partition: TopicPartition, assignment: ReplicaAssignment) -> bool:
        if not assignment.being_reassigned:
            return True
        state = self._core.zk.partition_states([partition]).get(partition)
        if self._core.context.ballots.of(partition, state) is not None:
            return False  # the ISR may have lost the records of the replicas that would be deleted
        return state is not None and set(assignment.target) <= set(state.isr)

    # -- the phases ----------------------------------------------------------------------------------------------------

    def _advance(self, partition: TopicPartition, assignment: ReplicaAssignment) -> None:
        self._deletion.mark_ineligible([partition.topic], "topic reassignment in progress")
        self._update_assignment(partition, assignment)
        if self._is_complete(partition, assignment):
            self._finish(partition, assignment)
        else:
            self._begin_copying(partition, assignment)

    def _update_assignment(self, partition: TopicPartition, assignment: ReplicaAssignment) -> None:
        """Phase U."""
        context = self._core.context
        current = context.assignment(partition)
        if current != assignment:
            logger.info("Reassigning %s from %s to %s", partition, current, assignment)
            unneeded = [item for item in current.replicas if item not in assignment.replicas]
            state = context.leadership.get(partition)
            if state is not None and state.leader in unneeded:
                # Before the write, so that a controller failure never leaves a leader outside the assignment.
                partitions = self._core.partitions
                partitions.change([partition], PartitionStatus.ONLINE, partitions.handover_rule(unneeded))
            self._write_assignment(partition, assignment)
            context.set_assignment(partition, assignment)
            self._stop_replicas(partition, unneeded)
        if not self._core.config.uses_alter_partition:
            name = f"PartitionReassignmentIsrChange({partition})"
            self._watches.add(paths.partition_state(partition), name, lambda: self.isr_changed(partition))
        context.reassigning.add(partition)

    def _begin_copying(self, partition: TopicPartition, assignment: ReplicaAssignment) -> None:
        """Phase A."""
        self._raise_leader_epoch(partition, assignment)
        adding = [PartitionReplica(partition, broker) for broker in assignment.adding]
        self._core.replicas.change(
            [item for item in adding if self._core.context.replica_state(item) is ReplicaStatus.NON_EXISTENT],
            ReplicaStatus.NEW,
        )

    def _finish(self, partition: TopicPartition, assignment: ReplicaAssignment) -> None:
        """Phase B."""
        core, context = self._core, self._core.context
        core.replicas.change(
            [PartitionReplica(partition, broker) for broker in assignment.adding], ReplicaStatus.ONLINE
        )
        completed = ReplicaAssignment(assignment.target)
        context.set_assignment(partition, completed)
        self._move_leader(partition, completed)
        self._stop_replicas(partition, assignment.removing)
        self._write_assignment(partition, completed)
        self._forget(partition, completed)
        core.send_update_metadata([partition])
        self._deletion.resume_for([partition.topic])
        logger.info("Reassignment of %s to %s is complete", partition, list(completed.replicas))

    def _move_leader(self, partition: TopicPartition, assignment: ReplicaAssignment) -> None:
        core, context = self._core, self._core.context
        state = context.leadership.get(partition)
        leader = NO_LEADER if state is None else state.leader
        if leader in assignment.replicas and context.is_replica_online(leader, partition):
            # So that the leader learns of the new assignment and takes no removed replica into the ISR again.
            self._raise_leader_epoch(partition, assignment)
        else:
            core.partitions.change([partition], PartitionStatus.ONLINE, core.partitions.reassignment_rule())

    def _raise_leader_epoch(self, partition: TopicPartition, assignment: ReplicaAssignment) -> None:
        state = self._write_raised_epoch(partition)
        if state is None:
            logger.error("Could not raise the leader epoch of %s for its reassignment", partition)
            return
        with self._core.batch as batch:
            batch.add_leader_and_isr(assignment.origin, partition, state, assignment, is_new=False)
            # New: a replica whose log might have been on a failed disk must not be made again silently.
            batch.add_leader_and_isr(assignment.adding, partition, state, assignment, is_new=True)

    def _write_raised_epoch(self, partition: TopicPartition) -> PartitionState | None:
        context = self._core.context
        while True:
            state = self._core.zk.partition_states([partition]).get(partition)
            if state is None:
                return None
            if state.controller_epoch > context.epoch:
                raise RuntimeError(f"the state of {partition} was written by a newer controller: {state}")
            raised = context.ballots.successor(partition, state, replace(state, leader_epoch=state.leader_epoch + 1))
            written = write_states(context, self._core.zk, {partition: raised})[partition]
            if isinstance(written, PartitionState):
                context.set_leadership(partition, written)
                return written
            if written is not Code.BAD_VERSION:
                return None

    def _stop_replicas(self, partition: TopicPartition, brokers: Sequence[int]) -> None:
        """Out of the ISR, stopped and deleted, without waiting for the brokers."""
        replicas = [PartitionReplica(partition, broker) for broker in brokers]
        for status in (
            ReplicaStatus.OFFLINE,
            ReplicaStatus.DELETION_STARTED,
            ReplicaStatus.DELETION_SUCCESSFUL,
            ReplicaStatus.NON_EXISTENT,
        ):
            self._core.replicas.change(replicas, status)

    def _write_assignment(self, partition: TopicPartition, assignment: ReplicaAssignment) -> None:
        context = self._core.context
        known = {**context.assignments.get(partition.topic, {}), partition.partition: assignment}

        def change(stored: TopicZnode) -> TopicZnode:
            # It may have partitions that were added a moment ago.
            return TopicZnode(stored.topic_id, {**stored.assignment, **known})

        self._core.zk.update_topic(partition.topic, change, self._core.fence)

    # -- bookkeeping ---------------------------------------------------------------------------------------------------

    def _forget(self, partition: TopicPartition, completed: ReplicaAssignment) -> None:
        self._watches.remove(paths.partition_state(partition))
        self._core.context.reassigning.discard(partition)
        self._remove_from_znode(lambda item, replicas: item == partition and replicas == completed.replicas)

    def _remove_from_znode(self, unwanted: Callable[[TopicPartition, tuple[int, ...]], bool]) -> None:
        """Take entries out of `/admin/reassign_partitions`; with the last one the znode goes."""
        zk, fence = self._core.zk, self._core.fence
        if not zk.exists(paths.REASSIGN_PARTITIONS):
            return
        try:
            if not zk.remove_reassignments(unwanted, fence):
                return
        except PayloadError:
            return  # invalid content asks for nothing and stays until somebody removes it
        # Our own deletion may have used up the watch: look again, which arms it.
        enqueue_in_term(
            self._core, "ZkPartitionReassignment", ControllerState.ALTER_PARTITION_REASSIGNMENT, self.from_znode
        )
