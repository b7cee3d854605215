"""Which brokers get the replicas of a new partition: pure functions over brokers, racks, machines and full disks."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from itertools import chain, cycle, zip_longest
from typing import Final

from odradek.controller.elections.quorum import DEFAULT_REPLICAS
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.platform.chance import Chance

MOST_PARTITIONS: Final = 200_000
"""Of a topic. Its znode would need more than twice ZooKeeper's largest (1 MB), and the plan alone a GB for ten million:
a request of a hundred bytes could take the broker's memory."""


def assign_replicas(
    brokers: Mapping[int, str | None],
    partitions: int,
    replication_factor: int,
    *,
    chance: Chance,
    fixed_start_index: int | None = None,
    first_partition: int = 0,
    use_racks: bool = True,
    machines: Mapping[int, int] | None = None,
    may_share: bool = False,
) -> dict[int, list[int]]:
    """Spread `partitions` partitions from number `first_partition` on over `brokers` (id to rack).

    Leaders go round the brokers from a random (or the fixed) start; the other replicas of a partition follow at a
    shift that grows with every round. With racks the round alternates between racks, and no rack and no broker gets
    a second replica of a partition before every rack, every broker, has one.

    `machines` has the machine of each broker that is not one of its own. The replicas of a partition go to different
    machines; with `may_share`, a machine gets more than one if there are too few machines.

    Raises `ApiError`: INVALID_PARTITIONS, INVALID_REPLICATION_FACTOR, or UNKNOWN_SERVER_ERROR (Kafka's choice) if
    only some brokers have a rack.
    """
    if partitions <= 0:
        raise ApiError(ErrorCode.INVALID_PARTITIONS, "Number of partitions must be larger than 0.")
    if first_partition + partitions > MOST_PARTITIONS:
        raise ApiError(ErrorCode.INVALID_PARTITIONS, f"A topic can have at most {MOST_PARTITIONS} partitions.")
    if replication_factor <= 0:
        raise ApiError(ErrorCode.INVALID_REPLICATION_FACTOR, "Replication factor must be larger than 0.")
    if replication_factor > len(brokers):
        raise ApiError(
            ErrorCode.INVALID_REPLICATION_FACTOR,
            f"Replication factor: {replication_factor} larger than available brokers: {len(brokers)}.",
        )
    racks = {broker: rack for broker, rack in brokers.items() if rack is not None} if use_racks else {}
    racks = racks or dict.fromkeys(brokers, "")  # without racks, all are in one
    if len(racks) != len(brokers):
        raise ApiError(
            ErrorCode.UNKNOWN_SERVER_ERROR, "Not all brokers have rack information for replica rack aware assignment."
        )
    members: dict[int, list[int]] = {}
    for broker in sorted(brokers):
        members.setdefault((machines or {}).get(broker, broker), []).append(broker)
    if replication_factor > len(members) and not may_share:
        raise ApiError(
            ErrorCode.INVALID_REPLICATION_FACTOR,
            f"Replication factor: {replication_factor} larger than available machines: {len(members)}. Further "
            "brokers must run on other machines, unless odradek.replicas.share.machines is true.",
        )
    numbers = range(first_partition, first_partition + partitions)
    if len(members) < len(brokers):
        return _assign_to_machines(members, racks, numbers, replication_factor, chance, fixed_start_index)
    ids, rack_count = alternate_racks(racks), len(set(racks.values()))
    count, fixed = len(ids), fixed_start_index
    start, shift = (chance.randrange(count), chance.randrange(count)) if fixed is None else (fixed, fixed)
    assignment: dict[int, list[int]] = {}
    for partition in numbers:
        if partition > 0 and partition % count == 0:
            shift += 1
        first = (partition + start) % count
        replicas = [ids[first]]
        used_racks = {racks[ids[first]]}
        # The shift is in whole racks: a follower starts from another rack than the leader's.
        step = shift * rack_count
        while len(replicas) < replication_factor:
            candidate = ids[(first + 1 + step % (count - 1)) % count]
            step += 1
            rack_taken = racks[candidate] in used_racks and len(used_racks) < rack_count
            if not rack_taken and candidate not in replicas:
                replicas.append(candidate)
                used_racks.add(racks[candidate])
        assignment[partition] = replicas
    return assignment


