"""The free space of the brokers' file systems, and which moves fit into it.

A move needs room for its new replicas while the old ones still exist, so only the receiving file systems are checked,
and no space counts as free before it has been released.
"""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Callable, Collection, Hashable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field

from odradek.client.admin.log_dirs import describe_log_dirs
from odradek.client.placement.replicas import Ongoing, Replicas, ongoing
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.client.connection_pool import UnsupportedVersion
from odradek.network.protocol.errors import ApiError
from odradek.network.protocol.messages.describe_log_dirs import DescribeLogDirsResult
from odradek.network.socket_wrappers import ConnectionFailed

WARNING_PERCENT = 85
"""The health check and the plans warn about a disk that is this full."""
_MARGIN_SHARE = 0.1
_MAX_MARGIN_BYTES = 5 * 10**9
# A replica's reported size leaves out its indexes and its small files.
_INDEX_SHARE = 0.01
_SMALL_FILES_BYTES = 16 << 10
_TIMEOUT_MS = 5_000

Copies = Mapping[TopicPartition, Sequence[int]]
"""The brokers that get a new replica of each partition."""


@dataclass(eq=False)
class FileSystem:
    """One file system, which may hold the log directories of several brokers. All sizes are in bytes."""

    name: str
    total: int
    usable: int
    promised: int = 0
    """Moves in progress have yet to write this much."""
    deleting: int = 0
    """Deleted replicas still take this much."""
    reserve: int = 0
    """Its brokers copy nothing while less than this is free."""

    @property
    def margin(self) -> int:
        return min(int(self.total * _MARGIN_SHARE), _MAX_MARGIN_BYTES)

    @property
    def room(self) -> int:
        return self.room_after(0)

    def room_after(self, freed: int) -> int:
        """Moves leave the reserve, plus the margin or as much as they write, whichever is less."""
        spare = self.usable + freed - self.reserve
        return max(spare - self.margin, spare // 2) - self.promised


@dataclass(eq=False)
class Directory:
    path: str
    file_system: FileSystem
    replicas: dict[TopicPartition, int]
    futures: dict[TopicPartition, int]


@dataclass
class Batch:
    """The moves that can run together."""

    partitions: list[TopicPartition] = field(default_factory=list)
    places: dict[tuple[TopicPartition, int], Directory] = field(default_factory=dict)
    """The directory in which each new replica fits, by partition and broker."""
    short: dict[TopicPartition, FileSystem] = field(default_factory=dict)
    """The partitions that do not fit, each with a file system that lacks the room."""


class Space:
    """What the brokers have reported about their log directories at one time."""

    def __init__(self) -> None:
        self.directories: dict[int, list[Directory]] = {}
        """A broker whose free space is unknown has no entry."""
        self.sizes: dict[TopicPartition, int] = {}
        """The size of each partition's largest replica."""
        self.knows_deletions = True
        self._file_systems: dict[Hashable, list[FileSystem]] = {}

    def add(self, broker: int, host: str, result: DescribeLogDirsResult) -> None:
        """Record a log directory's replicas and its file system.

        Apache Kafka and earlier releases name no file system, so those of one host count as one if they have the same
        size and about the same free space.
        """
        replicas: dict[TopicPartition, int] = {}
        futures: dict[TopicPartition, int] = {}
        for topic in result.topics:
            for each in topic.partitions:
                tp = TopicPartition(topic.name, each.partition_index)
                (futures if each.is_future_key else replicas)[tp] = each.partition_size
                self.sizes[tp] = max(each.partition_size, self.sizes.get(tp, 0))
        if result.error_code or result.total_bytes <= 0 or result.usable_bytes < 0:
            return
        new = FileSystem(f"{result.log_dir} of broker {broker}", result.total_bytes, result.usable_bytes)
        alike = self._file_systems.setdefault(result.file_system or (host, new.total), [])
        drift = math.inf if result.file_system else new.margin / 4
        if (shared := next((each for each in alike if abs(each.usable - new.usable) <= drift), new)) is new:
            alike.append(new)
        shared.usable = min(shared.usable, new.usable)
        shared.reserve = max(shared.reserve, result.reserved_bytes, result.resumes_at_bytes)
        shared.deleting += result.deleting_bytes
        self.knows_deletions &= bool(result.file_system)
        self.directories.setdefault(broker, []).append(Directory(result.log_dir, shared, replicas, futures))

    def promise(self, running: Mapping[TopicPartition, Ongoing]) -> None:
        """Sets aside what these reassignments and the moves between directories have yet to copy."""
        for tp, move in running.items():
            for broker in move.adding:
                own = self.directories.get(broker, [])
                possible = [each for each in own if tp in each.replicas] or own
                for file_system, copied in {each.file_system: each.replicas.get(tp, 0) for each in possible}.items():
                    file_system.promised += self.needed(tp) - copied
        for own in self.directories.values():
            for each in own:
                each.file_system.promised += sum(self.needed(tp) - copied for tp, copied in each.futures.items())

    def needed(self, tp: TopicPartition) -> int:
        """The bytes that a new replica takes."""
        return int(self.sizes.get(tp, 0) * (1 + _INDEX_SHARE)) + _SMALL_FILES_BYTES

    def room_of(self, broker: int) -> float:
        """The size of the largest replica that the broker can take."""
        room = max((each.file_system.room for each in self.directories.get(broker, ())), default=math.inf)
        return (room - _SMALL_FILES_BYTES) / (1 + _INDEX_SHARE)

    def doubts(self, copies: Copies, chosen: Mapping[tuple[TopicPartition, int], str] | None = None) -> list[str]:
        """The warnings about what cannot be checked, and about targets that will be nearly full."""
        brokers = {broker for each in copies.values() for broker in each} - self.directories.keys()
        unknown = [f"the free space of broker {each}" for each in sorted(brokers)]
        unknown += sorted({f"the size of topic {tp.topic}" for tp in copies if copies[tp] and tp not in self.sizes})
        found, taken = [f"{each} is unknown, so the moves may not fit" for each in unknown], Counter[FileSystem]()
        for (tp, _), place in self.fit(copies, chosen=chosen).places.items():
            taken[place.file_system] += self.needed(tp)
        for disk, size in taken.items():
            if (used := round(100 * (1 - (disk.usable - disk.promised - size) / disk.total))) >= WARNING_PERCENT:
                found.append(f"the disk of {disk.name} will be {used} % full with the new replicas")
        return found

    def fit(
        self,
        copies: Copies,
        limit: int | None = None,
        has_room: Callable[[FileSystem, int, int], bool] = lambda disk, taken, more: taken + more <= disk.room,
        chosen: Mapping[tuple[TopicPartition, int], str] | None = None,
    ) -> Batch:
        """Takes the moves in order, up to `limit`, and passes over those that do not fit beside the earlier ones.

        `has_room` gets the bytes that earlier partitions take on a file system, and those of the next one. A replica
        goes to its `chosen` path, or to the directory with the fewest replicas among those that have room.
        """
        batch, taken, added = Batch(), Counter[FileSystem](), Counter[Directory]()
        for tp, brokers in copies.items():
            if len(batch.partitions) == limit:
                break
            size, more, places = self.needed(tp), Counter[FileSystem](), {}
            for broker in filter(self.directories.__contains__, brokers):
                own = self.directories[broker]
                own = [each for each in own if chosen and each.path == chosen.get((tp, broker))] or own
                roomy = [
                    it for it in own if has_room(it.file_system, taken[it.file_system], more[it.file_system] + size)
                ]
                if not roomy:
                    batch.short[tp] = max((each.file_system for each in own), key=lambda each: each.room)
                    break
                place = places[tp, broker] = min(roomy, key=lambda each: len(each.replicas) + added[each])
                more[place.file_system] += size
            else:
                batch.partitions.append(tp)
                batch.places |= places
                taken.update(more)
                added.update(places.values())
        return batch

    def required_paths(self, batch: Batch) -> dict[tuple[TopicPartition, int], str]:
        """The places that brokers must be told, because they choose a directory without regard to its free space."""
        reach = {broker: {each.file_system for each in own} for broker, own in self.directories.items()}
        worst = Counter[FileSystem]()
        for tp, broker in batch.places:
            worst.update(dict.fromkeys(reach[broker], self.needed(tp)))
        return {
            (tp, broker): place.path
            for (tp, broker), place in batch.places.items()
            if len(reach[broker]) > 1 and any(worst[each] > each.room for each in reach[broker])
        }


def copies_of(wanted: Replicas, current: Replicas) -> dict[TopicPartition, list[int]]:
    return {tp: [each for each in target if each not in current[tp]] for tp, target in wanted.items()}


def read_space(client: ClusterClient, running: Mapping[TopicPartition, Ongoing] | None = None) -> Space:
    """Asks every live broker. `running` has the reassignments in progress, if the caller has them."""
    space = _ask(client, client.brokers(), None)
    if space.directories:  # a user who may not describe them may not list reassignments either
        space.promise(ongoing(client) if running is None else running)
    return space


def endangered(client: ClusterClient, copies: Copies) -> dict[TopicPartition, tuple[int, FileSystem]]:
    """The partitions that are being copied to a file system which has lost half of its margin, with its broker."""
    space = _ask(client, {broker for each in copies.values() for broker in each}, copies.keys())
    targets = [
        (tp, broker, each)
        for tp, brokers in copies.items()
        for broker in brokers
        for each in space.directories.get(broker, ())
        if tp in each.replicas
    ]
    copied = Counter[FileSystem]()
    for tp, _, each in targets:
        copied[each.file_system] += each.replicas[tp]
    short = {disk for disk, size in copied.items() if disk.usable < disk.reserve + min(disk.margin, size) / 2}
    return {tp: (broker, each.file_system) for tp, broker, each in targets if each.file_system in short}


def shortage(short: Mapping[TopicPartition, FileSystem]) -> str:
    """Names the partitions that do not fit, by file system."""
    return "; ".join(
        f"the disk of {name} ({disk.usable / 1e6:,.1f} MB free, of which moves may take "
        f"{max(0, disk.room) / 1e6:,.1f} MB) has no "
        f"room for {', '.join(str(tp) for tp in sorted(short) if short[tp].name == name)}"
        for name, disk in {each.name: each for each in short.values()}.items()
    )


def _ask(client: ClusterClient, brokers: Iterable[int], partitions: Collection[TopicPartition] | None) -> Space:
    space, live = Space(), client.brokers()
    for broker in sorted(live.keys() & brokers):
        try:
            response = describe_log_dirs(client, broker, partitions, _TIMEOUT_MS, include_file_systems=True)
        except (ApiError, ConnectionFailed, UnsupportedVersion):
            continue
        for result in response.results:
            space.add(broker, live[broker].host, result)
    return space
