"""Changes the replication factor of topics by reassignments, for `topics alter` and `apply`."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass

from odradek.cli.replicas import reassignment_throttles as throttles
from odradek.cli.replicas.mover import AT_ONCE, Mover
from odradek.cli.replicas.planning import require_holders, sized, takers
from odradek.client.errors import CommandError
from odradek.client.placement.balance import PlanError
from odradek.client.placement.factors import factor_plan
from odradek.client.placement.replicas import Placements, Replicas, placements
from odradek.client.placement.space import copies_of, read_space, shortage
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.cluster_client import ClusterClient

_WORK = "change the replication factor"


@dataclass(frozen=True)
class FactorChanger:
    """Checks and carries out changes of the replication factor.

    In its methods, `factors` has the new factor of each topic. They raise CommandError, ApiError and OSError.
    """

    client: ClusterClient
    throttle: int | None = None
    ignores_space: bool = False

    def check(self, factors: Mapping[str, int]) -> None:
        """Refuse a change that lacks brokers or room on their disks."""
        found = placements(self.client)
        wanted = self._plan(found, factors)
        if self.ignores_space:
            return
        if short := read_space(self.client, found.running).fit(copies_of(wanted, found.targets)).short:
            raise CommandError(f"cannot {_WORK}: {shortage(short)}. Free some space, or pass --ignore-space")

    def change(self, factors: Mapping[str, int]) -> None:
        """Move the replicas in batches, and wait for the end. Moves of these topics that run already finish first."""
        mover, found = self._mover(factors), placements(self.client)
        if running := {tp: each for tp, each in found.running.items() if tp.topic in factors}:
            if self.throttle is not None:
                held = {tp: each.replicas for tp, each in found.running.items()}
                targets = {tp: each.target for tp, each in found.running.items()}
                throttles.limit(self.client, throttles.plan_moves(held, found.running, targets), self.throttle)
            found = placements(self.client, ended=mover.finish(running))
        mover.carry_out(self._plan(found, factors))
        mover.clear_throttles()
        if mover.skipped:
            raise CommandError(mover.refusal(mover.skipped))
        after = placements(self.client, list(factors), ended=mover.moved).targets
        if others := [tp for tp, replicas in after.items() if len(replicas) != factors[tp.topic]]:
            raise CommandError(f"the move of {min(others)} was cancelled or replaced; run the command again")

    def clear_throttles(self, topics: Iterable[str]) -> None:
        """Remove the throttles that an interrupted change has left, unless a move still runs."""
        self._mover(topics).clear_throttles()

    def _mover(self, topics: Iterable[str]) -> Mover:
        mover = Mover(self.client, "replication factor", AT_ONCE, self.throttle, ignores_space=self.ignores_space)
        mover.topics.update(topics)
        return mover

    def _plan(self, found: Placements, factors: Mapping[str, int]) -> Replicas:
        changing = {tp: each for tp, each in found.targets.items() if len(each) != factors.get(tp.topic, len(each))}
        require_holders(found, changing, _WORK)
        in_sync = {
            TopicPartition(name, number): each.isr
            for name in factors.keys() & found.metadata.topics.keys()
            for number, each in found.metadata.topics[name].partitions.items()
        }
        brokers = takers(self.client, found, minds_room=not self.ignores_space)
        if (most := max(factors.values())) > len(brokers):
            raise CommandError(
                f"the replication factor {most} needs as many brokers, but the cluster has {len(brokers)}"
            )
        try:
            return factor_plan(brokers, sized(self.client, found.targets), factors, in_sync)
        except PlanError as error:
            raise CommandError(f"cannot {_WORK}: {error}") from None
