"""The groups that consume a topic: those with a committed offset or a start offset in it, or a member assigned to it.

Kafka has no request for that, so each coordinator is asked about its groups in batches.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

from odradek.broker.console.api.groups import Extent, lacks_a_lag, sum_of_lags
from odradek.broker.console.api.topics import visible_topic
from odradek.broker.console.question import Question
from odradek.broker.console.reading import BROKER_TIMEOUT_MS
from odradek.client.groups.bookkeeping import is_bookkeeping
from odradek.client.groups.listing import list_groups
from odradek.client.groups.share_offsets import GroupProgress, progress_at, start_offsets, total_lag
from odradek.client.groups.view import SHARE, views_at
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.client.cluster_metadata import TopicMetadata
from odradek.network.client.connection_pool import UnsupportedVersion
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.network.protocol.messages.offset_fetch import (
    OffsetFetchRequest,
    OffsetFetchRequestGroup,
    OffsetFetchRequestTopics,
)
from odradek.network.socket_wrappers import AuthenticationFailed, ConnectionFailed

MAX_GROUPS = 2_000
"""Of each coordinator; the rest are counted as left out."""
GROUPS_AT_ONCE = 100
_NAMED_PARTITIONS = 32
"""For a topic with more, a group's own offsets are fewer on average than an entry for each partition."""
_TIMEOUT_MS = 5_000


@dataclass(frozen=True, slots=True)
class _Consumer:
    id: str
    state: str
    members: int
    committed: dict[int, int]
    progress: GroupProgress | None
    """Of a share group, which has no committed offsets."""


def consumers(client: ClusterClient, question: Question) -> Any:
    """Each group with its state, its members on this topic, and its lag in it."""
    _, topic = visible_topic(client, question.text("topic"))
    listing = list_groups(client, timeout_ms=BROKER_TIMEOUT_MS)
    silent: dict[int, str] = {}
    for broker_id, failure in listing.failures.items():
        if isinstance(failure, AuthenticationFailed):
            raise failure
        silent[broker_id] = str(failure)
    found: dict[str, _Consumer] = {}
    left_out = 0
    for broker_id in sorted(set(listing.coordinators.values())):
        groups = [listing.groups[name] for name in sorted(listing.groups) if listing.coordinators[name] == broker_id]
        left_out += len(groups[MAX_GROUPS:])
        groups = groups[:MAX_GROUPS]
        try:
            for start in range(0, len(groups), GROUPS_AT_ONCE):
                batch = groups[start : start + GROUPS_AT_ONCE]
                found |= {each.id: each for each in _consumers_among(client, broker_id, batch, topic)}
        except AuthenticationFailed:
            raise
        except (ConnectionFailed, ApiError, UnsupportedVersion) as error:
            silent[broker_id] = str(error)
    # After the commits, so that no end offset is older than a committed one.
    extent = Extent(client, {topic.name})
    return {
        "consumers": [_row(each, topic.name, extent) for _, each in sorted(found.items())],
        "partitions": len(extent.partitions),
        "without_end": len(extent.partitions) - len(extent.ends),
        "silent": silent,
        "left_out": left_out,
    }


def _consumers_among(
    client: ClusterClient, coordinator: int, groups: list[Any], topic: TopicMetadata
) -> Iterator[_Consumer]:
    shares = [group.group_id for group in groups if group.group_type == SHARE]
    others = [group.group_id for group in groups if group.group_type != SHARE]
    committed = _committed(client, coordinator, others, topic) if others else {}
    progress = {
        name: {tp: each for tp, each in of_group.items() if tp.topic == topic.name}
        for name, of_group in progress_at(client, coordinator, shares, _TIMEOUT_MS).items()
    }
    active = {group.group_id: group.group_type for group in groups if group.group_state != "Empty"}
    members = {
        view.group_id: sum(any(tp.topic == topic.name for tp in member.partitions) for member in view.members)
        for view in views_at(client, coordinator, active, _TIMEOUT_MS)
    }
    for group in groups:
        name = group.group_id
        if committed.get(name) or progress.get(name) or members.get(name):
            yield _Consumer(name, group.group_state, members.get(name, 0), committed.get(name, {}), progress.get(name))


def _committed(
    client: ClusterClient, coordinator: int, groups: list[str], topic: TopicMetadata
) -> dict[str, dict[int, int]]:
    """Offsets by group and partition. Raises `ApiError`, except for groups that the user may not describe."""
    wanted = None
    if len(topic.partitions) <= _NAMED_PARTITIONS:
        wanted = [OffsetFetchRequestTopics(name=topic.name, partition_indexes=list(topic.partitions))]
    request = OffsetFetchRequest(groups=[OffsetFetchRequestGroup(group_id=name, topics=wanted) for name in groups])
    found = {}
    for group in client.call_broker(coordinator, request, _TIMEOUT_MS).groups:
        if group.error_code not in (ErrorCode.NONE, ErrorCode.GROUP_AUTHORIZATION_FAILED):
            raise ApiError(ErrorCode.of(group.error_code), None)
        found[group.group_id] = {
            each.partition_index: each.committed_offset
            for entry in group.topics
            if entry.name == topic.name
            for each in entry.partitions
            if each.committed_offset >= 0 and not is_bookkeeping(each.metadata)
        }
    return found


def _row(consumer: _Consumer, topic: str, extent: Extent) -> dict[str, Any]:
    row = {"id": consumer.id, "state": consumer.state, "members": consumer.members}
    progress = consumer.progress
    if progress is not None:
        row |= {"partial": True} if lacks_a_lag(progress) else {}
        return row | {"share": True, "partitions": len(start_offsets(progress)), "lag": total_lag(progress)}
    committed = {TopicPartition(topic, number): offset for number, offset in consumer.committed.items()}
    lags = extent.lags(committed, {topic}).values()
    row |= {"partial": True} if None in lags else {}
    return row | {"partitions": len(committed), "lag": sum_of_lags(lags)}
