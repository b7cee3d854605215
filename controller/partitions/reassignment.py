"""Moving partitions to other brokers, phase by phase.

The whole state of a move is in the topic's znode, so any controller can go on with it. From origin O to target T:

* U: the union T + O with `adding` and `removing` is written to the topic's znode, then to memory. Replicas that a
  replaced or cancelled move no longer needs are stopped and deleted; if one of them leads, another is elected first.
* A (while T is not in the ISR): the leader epoch is raised, LeaderAndIsr goes to O and, as new, to the adding ones.
* B (once T is in the ISR): adding replicas are online; the assignment in memory is T; a new leader is elected if the
  current one is not in T or is dead, else the leader epoch is raised; removing replicas leave the ISR and are deleted;
  last, the topic's znode gets T. A live leader that is replaced drains first (`controller/events/drains.py`).

The partitions of one event go through each step together, since a step rewrites a whole topic's znode or makes every
broker copy its metadata.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import partial

from odradek.controller.events.core import ControllerCore
from odradek.controller.events.manager import ControllerState
from odradek.controller.events.reply import Reply
from odradek.controller.events.term import enqueue_in_term
from odradek.controller.partitions.move_plans import DroppedLeaders, ReadyMoves, keeps_leader, refusal_of
from odradek.controller.state_machines.state_writes import write_states
from odradek.controller.states import PartitionReplica, PartitionStatus, ReplicaStatus
from odradek.controller.topics.deletion import TopicDeletion
from odradek.controller.topics.young import end_youth
from odradek.controller.zk.ops import Code
from odradek.controller.zk.session import SessionExpiredError
from odradek.controller.zk.znodes import paths
from odradek.controller.zk.znodes.access import ControllerMovedError
from odradek.controller.zk.znodes.payloads import PartitionState, PayloadError, ReplicaAssignment, TopicZnode
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.errors import ErrorCode

logger = logging.getLogger("controller.partitions.reassignment")

# The target of one partition; None cancels.
Targets = Mapping[TopicPartition, "Sequence[int] | None"]
_Moves = Mapping[TopicPartition, ReplicaAssignment]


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

    # -- requests ------------------------------------------------------------------------------------------------------

    def from_api(
        self, targets: Targets, *, allow_replication_factor_change: bool = True
    ) -> dict[TopicPartition, PartitionError]:
        """Start or cancel the moves of an AlterPartitionReassignments request, and return each partition's outcome.

        The newest request wins, also over the znode.
        """
        end_youth(self._core, (each.topic for each in targets))
        results: dict[TopicPartition, PartitionError] = {}
        accepted: dict[TopicPartition, ReplicaAssignment] = {}
        for partition, target in targets.items():
            current = self._core.context.assignment(partition)
            if target is None and current.being_reassigned:
                accepted[partition] = current.reassign_to(current.origin)
            elif target is None:
                results[partition] = PartitionError(ErrorCode.NO_REASSIGNMENT_IN_PROGRESS)
            elif refusal := refusal_of(self._core.context, current, target, allow_replication_factor_change):
                results[partition] = PartitionError(*refusal)
            else:
                accepted[partition] = current.reassign_to(target)
        self._remove_from_znode(lambda partition, _: partition in accepted)
        results.update(self._trigger(accepted))
        return results

    def from_znode(self) -> set[TopicPartition]:
        """Start what `/admin/reassign_partitions` asks for; returns the partitions that were started."""
        return self._from_znode(is_drained=False)

    def _from_znode(self, *, is_drained: bool) -> set[TopicPartition]:
        core = self._core
        if not core.zk.exists(paths.REASSIGN_PARTITIONS):
            return set()
        try:
            targets = core.zk.reassign_partitions()
        except PayloadError as error:
            logger.warning("Ignoring an invalid %s: %s", paths.REASSIGN_PARTITIONS, error)
            return set()
        again = Reply(partial(self._from_znode, is_drained=True))
        if not is_drained and core.drains.begin(DroppedLeaders(core, targets, may_change_factor=True), again):
            return set()
        end_youth(core, (each.topic for each in targets))
        results = self.start(targets)
        failed = {partition: error for partition, error in results.items() if not error.ok}
        if failed:
            logger.warning("Could not start the reassignment of %s", failed)
            self._remove_from_znode(lambda partition, _: partition in failed)
        return results.keys() - failed.keys()

    def start(self, targets: Mapping[TopicPartition, Sequence[int]]) -> dict[TopicPartition, PartitionError]:
        """Begins to move these partitions, and returns the outcome of each."""
        current = self._core.context.assignment
        return self._trigger({item: current(item).reassign_to(target) for item, target in targets.items()})

    def resume(self, wanted: Callable[[TopicPartition, ReplicaAssignment], bool]) -> None:
        """Go on with those running moves that `wanted` selects."""
        self.end_deleted()
        context = self._core.context
        moves = {partition: context.assignment(partition) for partition in sorted(context.reassigning)}
        self._advance(
            {partition: assignment for partition, assignment in moves.items() if wanted(partition, assignment)}
        )

    def end_deleted(self) -> None:
        """End the moves of topics that are queued for deletion, which then removes the old and the new replicas.

        Brokers stop serving such a topic with their next metadata of it, so its moves might never complete. Only a move
        off an offline broker goes on, since it can spare the deletion the wait for that broker.
        """
        context = self._core.context
        moves = {
            each: context.assignment(each) for each in context.reassigning if each.topic in context.topics_to_delete
        }
        kept = {each.topic for each, move in moves.items() if not context.online_replicas(each) >= set(move.removing)}
        if ended := {each: move.target for each, move in moves.items() if each.topic not in kept}:
            topics = {each.topic for each in ended}
            logger.info("Ending the reassignments of %s, which are being deleted", sorted(topics))
            self._forget(ended)
            self._deletion.resume_for(topics)

    def complete_ready(self, partitions: Iterable[TopicPartition]) -> None:
        """Complete the moves of those partitions whose ISR now has the whole target (phase B)."""
        self._advance(self._ready_of(partitions))

    def _ready_of(self, partitions: Iterable[TopicPartition]) -> _Moves:
        context = self._core.context
        return self._ready({each: context.assignment(each) for each in partitions if each in context.reassigning})

    def running(self, wanted: Collection[TopicPartition] | None) -> dict[TopicPartition, ReplicaAssignment]:
        """The assignments of the partitions being moved (of those asked for)."""
        context = self._core.context
        chosen = context.reassigning if wanted is None else context.reassigning & set(wanted)
        return {
            partition: assignment
            for partition in sorted(chosen)
            if (assignment := context.assignment(partition)).being_reassigned
        }

    # -- deciding ------------------------------------------------------------------------------------------------------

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
            elif self._drops_the_isr(partition, assignment):
                results[partition] = PartitionError(
                    ErrorCode.INVALID_REPLICA_ASSIGNMENT,
                    f"The assignment of {partition} cannot be changed as requested: every in-sync replica would be "
                    "deleted at once, which would require an unclean leader election.",
                )
            else:
                results[partition] = OK
        moves = {partition: assignment for partition, assignment in wanted.items() if results[partition].ok}
        try:
            failed = self._advance(moves)
        except (ControllerMovedError, SessionExpiredError):
            raise
        except Exception as error:
            logger.exception("Could not reassign partitions of %s", sorted({each.topic for each in moves}))
            failed = dict.fromkeys(moves, error)
        return results | {
            each: PartitionError(ErrorCode.UNKNOWN_SERVER_ERROR, str(why)) for each, why in failed.items()
        }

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

    def _ready(self, moves: _Moves) -> _Moves:
        """Return the moves that may enter phase B, by their current states in ZooKeeper."""
        states = self._core.zk.partition_states(list(moves)) if moves else {}
        return {each: move for each, move in moves.items() if self._is_complete(each, move, states.get(each))}

    def _is_complete(
        self, partition: TopicPartition, assignment: ReplicaAssignment, state: PartitionState | None
    ) -> bool:
        if not assignment.being_reassigned:
            return True
        if self._core.context.ballots.of(partition, state) is not None:
            return False  # the ISR may have lost the records of the replicas that would be deleted
        return state is not None and set(assignment.target) <= set(state.isr)

    # -- the phases ----------------------------------------------------------------------------------------------------

    def _advance(self, moves: _Moves) -> dict[TopicPartition, Exception]:
        """Take these moves through phase U, and then A or B.

        Returns the partitions whose topic's znode could not be written. The others go on without them.
        """
        self._deletion.mark_ineligible({each.topic for each in moves}, "topic reassignment in progress")
        failed = self._update_assignments(moves)
        moves = {each: move for each, move in moves.items() if each not in failed}
        ready = self._ready(moves)
        self._begin_copying({each: move for each, move in moves.items() if each not in ready})
        draining = self._core.drains.begin(ReadyMoves(self._core, ready, self._finish_drained))
        if ready := {each: move for each, move in ready.items() if each not in draining}:
            failed |= self._finish(ready)
        return failed

    def _finish_drained(self, drained: list[TopicPartition]) -> None:
        if moves := self._ready_of(drained):
            self._finish(moves)

    def _update_assignments(self, moves: _Moves) -> dict[TopicPartition, Exception]:
        """Write the moves' assignments and stop unneeded replicas (phase U). Returns the partitions that failed."""
        context, partitions = self._core.context, self._core.partitions
        changed = {each: move for each, move in moves.items() if context.assignment(each) != move}
        dropped: list[PartitionReplica] = []
        for partition, assignment in changed.items():
            current = context.assignment(partition)
            logger.info("Reassigning %s from %s to %s", partition, current, assignment)
            unneeded = [item for item in current.replicas if item not in assignment.replicas]
            dropped += (PartitionReplica(partition, broker) for broker in unneeded)
            state = context.leadership.get(partition)
            if state is not None and state.leader in unneeded:
                # Before the write, so that a controller failure never leaves a leader outside the assignment.
                partitions.change([partition], PartitionStatus.ONLINE, partitions.handover_rule(unneeded))
        failed = self._write_assignments(changed)
        for partition in (each for each in moves if each not in failed):
            context.set_assignment(partition, moves[partition])
            context.reassigning.add(partition)
        self._stop_replicas([each for each in dropped if each.partition not in failed])
        return failed

    def _begin_copying(self, moves: _Moves) -> None:
        """Raise the leader epochs and create the adding replicas (phase A)."""
        self._raise_leader_epochs(moves)
        self._core.replicas.change(
            [item for item in _adding(moves) if self._core.context.replica_state(item) is ReplicaStatus.NON_EXISTENT],
            ReplicaStatus.NEW,
        )

    def _finish(self, moves: _Moves) -> dict[TopicPartition, Exception]:
        """Make each target the assignment and delete the old replicas (phase B). Returns the partitions that failed."""
        core = self._core
        core.replicas.change(_adding(moves), ReplicaStatus.ONLINE)
        targets = {each: ReplicaAssignment(move.target) for each, move in moves.items()}
        for partition, target in targets.items():
            core.context.set_assignment(partition, target)
        self._move_leaders(targets)
        self._stop_replicas([PartitionReplica(each, broker) for each in moves for broker in moves[each].removing])
        failed = self._write_assignments(targets)
        completed = {each: target.replicas for each, target in targets.items() if each not in failed}
        self._forget(completed)
        core.send_update_metadata(completed)
        self._deletion.resume_for({each.topic for each in completed})
        for partition, replicas in completed.items():
            logger.info("Reassignment of %s to %s is complete", partition, list(replicas))
        return failed

    def _move_leaders(self, targets: _Moves) -> None:
        core = self._core
        staying = {each: target for each, target in targets.items() if keeps_leader(self._core.context, each, target)}
        # So that the leader learns of the new assignment and takes no removed replica into the ISR again.
        self._raise_leader_epochs(staying)
        others = [each for each in targets if each not in staying]
        core.partitions.change(others, PartitionStatus.ONLINE, core.partitions.reassignment_rule())

    def _raise_leader_epochs(self, moves: _Moves) -> None:
        states = self._write_raised_epochs(list(moves))
        with self._core.batch as batch:
            for partition, assignment in moves.items():
                if (state := states.get(partition)) is None:
                    logger.error("Could not raise the leader epoch of %s for its reassignment", partition)
                    continue
                batch.add_leader_and_isr(assignment.origin, partition, state, assignment, is_new=False)
                # New: a replica whose log might have been on a failed disk must not be made again silently.
                batch.add_leader_and_isr(assignment.adding, partition, state, assignment, is_new=True)

    def _write_raised_epochs(self, left: list[TopicPartition]) -> dict[TopicPartition, PartitionState]:
        context, done = self._core.context, {}
        while left:
            writes = {}
            for partition, state in self._core.zk.partition_states(left).items():
                if state.controller_epoch > context.epoch:
                    raise RuntimeError(f"the state of {partition} was written by a newer controller: {state}")
                raised = replace(state, leader_epoch=state.leader_epoch + 1)
                writes[partition] = context.ballots.successor(partition, state, raised)
            left = []
            for partition, written in write_states(context, self._core.zk, writes).items():
                if isinstance(written, PartitionState):
                    context.set_leadership(partition, written)
                    done[partition] = written
                elif written is Code.BAD_VERSION:
                    left.append(partition)
        return done

    def _stop_replicas(self, replicas: Sequence[PartitionReplica]) -> None:
        """Take replicas out of the ISR, and stop and delete them, without waiting for the brokers."""
        for status in (
            ReplicaStatus.OFFLINE,
            ReplicaStatus.DELETION_STARTED,
            ReplicaStatus.DELETION_SUCCESSFUL,
            ReplicaStatus.NON_EXISTENT,
        ):
            self._core.replicas.change(replicas, status)

    def _write_assignments(self, moves: _Moves) -> dict[TopicPartition, Exception]:
        """Write the assignments to ZooKeeper, once for each topic. Returns the partitions of the topics that failed."""
        by_topic: dict[str, dict[int, ReplicaAssignment]] = {}
        for partition, assignment in moves.items():
            by_topic.setdefault(partition.topic, {})[partition.partition] = assignment
        failed: dict[TopicPartition, Exception] = {}
        for topic, changed in by_topic.items():
            known = {**self._core.context.assignments.get(topic, {}), **changed}
            try:
                self._core.zk.update_topic(topic, partial(_with_assignments, known), self._core.fence)
            except (ControllerMovedError, SessionExpiredError):
                raise
            except Exception as error:
                logger.exception("Could not write the assignment of topic %s", topic)
                failed |= {TopicPartition(topic, number): error for number in changed}
        return failed

    # -- bookkeeping ---------------------------------------------------------------------------------------------------

    def _forget(self, completed: Mapping[TopicPartition, tuple[int, ...]]) -> None:
        self._core.context.reassigning.difference_update(completed)
        self._remove_from_znode(lambda item, replicas: completed.get(item) == replicas)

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


def _adding(moves: _Moves) -> list[PartitionReplica]:
    return [PartitionReplica(partition, broker) for partition, move in moves.items() for broker in move.adding]


def _with_assignments(known: Mapping[int, ReplicaAssignment], stored: TopicZnode) -> TopicZnode:
    """Return `stored` with the `known` assignments, keeping partitions that were added a moment ago."""
    return TopicZnode(stored.topic_id, {**stored.assignment, **known})
