"""Looks up the offsets of partitions with ListOffsets."""

from __future__ import annotations

import itertools
from collections.abc import Callable, Mapping
from typing import NamedTuple

from odradek.client.admin.topics import described_topics
from odradek.client.routing import Failure, leader_of, note_wait
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.client.cluster_metadata import TopicMetadata
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.network.protocol.messages.list_offsets import ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic
from odradek.network.socket_wrappers import AuthenticationFailed
from odradek.timer.backoff import Backoff
from odradek.timer.clock import Clock, pause

EARLIEST, LATEST = -2, -1
_EARLIEST_LOCAL = -4
CONSUMER, DEBUGGING_REPLICA = -1, -2
"""Replica ids of a request. Followers also respond to the second, with their log end offsets."""


class Offsets(NamedTuple):
    """Each requested partition is in one of the two. An offset is -1 where no record is as late as the timestamp."""

    found: dict[TopicPartition, int]
    failures: dict[TopicPartition, Failure]


def ask_broker(
    client: ClusterClient,
    broker: int,
    timestamps: Mapping[TopicPartition, int],
    timeout_ms: int,
    isolation_level: int = 0,
    replica_id: int = CONSUMER,
) -> Offsets:
    """Send one request. Raises OSError and ApiError if the broker cannot be reached."""
    topics: dict[str, list[ListOffsetsPartition]] = {}
    for (name, number), timestamp in timestamps.items():
        topics.setdefault(name, []).append(ListOffsetsPartition(partition_index=number, timestamp=timestamp))
    request = ListOffsetsRequest(
        replica_id=replica_id,
        isolation_level=isolation_level,
        topics=[ListOffsetsTopic(name=name, partitions=each) for name, each in topics.items()],
    )
    result = Offsets({}, {})
    for topic in client.call_broker(broker, request, timeout_ms).topics:
        for each in topic.partitions:
            partition = TopicPartition(topic.name, each.partition_index)
            if each.error_code:
                result.failures[partition] = ApiError(ErrorCode.of(each.error_code), f"offsets of {partition}")
            else:
                result.found[partition] = each.offset
    return result


def find_offsets(
    client: ClusterClient,
    clock: Clock,
    timestamps: Mapping[TopicPartition, int],
    isolation_level: int,
    *,
    should_retry: Callable[[Failure, int, int], bool],
    topics: Mapping[str, TopicMetadata],
    timeout_ms: int = 3_000,
    longest_timeout_ms: int = 3_000,
    backoff_ms: int = 100,
) -> Offsets:
    """Ask the leaders for the first offset at or after each timestamp, which may be EARLIEST or LATEST.

    A partition that fails is requested again from its current leader while `should_retry(failure, retries so far,
    elapsed ms)`. `topics` is the known metadata, if any. `timeout_ms` is short because a broker that has just died
    does not respond; it doubles with each retry, up to `longest_timeout_ms`. Raises AuthenticationFailed.
    """
    started, result, left = clock.monotonic_ms(), Offsets({}, {}), list(timestamps)
    for retries in itertools.count():
        names = sorted({each.topic for each in left})
        unreachable = None
        if names and (retries or not all(name in topics for name in names)):
            try:
                topics = described_topics(client, clock, names, timeout_ms)
            except AuthenticationFailed:
                raise
            except (OSError, ApiError) as error:
                unreachable = error
        by_leader: dict[int, dict[TopicPartition, int]] = {}
        for partition in left:
            result.failures.pop(partition, None)
            try:
                by_leader.setdefault(leader_of(topics, partition), {})[partition] = timestamps[partition]
            except ApiError as error:
                result.failures[partition] = unreachable or error
        limit_ms = Backoff(timeout_ms, longest_timeout_ms).after(retries + 1)
        for leader, led in by_leader.items():
            try:
                found, failures = ask_broker(client, leader, led, limit_ms, isolation_level)
            except AuthenticationFailed:
                raise
            except (OSError, ApiError) as error:
                found, failures = {}, dict.fromkeys(led, error)
            result.found.update(found)
            result.failures.update(failures)
        elapsed = clock.monotonic_ms() - started
        left = [each for each, failure in result.failures.items() if should_retry(failure, retries, elapsed)]
        if not left:
            break
        note_wait(client, left[0].topic, result.failures[left[0]], elapsed)
        pause(clock, backoff_ms)
    return result


def maybe_remote(client: ClusterClient, clock: Clock, positions: Mapping[TopicPartition, int]) -> list[TopicPartition]:
    """The partitions whose positions are in tiered storage only, or whose leaders do not say.

    For these, an empty response below the end of the log means that a download is in progress. For the others it means
    that compaction has removed the records.
    """
    wanted = dict.fromkeys(positions, _EARLIEST_LOCAL)
    found, failures = find_offsets(
        client, clock, wanted, 0, should_retry=lambda *_: False, topics=client.known_topics()
    )
    for partition, failure in failures.items():
        if isinstance(failure, ApiError) and failure.code is ErrorCode.UNSUPPORTED_VERSION:
            found[partition] = 0  # a broker from before tiered storage
    return [partition for partition, offset in positions.items() if partition not in found or offset < found[partition]]
