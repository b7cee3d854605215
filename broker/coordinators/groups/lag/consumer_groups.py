"""Measures the lag of the groups that this broker coordinates: high watermark minus committed offset."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from functools import lru_cache
from itertools import count
from typing import NamedTuple

from odradek.broker.coordinators.groups.classic.group import ClassicGroup
from odradek.broker.coordinators.groups.consumer.group import ConsumerGroup
from odradek.broker.coordinators.groups.group import Group, GroupBase
from odradek.broker.coordinators.groups.group_offsets import CommittedOffset
from odradek.broker.coordinators.groups.offsets.topic_ids import OffsetTest
from odradek.client.groups.bookkeeping import is_bookkeeping
from odradek.client.groups.view import assigned_in
from odradek.log.topic_partition import TopicPartition

SLICE = 500
"""Groups or offsets between two pauses: less than a millisecond of work."""
MAX_GROUP_ID = 1_000
"""Characters. The id is repeated in every series, so a longer one is omitted."""

HighWatermarks = Callable[[Iterable[TopicPartition]], Mapping[TopicPartition, int]]
"""Leaves out the partitions that it cannot get an answer for."""


def sliced(pause: Callable[[], None]) -> Callable[[], None]:
    """A function to call after each group or offset. It pauses once in `SLICE` calls."""
    calls = count(1)
    return lambda: None if next(calls) % SLICE else pause()


class PartitionLag(NamedTuple):
    partition: int
    committed: int
    lag: int | None
    is_assigned: bool = False


@dataclass(slots=True)
class TopicLag:
    """One group on one topic. `lag` sums the partitions whose lag is known, and is None if there are none."""

    group_id: str
    topic: str
    committed: int = 0
    lag: int | None = None
    partitions: list[PartitionLag] = field(default_factory=list)


@dataclass(slots=True)
class LagSample:
    members: dict[str, int] = field(default_factory=dict)
    topics: list[TopicLag] = field(default_factory=list)
    unavailable: int = 0
    """Committed offsets whose partition's high watermark is unknown."""
    summed_only: int = 0
    """Committed offsets that count in a `TopicLag` but are not among its partitions."""
    omitted: int = 0
    """Committed offsets that count nowhere."""
    generations: dict[str, int] = field(default_factory=dict)
    """The generation or the epoch of each group in `members`."""
    share: LagSample | None = None
    """The same for the share groups, if this broker coordinates any."""


_Commits = dict[TopicPartition, int]
"""Not a list of pairs: an object for each offset would trigger full garbage collections, which stop every thread."""


