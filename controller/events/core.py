"""What the parts of the controller share: the context, the state machines, the batch and ZooKeeper."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import dataclass, field

from odradek.controller.channel.interface import BrokerChannels
from odradek.controller.channel.request_batch import RequestBatch
from odradek.controller.config import ControllerConfig
from odradek.controller.context import ControllerContext
from odradek.controller.events.drains import Drains
from odradek.controller.events.manager import ControllerState, Event
from odradek.controller.state_machines.partitions import PartitionStateMachine
from odradek.controller.state_machines.replicas import ReplicaStateMachine
from odradek.controller.zk.client import ZkClient
from odradek.log.topic_partition import TopicPartition
from odradek.platform.chance import Chance


@dataclass(slots=True)
class ControllerCore:
    """The objects that all parts of the controller share.

    Only the event thread uses these, except `enqueue`, which anyone may call.
    """

    config: ControllerConfig
    context: ControllerContext
    zk: ZkClient
    channels: BrokerChannels
    batch: RequestBatch
    partitions: PartitionStateMachine
    replicas: ReplicaStateMachine
    put: Callable[[Event], None]
    chance: Chance
    drains: Drains = field(init=False, repr=False, compare=False)

    def __post_init__(self) -> None:
        self.drains = Drains(self.config, self.context, self.channels, self.enqueue)

    @property
    def fence(self) -> int:
        """The version of `/controller_epoch` that every write of this term checks."""
        return self.context.epoch_zk_version

    def enqueue(
        self,
        name: str,
        state: ControllerState,
        process: Callable[[], None],
        preempt: Callable[[], None] | None = None,
    ) -> None:
        self.put(Event(name, state, process, preempt))

    def send_update_metadata(
        self, partitions: Iterable[TopicPartition] = (), brokers: Iterable[int] | None = None
    ) -> None:
        """UpdateMetadata to `brokers` (default: all registered) with the broker list and these partitions."""
        with self.batch as batch:
            batch.add_update_metadata(self.context.registered_ids if brokers is None else brokers, partitions)
