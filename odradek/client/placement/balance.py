"""Which replicas to move so that brokers carry equal loads: pure arithmetic over sizes, racks and placements.

Load of a broker is the share of all bytes that it stores, plus the share of all traffic that it takes where traffic is
given. Leaving brokers come first, then machines, racks and balance; a replica that stays costs nothing, so moves are
only made while they take a broker that is above the mean closer to it.

Bytes say little about the work that a topic causes, so each topic's replicas are spread by their number too. That
number comes before the bytes where the disks hardly notice: for the smallest topics, and among a machine's processes.

It stands beside the cluster client, whose metadata it plans for, because commands and Spark jobs both use it.
"""

from __future__ import annotations

import math
from collections import Counter, defaultdict
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace

from odradek.client.placement.leader_balance import spread_leaders
from odradek.log.topic_partition import TopicPartition
from odradek.reporting.plurals import counted

# A replica weighs this many bytes more than it has, so that empty ones are spread as well.
_EMPTY_REPLICA_BYTES = 1
# Moves that take less than this share of the mean load off a broker are not worth making.
_LEAST_GAIN = 1e-6
# The smallest topics are those that together have at most this share of the load.
_SMALL_TOPICS_SHARE = 0.1
# One step of a plan can make way for another, so the steps are repeated, at most this often.
_PASSES = 20


class PlanError(ValueError):
    """There is no plan: too few brokers for the replicas, for example."""


@dataclass(frozen=True, slots=True)
class Broker:
    """A broker that may hold replicas."""

    id: int
    rack: str | None = None
    machine: tuple[int, ...] = ()
    """The ids of all brokers on its machine, if it is one of several processes."""
    may_share: bool = False
    """Whether it may take a replica of a partition that its machine has already, if no other broker can."""
    room: float = math.inf
    """The bytes that it can take. It gets more only if a replica must leave its broker and has no equal place."""


@dataclass(slots=True)
class Placement:
    """One partition: its replicas, preferred leader first, its size in bytes and its traffic in bytes/s."""

    topic: str
    partition: int
    replicas: list[int]
    size: int = 0
    traffic: float = 0.0


@dataclass(slots=True)
class Plan:
    """What came out: new placements by partition, only those that change, and the bytes that travel."""

    changed: list[Placement]
    bytes_moved: int
    before: dict[int, float]
    after: dict[int, float]
    leaders_before: dict[int, int]
    leaders_after: dict[int, int]
    paths: dict[tuple[TopicPartition, int], str] = field(default_factory=dict)
    """The log directory of each new replica whose broker must not choose one, by partition and broker."""

    def to_json(self) -> dict[str, object]:
        """What ``odradek reassign execute`` takes, as Kafka's own tool."""
        partitions = [
            {
                "topic": p.topic,
                "partition": p.partition,
                "replicas": p.replicas,
                "log_dirs": [self.paths.get((TopicPartition(p.topic, p.partition), b), "any") for b in p.replicas],
            }
            for p in self.changed
        ]
        return {"version": 1, "partitions": partitions}


