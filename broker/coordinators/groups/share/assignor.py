"""The `simple` assignor of share groups: balanced and sticky.

Topics with the same subscribers form a pool. Every partition of a pool gets the same number of members, the smallest
that leaves no member idle, and the members' numbers of partitions in the pool differ by at most one.
"""

from __future__ import annotations

from collections import Counter, deque
from collections.abc import Collection, Iterator, Mapping

from odradek.broker.coordinators.groups.assignment.assignors.spec import Members, Partitions, TopicIdPartition

NAME = "simple"


def assign_shared(members: Members, partitions: Mapping[bytes, Collection[int]]) -> dict[str, Partitions]:
    """Assign partitions to the members of a share group, evenly and with few changes.

    `partitions` has the partition numbers that can be assigned, for every topic of every member.
    """
    assigned: dict[str, list[TopicIdPartition]] = {member_id: [] for member_id in members}
    for member_ids, topic_ids in _pools(members):
        pool = frozenset(TopicIdPartition(topic, number) for topic in topic_ids for number in partitions[topic])
        if pool:
            member_ids.sort(key=lambda member_id: (len(assigned[member_id]), member_id))
            before = {member_id: sorted(members[member_id].current & pool) for member_id in member_ids}
            for member_id, share in _spread(pool, before).items():
                assigned[member_id] += share
    return {member_id: frozenset(share) for member_id, share in assigned.items()}


def _pools(members: Members) -> Iterator[tuple[list[str], list[bytes]]]:
    """The subscribers and the topics of each pool."""
    by_subscription: dict[frozenset[bytes], list[str]] = {}
    for member_id, member in members.items():
        by_subscription.setdefault(member.topics, []).append(member_id)
    subscriptions: dict[bytes, list[frozenset[bytes]]] = {}
    for subscription in by_subscription:
        for topic_id in subscription:
            subscriptions.setdefault(topic_id, []).append(subscription)
    pools: dict[tuple[frozenset[bytes], ...], list[bytes]] = {}
    for topic_id in sorted(subscriptions):
        pools.setdefault(tuple(subscriptions[topic_id]), []).append(topic_id)
    for of_pool, topic_ids in pools.items():
        yield [member_id for subscription in of_pool for member_id in by_subscription[subscription]], topic_ids


def _spread(pool: Partitions, before: Mapping[str, list[TopicIdPartition]]) -> dict[str, list[TopicIdPartition]]:
    """Divide a pool of partitions evenly among members, who share partitions if there are too few.

    `before` has every member with what it had of the pool; members that come first get the odd partitions.
    """
    sharing = -(-len(before) // len(pool))
    quota, odd = divmod(len(pool) * sharing, len(before))
    seats = Counter(dict.fromkeys(sorted(pool), sharing))
    shares: dict[str, list[TopicIdPartition]] = {member_id: [] for member_id in before}
    # Members with the least to choose from keep theirs first.
    for member_id in sorted(before, key=lambda each: len(before[each])):
        shares[member_id] = [partition for partition in before[member_id] if seats[partition]][:quota]
        seats.subtract(shares[member_id])
    for member_id, share in shares.items():
        if odd and len(share) == quota:
            kept = set(share)
            spare = next((each for each in before[member_id] if seats[each] and each not in kept), None)
            if spare is not None:
                share.append(spare)
                seats[spare] -= 1
                odd -= 1
    # Where partitions are shared the quota is 1, so filling it gives nobody a partition twice.
    free = seats.elements()
    for share in shares.values():
        share += [next(free) for _ in range(quota - len(share))]
    short = deque(share for share in shares.values() if len(share) == quota)
    for partition in free:
        index = next(index for index, share in enumerate(short) if partition not in share)
        short[index].append(partition)
        del short[index]
    return shares
