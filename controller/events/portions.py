"""Divides much work into portions, so that a busy partition does not wait for thousands of quiet ones.

The coordinators' partitions come first, and then those that were written last, as far as a `Survey` has told by then.
Those that have yet to be created come last. Each portion costs a round of ZooKeeper's syncs, so portions grow, and the
more the slower those are.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sized
from math import inf
from typing import Final, NamedTuple

from odradek.controller.events.core import ControllerCore
from odradek.controller.events.drains import DRAIN_MS
from odradek.controller.events.survey import Survey
from odradek.controller.topic_names import INTERNAL_TOPICS
from odradek.log.topic_partition import TopicPartition

SIZE: Final = 200
"""Of the first portion. The election of so many partitions fits into their drain."""
_SLOW_NS: Final = DRAIN_MS * 1_000_000
"""A portion is slow if it has waited for ZooKeeper so long that no drain can have lasted."""


class Growth(NamedTuple):
    """By what factor a portion is larger than the one before it. With 0 it is as small as the first."""

    after_quick: int
    after_slow: int


def are_many(partitions: Sized) -> bool:
    """Whether they need more than one portion."""
    return len(partitions) > SIZE


class Portions:
    """The partitions that are left. Only the event thread uses it."""

    def __init__(
        self, core: ControllerCore, partitions: Iterable[TopicPartition], survey: Survey, growth: Growth
    ) -> None:
        self._waited_ns, self._survey, self._growth = core.zk.session.waited_ns, survey, growth
        self._leadership = core.context.leadership
        self._size, self._began_ns = 0, 0
        self._read: set[int] = set()
        """The brokers whose responses are in `_ages_ms`."""
        self._ages_ms: dict[TopicPartition, int] = {}
        self._left = sorted(partitions, key=self._rank)

    def __bool__(self) -> bool:
        return bool(self._left)

    def __iter__(self) -> Iterator[TopicPartition]:
        return iter(self._left)

    def take(self) -> list[TopicPartition]:
        self._read_responses()
        is_slow = self._waited_ns() - self._began_ns >= _SLOW_NS
        self._size = self._size * (self._growth.after_slow if is_slow else self._growth.after_quick) or SIZE
        self._began_ns = self._waited_ns()
        portion, self._left = self._left[: self._size], self._left[self._size :]
        return portion

    def take_all(self) -> list[TopicPartition]:
        rest, self._left = self._left, []
        return rest

    def _read_responses(self) -> None:
        if not (unread := self._survey.responses.copy().keys() - self._read):
            return
        for topic in (topic for broker in unread for topic in self._survey.responses[broker].topics):
            for number, age_ms in zip(topic.partitions, topic.ages_ms, strict=False):
                partition = TopicPartition(topic.topic, number)
                self._ages_ms[partition] = min(age_ms, self._ages_ms.get(partition, age_ms))
        self._read |= unread
        self._left.sort(key=self._rank)

    def _rank(self, partition: TopicPartition) -> tuple[bool, float, bool, TopicPartition]:
        is_new = partition not in self._leadership
        return partition.topic not in INTERNAL_TOPICS, self._ages_ms.get(partition, inf), is_new, partition
