"""Offsets of a consumer group, fetched and committed.

A group that has members refuses a commit that does not name one of them.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from contextlib import suppress
from typing import Any, NamedTuple

from odradek.network.client.cluster_client import GROUP_COORDINATOR, ClusterClient
from odradek.network.protocol.audit_tags import BY_OPERATOR
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.network.protocol.messages.delete_groups import DeleteGroupsRequest
from odradek.network.protocol.messages.offset_commit import (
    OffsetCommitRequest,
    OffsetCommitRequestPartition,
    OffsetCommitRequestTopic,
)
from odradek.network.protocol.messages.offset_fetch import (
    OffsetFetchRequest,
    OffsetFetchRequestGroup,
    OffsetFetchRequestTopic,
)

Place = tuple[str, int]
"""A topic and the number of a partition."""

_ONE_GROUP = 7  # later versions of OffsetFetch name several groups in another way
_BY_NAME = 9  # later ones name topics by their ids
_GROUPS_PER_REQUEST = 200


class Committed(NamedTuple):
    """What is known of a partition: its offset, or -1, and the text that was committed with it."""

    error: ErrorCode
    offset: int
    metadata: str


class Membership(NamedTuple):
    """The member of a classic group that commits."""

    generation: int
    member_id: str


NO_MEMBER = Membership(-1, "")


def fetch_offsets(
    client: ClusterClient,
    group: str,
    places: Iterable[Place] | None = None,
    *,
    stable: bool = False,
    timeout_ms: int | None = None,
) -> dict[Place, Committed]:
    """What a group has committed for these partitions, or for all of which it has an offset.

    ``stable``: a partition whose offset a transaction is about to change has the error UNSTABLE_OFFSET_COMMIT.
    Raises ApiError where the group is refused as a whole, and OSError.
    """
    topics = None
    if places is not None:
        topics = [OffsetFetchRequestTopic(name=n, partition_indexes=p) for n, p in _by_topic(places).items()]
    request = OffsetFetchRequest(group_id=group, topics=topics, require_stable=stable)
    answer = client.call_coordinator(group, GROUP_COORDINATOR, request, timeout_ms, max_version=_ONE_GROUP)
    if answer.error_code:
        raise ApiError(ErrorCode.of(answer.error_code), f"cannot fetch the offsets of group {group}")
    return _committed(answer.topics)


def fetch_many_offsets(
    client: ClusterClient, coordinators: Mapping[str, int], timeout_ms: int | None = None, *, stable: bool = False
) -> dict[str, dict[Place, Committed]]:
    """All offsets of these groups, with few requests to their coordinators. `stable` is as for `fetch_offsets`.

    A group is left out if it is refused or has moved, or if its broker fails or is older than Kafka 3.0.
    """
    by_broker: dict[int, list[OffsetFetchRequestGroup]] = {}
    for name, broker in coordinators.items():
        by_broker.setdefault(broker, []).append(OffsetFetchRequestGroup(group_id=name, topics=None))
    found: dict[str, dict[Place, Committed]] = {}
    for broker, groups in by_broker.items():
        with suppress(ApiError, OSError):
            if client.versions(broker)[OffsetFetchRequest.API_KEY][1] <= _ONE_GROUP:
                continue
            for first in range(0, len(groups), _GROUPS_PER_REQUEST):
                request = OffsetFetchRequest(groups=groups[first : first + _GROUPS_PER_REQUEST], require_stable=stable)
                answers = client.call_broker(broker, request, timeout_ms, max_version=_BY_NAME).groups
                found |= {each.group_id: _committed(each.topics) for each in answers if not each.error_code}
    return found


def _committed(topics: Iterable[Any]) -> dict[Place, Committed]:
    return {
        (topic.name, each.partition_index): Committed(
            ErrorCode.of(each.error_code), each.committed_offset, each.metadata or ""
        )
        for topic in topics
        for each in topic.partitions
    }


def commit_offsets(
    client: ClusterClient,
    group: str,
    offsets: Mapping[Place, tuple[int, str]],
    timeout_ms: int | None = None,
    member: Membership = NO_MEMBER,
    *,
    is_reset: bool = False,
) -> dict[Place, ErrorCode]:
    """Commit offsets, each with a text beside it; how each partition was answered. Raises ApiError and OSError.

    A commit that `is_reset` is marked for the audit log.
    """
    topics = [
        OffsetCommitRequestTopic(
            name=topic,
            partitions=[
                OffsetCommitRequestPartition(
                    partition_index=number,
                    committed_offset=offsets[topic, number][0],
                    committed_metadata=offsets[topic, number][1],
                )
                for number in numbers
            ],
        )
        for topic, numbers in _by_topic(offsets).items()
    ]
    request = OffsetCommitRequest(
        group_id=group, generation_id_or_member_epoch=member.generation, member_id=member.member_id, topics=topics
    )
    request.unknown_tags = BY_OPERATOR if is_reset else None
    answer = client.call_coordinator(group, GROUP_COORDINATOR, request, timeout_ms)
    return {
        (topic.name, each.partition_index): ErrorCode.of(each.error_code)
        for topic in answer.topics
        for each in topic.partitions
    }


def delete_group(client: ClusterClient, group: str) -> ErrorCode:
    """Delete a group without members, and its offsets. Returns the answer. Raises ApiError and OSError."""
    (result,) = client.call_coordinator(group, GROUP_COORDINATOR, DeleteGroupsRequest(groups_names=[group])).results
    return ErrorCode.of(result.error_code)


def _by_topic(places: Iterable[Place]) -> dict[str, list[int]]:
    found: dict[str, list[int]] = {}
    for topic, partition in sorted(places):
        found.setdefault(topic, []).append(partition)
    return found
