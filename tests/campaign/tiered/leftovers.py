"""The runbook's removal of a replica that was reassigned while its broker was down."""

from odradek.network.protocol.messages.alter_partition_reassignments import (
    AlterPartitionReassignmentsRequest,
    ReassignablePartition,
    ReassignableTopic,
)
from tests.support.polling import eventually
from tests.support.replication import partitions_of, seen_partitions


def reassignment(topic, number, replicas):
    wanted = ReassignablePartition(partition_index=number, replicas=replicas)
    topics = [ReassignableTopic(name=topic, partitions=[wanted])]
    return AlterPartitionReassignmentsRequest(topics=topics, timeout_ms=3_000)


def reassign(cluster, topic, number, replicas):
    """Returns when every running broker sees exactly these replicas, all in sync."""
    with cluster.client() as client:
        response = client.call_controller(reassignment(topic, number, sorted(replicas)))
    assert (response.error_code, response.responses[0].partitions[0].error_code) == (0, 0)

    def is_done():
        return all(seen_partitions(each, topic).get(number, ())[1:] == (replicas, replicas) for each in cluster.running)

    eventually(is_done, f"the reassignment of {topic}-{number} to {replicas}", 120)


def remove_leftovers(cluster, topic):
    """Add each such broker to the partition and remove it again. Returns the number of leftover directories."""
    count = 0
    for number, (_, replicas, _) in partitions_of(cluster.brokers[0], topic).items():
        holders = {each.broker_id for each in cluster.brokers if (each.data / f"{topic}-{number}").exists()}
        if leftovers := holders - replicas:
            reassign(cluster, topic, number, replicas | leftovers)
            reassign(cluster, topic, number, replicas)
            count += len(leftovers)
    return count
