"""Finds the replicas that were reassigned while their broker was down."""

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


def remove_kept(cluster, topic):
    """Remove the leftovers with records that the leader lacks: add their broker to the partition, and remove it."""
    for number, holders in leftovers(cluster, topic).items():
        warning = f"{topic}-{number} stays: the leader lacks some of its records"
        if kept := {each for each in holders if warning in cluster.brokers[each].log_file.read_text(errors="replace")}:
            _, replicas, _ = partitions_of(cluster.brokers[0], topic)[number]
            cluster.reassign(topic, number, sorted(replicas | kept))
            cluster.reassign(topic, number, sorted(replicas))
