"""The start offsets and the lag of share groups, for the command line and the console."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import NamedTuple

from odradek.client.cures import describe
from odradek.client.errors import CommandError
from odradek.client.groups.ages import Unread
from odradek.client.groups.offsets import Target, new_offsets
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.cluster_client import GROUP_COORDINATOR, ClusterClient
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.network.protocol.messages import alter_share_group_offsets as altering
from odradek.network.protocol.messages import delete_share_group_offsets as deleting
from odradek.network.protocol.messages import describe_share_group_offsets as describing


class Progress(NamedTuple):
    """A share partition. Its start offset and lag are None until the first fetch, and may be None with an error.

    The lag is not the distance to the end offset: records after the start offset may be finished already.
    """

    start_offset: int | None = None
    lag: int | None = None
    error: str | None = None


GroupProgress = dict[TopicPartition, Progress]


def progress_of(client: ClusterClient, group: str) -> GroupProgress:
    """All partitions for which a share group has state. Raises CommandError."""
    (found,) = client.call_coordinator(group, GROUP_COORDINATOR, _describe_request([group])).groups
    if found.error_code:
        raise CommandError(f"{group}: {describe(found.error_code, found.error_message)}")
    return _progress(found)


def progress_at(
    client: ClusterClient, coordinator: int, groups: list[str], timeout_ms: int
) -> dict[str, GroupProgress]:
    """Read the progress of several share groups from their coordinator.

    Raises ApiError, except for groups that the user may not describe.
    """
    if not groups:
        return {}
    described = client.call_broker(coordinator, _describe_request(groups), timeout_ms).groups
    for group in described:
        if group.error_code not in (ErrorCode.NONE, ErrorCode.GROUP_AUTHORIZATION_FAILED):
            raise ApiError(ErrorCode.of(group.error_code), group.error_message)
    return {group.group_id: _progress(group) for group in described}


def start_offsets(progress: GroupProgress) -> dict[TopicPartition, int]:
    """The start offsets of the partitions that have one."""
    return {partition: each.start_offset for partition, each in progress.items() if each.start_offset is not None}


def total_lag(progress: GroupProgress) -> int | None:
    """The sum over the partitions whose lag is known; None if there are none."""
    lags = [each.lag for each in progress.values() if each.lag is not None]
    return sum(lags) if lags else None


def new_start_offsets(
    client: ClusterClient, partitions: list[TopicPartition], progress: GroupProgress, target: Target
) -> dict[TopicPartition, int]:
    """Where the target puts each partition. Raises CommandError."""
    if target.is_relative:
        for partition in partitions:
            start_offset, _, error = progress.get(partition, Progress())
            if start_offset is None:
                reason = error or "the group has not fetched from it; use --to-offset or --to-earliest instead"
                raise CommandError(f"{partition} has no start offset: {reason}")
    return new_offsets(client, partitions, start_offsets(progress), target)


def set_start_offsets(client: ClusterClient, group: str, offsets: Mapping[TopicPartition, int]) -> None:
    """Restart partitions of a share group without members, which is created if need be. Raises CommandError."""
    by_topic: dict[str, list[altering.AlterShareGroupOffsetsRequestPartition]] = {}
    for (topic, number), offset in offsets.items():
        wanted = altering.AlterShareGroupOffsetsRequestPartition(partition_index=number, start_offset=offset)
        by_topic.setdefault(topic, []).append(wanted)
    topics = [
        altering.AlterShareGroupOffsetsRequestTopic(topic_name=name, partitions=each) for name, each in by_topic.items()
    ]
    request = altering.AlterShareGroupOffsetsRequest(group_id=group, topics=topics)
    response = client.call_coordinator(group, GROUP_COORDINATOR, request)
    results = [response, *(each for topic in response.responses for each in topic.partitions)]
    errors = {describe(each.error_code, each.error_message) for each in results if each.error_code}
    if errors:
        raise CommandError("; ".join(sorted(errors)))


def delete_start_offsets(client: ClusterClient, group: str, topics: Iterable[str]) -> dict[str, str]:
    """Delete the state of a share group without members for whole topics.

    Returns the error of each topic that failed. Raises CommandError for an error of the group.
    """
    wanted = [deleting.DeleteShareGroupOffsetsRequestTopic(topic_name=name) for name in topics]
    request = deleting.DeleteShareGroupOffsetsRequest(group_id=group, topics=wanted)
    response = client.call_coordinator(group, GROUP_COORDINATOR, request)
    if response.error_code:
        raise CommandError(f"{group}: {describe(response.error_code, response.error_message)}")
    return {each.topic_name: _topic_error(each) for each in response.responses if each.error_code}


def _topic_error(topic: deleting.DeleteShareGroupOffsetsResponseTopic) -> str:
    """A topic for which the group has no state gets the code of an unknown topic, whose advice would mislead."""
    error = ErrorCode.of(topic.error_code)
    return f"{topic.error_message or error.message} ({error.name})"


def _describe_request(groups: list[str]) -> describing.DescribeShareGroupOffsetsRequest:
    wanted = [describing.DescribeShareGroupOffsetsRequestGroup(group_id=group, topics=None) for group in groups]
    return describing.DescribeShareGroupOffsetsRequest(groups=wanted)


def _progress(group: describing.DescribeShareGroupOffsetsResponseGroup) -> GroupProgress:
    return {
        TopicPartition(topic.topic_name, each.partition_index): Progress(
            each.start_offset if each.start_offset >= 0 else None,
            each.lag if each.lag >= 0 else None,
            describe(each.error_code, each.error_message) if each.error_code else None,
        )
        for topic in group.topics
        for each in topic.partitions
    }


def unfinished_ranges(progress: GroupProgress, ends: Mapping[TopicPartition, int]) -> dict[TopicPartition, Unread]:
    """The offsets from the start offset on, in the partitions that have a lag."""
    starts = start_offsets(progress)
    return {
        tp: Unread(starts[tp], ends[tp]) for tp, each in progress.items() if each.lag and tp in starts and tp in ends
    }
