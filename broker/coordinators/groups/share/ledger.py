"""Which partitions of a share group have state at the share coordinator."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, field
from typing import NamedTuple


class TopicEntry(NamedTuple):
    """Some partitions of a topic."""

    name: str
    partitions: frozenset[int]


Topics = Mapping[bytes, TopicEntry]
"""By topic id."""


@dataclass(frozen=True, slots=True)
class Ledger:
    """The partitions of a share group that have, or may have, state at the share coordinator.

    Immutable. A partition is entered before its state is created and removed after its state is deleted, so that a new
    coordinator can finish whatever the last one began.

    | list | meaning |
    |---|---|
    | `initializing` | may have state, which is not in use: it can be replaced or deleted |
    | `initialized` | has state, and can be assigned |
    | `deleting` | topics, as id to name, whose state is to be deleted; their partitions are in `initializing` |
    """

    initializing: Topics = field(default_factory=dict)
    initialized: Topics = field(default_factory=dict)
    deleting: Mapping[bytes, str] = field(default_factory=dict)

    @property
    def topics(self) -> Topics:
        """All topics that may have state."""
        deleting = {topic_id: TopicEntry(name, frozenset()) for topic_id, name in self.deleting.items()}
        return _plus(_plus(deleting, self.initializing), self.initialized)

    def uninitialized(self, topics: Topics) -> Topics:
        """Those of the partitions that are not initialized."""
        return _minus(topics, self.initialized)

    def begin_initializing(self, topics: Topics) -> Ledger:
        """The ledger with these partitions marked as about to get state."""
        deleting = {topic_id: name for topic_id, name in self.deleting.items() if topic_id not in topics}
        return Ledger(_plus(self.initializing, self.uninitialized(topics)), self.initialized, deleting)

    def finish_initializing(self, topics: Topics) -> Ledger:
        """The ledger with these partitions marked as having state."""
        return Ledger(_minus(self.initializing, topics), _plus(self.initialized, topics), self.deleting)

    def begin_deleting(self, topics: Topics) -> Ledger:
        """The ledger with these topics, given with all their partitions, marked for the deletion of their state."""
        deleting = {**self.deleting, **{topic_id: topic.name for topic_id, topic in topics.items()}}
        return Ledger(_plus(self.initializing, topics), without(self.initialized, topics), deleting)

    def finish_deleting(self, topics: Topics) -> Ledger:
        """The ledger without these topics, whose state has been deleted."""
        deleting = {topic_id: name for topic_id, name in self.deleting.items() if topic_id not in topics}
        return Ledger(without(self.initializing, topics), self.initialized, deleting)


def only(topics: Topics, topic_ids: Iterable[bytes]) -> Topics:
    """Those of the topics that have one of the ids."""
    return {topic_id: topics[topic_id] for topic_id in topic_ids if topic_id in topics}


def without(topics: Topics, topic_ids: Collection[bytes]) -> Topics:
    """Those of the topics that have none of the ids."""
    return {topic_id: topic for topic_id, topic in topics.items() if topic_id not in topic_ids}


def _plus(topics: Topics, more: Topics) -> Topics:
    result = dict(topics)
    for topic_id, topic in more.items():
        known = result.get(topic_id)
        result[topic_id] = topic if known is None else TopicEntry(topic.name, known.partitions | topic.partitions)
    return result


def _minus(topics: Topics, less: Topics) -> Topics:
    result = {}
    for topic_id, (name, partitions) in topics.items():
        left = partitions - less[topic_id].partitions if topic_id in less else partitions
        if left:
            result[topic_id] = TopicEntry(name, left)
    return result
