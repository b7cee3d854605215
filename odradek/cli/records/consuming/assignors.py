"""The assignment strategies that Kafka's clients have in common, for the leader of a classic group."""

from __future__ import annotations

import itertools
from collections.abc import Callable, Iterator, Mapping

from odradek.log.topic_partition import TopicPartition

Topics = Mapping[str, frozenset[str]]
"""The topics of each member. Each topic has a member, and the members come in the order of the assignment."""
Assignor = Callable[[Topics, Mapping[str, int]], Iterator[tuple[str, TopicPartition]]]
"""From the members' topics and the topics' partition counts to a member for each partition."""


def by_range(members: Topics, counts: Mapping[str, int]) -> Iterator[tuple[str, TopicPartition]]:
    """Consecutive partitions of each topic. The first members get one more where they do not divide evenly."""
    for topic, count in sorted(counts.items()):
        readers = [member for member, topics in members.items() if topic in topics]
        share, extra = divmod(count, len(readers))
        owners = (member for index, member in enumerate(readers) for _ in range(share + (index < extra)))
        yield from ((member, TopicPartition(topic, number)) for number, member in enumerate(owners))


def by_round_robin(members: Topics, counts: Mapping[str, int]) -> Iterator[tuple[str, TopicPartition]]:
    """Each partition goes to the next member that reads its topic."""
    turns = itertools.cycle(members)
    for topic, count in sorted(counts.items()):
        for number in range(count):
            yield next(member for member in turns if topic in members[member]), TopicPartition(topic, number)


ASSIGNORS: dict[str, Assignor] = {"range": by_range, "roundrobin": by_round_robin}
