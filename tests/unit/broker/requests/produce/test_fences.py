"""A thread that a disk has stopped acknowledges nothing for a partition whose leadership may have moved meanwhile."""

import pytest

from odradek.broker.replication.partition import Partition
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages.produce import PartitionProduceData
from tests.support.wire import batch, produce_request
from tests.unit.broker.requests.driven import driven_broker
from tests.unit.broker.requests.produce.producing import create_topic


def test_writes_from_before_the_call_that_hangs_fail_too(tmp_path, monkeypatch):
    append = Partition.append_run

    def hang(partition, run):
        if partition.topic_partition.partition == 2:
            broker.context.replica_manager.partitions.availability.fence_appends(
                TopicPartition("t", number) for number in (0, 2)
            )
        return append(partition, run)

    def errors(acks):
        request = produce_request("t", batch([b"v"]), acks=acks)
        request.topic_data[0].partition_data += [PartitionProduceData(index=n, records=batch([b"v"])) for n in (1, 2)]
        return [each.error_code for each in broker.call(request, 11).responses[0].partition_responses]

    with driven_broker(tmp_path) as broker:
        create_topic(broker, "t", 3)
        broker.set_leader("t", 0, 1, [1, 2])
        with monkeypatch.context() as patch:
            patch.setattr(Partition, "append_run", hang)
            for acks in (1, -1):
                assert sorted(errors(acks)) == [ErrorCode.NONE, *[ErrorCode.NOT_LEADER_OR_FOLLOWER] * 2]
        assert errors(1) == [ErrorCode.NONE] * 3


@pytest.mark.parametrize("is_created_again", [False, True])
def test_a_write_fails_if_its_replica_is_deleted_during_the_call_that_hangs(tmp_path, monkeypatch, is_created_again):
    """A StopReplica takes the partitions out of their slots, waits for the stuck one's lock, and then fences them."""
    append, tp = Partition.append_run, TopicPartition("t", 0)

    def hang(partition, run):
        moved = append(partition, run)
        partitions = broker.context.replica_manager.partitions
        partitions.remove(tp)
        partitions.availability.fence_appends([tp])
        if is_created_again:
            partitions.put(tp, Partition(tp, partition.environment))
        return moved

    with driven_broker(tmp_path) as broker:
        create_topic(broker, "t", 1)
        monkeypatch.setattr(Partition, "append_run", hang)
        response = broker.call(produce_request("t", batch([b"v"]), acks=1), 11)
        assert response.responses[0].partition_responses[0].error_code == ErrorCode.NOT_LEADER_OR_FOLLOWER