def _assign_to_machines(
    members: Mapping[int, list[int]],
    racks: Mapping[int, str],
    partitions: range,
    factor: int,
    chance: Chance,
    start_index: int | None,
) -> dict[int, list[int]]:
    """Assign replicas to brokers that share machines. `members` has the brokers by machine.

    Leaders go round the brokers, alternating between racks and machines. A follower goes to the machine with the fewest
    replicas of its partition, then to the rack with the fewest, then to the machine with the fewest replicas per
    broker. The brokers of a machine take turns.
    """
    rack_of = {machine: racks[ids[0]] for machine, ids in members.items()}
    machine_of = {broker: machine for machine, ids in members.items() for broker in ids}
    order = alternate_racks(rack_of)
    leaders = [
        broker for turn in zip_longest(*(members[each] for each in order)) for broker in turn if broker is not None
    ]
    start = (
        chance.randrange(len(leaders))
        if start_index is None
        else leaders.index(sorted(leaders)[start_index % len(leaders)])
    )
    assignment = {number: [leaders[(start + number) % len(leaders)]] for number in partitions}
    load = Counter(machine_of[replicas[0]] for replicas in assignment.values())
    turns = {machine: cycle(sorted(ids, key=lambda _: chance.random())) for machine, ids in members.items()}
    for replicas in assignment.values():
        shift = chance.randrange(len(order))  # breaks ties, so that a leader's partitions fail over to many machines
        while len(replicas) < factor:
            used, used_racks = [machine_of[each] for each in replicas], [racks[each] for each in replicas]
            *_, machine = min(
                (used.count(each), used_racks.count(rack_of[each]), load[each] / len(members[each]), place, each)
                for place, each in enumerate(order[shift:] + order[:shift])
                if used.count(each) < len(members[each])
            )
            replicas.append(next(each for each in turns[machine] if each not in replicas))
            load[machine] += 1
    return assignment


def add_absent(
    assignment: Mapping[int, list[int]], machines: Sequence[Sequence[int]], count: int, chance: Chance
) -> None:
    """Give each partition `count` further followers on different `machines`, which take turns, as do their brokers."""
    turns = cycle([cycle(brokers) for brokers in sorted(machines, key=lambda _: chance.random())])
    for replicas in assignment.values():
        replicas.extend(next(next(turns)) for _ in range(count))


def further_replicas(
    assignment: Mapping[TopicPartition, Sequence[int]],
    able: Mapping[TopicPartition, Collection[int]],
    racks: Mapping[int, str | None],
    machines: Mapping[int, int],
    load: Mapping[int, int],
) -> dict[TopicPartition, list[int]]:
    """Returns the partitions that get followers on further machines, each with all its replicas.

    All end with the same number: the default, or what the brokers that are `able` to take each of them allow. A
    follower goes to the rack with the fewest replicas of its partition, and then to the broker with the least `load`.
    """

    def free(partition: TopicPartition, replicas: Sequence[int]) -> list[int]:
        used = {machines.get(each, each) for each in replicas}
        return [each for each in able[partition] if machines.get(each, each) not in used]

    widths = (len(old) + len({machines.get(it, it) for it in free(each, old)}) for each, old in assignment.items())
    factor, counts = min([DEFAULT_REPLICAS, *widths]), Counter(load)
    widened = {each: list(old) for each, old in assignment.items() if len(old) < factor}
    for partition, replicas in widened.items():
        while len(replicas) < factor:
            used_racks = [racks.get(each) for each in replicas]
            *_, broker = min((used_racks.count(racks[it]), counts[it], it) for it in free(partition, replicas))
            replicas.append(broker)
            counts[broker] += 1
    return widened


def alternate_racks(racks: Mapping[int, str]) -> list[int]:
    """Broker ids so that neighbours are in different racks: one of each rack in turn, racks by name, ids ascending."""
    by_rack: dict[str, list[int]] = {}
    for broker in sorted(racks):
        by_rack.setdefault(racks[broker], []).append(broker)
    ordered: list[int] = []
    for turn in range(max(len(ids) for ids in by_rack.values())):
        ordered.extend(by_rack[rack][turn] for rack in sorted(by_rack) if turn < len(by_rack[rack]))
    return ordered


def avoid_full_brokers(
    assignment: dict[int, list[int]],
    racks: Mapping[int, str | None],
    machines: Mapping[int, int],
    full: Collection[int],
    chance: Chance,
) -> None:
    """Move each replica on a full broker to one with room, if its partition then spans as many racks and machines.

    A full replica that has to stay is not the preferred leader, unless all are full. `racks` has every live broker.
    """
    roomy = sorted((each for each in sorted(racks) if each not in full), key=lambda _: chance.random())
    load = Counter(chain.from_iterable(assignment.values()))
    leads = Counter(replicas[0] for replicas in assignment.values())

    def spans_as_much(replicas: list[int], old: int, new: int) -> bool:
        changed = [new if each == old else each for each in replicas]
        places = racks.__getitem__, lambda broker: machines.get(broker, broker)
        return all(len(set(map(place, changed))) >= len(set(map(place, replicas))) for place in places)

    for replicas in assignment.values():
        leader = replicas[0]
        for index, old in enumerate(replicas):
            able = (each for each in roomy if each not in replicas and spans_as_much(replicas, old, each))
            if old in full and (new := min(able, key=load.__getitem__, default=None)) is not None:
                replicas[index] = new
                load[new] += 1
        if leader in full:
            leader = min(replicas, key=lambda each: (each in full, leads[each] * (each not in full)))
            replicas.sort(key=lambda each: each != leader)
            leads[leader] += 1
