"""What the controller does when replicas are gone, whether it has seen them go or has only just been elected.

It elects from the ISR first, and then takes the replicas out of the other ISRs. So each partition is written and
announced once, and loses its leader only if no member of its ISR is left. Portions only order that work: it is one
event, and no other comes between them.

A departed leader may still run, and a fetch for any of its partitions confirms it as the leader of all. So its
followers are told to stop, which every release understands. They begin again only in a new leader epoch. If this
controller dies first and the leader returns, the next one makes up for that (`missed_returns.py`).
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Final

from odradek.controller.context import ControllerContext
from odradek.controller.events.core import ControllerCore
from odradek.controller.events.portions import Growth, Portions, are_many
from odradek.controller.events.survey import Survey
from odradek.controller.states import PartitionReplica, PartitionStatus, ReplicaStatus
from odradek.controller.zk.znodes.payloads import NO_LEADER
from odradek.log.topic_partition import TopicPartition

_GROWTH: Final = Growth(after_quick=2, after_slow=8)


def take_offline(
    core: ControllerCore, gone: Sequence[PartitionReplica], survey: Survey, untold: Sequence[PartitionReplica] = ()
) -> bool:
    """Take the `gone` replicas offline and elect missing leaders. Returns whether any partition was announced.

    `untold` are the online replicas, if the controller is new.

    The first LeaderAndIsr request of a registration must name all the broker's partitions. A new controller therefore
    keeps the requests for a broker that may not have had one until the last write.
    """
    context, gone_of, untold_of = core.context, _by_partition(gone), _by_partition(untold)
    core.partitions.change(_without_running_leader(core), PartitionStatus.OFFLINE)
    partitions, orphans = {*gone_of, *untold_of, *context.without_leader}, _led_by_departed(context)
    if is_divided := are_many(partitions):
        _stop_followers(core, orphans)
    portions = Portions(core, partitions, survey, _GROWTH)
    is_announced = bool(gone or untold)
    with core.batch.outbox.gathering():
        while portion := portions.take():
            before = {each: context.leadership.get(each) for each in portion}
            core.partitions.elect_waiting(portion)
            elected = {each for each, state in before.items() if context.leadership.get(each) != state}
            leaving = [replica for each in portion for replica in gone_of.get(each, ())]
            core.replicas.change(leaving, ReplicaStatus.OFFLINE, elected=elected)
            unannounced = (
                each
                for each, state in before.items()
                if context.leadership.get(each) == state or context.is_queued_for_deletion(each.topic)
            )
            core.replicas.change([it for each in unannounced for it in untold_of.get(each, ())], ReplicaStatus.ONLINE)
            core.batch.outbox.send(lambda broker: not untold or _has_roles(context, survey, broker))
            is_announced |= bool(elected)
    if not is_divided:  # the successors' roles have stopped the other followers
        _stop_followers(core, (each for each in orphans if context.leadership[each].leader not in context.brokers))
    return is_announced


def _led_by_departed(context: ControllerContext) -> list[TopicPartition]:
    departed = context.by_leader.keys() - context.brokers.keys() - {NO_LEADER}
    return sorted(each for broker in departed for each in context.by_leader[broker])


def _stop_followers(core: ControllerCore, partitions: Iterable[TopicPartition]) -> None:
    with core.batch as batch:
        for each in partitions:
            batch.add_stop_replica(core.context.online_replicas(each, or_shutting_down=True), each, delete=False)


def _has_roles(context: ControllerContext, survey: Survey, broker: int) -> bool:
    """Whether a broker has no partitions, or has said that it was told all of them since it registered."""
    said = survey.responses.get(broker)
    return not context.by_broker.get(broker) or (said is not None and said.roles_epoch == context.brokers[broker].epoch)


def _without_running_leader(core: ControllerCore) -> list[TopicPartition]:
    """Return the partitions whose leader is offline, except those whose leader is still shutting down.

    A stopping leader counts as offline, but its stop replaces it for as long as it runs.
    """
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
