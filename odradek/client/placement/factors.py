"""Which replicas to add or to drop so that topics get another replication factor. No other replica moves."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace

from odradek.client.placement.balance import Broker, Placement, drain_plan
from odradek.client.placement.replicas import Replicas
from odradek.log.topic_partition import TopicPartition


def factor_plan(
    brokers: Sequence[Broker],
    placements: Sequence[Placement],
    factors: Mapping[str, int],
    in_sync: Mapping[TopicPartition, Collection[int]],
) -> Replicas:
    """The new replicas of each partition that changes. `placements` has those of all topics. Raises PlanError."""
    known = {each.id: each for each in brokers}
    held = Counter(broker for each in placements if each.topic in factors for broker in each.replicas)
    # A missing replica is planned as one that must leave a broker which does not exist.
    vacant = [-number for number in range(1, max(factors.values()))]
    wanted: Replicas = {}
    resized = []
    for each in placements:
        tp, factor = TopicPartition(each.topic, each.partition), factors.get(each.topic, len(each.replicas))
        if factor < len(each.replicas):
            wanted[tp] = _kept(each.replicas, factor, in_sync[tp], known, held)
            held.subtract(set(each.replicas) - set(wanted[tp]))
        replicas = wanted.get(tp) or each.replicas + vacant[: factor - len(each.replicas)]
        resized.append(replace(each, replicas=replicas))
    grown = drain_plan(brokers, resized, set(vacant)).changed
    return wanted | {TopicPartition(each.topic, each.partition): each.replicas for each in grown}


def _kept(
    replicas: list[int], count: int, in_sync: Collection[int], brokers: Mapping[int, Broker], held: Counter[int]
) -> list[int]:
    """Those in sync come first, then the preferred leader, other machines, other racks, and the least loaded."""
    kept: list[Broker] = []

    def rank(broker: Broker) -> tuple[bool, bool, bool, bool, int]:
        shares_machine = any(broker.id in each.machine for each in kept)
        shares_rack = broker.rack is not None and any(broker.rack == each.rack for each in kept)
        return broker.id not in in_sync, broker.id != replicas[0], shares_machine, shares_rack, held[broker.id]

    while len(kept) < count:
        kept.append(min((brokers[each] for each in replicas if brokers[each] not in kept), key=rank))
    return [each for each in replicas if brokers[each] in kept]