class LagMeasurement:
    """Takes samples that hold at most `limit` groups, `limit` topic sums and `limit` partitions.

    Groups with members come first, then the order is by name, so the same series stay from one sample to the next.
    `pause` is called after each `SLICE` of work, with no lock held. Offsets of deleted topics, which `stale_test`
    recognizes, are left out, and so are the markers and claims of Spark's writes.
    """

    def __init__(
        self,
        groups: Callable[[], Iterable[Group]],
        high_watermarks: HighWatermarks,
        pause: Callable[[], None],
        limit: int,
        *,
        partitions: bool = True,
        stale_test: Callable[[], OffsetTest] = lambda: lambda partition, value: False,
    ) -> None:
        self._stale_test = stale_test
        self._groups = groups
        self._high_watermarks = high_watermarks
        self._tick = sliced(pause)
        self._limit = limit
        self._partition_limit = limit if partitions else 0

    def take(self) -> LagSample:
        """Measure the lag of the groups.

        Blocks while leaders are asked. Offsets are read first, so a commit in between cannot hide any lag.
        """
        sample = LagSample()
        commits: dict[tuple[str, str], _Commits] = {}
        wanted: set[TopicPartition] = set()
        groups: dict[str, ClassicGroup | ConsumerGroup] = {}
        for members, group in self._ordered_groups():
            is_too_long = len(group.group_id) > MAX_GROUP_ID
            if len(sample.members) < self._limit and not is_too_long:
                sample.members[group.group_id] = members
                sample.generations[group.group_id] = (
                    group.epoch if isinstance(group, ConsumerGroup) else group.generation_id
                )
            if len(commits) >= self._limit or is_too_long:
                sample.omitted += len(group.offsets)
                continue
            for topic, of_topic in sorted(self._commits_of(group).items()):
                if len(commits) < self._limit:
                    commits[group.group_id, topic] = of_topic
                    wanted.update(of_topic)
                else:
                    sample.omitted += len(of_topic)
                self._tick()
            groups[group.group_id] = group
        ends = self._high_watermarks(wanted)
        room = self._partition_limit
        assigned_to = lru_cache(1)(lambda group_id: self._assigned_to(groups[group_id]))  # its topics follow each other
        for (group_id, topic), of_topic in commits.items():
            total = TopicLag(group_id, topic)
            fits = len(of_topic) <= room
            sample.unavailable += self._add_up(total, of_topic, ends, assigned_to(group_id) if fits else None)
            sample.topics.append(total)
            if fits:
                room -= len(of_topic)
            elif self._partition_limit:
                sample.summed_only += len(of_topic)
        return sample

    def _ordered_groups(self) -> list[tuple[int, ClassicGroup | ConsumerGroup]]:
        by_id: dict[str, tuple[int, ClassicGroup | ConsumerGroup]] = {}
        for group in self._groups():
            if isinstance(group, ClassicGroup | ConsumerGroup) and not group.is_dead:
                by_id[group.group_id] = len(group.members), group
            self._tick()
        ordered = [by_id[group_id] for group_id in sorted(by_id)]
        return [each for each in ordered if each[0]] + [each for each in ordered if not each[0]]

    def _commits_of(self, group: GroupBase) -> dict[str, _Commits]:
        with group.lock:
            committed: dict[TopicPartition, CommittedOffset] = group.offsets.committed.copy()
        by_topic: dict[str, _Commits] = {}
        is_stale = self._stale_test()
        self._tick()
        for partition, commit in committed.items():
            value = commit.value
            if value.offset >= 0 and not is_bookkeeping(value.metadata) and not is_stale(partition, value):
                by_topic.setdefault(partition.topic, {})[partition] = value.offset
            self._tick()
        return by_topic

    def _assigned_to(self, group: ClassicGroup | ConsumerGroup) -> set[TopicPartition]:
        found = set()
        for partition in _assigned(group):
            found.add(partition)
            self._tick()
        return found

    def _add_up(
        self,
        total: TopicLag,
        commits: _Commits,
        ends: Mapping[TopicPartition, int],
        assigned: set[TopicPartition] | None,
    ) -> int:
        """Add a topic's commits and their lag to `total`. Returns the number of partitions without a high watermark.

        Without `assigned`, only the sums are kept.
        """
        unavailable = 0
        for partition, offset in commits.items():
            end = ends.get(partition)
            lag = None if end is None else max(0, end - offset)
            total.committed += offset
            if lag is None:
                unavailable += 1
            else:
                total.lag = (total.lag or 0) + lag
            if assigned is not None:
                total.partitions.append(PartitionLag(partition.partition, offset, lag, partition in assigned))
            self._tick()
        return unavailable


def _assigned(group: ClassicGroup | ConsumerGroup) -> Iterator[TopicPartition]:
    """The partitions of a group's members. The group's lock is held only for a copy of their assignments."""
    if isinstance(group, ClassicGroup):
        with group.lock:
            assignments = group.current_assignment()
        for each in assignments.values():
            yield from assigned_in(each)
    else:
        with group.lock:
            names, current = {each.topic_id: name for name, each in group.topics.items()}, [*group.assignments.values()]
        for member in current:
            yield from (TopicPartition(names.get(topic_id, ""), number) for topic_id, number in member.held)
