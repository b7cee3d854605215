"""Reads the starts and ends of partitions, and waits out a change of their leaders."""

from __future__ import annotations

from collections.abc import Collection, Iterable
from typing import NamedTuple

from odradek.client.admin.topics import TOPIC_PATIENCE_MS
from odradek.client.cures import describe
from odradek.client.offsets import EARLIEST, LATEST, Offsets, find_offsets
from odradek.client.routing import Failure, is_retriable
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.protocol.errors import ApiError, ErrorCode


class Bound(NamedTuple):
    """What to ask for: a timestamp of ListOffsets, and an isolation level."""

    timestamp: int
    isolation: int = 0


START, HIGH_WATERMARK, STABLE_END = Bound(EARLIEST), Bound(LATEST), Bound(LATEST, 1)


def offsets_at(
    client: ClusterClient, partitions: Iterable[TopicPartition], bound: Bound, patience_ms: int | None = None
) -> Offsets:
    """Ask the leaders. By default, this waits for as long as a failover takes, unless a partition does not exist."""
    longest_ms = client.failover_timeout_ms if patience_ms is None else patience_ms

    def should_retry(failure: Failure, retries: int, elapsed_ms: int) -> bool:
        is_unknown = isinstance(failure, ApiError) and failure.code is ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
        return is_retriable(failure) and elapsed_ms < min(longest_ms, TOPIC_PATIENCE_MS if is_unknown else longest_ms)

    return find_offsets(
        client,
        client.clock,
        dict.fromkeys(partitions, bound.timestamp),
        bound.isolation,
        should_retry=should_retry,
        topics=client.known_topics(),
        longest_timeout_ms=client.request_timeout_ms,
    )


def read_bounds(
    client: ClusterClient, partitions: Collection[TopicPartition], *bounds: Bound, patience_ms: int | None = None
) -> tuple[list[dict[TopicPartition, int]], dict[str, str]]:
    """Return the offsets at each bound in turn, and the reasons of the topics that lack one."""
    found, failures = [], dict[str, str]()
    for bound in bounds:
        offsets = offsets_at(client, [each for each in partitions if each.topic not in failures], bound, patience_ms)
        for each, failure in offsets.failures.items():
            reason = describe(failure.code, None) if isinstance(failure, ApiError) else failure
            failures.setdefault(each.topic, f"{each}: {reason}")
        found.append(offsets.found)
    return found, failures


def partitions_of(name: str, count: int) -> list[TopicPartition]:
    """Return the partitions of a topic that has so many."""
    return [TopicPartition(name, number) for number in range(count)]
