"""What the controller does when replicas are gone, whether it has seen them go or has only just been elected.

It elects from the ISR first, and then takes the replicas out of the other ISRs. So each partition is written and
announced once, and loses its leader only if no member of its ISR is left. Portions only order that work: it is one
event, and no other comes between them.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from odradek.controller._portions import Portions
from odradek.controller.core import ControllerCore
from odradek.controller.states import PartitionReplica, PartitionStatus, ReplicaStatus
from odradek.log.topic_partition import TopicPartition


def take_offline(
    core: ControllerCore, gone: Sequence[PartitionReplica], untold: Sequence[PartitionReplica] = ()
) -> bool:
    """Returns whether any partition was announced. `untold` are the online replicas, if the controller is new.

    The first LeaderAndIsr request of a registration must name all the broker's partitions. A new controller therefore
    keeps the requests for a broker that may not have had one until the last write.
    """
    context, gone_of, untold_of = core.context, _by_partition(gone), _by_partition(untold)
    core.partitions.change(_without_running_leader(core), PartitionStatus.OFFLINE)
    portions = Portions(core, {*gone_of, *untold_of, *context.without_leader})
    is_announced = bool(gone or untold)
    with core.batch.outbox.gathering():
        while portion := portions.take():
            before = {each: context.leadership.get(each) for each in portion}
            core.partitions._elect_waiting(portion)
            elected = {each for each, state in before.items() if context.leadership.get(each) != state}
            leaving = [replica for each in portion for replica in gone_of.get(each, ())]
            core.replicas.change(leaving, ReplicaStatus.OFFLINE, _elected=elected)
            unannounced = (
                each
                for each, state in before.items()
                if context.leadership.get(each) == state or context.is_queued_for_deletion(each.topic)
            )
            core.replicas.change([it for each in unannounced for it in untold_of.get(each, ())], ReplicaStatus.ONLINE)
            core.batch.outbox.send(lambda broker: not untold or portions.has_roles(broker))
            is_announced |= bool(elected)
    return is_announced


def _without_running_leader(core: ControllerCore) -> list[TopicPartition]:
    """A stopping leader counts as offline, but its stop replaces it for as long as it runs."""
    context = core.context
    return [
        each
        for each in context.partitions_with_offline_leader()
        if not context.is_replica_online(context.leadership[each].leader, each, or_shutting_down=True)
    ]


def _by_partition(replicas: Iterable[PartitionReplica]) -> dict[TopicPartition, list[PartitionReplica]]:
    found: dict[TopicPartition, list[PartitionReplica]] = {}
    for each in replicas:
        found.setdefault(each.partition, []).append(each)
    return found
