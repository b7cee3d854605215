"""How many bytes the replicas of each broker take, as its log directories say."""

from __future__ import annotations

from collections.abc import Iterable

import click

from odradek.client.admin.log_dirs import Sizes, describe_log_dirs, largest_replicas, replica_sizes
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.network.protocol.messages.describe_log_dirs import DescribeLogDirsResponse
from odradek.network.socket_wrappers import ConnectionFailed

_TIMEOUT_MS = 5_000


def sizes_on(client: ClusterClient, broker_id: int, partitions: Iterable[TopicPartition] | None = None) -> Sizes:
    """Bytes of the replicas on a broker, all or only these. Replicas on their way between two directories of the
    broker do not count twice; a directory that failed counts nothing. Raises ApiError and ConnectionFailed."""
    return replica_sizes(_described(client, broker_id, partitions))


def _described(
    client: ClusterClient, broker_id: int, partitions: Iterable[TopicPartition] | None
) -> DescribeLogDirsResponse:
    response = describe_log_dirs(client, broker_id, partitions, _TIMEOUT_MS)
    if response.error_code:
        raise ApiError(ErrorCode.of(response.error_code), f"cannot describe the log directories of broker {broker_id}")
    return response


def all_sizes(client: ClusterClient) -> dict[int, Sizes | None]:
    """Bytes of the replicas on every broker; None, with a warning, for one that does not answer."""
    found: dict[int, Sizes | None] = {}
    for broker_id in sorted(client.brokers()):
        try:
            response = _described(client, broker_id, None)
            found[broker_id] = replica_sizes(response)
            if any(each.error_code for each in response.results):
                click.echo(f"the sizes of broker {broker_id} leave out an offline log directory", err=True)
        except (ApiError, ConnectionFailed) as error:
            click.echo(f"cannot read the replica sizes of broker {broker_id}: {error}", err=True)
            found[broker_id] = None
    return found


def largest_sizes(client: ClusterClient) -> Sizes:
    """Bytes of the largest replica of every partition: what a new replica will have to copy."""
    return largest_replicas(filter(None, all_sizes(client).values()))