@dataclass(slots=True)
class _Balancer:
    brokers: dict[int, Broker]
    placements: list[Placement]
    weights: list[float]
    load: dict[int, float] = field(default_factory=dict)
    # Indexes of the placements on each broker.
    held: dict[int, set[int]] = field(default_factory=dict)
    machine_of: dict[int, int] = field(default_factory=dict)
    room: dict[int, float] = field(default_factory=dict)
    # The same indexes by topic, with the heaviest topic first.
    topics: dict[str, defaultdict[int, set[int]]] = field(default_factory=dict)
    small_topics: set[str] = field(default_factory=set)
    # The number of their replicas on each broker.
    small_replicas: Counter[int] = field(default_factory=Counter)
    moves: int = 0

    def __post_init__(self) -> None:
        self.room = {each.id: each.room for each in self.brokers.values()}
        self._rank_topics()
        self.machine_of = {each: broker.machine[0] for broker in self.brokers.values() for each in broker.machine}
        self.load = dict.fromkeys(self.brokers, 0.0)
        self.held = {broker: set() for broker in self.brokers}
        for index, (placement, weight) in enumerate(zip(self.placements, self.weights, strict=True)):
            for broker in placement.replicas:
                self.load[broker] = self.load.get(broker, 0.0) + weight
                self.held.setdefault(broker, set()).add(index)
                self.topics[placement.topic][broker].add(index)
                self.small_replicas[broker] += placement.topic in self.small_topics

    def _rank_topics(self) -> None:
        loads: defaultdict[str, float] = defaultdict(float)
        for placement, weight in zip(self.placements, self.weights, strict=True):
            loads[placement.topic] += weight * len(placement.replicas)
        rest = total = sum(loads.values())
        for topic in sorted(loads, key=lambda topic: -loads[topic]):
            self.topics[topic] = defaultdict(set)
            if rest <= total * _SMALL_TOPICS_SHARE:
                self.small_topics.add(topic)
            rest -= loads[topic]

    def move(self, index: int, source: int, target: int) -> None:
        replicas = self.placements[index].replicas
        replicas[replicas.index(source)] = target
        self.load[source] -= self.weights[index]
        self.load[target] += self.weights[index]
        for held in (self.held, self.topics[self.placements[index].topic]):
            held[source].discard(index)
            held[target].add(index)
        if self.placements[index].topic in self.small_topics:
            self.small_replicas.update({source: -1, target: 1})
        for sibling in self.room.keys() & {target, *self.brokers[target].machine}:
            self.room[sibling] -= self.placements[index].size
        self.moves += 1

    def fits(self, index: int, target: int) -> bool:
        return self.placements[index].size <= self.room[target]

    def may_move(self, index: int, source: int, target: int) -> bool:
        """Whether the target can take the replica without harm to the spread over machines and racks."""
        replicas = self.placements[index].replicas
        is_free = target not in replicas and self.fits(index, target)
        return is_free and self.crowding_after(index, source, target) <= self.crowding(replicas)

    def rack_of(self, broker: int) -> str | None:
        known = self.brokers.get(broker)
        return None if known is None else known.rack

    def crowding(self, replicas: Sequence[int]) -> tuple[int, int]:
        """How many replicas share a machine with an earlier one, and how many a rack; brokers without rack are a rack
        of their own."""
        machines = {self.machine_of.get(broker, broker) for broker in replicas}
        racks = [self.rack_of(broker) or f"broker {broker}" for broker in replicas]
        return len(replicas) - len(machines), len(racks) - len(set(racks))

    def crowding_after(self, index: int, source: int, target: int) -> tuple[int, int]:
        return self.crowding([target if b == source else b for b in self.placements[index].replicas])

    def best_target(self, index: int, source: int) -> int:
        """The broker for a replica that must go: fewest on one machine and in one rack, then room, then least load."""
        placement = self.placements[index]
        shared = self.crowding(placement.replicas)[0]
        free = [
            b
            for b, broker in self.brokers.items()
            if b not in placement.replicas and (broker.may_share or self.crowding_after(index, source, b)[0] <= shared)
        ]
        if not free:
            machines = counted(len({self.machine_of.get(b, b) for b in self.brokers}), "machine")
            raise PlanError(
                f"{placement.topic}-{placement.partition} has {len(placement.replicas)} replicas, which cannot be "
                f"placed on {len(self.brokers)} brokers{f' of {machines}' if self.machine_of else ''}; "
                "add a machine, or lower the replication factor"
            )
        return min(
            free, key=lambda b: (self.crowding_after(index, source, b), not self.fits(index, b), self.load[b], b)
        )

    def leave(self, leaving: Collection[int]) -> None:
        """Move the replicas on these brokers to others, the largest first."""
        for index in self._largest_first():
            for broker in list(self.placements[index].replicas):
                if broker in leaving:
                    self.move(index, broker, self.best_target(index, broker))

    def spread_racks(self) -> None:
        """Move replicas that share a machine or a rack while another has none of the partition."""
        for index in self._largest_first():
            while True:
                replicas = self.placements[index].replicas
                now = self.crowding(replicas)
                options = [
                    (self.crowding_after(index, source, target), -self.load[source] + self.load[target], source, target)
                    for source in replicas
                    for target in self.brokers
                    if target not in replicas and self.fits(index, target)
                ]
                if not any(now) or not options or min(options)[0] >= now:
                    break
                _, _, source, target = min(options)
                self.move(index, source, target)

    def spread_topics(self, mean: float, tolerance: float) -> None:
        """Move replicas to brokers with two fewer of their topic, or one fewer and two fewer of all small ones."""
        for topic in self.topics:
            exhausted: set[tuple[int, int]] = set()
            while move := self._spreading_move(topic, mean, tolerance, exhausted):
                self.move(*move)

    def _spreading_move(
        self, topic: str, mean: float, tolerance: float, exhausted: set[tuple[int, int]]
    ) -> tuple[int, int, int] | None:
        """Find a move that spreads a topic more evenly, and return its placement's index, its source and its target.

        `exhausted` collects the sources and targets that have no such move, which are not searched again.
        """
        held = self.topics[topic]
        ranked = sorted(self.brokers, key=lambda b: (self._numbers(topic, b), self.load[b]))
        for source in reversed(ranked):
            for target in ranked:
                if self._gaps(topic, source, target) < (1, 2):
                    break
                if (source, target) in exhausted:
                    continue
                by_number = self._goes_by_number(topic, source, target)
                is_uneven = self.load[source] > mean * (1 + tolerance) and self.load[target] < mean
                if not (by_number or is_uneven) or not self._keeps_spread(topic, source, target):
                    continue
                # Replicas of this weight would even out the topic's bytes along with its numbers.
                gap = len(held[source]) - len(held[target])
                ideal = (self._weight(held[source]) - self._weight(held[target])) / gap
                for index in sorted(held[source], key=lambda index: abs(self.weights[index] - ideal)):
                    gains = self._gain(source, target, self.weights[index]) > mean * _LEAST_GAIN
                    if (by_number or gains) and self.may_move(index, source, target):
                        return index, source, target
                exhausted.add((source, target))
        return None

    def _numbers(self, topic: str, broker: int) -> tuple[int, int]:
        """The broker's replicas of the topic and, if that is a small one, of all small topics."""
        return len(self.topics[topic][broker]), self.small_replicas[broker] if topic in self.small_topics else 0

    def _gaps(self, topic: str, source: int, target: int) -> tuple[int, int]:
        more, fewer = self._numbers(topic, source), self._numbers(topic, target)
        return more[0] - fewer[0], more[1] - fewer[1]

    def _weight(self, indexes: Collection[int]) -> float:
        return sum(map(self.weights.__getitem__, indexes))

    def _goes_by_number(self, topic: str, source: int, target: int) -> bool:
        return topic in self.small_topics or target in self.brokers[source].machine

    def _keeps_spread(self, topic: str, source: int, target: int) -> bool:
        """Whether a move leaves the topic's numbers as even as they are, wherever those come before the bytes."""
        held = self.topics[topic]
        if self._goes_by_number(topic, source, target):
            return self._gaps(topic, source, target) >= (1, 1 if topic in self.small_topics else 0)
        return all(len(held[b]) <= len(held[source]) for b in self.brokers[source].machine) and all(
            len(held[b]) >= len(held[target]) or b not in self.brokers for b in self.brokers[target].machine
        )

    def even_out(self, brokers: Collection[int], mean: float, tolerance: float) -> None:
        """Move replicas from brokers above the mean to those below it, the largest that fits first.

        Only the given `brokers` take part.
        """
        for _ in range(10 * len(self.placements) + 100):
            above = [b for b in brokers if self.load[b] > mean * (1 + tolerance)]
            below = sorted((b for b in brokers if self.load[b] < mean), key=lambda b: self.load[b])
            for source in sorted(above, key=lambda b: -self.load[b]):
                move = self._best_move(source, below, mean * _LEAST_GAIN) if below else None
                if move is not None:
                    self.move(move[0], source, move[1])
                    break
            else:
                return

    def _best_move(self, source: int, below: Sequence[int], least: float) -> tuple[int, int] | None:
        """Index and target of the move from a broker that lowers the larger of two loads most."""
        best, found = (least, 0.0), None
        for index in sorted(self.held[source]):
            weight = self.weights[index]
            # The least loaded broker is the best that a move can have; most placements end here.
            if (self._gain(source, below[0], weight), weight) <= best:
                continue
            topic = self.placements[index].topic
            for target in below:
                gain = (self._gain(source, target, weight), weight)
                if gain <= best:
                    break
                if self._keeps_spread(topic, source, target) and self.may_move(index, source, target):
                    best, found = gain, (index, target)
                    break
        return found

    def _gain(self, source: int, target: int, weight: float) -> float:
        """How much smaller the larger of two loads gets."""
        return self.load[source] - max(self.load[source] - weight, self.load[target] + weight)

    def spread_leaders(self) -> None:
        """Exchange the first replica with another of the same partition; no bytes travel."""
        topics: dict[str, list[list[int]]] = {topic: [] for topic in self.topics}
        for placement in self.placements:
            topics[placement.topic].append(placement.replicas)
        spread_leaders(list(topics.values()))

    def replace_leaders(self, indexes: Sequence[int]) -> None:
        """Give these placements a new first replica: the one that is first least often."""
        leaders = _leaders(self.placements, self.brokers)
        for index in indexes:
            replicas = self.placements[index].replicas
            leaders[replicas[0]] -= 1
            at = min(range(len(replicas)), key=lambda at: (leaders.get(replicas[at], 0), at))
            replicas[0], replicas[at] = replicas[at], replicas[0]
            leaders[replicas[0]] = leaders.get(replicas[0], 0) + 1

    def _largest_first(self) -> list[int]:
        return sorted(range(len(self.placements)), key=lambda index: -self.weights[index])


