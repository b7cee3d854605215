"""Divides much work into portions, so that a busy partition does not wait for thousands of quiet ones.

The coordinators' partitions come first, and then those that were written last. The brokers tell which those are, in
their responses to an UpdateMetadata request. That only orders the work, so a missing response costs nothing but time.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator
from math import inf
from typing import Final

from odradek.controller._internal_topics import INTERNAL_TOPICS
from odradek.controller.core import ControllerCore
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol._replica_tags import Activity, carried
from odradek.network.protocol.messages.update_metadata import UpdateMetadataResponse

SIZE: Final = 200
"""The election of so many partitions fits into their drain."""
_WAIT_MS: Final = 200
"""The first portion waits at most this long for a response from any one replica of each partition."""
_LOOK_MS: Final = 2


class Portions:
    """The partitions that are left. Only the event thread uses it. What fits into one portion asks no broker."""

    def __init__(self, core: ControllerCore, partitions: Collection[TopicPartition]) -> None:
        self._context = core.context
        self._left = sorted(partitions)
        self._responses: dict[int, UpdateMetadataResponse] = {}
        """Lock-free: each channel's thread adds its own."""
        self._roles_epochs: dict[int, int] = {}
        """Of the brokers whose responses have been read."""
        self._ages_ms: dict[TopicPartition, int] = {}
        if len(self._left) > SIZE:
            core.batch.outbox.ask(self._context.registered_ids, self._responses.__setitem__, for_activity=True)
            self._sort()
            self._await_responses()

    def __bool__(self) -> bool:
        return bool(self._left)

    def __iter__(self) -> Iterator[TopicPartition]:
        return iter(self._left)

    def take(self) -> list[TopicPartition]:
        self._read_responses()
        portion, self._left = self._left[:SIZE], self._left[SIZE:]
        return portion

    def take_all(self) -> list[TopicPartition]:
        rest, self._left = self._left, []
        return rest

    def has_roles(self, broker: int) -> bool:
        """Whether it needs none, or has said that a controller has told it all its partitions since it registered."""
        self._read_responses()
        return (
            not self._context.by_broker.get(broker)
            or self._roles_epochs.get(broker) == self._context.brokers[broker].epoch
        )

    def _await_responses(self) -> None:
        context = self._context
        telling = context.ballots.reporting & context.brokers.keys()
        witnesses = list(filter(None, map(telling.intersection, set(map(context.replicas, self._left)))))
        for _ in range(_WAIT_MS // _LOOK_MS):
            if not any(each.isdisjoint(self._responses.copy()) for each in witnesses):
                return
            context.ballots.timing.pause(_LOOK_MS)

    def _read_responses(self) -> None:
        for broker in self._responses.copy().keys() - self._roles_epochs.keys():
            activity = carried(self._responses[broker], Activity) or Activity()
            self._roles_epochs[broker] = activity.roles_epoch
            for topic in activity.topics:
                for number, age_ms in zip(topic.partitions, topic.ages_ms, strict=False):
                    partition = TopicPartition(topic.topic, number)
                    self._ages_ms[partition] = min(age_ms, self._ages_ms.get(partition, age_ms))
            self._sort()

    def _sort(self) -> None:
        ages_ms = self._ages_ms
        self._left.sort(key=lambda each: (each.topic not in INTERNAL_TOPICS, ages_ms.get(each, inf), each))
