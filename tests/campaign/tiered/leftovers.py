"""The runbook's removal of a replica that was reassigned while its broker was down."""

from odradek.network.protocol.messages.alter_partition_reassignments import (
    AlterPartitionReassignmentsRequest,
    ReassignablePartition,
    ReassignableTopic,
)
from tests.support.replication import partitions_of


def reassignment(topic, number, replicas):
    wanted = ReassignablePartition(partition_index=number, replicas=replicas)
    topics = [ReassignableTopic(name=topic, partitions=[wanted])]
    return AlterPartitionReassignmentsRequest(topics=topics, timeout_ms=3_000)


def leftovers(cluster, topic):
    """The ids of the brokers that have a partition's directory without being its replica, by partition."""
    found = {}
    for number, (_, replicas, _) in partitions_of(cluster.brokers[0], topic).items():
        holders = {each.broker_id for each in cluster.brokers if (each.data / f"{topic}-{number}").exists()}
        if holders - replicas:
            found[number] = holders - replicas
    return found


def remove_leftovers(cluster, topic):
    """Add each such broker to the partition and remove it again. Returns the number of leftover directories."""
    found = leftovers(cluster, topic)
    for number, holders in found.items():
        _, replicas, _ = partitions_of(cluster.brokers[0], topic)[number]
        cluster.reassign(topic, number, sorted(replicas | holders))
        cluster.reassign(topic, number, sorted(replicas))
    return sum(map(len, found.values()))
