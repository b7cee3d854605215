"""The lag of share groups: what a sample holds, its limits, and share coordinators that do not respond."""

from __future__ import annotations

from odradek.broker.coordinators.groups.lag.consumer_groups import MAX_GROUP_ID, PartitionLag, TopicLag
from odradek.broker.coordinators.groups.lag.share_groups import (
    MAX_PENDING,
    SUMMARY_WAIT_MS,
    ShareLagMeasurement,
    SummaryReader,
)
from odradek.broker.coordinators.groups.share.group import ShareGroup, ShareMember
from odradek.broker.coordinators.groups.share.ledger import Ledger, TopicEntry
from odradek.broker.coordinators.share.persister import ShareKey, StateSummary
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.timer.clock import ManualClock

STARTED = StateSummary(1, 0, 3, 2)


def group(name, partitions, *, members=0, topic_id=b"t"):
    made = ShareGroup(name)
    made.members = {str(number): ShareMember() for number in range(members)}
    made.ledger = Ledger(initialized={topic_id: TopicEntry("t", frozenset(range(partitions)))})
    return made


def sample(groups, summaries=None, leaderless=(), limit=100, **options):
    def read(keys):
        found = {key: (summaries or {}).get(key.partition, STARTED) for key in keys}
        return {key: each for key, each in found.items() if each is not None}

    def ends(partitions):
        return {each: 10 for each in partitions if each.partition not in leaderless}

    return ShareLagMeasurement({b"t"}, read, ends, lambda: None, limit, **options).take(groups)


def test_only_started_partitions_have_series_and_failures_are_counted():
    found = sample([group("g", 4, members=2)], {1: StateSummary(1, 0, -1, -1), 2: None}, leaderless=[3])
    assert found.members == {"g": 2}
    assert found.topics == [TopicLag("g", "t", 6, 5, [PartitionLag(0, 3, 5), PartitionLag(3, 3, None)])]
    assert found.unavailable == 2


def test_there_is_no_sample_without_share_groups_and_no_series_of_deleted_topics():
    assert sample([]) is None
    assert sample([group("g", 1, topic_id=b"deleted")]).topics == []


def test_the_limit_keeps_groups_with_members_first():
    groups = [group("a", 2), group("b", 4), group("c", 1, members=1), group("x" * (MAX_GROUP_ID + 1), 8, members=1)]
    found = sample(groups, limit=2)
    assert found.members == {"c": 1, "a": 0}
    assert [(each.group_id, each.lag, len(each.partitions)) for each in found.topics] == [("c", 5, 1), ("a", 10, 0)]
    assert (found.summed_only, found.omitted) == (2, 12)


def test_without_partitions_there_are_only_sums():
    found = sample([group("g", 2)], partitions=False)
    assert (found.topics, found.summed_only) == ([TopicLag("g", "t", 6, 10)], 0)


class ImpatientClock(ManualClock):
    def wait(self, condition, timeout_ms):
        self.advance(timeout_ms)
        return False


class Persister:
    """Partition 0 is answered, 1 fails, and the others wait."""

    def __init__(self):
        self.waiting = []

    def summarize(self, key, on_done):
        if key.partition > 1:
            self.waiting.append(on_done)
        else:
            on_done(ApiError(ErrorCode.NOT_COORDINATOR) if key.partition else STARTED)


def test_a_silent_share_coordinator_costs_bounded_time_and_requests():
    persister, clock = Persister(), ImpatientClock()
    reader, began = SummaryReader(lambda: persister, clock, lambda: None), clock.monotonic_ms()
    keys = [ShareKey("g", b"t", number) for number in range(MAX_PENDING + 100)]
    assert reader.read(keys[:3]) == {keys[0]: STARTED}
    assert clock.monotonic_ms() - began == SUMMARY_WAIT_MS
    for _ in range(2):
        reader.read(keys)
        assert len(persister.waiting) == MAX_PENDING
    for on_done in persister.waiting:
        on_done(STARTED)
    assert reader.read(keys[:2]) == {keys[0]: STARTED}
