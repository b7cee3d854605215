"""A broker that wants to stop hands its partitions over: first those whose leader can drain, and then the rest."""

from __future__ import annotations

import logging
from collections.abc import Collection, Iterable, Mapping

from odradek.controller._drains import Elections, Plan, States
from odradek.controller.core import ControllerCore
from odradek.controller.event_manager import ControllerState
from odradek.controller.states import PartitionReplica, PartitionStatus, ReplicaStatus
from odradek.controller.zk.access import ControllerMovedError
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.errors import ApiError, ErrorCode

logger = logging.getLogger("controller.broker_changes")

UNKNOWN_BROKER_EPOCH = -1


class Shutdown(Plan):
    """One ControlledShutdown request. See `BrokerChanges.controlled_shutdown` for its arguments and errors."""

    state = ControllerState.CONTROLLED_SHUTDOWN

    def __init__(self, core: ControllerCore, broker: int, broker_epoch: int, together: Mapping[int, int]) -> None:
        self._core = core
        self._broker, self._broker_epoch, self._together = broker, broker_epoch, together
        self._drained: Collection[TopicPartition] = ()

    def partitions(self) -> list[TopicPartition]:
        self._note_stopping()
        return self._still_led(self._replicated())

    def rule(self, states: States) -> Elections:
        return self._core.partitions.controlled_shutdown_rule()(
            {each: states[each] for each in self._still_led(states)}
        )

    def begin(self, draining: Collection[TopicPartition]) -> None:
        self._drained = draining

    def hand_over(self, partitions: list[TopicPartition]) -> None:
        """No election is tried where no other replica runs. That is the normal end of a cluster, and no failure."""
        machine, led = self._core.partitions, self._movable(partitions)
        machine.change(led, PartitionStatus.ONLINE, machine.controlled_shutdown_rule())

    def finish(self) -> list[TopicPartition]:
        """Returns what the broker still leads, and what another attempt may move."""
        core, leadership, broker = self._core, self._core.context.leadership, self._broker
        self._note_stopping()  # its session may have ended during the drain
        logger.info("Shutting down broker %d", broker)
        replicated = self._replicated()
        followed = [
            each
            for each in replicated
            if leadership[each].leader != broker and (each not in self._drained or broker in leadership[each].isr)
        ]
        self.hand_over([each for each in replicated if each not in self._drained])
        with core.batch as batch:
            for partition in followed:
                batch.add_stop_replica([broker], partition, delete=False)
        core.replicas.change([PartitionReplica(partition, broker) for partition in followed], ReplicaStatus.OFFLINE)
        return self._movable(replicated)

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

    def _replicated(self) -> list[TopicPartition]:
        """The broker's partitions that have other replicas too."""
        context = self._core.context
        return [
            each
            for each in sorted(context.by_broker.get(self._broker, ()))
            if each in context.leadership
            and len(context.replicas(each)) > 1
            and not context.is_queued_for_deletion(each.topic)
        ]

    def _still_led(self, partitions: Iterable[TopicPartition]) -> list[TopicPartition]:
        context = self._core.context
        led = context.by_leader.get(self._broker, ()) if self._broker in context.shutting_down else ()
        return [each for each in partitions if each in led and not context.is_queued_for_deletion(each.topic)]

    def _movable(self, partitions: Iterable[TopicPartition]) -> list[TopicPartition]:
        """Those that it still leads, and of which a registered broker that is not stopping has a working replica."""
        return list(filter(self._core.context.online_replicas, self._still_led(partitions)))
