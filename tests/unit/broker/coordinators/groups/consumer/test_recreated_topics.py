"""Assignments follow topic ids, without any notice of the deletion."""

import pytest

from tests.support.consumer_groups import Client, consumer_coordinator


@pytest.mark.parametrize("is_offline", [False, True])
def test_a_member_gives_up_the_old_topic_and_gets_the_new_one(is_offline):
    coordinator = consumer_coordinator()
    topics = coordinator.topics
    topics.set("t", 2)
    member = Client(coordinator, "m", "t")
    member.join()
    assert member.owned == topics.partitions("t")
    topics.set("t", 0)
    topics.set("t", 2)
    if is_offline:
        member.coordinator = consumer_coordinator(coordinator.log, topics=topics)
    member.beat()
    assert member.owned == frozenset()
    member.beat()
    assert member.owned == topics.partitions("t")
