"""What this broker tells the controller, so that a change of many partitions can begin with the busy ones."""

from __future__ import annotations

from dataclasses import dataclass
from heapq import nlargest
from operator import itemgetter
from typing import Final

from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol._replica_tags import Activity, WrittenTopic

_MOST: Final = 2_000
"""A broker names at most so many partitions."""


@dataclass(slots=True)
class Membership:
    """How far this broker has joined the cluster."""

    roles_epoch: int = -1
    """The broker epoch of the last LeaderAndIsr request that it has applied."""
    is_leaving: bool = False
    """Its controlled shutdown has begun, so it begins to fetch only partitions whose ISR it is in."""


def activity_of(membership: Membership, written_ns: dict[TopicPartition, int], now_ns: int) -> Activity:
    topics: dict[str, WrittenTopic] = {}
    for (name, number), time_ns in nlargest(_MOST, written_ns.copy().items(), key=itemgetter(1)):
        topic = topics.get(name) or topics.setdefault(name, WrittenTopic(topic=name))
        topic.partitions.append(number)
        topic.ages_ms.append((now_ns - time_ns) // 1_000_000)
    return Activity(roles_epoch=membership.roles_epoch, topics=list(topics.values()))
