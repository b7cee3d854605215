"""Consumer group lag: values, limits, and the requests to leaders."""

from types import SimpleNamespace

import pytest

from odradek.broker.coordinators.groups.assignment.model import CurrentAssignment, TopicMetadata
from odradek.broker.coordinators.groups.classic.group import ClassicGroup
from odradek.broker.coordinators.groups.consumer.group import ConsumerGroup
from odradek.broker.coordinators.groups.group_offsets import CommittedOffset, OffsetAndMetadata
from odradek.broker.coordinators.groups.lag import consumer_groups, high_watermarks
from odradek.broker.coordinators.groups.lag.consumer_groups import LagMeasurement, PartitionLag, TopicLag
from odradek.broker.coordinators.groups.lag.high_watermarks import LeaderHighWatermarks
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages import consumer_protocol_assignment as embedded
from odradek.network.protocol.messages.list_offsets import (
    ListOffsetsPartitionResponse,
    ListOffsetsResponse,
    ListOffsetsTopicResponse,
)
from odradek.timer.clock import ManualClock

END = 100


def group(group_id, members=0, kind=ClassicGroup, **topics):
    made = kind.make(group_id, ManualClock())
    names = [f"member-{number}" for number in range(members)]
    made.members.update({name: SimpleNamespace(member_id=name, assignment=b"") for name in names})
    for topic, offsets in topics.items():
        for number, offset in enumerate(offsets):
            made.offsets.committed[TopicPartition(topic, number)] = CommittedOffset(0, OffsetAndMetadata(offset))
    return made


def measure(*groups, limit=100, ends=lambda wanted: dict.fromkeys(wanted, END), pause=lambda: None, **options):
    return LagMeasurement(lambda: groups, ends, pause, limit, **options).take()


@pytest.mark.parametrize("kind", [ClassicGroup, ConsumerGroup])
def test_lag_is_never_negative_and_needs_a_commit(kind):
    sample = measure(group("g", 2, kind, t=[40, END + 5, -1]))
    assert sample.members == {"g": 2}
    assert sample.topics == [TopicLag("g", "t", 145, 60, [PartitionLag(0, 40, 60), PartitionLag(1, 105, 0)])]


def test_both_protocols_tell_their_generation_and_the_partitions_that_members_have():
    classic, modern = group("a", 2, t=[0, 0], u=[0]), group("b", 1, ConsumerGroup, t=[0, 0], u=[0])
    held = embedded.ConsumerProtocolAssignment(assigned_partitions=[embedded.TopicPartition(topic="t", partitions=[1])])
    classic.members["member-0"].assignment, classic.members["member-1"].assignment = held.encode_versioned(0), b"?"
    modern.topics = {"t": TopicMetadata(b"t" * 16, 2)}
    modern.assignments["member-0"] = CurrentAssignment(assigned=frozenset({(b"t" * 16, 1)}))
    classic.generation_id, modern.epoch = 66, 5
    sample = measure(classic, modern)
    assert sample.generations == {"a": 66, "b": 5}
    assert [[each.is_assigned for each in topic.partitions] for topic in sample.topics] == [[False, True], [False]] * 2
    assert measure(classic, modern, limit=1).generations == {"a": 66}


def test_an_unknown_high_watermark_gives_no_lag_instead_of_zero():
    sample = measure(group("g", t=[1, 2], u=[3]), ends=lambda _: {TopicPartition("t", 0): END})
    assert [(each.topic, each.lag) for each in sample.topics] == [("t", 99), ("u", None)]
    assert sample.topics[0].partitions[1] == PartitionLag(1, 2, None)
    assert sample.unavailable == 2


def test_sums_stay_complete_when_partitions_exceed_the_limit():
    sample = measure(group("a", t=[0] * 3), group("b", t=[0] * 3), group("c", t=[0]), limit=4)
    assert [(len(each.partitions), each.lag) for each in sample.topics] == [(3, 300), (0, 300), (1, 100)]
    assert (sample.summed_only, sample.omitted) == (3, 0)


def test_groups_with_members_are_kept_first():
    sample = measure(group("b", t=[0]), group("a", t=[0], u=[0, 0]), group("z", 1, t=[0]), limit=2)
    assert list(sample.members) == ["z", "a"]
    assert [(each.group_id, each.topic) for each in sample.topics] == [("z", "t"), ("a", "t")]
    assert sample.omitted == 3


def test_a_very_long_group_id_is_omitted():
    sample = measure(group("g" * (consumer_groups.MAX_GROUP_ID + 1), t=[0]))
    assert (sample.members, sample.topics, sample.omitted) == ({}, [], 1)


def test_without_partition_series_only_sums_remain():
    sample = measure(group("g", t=[1, 2]), partitions=False)
    assert (sample.topics, sample.summed_only) == ([TopicLag("g", "t", 3, 197)], 0)


def test_thousands_of_offsets_are_read_in_slices_without_the_lock():
    large, held = group("g", t=[0] * 5_000), []
    sample = measure(large, pause=lambda: held.append(large.lock._is_owned()))
    assert sample.topics[0].lag == 5_000 * END
    assert len(held) >= 2 * 5_000 // consumer_groups.SLICE
    assert not any(held)


def test_each_leader_is_asked_in_small_requests_and_fails_alone():
    leaders = {"here": 0, "there": 1, "refused": 1, "down": 2, "offline": None}
    asked = []

    def ask(leader, request):
        asked.append((leader, sum(len(topic.partitions) for topic in request.topics)))
        if leader == 2:
            raise OSError("unreachable")
        return ListOffsetsResponse(topics=[answer(topic) for topic in request.topics])

    def answer(topic):
        error = ErrorCode.TOPIC_AUTHORIZATION_FAILED if topic.name == "refused" else ErrorCode.NONE
        partitions = [
            ListOffsetsPartitionResponse(partition_index=each.partition_index, error_code=error, offset=7)
            for each in topic.partitions
        ]
        return ListOffsetsTopicResponse(name=topic.name, partitions=partitions)

    count = high_watermarks.PER_REQUEST
    ends = LeaderHighWatermarks(0, lambda each: leaders[each.topic], lambda _: 3, ask, lambda: None)
    found = ends([TopicPartition(topic, number) for topic in leaders for number in range(2 * count)])
    assert {(each.topic, offset) for each, offset in found.items()} == {("here", 3), ("there", 7)}
    assert len(found) == 4 * count
    assert asked == [(1, count)] * 4 + [(2, count)]
