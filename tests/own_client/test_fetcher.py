import contextlib

import pytest

from odradek.client.fetcher import FetchError, FetchSettings, PartitionGone
from odradek.network.client.connection import Connection
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages.fetch import FetchRequest, FetchResponse
from odradek.network.socket_wrappers import AuthenticationFailed
from tests.own_client.topics import fetcher_of, login, values_of
from tests.support.lost_responses import lose_responses

NUMBERS = [b"%d" % number for number in range(6)]


def test_a_new_leader_continues_at_the_position(client, topic):
    topic.write(*NUMBERS)
    values = values_of(fetcher_of(client).read_all({topic.first: 0}, {topic.first: 6}))
    assert next(values) == b"0"
    topic.move()
    assert list(values) == NUMBERS[1:]


def test_a_known_leader_is_sent_nothing_but_fetches(cluster, client, topic, monkeypatch):
    topic.write(*NUMBERS)
    with cluster.client() as planner:
        leader, topic_id = planner.brokers()[0], planner.topic(topic.name).topic_id
    fetcher = fetcher_of(client)
    fetcher.route({topic.first: 0}, {topic.name: topic_id}, [leader])
    responses = lose_responses(monkeypatch, object, lambda number: False)
    assert list(values_of(fetcher.read_all({topic.first: 0}, {topic.first: 6}))) == NUMBERS
    assert list(map(type, responses)) == [FetchResponse] * 6
    assert client.topic(topic.name).topic_id == topic_id


def test_lost_responses_repeat_and_skip_nothing(client, topic, monkeypatch):
    topic.write(*NUMBERS)
    responses = lose_responses(monkeypatch, FetchResponse, lambda number: number % 3 == 1)
    assert list(values_of(fetcher_of(client).read_all({topic.first: 1}, {topic.first: 5}))) == NUMBERS[1:5]
    assert len(responses) == 6


def test_a_leader_that_never_responds_ends_the_read(client, topic, monkeypatch):
    lose_responses(monkeypatch, FetchResponse, lambda number: True)
    with pytest.raises(FetchError, match=f"{topic.first}: "):
        list(fetcher_of(client, FetchSettings(wait_ms=0, timeout_ms=300)).read_all({topic.first: 0}, {}))


def test_a_recreated_topic_is_not_read_at_the_old_position(client, topic):
    topic.write(*NUMBERS)
    settings = FetchSettings(partition_bytes=1, response_bytes=1, timeout_ms=2_000)
    values, seen = values_of(fetcher_of(client, settings).read_all({topic.first: 0}, {topic.first: 6})), []
    assert next(values) == b"0"
    topic.recreate()
    topic.write(*[b"new"] * 6)
    with pytest.raises(FetchError) as caught:
        seen.extend(values)
    assert isinstance(caught.value.cause, PartitionGone)
    assert b"new" not in seen


def test_an_error_ends_only_its_partition_if_the_caller_takes_it(client, topic):
    topic.write(*NUMBERS)
    errors = []
    polls = fetcher_of(client, on_error=errors.append).read_all({topic.second: 9, topic.first: 0}, {topic.first: 6})
    assert list(values_of(polls)) == NUMBERS
    assert [(each.partition, each.cause.code) for each in errors] == [(topic.second, ErrorCode.OFFSET_OUT_OF_RANGE)]


def test_lanes_divide_the_partitions_of_a_broker(client, topic, monkeypatch):
    responses = lose_responses(monkeypatch, FetchResponse, lambda number: False)
    polls = fetcher_of(client, FetchSettings(wait_ms=0, lanes=2)).read_all({topic.first: 0, topic.second: 0}, {})
    while len({each.responses[0].partitions[0].partition_index for each in responses}) < 2:
        next(polls)
        assert all(len(each.responses[0].partitions) == 1 for each in responses)
    polls.close()


def test_a_partition_keeps_its_lane_when_others_are_assigned(client, topic, monkeypatch):
    """In another lane, it would be fetched again while its request is in flight."""
    requested, send = [], Connection.send_request

    def noted(connection, request, *more, **options):
        if isinstance(request, FetchRequest):
            requested.extend(each.partition for each in request.topics[0].partitions)
        return send(connection, request, *more, **options)

    monkeypatch.setattr(Connection, "send_request", noted)
    with contextlib.closing(fetcher_of(client, FetchSettings(wait_ms=20_000, lanes=2))) as fetcher:
        for partitions in ([topic.first], [topic.second, topic.first]):
            fetcher.assign({partitions[0]: 0}, {})
            fetcher.route(dict.fromkeys(partitions, 0))
            fetcher.poll(0)
    assert requested == [0, 1]


def test_a_revoked_login_is_not_retried(cluster, topic, monkeypatch):
    topic.write(*NUMBERS)
    with login(cluster) as (client, revoke):
        values = values_of(fetcher_of(client, on_error=pytest.fail).read_all({topic.first: 0}, {}))
        assert next(values) == b"0"
        revoke()
        lose_responses(monkeypatch, FetchResponse, lambda number: True)
        with pytest.raises(AuthenticationFailed):
            list(values)
