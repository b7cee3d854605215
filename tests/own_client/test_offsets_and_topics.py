import pytest

from odradek.client.admin.topics import create_topic, partition_count
from odradek.client.offsets import EARLIEST, LATEST, find_offsets
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.network.protocol.messages.list_offsets import ListOffsetsResponse
from odradek.network.socket_wrappers import AuthenticationFailed
from tests.own_client.topics import login
from tests.support import wire
from tests.support.lost_responses import lose_responses


def find(client, timestamps, retries=50):
    return find_offsets(
        client,
        client.clock,
        timestamps,
        0,
        should_retry=lambda _, done, __: done < retries,
        topics=client.known_topics(),
    )


def test_offsets_follow_a_leader_through_a_lost_response(client, topic, monkeypatch):
    topic.write(b"a", b"b")
    client.topic(topic.name)
    topic.move()
    lose_responses(monkeypatch, ListOffsetsResponse, lambda number: number == 2)
    assert find(client, {topic.first: LATEST, topic.second: EARLIEST}) == ({topic.first: 2, topic.second: 0}, {})


def test_each_partition_has_an_offset_or_a_failure(client, topic):
    unknown = [TopicPartition(topic.name, 2), TopicPartition("absent", 0)]
    found, failures = find(client, dict.fromkeys([topic.first, *unknown], wire.now_ms()), retries=1)
    assert found == {topic.first: -1}
    assert {each: error.code for each, error in failures.items()} == dict.fromkeys(
        unknown, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
    )


def test_offsets_of_a_revoked_login_are_not_retried(cluster, topic, monkeypatch):
    with login(cluster) as (client, revoke):
        assert find(client, {topic.first: LATEST}).found == {topic.first: 0}
        revoke()
        lose_responses(monkeypatch, ListOffsetsResponse, lambda number: True)
        with pytest.raises(AuthenticationFailed):
            find(client, {topic.first: LATEST})


def test_an_existing_topic_is_an_error_unless_it_is_expected(client, topic):
    assert not create_topic(client, topic.name, exist_ok=True)
    with pytest.raises(ApiError) as caught:
        create_topic(client, topic.name)
    assert caught.value.code is ErrorCode.TOPIC_ALREADY_EXISTS


def test_counting_partitions_creates_a_valid_topic(topic):
    with topic.impatient_client() as client:
        assert partition_count(client, client.clock, topic.name, 0) == 2
        assert partition_count(client, client.clock, wire.fresh_name(), 60_000) == 1
        with pytest.raises(ApiError) as caught:
            partition_count(client, client.clock, "a/b", 60_000)
    assert caught.value.code is ErrorCode.INVALID_TOPIC_EXCEPTION
