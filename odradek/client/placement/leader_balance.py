"""Spreads preferred leaders by reordering the replicas of partitions, so that no bytes travel."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Sequence

_Chain = list[tuple[int, int]]
"""Partitions, each with its new leader, which in turn gives up the next one."""


def spread_leaders(topics: Sequence[Sequence[list[int]]]) -> None:
    """Reorders each topic's replica lists in place, to even out first that topic's leaders and then the cluster's."""
    totals = Counter(replicas[0] for partitions in topics for replicas in partitions)
    leaders = [_TopicLeaders(partitions, totals) for partitions in topics]
    while sum(each.even_out() for each in leaders):
        pass


class _TopicLeaders:
    def __init__(self, partitions: Sequence[list[int]], totals: Counter[int]) -> None:
        self._partitions = partitions
        self._totals = totals
        self._led: defaultdict[int, set[int]] = defaultdict(set)
        for index, replicas in enumerate(partitions):
            self._led[replicas[0]].add(index)

    def even_out(self) -> bool:
        """Returns whether a leader has changed."""
        has_changed = False
        while chain := next(filter(None, map(self._relief, sorted(self._led, key=self._load, reverse=True))), None):
            has_changed = True
            for index, new in chain:
                replicas = self._partitions[index]
                old, at = replicas[0], replicas.index(new)
                replicas[0], replicas[at] = new, old
                self._led[old].remove(index)
                self._led[new].add(index)
                self._totals.update({old: -1, new: 1})
        return has_changed

    def _load(self, broker: int) -> tuple[int, int]:
        return len(self._led[broker]), self._totals[broker]

    def _relief(self, source: int) -> _Chain:
        """The shortest chain that passes one leadership to a broker with fewer than `source` keeps, if there is one."""
        of_topic, total = self._load(source)
        chains: dict[int, _Chain] = {source: []}
        reached = [source]
        while reached:
            givers, reached = reached, []
            for giver in givers:
                for index in sorted(self._led[giver]):
                    for taker in self._partitions[index]:
                        if taker not in chains:
                            chains[taker] = [*chains[giver], (index, taker)]
                            reached.append(taker)
            if reached and self._load(best := min(reached, key=self._load)) < (of_topic - 1, total - 1):
                return chains[best]
        return []