def make_plan(brokers: Sequence[Broker], placements: Sequence[Placement], *, tolerance: float = 0.05) -> Plan:
    """A plan for these brokers; others that hold replicas are emptied. ``tolerance`` is how far above the mean a
    broker may stay, as a share of it. Raises PlanError."""
    balancer = _balancer(brokers, placements)
    before = dict(balancer.load)
    balancer.leave(before.keys() - balancer.brokers.keys())
    balancer.spread_racks()
    mean = sum(balancer.load.values()) / len(balancer.load)
    for _ in range(_PASSES):
        moves = balancer.moves
        balancer.spread_topics(mean, tolerance)
        balancer.even_out(balancer.brokers, mean, tolerance)
        # A machine may have to stay above the cluster's mean, as when every machine has a replica of every partition.
        for machine in sorted({broker.machine for broker in brokers if broker.machine}):
            members = [each for each in machine if each in balancer.brokers]
            balancer.even_out(members, sum(balancer.load[each] for each in members) / len(members), tolerance)
        if balancer.moves == moves:
            break
    balancer.spread_leaders()
    return _plan(placements, balancer, before)


def drain_plan(brokers: Sequence[Broker], placements: Sequence[Placement], leaving: Collection[int]) -> Plan:
    """A plan that empties the ``leaving`` brokers and moves nothing else. ``brokers`` are those that may take
    replicas; what is on others, for example on one that is down, stays. Where a leaving broker was the preferred
    leader, the one with the fewest leaders among the partition's becomes it. Raises PlanError."""
    balancer = _balancer([broker for broker in brokers if broker.id not in leaving], placements)
    before = dict(balancer.load)
    balancer.leave(leaving)
    balancer.replace_leaders([index for index, placement in enumerate(placements) if placement.replicas[0] in leaving])
    return _plan(placements, balancer, before)


