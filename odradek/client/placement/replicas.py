"""Where replicas are, and where they will be once the reassignments in progress have ended.

Metadata lists both the old and the new replicas of a partition that moves, and each broker learns of the end of a move
some time after the controller. A plan therefore starts from `placements`, not from one Metadata response.
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from itertools import groupby
from operator import attrgetter
from typing import NamedTuple

from odradek.client.admin.topics import topics_seen
from odradek.client.errors import CommandError
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.client.cluster_metadata import ClusterMetadata
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.network.protocol.messages.list_partition_reassignments import (
    ListPartitionReassignmentsRequest,
    ListPartitionReassignmentsTopics,
)
from odradek.timer.clock import pause

TIMEOUT_MS = 30_000
SETTLE_MS = 10_000
_INTERVAL_MS = 200
_BROKER_TIMEOUT_MS = 2_000

Replicas = dict[TopicPartition, list[int]]


@dataclass(frozen=True, slots=True)
class Ongoing:
    """A reassignment that goes on: all replicas, old and new, and which of them come and go."""

    replicas: list[int]
    adding: list[int]
    removing: list[int]

    @property
    def target(self) -> list[int]:
        """What is left at the end."""
        return [broker for broker in self.replicas if broker not in self.removing]


def ongoing(
    client: ClusterClient, partitions: Iterable[TopicPartition] | None = None, timeout_ms: int | None = None
) -> dict[TopicPartition, Ongoing]:
    """Reassignments that go on, of all partitions or of these. Raises ApiError."""
    topics = None
    if partitions is not None:
        topics = [
            ListPartitionReassignmentsTopics(name=name, partition_indexes=[each.partition for each in run])
            for name, run in groupby(sorted(partitions), attrgetter("topic"))
        ]
    request = ListPartitionReassignmentsRequest(topics=topics, timeout_ms=TIMEOUT_MS)
    response = client.call_controller(request, timeout_ms)
    if response.error_code:
        raise ApiError(ErrorCode.of(response.error_code), response.error_message)
    return {
        TopicPartition(topic.name, each.partition_index): Ongoing(
            each.replicas, each.adding_replicas, each.removing_replicas
        )
        for topic in response.topics
        for each in topic.partitions
    }


def replicas_of(metadata: ClusterMetadata) -> Replicas:
    """Replicas of every partition in the metadata."""
    return {
        TopicPartition(name, number): partition.replicas
        for name, topic in metadata.topics.items()
        for number, partition in topic.partitions.items()
    }


class Placements(NamedTuple):
    metadata: ClusterMetadata
    running: dict[TopicPartition, Ongoing]
    targets: Replicas
    """The replicas of each partition after its reassignment, if it has one."""


def placements(
    client: ClusterClient,
    topics: Collection[str] | None = None,
    ended: Mapping[TopicPartition, Sequence[int]] | None = None,
) -> Placements:
    """Read until the brokers agree, twice in a row, on every partition that is not moving.

    `ended` has the targets of reassignments that the caller has seen end. They are waited for, but not beyond
    `SETTLE_MS`, because they may have been cancelled. Raises CommandError, ApiError and OSError.
    """
    deadline = client.clock.monotonic_ms() + SETTLE_MS
    expected = {tp: list(target) for tp, target in (ended or {}).items()}
    expected |= {tp: each.target for tp, each in ongoing(client).items()}
    previous: list[Replicas] = []
    while True:
        metadata = client.metadata(topics)
        current = replicas_of(metadata)
        views = [current, *_views(client, metadata.brokers, topics)]
        running = ongoing(client)
        expected |= {tp: each.target for tp, each in running.items()}
        resting = [tp for tp in current if tp not in running]
        disputed = [tp for tp in resting if any(view.get(tp, current[tp]) != current[tp] for view in views + previous)]
        is_late = client.clock.monotonic_ms() >= deadline
        is_current = all(expected.get(tp, current[tp]) == current[tp] for tp in resting)
        if previous and not disputed and (is_current or is_late):
            return Placements(metadata, running, current | {tp: running[tp].target for tp in running if tp in current})
        if previous and is_late:
            raise CommandError(f"the brokers disagree about the replicas of {min(disputed)}; run the command again")
        previous = views
        pause(client.clock, _INTERVAL_MS)


def visible_placements(
    client: ClusterClient, topics: Collection[str] | None, warn: Callable[[str], None]
) -> Placements:
    """Read the `placements`. A user who may not list reassignments gets those of the metadata, with a warning."""
    try:
        return placements(client, topics)
    except ApiError as error:
        if error.code is not ErrorCode.CLUSTER_AUTHORIZATION_FAILED:
            raise
    warn("listing reassignments needs Describe on the cluster; the plan is wrong for a partition that is moving now")
    metadata = client.metadata(topics)
    return Placements(metadata, {}, replicas_of(metadata))


def _views(client: ClusterClient, brokers: Iterable[int], topics: Collection[str] | None) -> list[Replicas]:
    """The replicas according to each broker that responds."""
    found = []
    for broker in brokers:
        with contextlib.suppress(OSError, ApiError):
            seen = topics_seen(partial(client.call_broker, broker, timeout_ms=_BROKER_TIMEOUT_MS), topics)
            found.append(replicas_of(ClusterMetadata(topics=seen)))
    return found
