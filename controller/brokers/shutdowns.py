"""A broker that wants to stop hands over the partitions that it leads, and leaves the ISRs of the others.

It is told to stop fetching a partition only once it has left that ISR, or writes with acks=all would wait for it.
"""

from __future__ import annotations

import logging
from collections.abc import Collection, Iterable, Mapping
from typing import Any

from odradek.controller.events.core import ControllerCore
from odradek.controller.events.drains import Elections, States
from odradek.controller.events.manager import ControllerState
from odradek.controller.events.reply import Reply
from odradek.controller.events.series import Series
from odradek.controller.states import PartitionReplica, PartitionStatus, ReplicaStatus
from odradek.controller.zk.znodes.access import ControllerMovedError
from odradek.controller.zk.znodes.payloads import PartitionState
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.errors import ApiError, ErrorCode

logger = logging.getLogger("controller.brokers.shutdowns")

UNKNOWN_BROKER_EPOCH = -1


class Shutdown(Series):
    """One ControlledShutdown request. `together` has the epochs of the brokers that stop with this one.

    Its steps raise `ControllerMovedError` if this is not the controller, and `ApiError`.
    """

    state = ControllerState.CONTROLLED_SHUTDOWN

    def __init__(self, core: ControllerCore, broker: int, broker_epoch: int, together: Mapping[int, int]) -> None:
        super().__init__(core)
        self._broker, self._broker_epoch, self._together = broker, broker_epoch, together
        self.registration = broker, broker_epoch
        self._drained: Collection[TopicPartition] = ()
        self._elected: set[TopicPartition] = set()

    def start(self, reply: Reply[Any]) -> bool:
        """Start the shutdown, or join the one that an earlier request has started. Returns as `Series.start` does."""
        self._note_stopping()
        for other in self._core.drains.plans:
            if isinstance(other, Shutdown) and other.registration == self.registration:
                other.join(reply)
                return True
        return super().start(reply)

    def wanted(self) -> list[TopicPartition]:
        """Return the replicated partitions that the broker has yet to leave, also after an earlier request."""
        context, broker = self._core.context, self._broker
        self._note_stopping()
        logger.info("Shutting down broker %d", broker)
        return [
            each
            for each in self._replicated(sorted(context.by_broker.get(broker, ())))
            if broker in context.leadership[each].isr
            or context.replica_state(PartitionReplica(each, broker)) is not ReplicaStatus.OFFLINE
        ]

    def partitions(self) -> list[TopicPartition]:
        self._note_stopping()
        return self._still_led(self.portion)

    def awaited(self) -> set[int]:
        return super().awaited() | ({self._broker} & self._core.context.brokers.keys())

    def rule(self, states: States) -> Elections:
        return self._core.partitions.controlled_shutdown_rule()(
            {each: states[each] for each in self._still_led(states)}
        )

    def begin(self, draining: Collection[TopicPartition]) -> None:
        self._drained, self._elected = draining, set()

    def hand_over(self, partitions: list[TopicPartition]) -> None:
        """Elect new leaders for those of these partitions that the broker still leads.

        No election is tried where no other replica runs. That is the normal end of a cluster, and no failure.
        """
        machine, led = self._core.partitions, self._movable(partitions)
        results = machine.change(led, PartitionStatus.ONLINE, machine.controlled_shutdown_rule())
        self._elected.update(each for each, result in results.items() if isinstance(result, PartitionState))

    def end_portion(self) -> None:
        """Hand over what had no drain, and leave the other partitions.

        A broker of Apache Kafka has begun to follow its successors, so it is told to stop those too.
        """
        core, leadership, broker = self._core, self._core.context.leadership, self._broker
        self._note_stopping()  # its session may have ended during the drain
        replicated = self._replicated(self.portion)
        followed = [PartitionReplica(each, broker) for each in replicated if leadership[each].leader != broker]
        with core.batch.outbox.gathering():
            self.hand_over([each for each in replicated if each not in self._drained])
            core.replicas.change(followed, ReplicaStatus.OFFLINE, elected=self._elected)

    def remaining(self) -> list[TopicPartition]:
        """What the broker still leads, and what another attempt may move."""
        return self._movable(self._replicated(sorted(self._core.context.by_leader.get(self._broker, ()))))

    def _note_stopping(self) -> None:
        context, broker, broker_epoch = self._core.context, self._broker, self._broker_epoch
        if context.epoch == 0:
            raise ControllerMovedError("this broker is not the controller")
        if broker_epoch != UNKNOWN_BROKER_EPOCH:
            registered = context.brokers.get(broker)
            if registered is None:
                raise ApiError(ErrorCode.UNKNOWN_SERVER_ERROR, f"Broker {broker} is not registered")
            if broker_epoch < registered.epoch:
                raise ApiError(
                    ErrorCode.STALE_BROKER_EPOCH,
                    f"Broker epoch {broker_epoch} is older than the registered {registered.epoch}",
                )
        if broker not in context.brokers:
            raise ApiError(ErrorCode.BROKER_NOT_AVAILABLE, f"Broker id {broker} does not exist.")
        context.absences.expect()
        context.shutting_down.add(broker)
        context.shutting_down.update(
            each.id for each in context.brokers.values() if self._together.get(each.id) == each.epoch
        )

    def _replicated(self, partitions: Iterable[TopicPartition]) -> list[TopicPartition]:
        """Return those partitions that have a replica on the broker and on another, and are not being deleted."""
        context = self._core.context
        return [
            each
            for each in partitions
            if each in context.leadership
            and self._broker in context.replicas(each)
            and len(context.replicas(each)) > 1
            and not context.is_queued_for_deletion(each.topic)
        ]

    def _still_led(self, partitions: Iterable[TopicPartition]) -> list[TopicPartition]:
        context = self._core.context
        led = context.by_leader.get(self._broker, ()) if self._broker in context.shutting_down else ()
        return [each for each in partitions if each in led and not context.is_queued_for_deletion(each.topic)]

    def _movable(self, partitions: Iterable[TopicPartition]) -> list[TopicPartition]:
        """Return those partitions that the broker still leads, and that have an online replica to take over."""
        return list(filter(self._core.context.online_replicas, self._still_led(partitions)))
