"""Looks up the offsets of partitions with ListOffsets."""

from __future__ import annotations

import itertools
from collections.abc import Callable, Mapping

from odradek.client.admin.topics import described_topics
from odradek.client.offset_request import CONSUMER, DEBUGGING_REPLICA, EARLIEST, LATEST, Offsets, ask_broker
from odradek.client.routing import Failure, leader_of, note_wait
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.client.cluster_metadata import TopicMetadata
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.network.socket_wrappers import AuthenticationFailed
from odradek.timer.backoff import Backoff
from odradek.timer.clock import Clock, pause

__all__ = [
    "CONSUMER",
    "DEBUGGING_REPLICA",
    "EARLIEST",
    "LATEST",
    "Offsets",
    "ask_broker",
    "find_offsets",
    "maybe_remote",
]

_EARLIEST_LOCAL = -4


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
