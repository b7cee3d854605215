"""An error of one partition in LeaderAndIsr or StopReplica does not affect the other partitions of the request."""

from pathlib import Path
from types import SimpleNamespace

import pytest

from odradek.broker.api.leader_and_isr import elected, resigned
from odradek.broker.replication.become_leader_or_follower import RoleChanges
from odradek.broker.replication.partition import Partition
from odradek.controller.zk.session import SessionExpiredError
from odradek.log.files.partition_metadata import PartitionMetadataFile
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages.leader_and_isr import (
    LeaderAndIsrPartitionState,
    LeaderAndIsrRequest,
    LeaderAndIsrTopicState,
)
from odradek.network.protocol.messages.stop_replica import (
    StopReplicaPartitionState,
    StopReplicaRequest,
    StopReplicaTopicState,
)
from odradek.network.protocol.uuids import ZERO_UUID
from tests.unit.broker.harness import LeadingBroker

IDS = {name: name.encode() * 16 for name in "abc"}
A, B, C = (TopicPartition(name, 0) for name in IDS)


def tell(broker, leader, epoch=1, ids=IDS):
    """Returns the error of each topic, and the topics whose role changed."""
    state = LeaderAndIsrPartitionState(
        leader=leader, leader_epoch=epoch, isr=[1, 2], partition_epoch=epoch, replicas=[1, 2], is_new=True
    )
    topics = [LeaderAndIsrTopicState(topic_name=name, topic_id=ids[name], partition_states=[state]) for name in ids]
    changed = []
    response = RoleChanges(broker.manager).become_leader_or_follower(
        LeaderAndIsrRequest(controller_id=1, controller_epoch=1, topic_states=topics),
        7,
        lambda leaders, followers: changed.extend(each.topic_partition for each in [*leaders, *followers]),
    )
    return [topic.partition_errors[0].error_code for topic in response.topics], changed


def fail_for_b(monkeypatch, owner, method, error):
    real = getattr(owner, method)

    def failing(first, *arguments, **options):
        if getattr(first, "topic_partition", first) == B:
            raise error
        return real(first, *arguments, **options)

    monkeypatch.setattr(owner, method, failing)


@pytest.mark.parametrize("leader", [1, 2])
def test_a_directory_of_another_topic_id_is_kept_and_fails_alone(tmp_path, leader):
    broker = LeadingBroker(tmp_path)
    directory = Path(broker.directory, "b-0")
    directory.mkdir()
    metadata = PartitionMetadataFile(directory, broker.directory)
    metadata.write(b"x" * 16)

    errors, changed = tell(broker, leader)

    assert errors == [ErrorCode.NONE, ErrorCode.INCONSISTENT_TOPIC_ID, ErrorCode.NONE]
    assert changed == [A, C]
    assert metadata.read() == b"x" * 16


@pytest.mark.parametrize("leader", [1, 2])
@pytest.mark.parametrize("epoch", [1, 2])
def test_a_topic_goes_by_its_name_while_the_controller_tells_no_ids(tmp_path, leader, epoch):
    broker = LeadingBroker(tmp_path)
    broker.alive(1, 2)
    tell(broker, leader)
    partition = broker.manager.partitions.get(A)
    tell(broker, leader, epoch, {"a": ZERO_UUID})
    assert (partition.topic_id, partition.log.topic_id) == (ZERO_UUID, IDS["a"])
    tell(broker, leader, epoch)
    assert partition.topic_id == IDS["a"]


@pytest.mark.parametrize("method", ["known_topic_id", "make_follower"])
def test_a_leader_that_cannot_follow_stops_leading_and_obeys_the_next_request(tmp_path, monkeypatch, method):
    broker = LeadingBroker(tmp_path)
    tell(broker, 1)
    with monkeypatch.context() as patch:
        fail_for_b(patch, Partition, method, SessionExpiredError())
        assert tell(broker, 2, epoch=2) == ([ErrorCode.NONE, ErrorCode.UNKNOWN_SERVER_ERROR, ErrorCode.NONE], [A, C])
    assert not broker.manager.partitions.leaders()

    assert tell(broker, 2, epoch=2)[1] == [B]


def test_a_replica_that_cannot_be_removed_fails_alone(tmp_path, monkeypatch):
    broker = LeadingBroker(tmp_path)
    tell(broker, 1)
    fail_for_b(monkeypatch, broker.manager, "remove_partition", RuntimeError())
    state = StopReplicaPartitionState(leader_epoch=-2, delete_partition=True)
    topics = [StopReplicaTopicState(topic_name=name, partition_states=[state]) for name in IDS]
    deleted = []

    response = RoleChanges(broker.manager).stop_replicas(
        StopReplicaRequest(controller_id=1, controller_epoch=1, topic_states=topics),
        3,
        lambda tp, _: deleted.append(tp),
    )

    assert [each.error_code for each in response.partition_errors] == [0, ErrorCode.UNKNOWN_SERVER_ERROR, 0]
    assert deleted == [A, C]


def test_a_failure_of_a_coordinator_is_logged_and_does_not_end_the_request(caplog):
    def fail(*_):
        raise RuntimeError

    broker = SimpleNamespace(coordinator_hooks={"b": SimpleNamespace(on_election=fail, on_resignation=fail)})
    elected(broker, "b", 0, SimpleNamespace(leader_epoch=1))
    resigned(broker, "b", 0, 2)
    assert caplog.messages == ["b-0: the coordinator cannot take over", "b-0: the coordinator cannot resign"]
