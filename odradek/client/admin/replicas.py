"""Reassigns partitions and elects their leaders. The functions raise CommandError if the whole request is refused."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence

from odradek.client.refusals import check_code
from odradek.log.topic_partition import TopicPartition, by_topic
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.protocol.messages.alter_partition_reassignments import (
    AlterPartitionReassignmentsRequest,
    ReassignablePartition,
    ReassignableTopic,
)
from odradek.network.protocol.messages.elect_leaders import ElectLeadersRequest, TopicPartitions
from odradek.network.protocol.replica_tags import MARK

ELECTIONS = {"preferred": 0, "unclean": 1}
_RESPONSE_MS = 10_000
"""How much longer than the controller a client waits."""

Results = dict[TopicPartition, tuple[int, str | None]]
"""The error code and message of each partition."""


def reassign(client: ClusterClient, targets: Mapping[TopicPartition, Sequence[int] | None], timeout_ms: int) -> Results:
    """Start reassignments, and cancel those whose target is None."""
    topics = []
    for name, numbers in by_topic(targets).items():
        own = ((number, targets[TopicPartition(name, number)]) for number in numbers)
        moved = [ReassignablePartition(partition_index=n, replicas=None if to is None else list(to)) for n, to in own]
        topics.append(ReassignableTopic(name=name, partitions=moved))
    request = AlterPartitionReassignmentsRequest(timeout_ms=timeout_ms, topics=topics)
    response = client.call_controller(request, timeout_ms + _RESPONSE_MS)
    check_code(response.error_code, response.error_message)
    return {
        TopicPartition(topic.name, each.partition_index): (each.error_code, each.error_message)
        for topic in response.responses
        for each in topic.partitions
    }


def end_widening(client: ClusterClient) -> None:
    """Keep the controller from adding replicas to the topics that are new so far. Kafka ignores the request."""
    client.call_controller(AlterPartitionReassignmentsRequest(unknown_tags=MARK))


def elect_leaders(
    client: ClusterClient,
    partitions: Iterable[TopicPartition] | None = None,
    kind: str = "preferred",
    timeout_ms: int = 60_000,
    *,
    drains: bool = True,
) -> Results:
    """Elect the leaders of these partitions, or of all that need it. Unless it `drains`, the old one goes at once."""
    request = ElectLeadersRequest(election_type=ELECTIONS[kind], topic_partitions=None, timeout_ms=timeout_ms)
    if partitions is not None:
        request.topic_partitions = [
            TopicPartitions(topic=it, partitions=own) for it, own in by_topic(partitions).items()
        ]
    if not drains:
        request.unknown_tags = MARK
    response = client.call_controller(request, timeout_ms + _RESPONSE_MS)
    check_code(response.error_code, None)
    return {
        TopicPartition(result.topic, each.partition_id): (each.error_code, each.error_message)
        for result in response.replica_election_results
        for each in result.partition_result
    }
