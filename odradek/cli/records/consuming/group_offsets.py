"""Reads and commits the offsets of a member, with the classic or the consumer protocol."""

from __future__ import annotations

from collections.abc import Collection, Mapping

from odradek.client.cures import describe
from odradek.client.errors import CommandError
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.client.connection_pool import UnsupportedVersion
from odradek.network.client.group_offsets import Committed, Membership, commit_offsets, fetch_offsets
from odradek.network.protocol.errors import ErrorCode
from odradek.timer.clock import Clock
from odradek.timer.polling import wait_until


def stable_offsets(
    client: ClusterClient, clock: Clock, group: str, partitions: Collection[TopicPartition]
) -> dict[TopicPartition, int]:
    """The offsets that the group has, once no transaction is about to change them. Raises CommandError."""
    found: dict[tuple[str, int], Committed] = {}

    def is_stable() -> bool:
        try:
            found.update(fetch_offsets(client, group, partitions, stable=True))
        except UnsupportedVersion:  # Kafka before 2.5 does not tell of transactions, so Java's consumer reads on too
            found.update(fetch_offsets(client, group, partitions))
        return all(each.error is not ErrorCode.UNSTABLE_OFFSET_COMMIT for each in found.values())

    wait_until(is_stable, clock, client.failover_timeout_ms, interval_ms=200)
    for place, each in found.items():
        if each.error:
            raise CommandError(f"group {group}, {TopicPartition(*place)}: {describe(each.error, None)}")
    return {TopicPartition(*place): each.offset for place, each in found.items() if each.offset >= 0}


def commit_errors(
    client: ClusterClient, clock: Clock, group: str, offsets: Mapping[TopicPartition, int], membership: Membership
) -> set[ErrorCode]:
    """Commit, and return the errors that remain after retries."""
    texts: dict[tuple[str, int], tuple[int, str]] = {place: (offset, "") for place, offset in offsets.items()}
    timeout_ms = client.failover_timeout_ms
    errors: set[ErrorCode] = set()

    def is_settled() -> bool:
        """A commit times out while a dead broker is still an in-sync replica of the offsets topic."""
        nonlocal errors
        results = commit_offsets(client, group, texts, timeout_ms, membership)
        # The offsets of a deleted topic are of no use.
        errors = set(results.values()) - {ErrorCode.NONE, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION}
        return not any(code.retriable for code in errors)

    wait_until(is_settled, clock, timeout_ms, interval_ms=200)
    return errors
