"""Reads of the whole cluster that do without the brokers that do not answer."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Any

from odradek.client.admin.log_dirs import describe_log_dirs
from odradek.client.offsets import find_offsets
from odradek.client.routing import Failure
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.client.cluster_metadata import ClusterMetadata
from odradek.network.client.connection_pool import UnsupportedVersion
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.network.socket_wrappers import AuthenticationFailed, ConnectionFailed

BROKER_TIMEOUT_MS = 1_500
"""For one broker of many: a page is not held up by one that is away."""
LISTING_TIMEOUT_MS = 30_000
"""For all ACLs or all quotas, of which there may be thousands."""


def ask_each(brokers: Iterable[int], ask: Callable[[int, int], Any]) -> tuple[dict[int, Any], dict[int, str]]:
    """Call `ask` with each broker and a timeout. Returns the responses by broker, and why the others have none.

    Raises `AuthenticationFailed`.
    """
    answers: dict[int, Any] = {}
    silent: dict[int, str] = {}
    for broker_id in sorted(brokers):
        try:
            answer = ask(broker_id, BROKER_TIMEOUT_MS)
        except AuthenticationFailed:
            raise
        except (ConnectionFailed, ApiError, UnsupportedVersion) as error:
            silent[broker_id] = str(error)
            continue
        code = ErrorCode.of(getattr(answer, "error_code", ErrorCode.NONE))
        if code in (ErrorCode.NONE, ErrorCode.COORDINATOR_LOAD_IN_PROGRESS):
            answers[broker_id] = answer
        else:
            silent[broker_id] = code.name
    return answers, silent


def log_dirs(
    client: ClusterClient, brokers: Iterable[int], *, include_tiers: bool = False, include_damage: bool = False
) -> tuple[dict[int, Any], dict[int, str]]:
    """All directories of the brokers. Needs `Describe` on the cluster."""
    own_fields = {"include_tiers": include_tiers, "include_damage": include_damage}
    return ask_each(
        brokers, lambda broker, timeout_ms: describe_log_dirs(client, broker, None, timeout_ms, **own_fields)
    )


def offsets(
    client: ClusterClient,
    metadata: ClusterMetadata,
    partitions: Iterable[TopicPartition],
    timestamp: int,
    isolation: int = 0,
) -> dict[TopicPartition, int]:
    """Offsets for a timestamp, of the partitions whose leaders answer; -1 where no record is that late."""
    return find_offsets(
        client,
        client.clock,
        {each: timestamp for each in partitions if each.topic in metadata.topics},
        isolation,
        should_retry=_has_moved,
        topics=metadata.topics,
        timeout_ms=BROKER_TIMEOUT_MS,
    ).found


def _has_moved(failure: Failure, retries: int, elapsed_ms: int) -> bool:
    """Whether to retry a failed lookup.

    A page follows a leader that has changed, but does not wait for one that is offline.
    """
    return isinstance(failure, ApiError) and failure.code is ErrorCode.NOT_LEADER_OR_FOLLOWER and retries < 2
