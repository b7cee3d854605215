"""A plan for `odradek reassign execute`, which starts all its moves at once, so that they must fit together."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from typing import NamedTuple

from odradek.client.placement.balance import Broker, Placement, Plan, make_plan, partial_plan
from odradek.client.placement.space import FileSystem, Space, copies_of, shortage
from odradek.log.topic_partition import TopicPartition


class FittedPlan(NamedTuple):
    plan: Plan
    doubts: list[str]
    short: dict[TopicPartition, FileSystem]
    """The partitions that were left out."""

    @property
    def refusal(self) -> str:
        return (
            f"the plan is incomplete: {shortage(self.short)}. Generate another plan after this one has run, use "
            "`odradek brokers rebalance`, which moves in batches, or pass --ignore-space"
        )


def fitted_plan(
    brokers: Sequence[Broker], placements: Sequence[Placement], space: Space | None, tolerance: float = 0.05
) -> FittedPlan:
    """Plan a rebalance, and leave out the moves that do not fit on the disks together.

    If the best plan does not fit, this one prefers the brokers that have room. Raises PlanError.
    """
    plan = make_plan(brokers, placements, tolerance=tolerance)
    if space is None:
        return FittedPlan(plan, [], {})
    current = {TopicPartition(p.topic, p.partition): p.replicas for p in placements}
    copies = copies_of(targets_of(plan), current)
    if short := space.fit(copies).short:
        plan = make_plan(with_room(brokers, space), placements, tolerance=tolerance)
        copies = copies_of(targets_of(plan), current)
    batch, targets = space.fit(copies), targets_of(plan)
    plan = partial_plan(brokers, placements, {tp: targets[tp] for tp in batch.partitions})
    plan.paths = space.required_paths(batch)
    return FittedPlan(plan, space.doubts(copies), {tp: short[tp] for tp in short if not copies.get(tp)} | batch.short)


def with_room(brokers: Sequence[Broker], space: Space) -> list[Broker]:
    return [replace(each, room=space.room_of(each.id)) for each in brokers]


def targets_of(plan: Plan) -> dict[TopicPartition, list[int]]:
    return {TopicPartition(p.topic, p.partition): p.replicas for p in plan.changed}
