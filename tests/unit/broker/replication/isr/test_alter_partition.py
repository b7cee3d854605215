"""Proposals for a topic whose id the controller does not know, because it is deleted or the protocol is old."""

import pytest

from odradek.broker.replication.isr.alter_partition import AlterPartitionManager
from odradek.broker.replication.isr.state import LeaderAndIsr, LeaderRecoveryState
from odradek.broker.replication.leader.isr_changes import maybe_shrink_isr
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages import alter_partition as ap
from odradek.network.protocol.uuids import ZERO_UUID
from odradek.timer.clock import ManualClock
from odradek.timer.scheduler import ManualScheduler
from tests.unit.broker.harness import LeadingBroker
from tests.unit.broker.replication.test_partition_errors import tell

OLD, NEW = b"o" * 16, b"n" * 16
PROPOSAL = LeaderAndIsr(1, 0, (1,), LeaderRecoveryState.RECOVERED, 0)


class Leader:
    """Its metadata and its controller know only the new topic."""

    def __init__(self, version):
        self.version, self.requests, self.answers = version, [], {}
        self.clock = ManualClock()
        self.scheduler = ManualScheduler(self.clock)
        self.manager = AlterPartitionManager(1, lambda: 7, self, self.scheduler)

    def send(self, api, build, callback, max_version=None):
        self.requests.append((build(max_version or self.version), callback))

    def propose(self, topic_id, partition):
        def keep(answer):
            self.answers[topic_id, partition] = answer

        self.manager.submit(TopicPartition("t", partition), topic_id, PROPOSAL, keep)

    def answer(self):
        request, callback = self.requests.pop(0)
        topics = []
        for topic in request.topics:
            code = ErrorCode.NONE if topic.topic_id == NEW else ErrorCode.UNKNOWN_TOPIC_ID
            partitions = [
                ap.PartitionDataResponse(partition_index=each.partition_index, error_code=code, leader_id=1, isr=[1])
                for each in topic.partitions
            ]
            topics.append(ap.TopicDataResponse(topic_id=topic.topic_id, partitions=partitions))
        callback(ap.AlterPartitionResponse(topics=topics))

    def wait(self):
        self.clock.advance(2_000)
        self.scheduler.tick()


@pytest.mark.parametrize("version", [2, 3])
def test_a_proposal_of_a_deleted_topic_does_not_block_its_successor(version):
    leader = Leader(version)
    for topic_id in (OLD, NEW):
        leader.propose(topic_id, 0)
        leader.answer()
    leader.wait()
    assert leader.answers == {(OLD, 0): ErrorCode.UNKNOWN_TOPIC_ID, (NEW, 0): PROPOSAL}


@pytest.mark.parametrize("ids", [(OLD, NEW), (NEW, OLD)])
def test_each_proposal_is_sent_with_its_own_topic_id(ids):
    leader = Leader(3)
    leader.propose(NEW, 9)  # the others wait for its response
    for partition, topic_id in enumerate(ids):
        leader.propose(topic_id, partition)
    leader.answer()
    leader.answer()
    leader.wait()
    assert [leader.answers[each, ids.index(each)] for each in (OLD, NEW)] == [ErrorCode.UNKNOWN_TOPIC_ID, PROPOSAL]


@pytest.mark.parametrize("is_deleted", [False, True])
def test_a_leader_asks_again_by_name_once_a_controller_without_ids_has_told_it(tmp_path, is_deleted):
    broker, leader = LeadingBroker(tmp_path), Leader(3)
    broker.manager.alter_partition = leader.manager
    broker.lead([1, 2])
    maybe_shrink_isr(broker.partition, [2])
    leader.answer()
    assert not leader.requests
    if is_deleted:
        broker.delete()
    else:
        tell(broker, 1, ids={"t": ZERO_UUID})
    leader.wait()
    asked = [(each.topic_name, each.topic_id) for request, _ in leader.requests for each in request.topics]
    assert asked == ([] if is_deleted else [("t", ZERO_UUID)])
