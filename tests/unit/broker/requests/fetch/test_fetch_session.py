"""Fetch sessions (KIP-227), as the broker serves them."""

import pytest

from odradek.broker.requests.fetch_session_cache import EVICTION_MS, NUM_SHARDS
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages.fetch import FetchPartition, FetchRequest, FetchTopic, ForgottenTopic
from tests.unit.broker.harness import TOPIC_ID
from tests.unit.broker.requests.fetch.serving import Link, Server

CONSUMER, FOLLOWER = -1, 2


def leading(directory, slots=1000):
    server = Server(directory, 3, slots)
    for number in range(3):
        server.assign(number, 1, [1], 1)
    return server


@pytest.fixture
def server(tmp_path):
    return leading(tmp_path)


def begin(server, session_id, epoch, numbers=(), forgotten=(), *, version=12, wait_ms=0, replica_id=CONSUMER, **row):
    """Returns the link that gets the response. `row` has further fields of each partition."""
    link, topic = Link(), {"topic": "t", "topic_id": TOPIC_ID}
    rows = [FetchPartition(partition=number, **{"partition_max_bytes": 1 << 20, **row}) for number in numbers]
    request = FetchRequest(
        replica_id=replica_id, max_wait_ms=wait_ms, min_bytes=1, session_id=session_id, session_epoch=epoch,
        topics=[FetchTopic(**topic, partitions=rows)],
        forgotten_topics_data=[ForgottenTopic(**topic, partitions=list(forgotten))],
    )  # fmt: skip
    server.ask((link, request, version))
    return link


def fetch(*arguments, **options):
    (response,) = begin(*arguments, **options).said
    return response


def opened(server, *numbers, **options):
    response = fetch(server, 0, 0, numbers, **options)
    assert (response.error_code, named(response)) == (0, list(numbers))
    return response.session_id


def answers(response):
    return [each for topic in response.responses for each in topic.partitions]


def named(response):
    return [each.partition_index for each in answers(response)]


def test_without_a_session_everything_is_sent(server):
    response = fetch(server, 0, -1, [0, 1])
    assert (response.error_code, response.session_id, named(response)) == (0, 0, [0, 1])


def test_only_what_changed_is_sent_and_data_goes_last(server):
    server.write(2)
    session_id = fetch(server, 0, 0, [0, 1, 2]).session_id
    assert named(fetch(server, session_id, 1, [2], fetch_offset=1)) == []
    server.write(0)
    server.manager.delete_records(1, {server.at(2).topic_partition: 1}, lambda _: None)
    response = fetch(server, session_id, 2)
    assert (response.error_code, response.session_id, named(response)) == (0, session_id, [0, 2])
    server.write(1)
    server.write(2)
    assert named(fetch(server, session_id, 3)) == [1, 2, 0]


def test_an_error_makes_the_next_good_answer_complete(server):
    session_id = opened(server, 0)
    (answer,) = answers(fetch(server, session_id, 1, [0], fetch_offset=5))
    assert answer.error_code == ErrorCode.OFFSET_OUT_OF_RANGE
    (answer,) = answers(fetch(server, session_id, 2, [0]))
    assert (answer.error_code, answer.high_watermark) == (0, 0)
    assert named(fetch(server, session_id, 3)) == []


@pytest.mark.parametrize(("version", "other"), [(12, 13), (13, 12)])
def test_session_errors(server, version, other):
    session_id = opened(server, 0, version=version)
    assert fetch(server, session_id + 1, 1, version=version).error_code == ErrorCode.FETCH_SESSION_ID_NOT_FOUND
    assert fetch(server, session_id, 7, version=version).error_code == ErrorCode.INVALID_FETCH_SESSION_EPOCH
    assert fetch(server, session_id, 1, version=other).error_code == ErrorCode.FETCH_SESSION_TOPIC_ID_ERROR
    assert fetch(server, session_id, 1, version=version).error_code == 0, "the session survives wrong requests"


def test_two_requests_race_on_one_session(server):
    session_id = opened(server, 0)
    slow = begin(server, session_id, 1, wait_ms=500)
    assert fetch(server, session_id, 2).error_code == 0
    server.write(0)
    assert [(each.error_code, named(each)) for each in slow.said] == [(ErrorCode.INVALID_FETCH_SESSION_EPOCH, [])]


def test_forgetting_the_last_partition_closes_the_session(server):
    session_id = opened(server, 0)
    server.write(0)
    assert named(fetch(server, session_id, 1, [1], [0])) == [1]
    response = fetch(server, session_id, 2, (), [1])
    assert (response.error_code, response.session_id, named(response)) == (0, 0, [])
    assert server.sessions.num_sessions == 0


def test_an_unknown_topic_id_is_resolved_later(server):
    server.write(0)
    server.snapshot.topic_names = {}
    response = fetch(server, 0, 0, [0], version=13)
    assert [each.error_code for each in answers(response)] == [ErrorCode.UNKNOWN_TOPIC_ID]
    server.snapshot.topic_names = {TOPIC_ID: "t"}
    (answer,) = answers(fetch(server, response.session_id, 1, version=13))
    assert (answer.error_code, bool(answer.records)) == (0, True)


def test_a_full_cache_prefers_followers_and_evicts_the_idle(tmp_path):
    server = leading(tmp_path, NUM_SHARDS)
    assert all(opened(server, 0) for _ in range(NUM_SHARDS))
    assert opened(server, 0) == 0, "young sessions of consumers are not evicted by a consumer"
    assert all(opened(server, 0, replica_id=FOLLOWER) for _ in range(NUM_SHARDS))
    assert server.sessions.num_sessions == NUM_SHARDS
    assert opened(server, 0, replica_id=FOLLOWER) == 0
    server.clock.advance(EVICTION_MS + 1)
    assert opened(server, 0) != 0, "an idle session gives way to anybody"
    assert server.sessions.evictions == NUM_SHARDS + 1


@pytest.mark.parametrize(("replica_id", "expected"), [(FOLLOWER, [[0], []]), (CONSUMER, [[], []])])
def test_a_follower_gets_the_high_watermark_again_in_a_new_leader_epoch(server, replica_id, expected):
    """It has discarded the response to its last request in the old epoch. Consumers are served as by Kafka."""
    session_id = opened(server, 0, replica_id=replica_id, current_leader_epoch=1)
    server.assign(0, 1, [1], 2)
    sent = [fetch(server, session_id, epoch, [0], replica_id=replica_id, current_leader_epoch=2) for epoch in (1, 2)]
    assert list(map(named, sent)) == expected
