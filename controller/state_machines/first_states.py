"""The states of partitions and replicas that a new controller derives from what it has read."""

from __future__ import annotations

from odradek.controller.context import ControllerContext
from odradek.controller.states import PartitionReplica, PartitionStatus, ReplicaStatus


def derive_partition_states(context: ControllerContext) -> None:
    for partition in context.all_partitions():
        state = context.leadership.get(partition)
        if state is None:
            status = PartitionStatus.NEW
        elif context.is_replica_online(state.leader, partition):
            status = PartitionStatus.ONLINE
        else:
            status = PartitionStatus.OFFLINE
        context.set_partition_state(partition, status)


def derive_replica_states(context: ControllerContext) -> tuple[list[PartitionReplica], list[PartitionReplica]]:
    """Set each replica's state in the context by whether it is online. Returns the online ones, and the others."""
    online: list[PartitionReplica] = []
    offline: list[PartitionReplica] = []
    for partition in context.all_partitions():
        for broker in context.replicas(partition):
            replica = PartitionReplica(partition, broker)
            if context.is_replica_online(broker, partition):
                context.set_replica_state(replica, ReplicaStatus.ONLINE)
                online.append(replica)
            else:
                context.set_replica_state(replica, ReplicaStatus.DELETION_INELIGIBLE)
                offline.append(replica)
    return online, offline
