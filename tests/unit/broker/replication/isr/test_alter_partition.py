"""Proposals of a topic that is deleted, and perhaps created again, while they are pending."""

import pytest

from odradek.broker.replication.isr.alter_partition import AlterPartitionManager
from odradek.broker.replication.isr.state import LeaderAndIsr, LeaderRecoveryState
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages import alter_partition as ap
from odradek.timer.clock import ManualClock
from odradek.timer.scheduler import ManualScheduler

OLD, NEW = b"o" * 16, b"n" * 16
PROPOSAL = LeaderAndIsr(1, 0, (1,), LeaderRecoveryState.RECOVERED, 0)


class Leader:
    """Its metadata and its controller know only the new topic."""

    def __init__(self, version):
        self.version, self.requests, self.answers = version, [], []
        self.manager = AlterPartitionManager(1, lambda: 7, self, ManualScheduler(ManualClock()))

    def send(self, api, build, callback, max_version=None):
        self.requests.append((build(self.version), callback))

    def propose(self, topic_id, partition):
        self.manager.submit(TopicPartition("t", partition), topic_id, PROPOSAL, self.answers.append)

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


@pytest.mark.parametrize("version", [2, 3])
def test_a_proposal_of_a_deleted_topic_does_not_block_its_successor(version):
    leader = Leader(version)
    for topic_id in (OLD, NEW):
        leader.propose(topic_id, 0)
        leader.answer()
    assert leader.answers == [ErrorCode.UNKNOWN_TOPIC_ID, PROPOSAL]


@pytest.mark.parametrize("ids", [(OLD, NEW), (NEW, OLD)])
def test_each_proposal_is_sent_with_its_own_topic_id(ids):
    leader = Leader(3)
    leader.propose(NEW, 9)  # the others wait for its response
    for partition, topic_id in enumerate(ids):
        leader.propose(topic_id, partition)
    leader.answer()
    leader.answer()
    assert leader.answers[1:] == [PROPOSAL if each == NEW else ErrorCode.UNKNOWN_TOPIC_ID for each in ids]
