"""Moving replicas between their states, many at a time: executes `states.REPLICA_TABLE`.

An invalid transition is logged and skipped; valid ones of the same call go on.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Collection, Container, Iterator, Mapping, Sequence
from dataclasses import replace
from functools import partial
from operator import attrgetter

from odradek.controller.channel.request_batch import RequestBatch
from odradek.controller.context import ControllerContext
from odradek.controller.state_machines.first_states import derive_replica_states
from odradek.controller.state_machines.state_writes import write_states
from odradek.controller.states import REPLICA_TABLE, PartitionReplica, ReplicaEffect, ReplicaStatus, previous_states
from odradek.controller.zk.client import ZkClient
from odradek.controller.zk.ops import Code
from odradek.controller.zk.session import SessionExpiredError
from odradek.controller.zk.znodes.access import ControllerMovedError
from odradek.controller.zk.znodes.payloads import NO_LEADER, PartitionState
from odradek.log.topic_partition import TopicPartition

logger = logging.getLogger("controller.state_machines.replicas")


class ReplicaStateMachine:
    """Executes the table for the event thread."""

    def __init__(self, context: ControllerContext, zk: ZkClient, batch: RequestBatch) -> None:
        self._context = context
        self._zk = zk
        self._batch = batch
        # An effect yields each replica that comes through, and that is when the replica's state is set.
        self._effects: dict[ReplicaEffect, Callable[[Sequence[PartitionReplica]], Iterator[PartitionReplica]]] = {
            ReplicaEffect.NOTHING: iter,
            ReplicaEffect.INTRODUCE: self._introduce,
            ReplicaEffect.ENSURE_ASSIGNED: self._ensure_assigned,
            ReplicaEffect.ANNOUNCE: self._announce,
            ReplicaEffect.STOP: self._stop,
            ReplicaEffect.DELETE: self._delete,
            ReplicaEffect.FORGET: self._forget,
        }

    def startup(self) -> None:
        """Derive the states from who is live; tell the online replicas, and take the others out of their ISRs."""
        online, offline = derive_replica_states(self._context)
        self.change(online, ReplicaStatus.ONLINE)
        self.change(offline, ReplicaStatus.OFFLINE)

    def change(
        self, replicas: Sequence[PartitionReplica], target: ReplicaStatus, *, elected: Container[TopicPartition] = ()
    ) -> None:
        """Move `replicas` to `target`. Raises `ControllerMovedError` and `SessionExpiredError`, and logs others.

        The states of the partitions in `elected` have just been written and announced.
        """
        if not replicas:
            return
        effects = self._effects.copy()
        effects[ReplicaEffect.STOP] = partial(self._stop, elected=elected)
        try:
            with self._batch:
                for effect, chosen in self._by_effect(replicas, target):
                    for replica in effects[effect](chosen):
                        self._context.set_replica_state(replica, target)
        except (ControllerMovedError, SessionExpiredError):
            raise
        except Exception:
            logger.exception("Moving replicas to %s failed", target.name)

    def _by_effect(
        self, replicas: Sequence[PartitionReplica], target: ReplicaStatus
    ) -> list[tuple[ReplicaEffect, list[PartitionReplica]]]:
        context = self._context
        found: dict[ReplicaEffect, list[PartitionReplica]] = {}
        for replica in sorted(dict.fromkeys(replicas), key=attrgetter("replica")):
            current = context.replica_state(replica)
            effect = REPLICA_TABLE[current].get(target)
            if effect is None:
                logger.error(
                    "Replica %d of %s cannot go from %s to %s, only from %s",
                    replica.replica, replica.partition, current.name, target.name,
                    previous_states(REPLICA_TABLE, target),
                )  # fmt: skip
            else:
                found.setdefault(effect, []).append(replica)
        return [(effect, found[effect]) for effect in ReplicaEffect if effect in found]

    # -- effects -------------------------------------------------------------------------------------------------------

    def _introduce(self, replicas: Sequence[PartitionReplica]) -> Iterator[PartitionReplica]:
        context = self._context
        for replica in replicas:
            state = context.leadership.get(replica.partition)
            if state is not None and state.leader == replica.replica:
                logger.error(
                    "Replica %d of %s cannot move to NewReplica: it is the partition's leader",
                    replica.replica,
                    replica.partition,
                )
                continue
            self._tell(replica, is_new=True)
            yield replica

    def _ensure_assigned(self, replicas: Sequence[PartitionReplica]) -> Iterator[PartitionReplica]:
        context = self._context
        for replica in replicas:
            broker, assignment = replica.replica, context.assignment(replica.partition)
            if broker not in assignment.replicas:
                logger.error("Adding replica %d missing in the assignment of %s", broker, replica.partition)
                context.set_assignment(replica.partition, replace(assignment, replicas=(*assignment.replicas, broker)))
            yield replica

    def _announce(self, replicas: Sequence[PartitionReplica]) -> Iterator[PartitionReplica]:
        for replica in replicas:
            self._tell(replica, is_new=False)
            yield replica

    def _tell(self, replica: PartitionReplica, *, is_new: bool) -> None:
        """Add a LeaderAndIsr for the replica to the batch, if its partition has a state."""
        partition = replica.partition
        state = self._context.leadership.get(partition)
        if state is not None:
            assignment = self._context.assignment(partition)
            self._batch.add_leader_and_isr([replica.replica], partition, state, assignment, is_new=is_new)

    def _stop(
        self, replicas: Sequence[PartitionReplica], elected: Container[TopicPartition] = ()
    ) -> Iterator[PartitionReplica]:
        context = self._context
        leaving: dict[TopicPartition, list[int]] = {}
        for partition, broker in replicas:
            self._batch.add_stop_replica([broker], partition, delete=False)
            if (known := context.leadership.get(partition)) and (partition not in elected or broker in known.isr):
                leaving.setdefault(partition, []).append(broker)
        for partition, state in self._remove_from_isr(leaving).items():
            if not context.is_queued_for_deletion(partition.topic):
                others = [item for item in context.replicas(partition) if item not in leaving[partition]]
                self._batch.add_leader_and_isr(others, partition, state, context.assignment(partition), is_new=False)
        unled = [item.partition for item in replicas if item.partition not in context.leadership]
        if unled:
            self._batch.add_update_metadata(context.registered_ids, unled)
        yield from replicas

    def _delete(self, replicas: Sequence[PartitionReplica]) -> Iterator[PartitionReplica]:
        for replica in replicas:
            self._batch.add_stop_replica([replica.replica], replica.partition, delete=True)
            yield replica

    def _forget(self, replicas: Sequence[PartitionReplica]) -> Iterator[PartitionReplica]:
        context = self._context
        for replica in replicas:
            broker, assignment = replica.replica, context.assignment(replica.partition)
            if broker in assignment.replicas:
                left = tuple(item for item in assignment.replicas if item != broker)
                context.set_assignment(replica.partition, replace(assignment, replicas=left))
            yield replica

    # -- leaving the ISR -----------------------------------------------------------------------------------------------

    def _remove_from_isr(self, leaving: Mapping[TopicPartition, Sequence[int]]) -> dict[TopicPartition, PartitionState]:
        """Take replicas out of ISRs; the current leadership of all partitions for which that worked or was so."""
        done: dict[TopicPartition, PartitionState] = {}
        remaining = list(leaving)
        # Where a replica is in the ISR, a write with the expected version shows whether that is still so.
        known = self._context.leadership
        surely = {
            item: known[item] for item in remaining if item in known and set(leaving[item]) & set(known[item].isr)
        }
        while remaining:
            found = {**surely, **self._zk.partition_states([item for item in remaining if item not in surely])}
            remaining = self._remove_once(leaving, remaining, found, done)
            surely = {}
        for partition, state in done.items():
            self._context.set_leadership(partition, state)
        return done

    def _remove_once(
        self,
        leaving: Mapping[TopicPartition, Sequence[int]],
        partitions: Sequence[TopicPartition],
        found: Mapping[TopicPartition, PartitionState],
        done: dict[TopicPartition, PartitionState],
    ) -> list[TopicPartition]:
        context = self._context
        writes: dict[TopicPartition, PartitionState] = {}
        for partition in partitions:
            state = found.get(partition)
            if state is None:
                if not context.is_queued_for_deletion(partition.topic):
                    logger.error(
                        "Could not remove replicas %s from the ISR of %s: the partition has no state in ZooKeeper",
                        leaving[partition],
                        partition,
                    )
            elif state.controller_epoch > context.epoch:
                logger.error("The state of %s was written by a newer controller: %s", partition, state)
            elif (after := self._without(leaving[partition], partition, state)) is state:
                done[partition] = state
            else:
                writes[partition] = after
        retry: list[TopicPartition] = []
        for partition, written in write_states(context, self._zk, writes).items():
            if isinstance(written, PartitionState):
                done[partition] = written
            elif written is Code.BAD_VERSION:
                retry.append(partition)
            elif not context.is_queued_for_deletion(partition.topic):
                logger.error(
                    "Could not remove replicas %s from the ISR of %s: %s", leaving[partition], partition, written.name
                )
        return retry

    def _without(self, brokers: Collection[int], partition: TopicPartition, state: PartitionState) -> PartitionState:
        """Return the state with `brokers` out of the ISR, except for its last member.

        The members leave one after another, although one write has the result.
        """
        for broker in brokers:
            if broker in state.isr:
                # The last member stays, since Kafka's controller elects nobody else.
                isr = state.isr if len(state.isr) == 1 else tuple(item for item in state.isr if item != broker)
                leader = NO_LEADER if state.leader == broker else state.leader
                after = replace(state, leader=leader, isr=isr, leader_epoch=state.leader_epoch + 1)
                state = self._context.ballots.successor(partition, state, after)
        return state
