"""Finds the directories that running brokers have of partitions that nobody serves, for `odradek cluster health`."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import NamedTuple

from odradek.client.admin.log_dirs import directories_of, replicas_in
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.client.cluster_metadata import PartitionMetadata

REMEDY = (
    "running brokers have directories of partitions that nobody serves, as after a restore of ZooKeeper. To keep their "
    "records, stop the brokers, copy the most recent directory to each assigned broker that lacks it, and start them"
)


class UnusedLog(NamedTuple):
    """A partition's directory in the log directory `log_dir` of a running broker."""

    partition: TopicPartition
    broker: int
    log_dir: str

    def __str__(self) -> str:
        return f"{self.partition} in {self.log_dir} on broker {self.broker}"


def unused_logs(
    client: ClusterClient,
    broker: int,
    partitions: Mapping[TopicPartition, PartitionMetadata],
    missing: Collection[TopicPartition],
) -> list[UnusedLog]:
    """The broker's logs that no election considers. Raises like `directories_of`.

    They are of leaderless partitions that are not assigned to it, or of those whose last in-sync copy is `missing`.
    """
    asked = [
        tp for tp, each in partitions.items() if tp in missing or (each.leader < 0 and broker not in each.replicas)
    ]
    found = replicas_in(directories_of(client, broker, asked) if asked else ())
    sizes = {UnusedLog(each.partition, broker, each.directory): each.size for each in found}
    return [log for log, size in sizes.items() if size or broker not in partitions[log.partition].replicas]