def partial_plan(
    brokers: Sequence[Broker], placements: Sequence[Placement], targets: Mapping[TopicPartition, list[int]]
) -> Plan:
    """The plan that makes only these changes."""
    after = [replace(p, replicas=targets.get(TopicPartition(p.topic, p.partition), p.replicas)) for p in placements]
    before, balancer = _balancer(brokers, placements).load, _balancer(brokers, after)
    balancer.load = dict.fromkeys(before, 0.0) | balancer.load
    return _plan(placements, balancer, before)


def _balancer(brokers: Sequence[Broker], placements: Sequence[Placement]) -> _Balancer:
    if not brokers:
        raise PlanError("a reassignment plan requires at least one broker")
    total = sum((p.size + _EMPTY_REPLICA_BYTES) * len(p.replicas) for p in placements)
    traffic = sum(p.traffic * len(p.replicas) for p in placements)
    weights = [(p.size + _EMPTY_REPLICA_BYTES) / total + (p.traffic / traffic if traffic else 0.0) for p in placements]
    work = [Placement(p.topic, p.partition, list(p.replicas), p.size, p.traffic) for p in placements]
    return _Balancer({broker.id: broker for broker in brokers}, work, weights)


def _plan(placements: Sequence[Placement], balancer: _Balancer, before: dict[int, float]) -> Plan:
    work = balancer.placements
    changed = [new for old, new in zip(placements, work, strict=True) if old.replicas != new.replicas]
    moved = sum(
        new.size * len(set(new.replicas) - set(old.replicas)) for old, new in zip(placements, work, strict=True)
    )
    return Plan(changed, moved, before, balancer.load, _leaders(placements, before), _leaders(work, balancer.load))


def _leaders(placements: Sequence[Placement], brokers: Mapping[int, object]) -> dict[int, int]:
    counts = dict.fromkeys(brokers, 0)
    for placement in placements:
        first = placement.replicas[0]
        counts[first] = counts.get(first, 0) + 1
    return counts
