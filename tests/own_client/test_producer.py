import contextlib

import pytest

from odradek.client.producer import ProduceError, Producer, ProducerSettings
from odradek.client.transaction import Transaction
from odradek.network.client.cluster_client import ClusterUnavailable
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages.produce import ProduceResponse
from odradek.network.socket_wrappers import AuthenticationFailed
from tests.own_client.topics import Topic, batch, login
from tests.support import wire
from tests.support.lost_responses import forget_batch, lose_responses
from tests.support.polling import eventually

NUMBERS = [b"%d" % number for number in range(12)]


def producer_of(client, transaction=None, on_stored=lambda *_: None, **settings):
    producer = Producer(client, client.clock, ProducerSettings(**settings), transaction, on_stored=on_stored)
    return contextlib.closing(producer)


def store(producer, partition, *values):
    producer.send(partition, map(batch, values))
    producer.flush()


def test_a_new_leader_continues_the_sequence(client, topic):
    offsets = []
    with producer_of(client, on_stored=lambda partition, _, offset: offsets.append(offset)) as producer:
        store(producer, topic.first, *NUMBERS[:6])
        topic.move()
        store(producer, topic.first, *NUMBERS[6:])
    assert topic.values() == NUMBERS
    assert offsets == list(range(12))


def test_lost_responses_store_nothing_twice(client, topic, monkeypatch):
    responses = lose_responses(monkeypatch, ProduceResponse, lambda number: number % 3 == 1)
    with producer_of(client) as producer:
        for value in NUMBERS:
            producer.send(topic.second, [batch(value)])
            producer.send(topic.first, [batch(value)])
        producer.flush()
        assert (producer.sent_records, producer.uncertain) == (24, 0)
    assert len(responses) > len(NUMBERS)
    assert topic.values() == NUMBERS


def test_batches_without_a_response_are_uncertain_and_queued_ones_are_not(client, topic, monkeypatch):
    lose_responses(monkeypatch, ProduceResponse, lambda number: True)
    with producer_of(client, delivery_timeout_ms=200) as producer:
        producer.send(topic.first, [batch(b"a", b"b"), batch(b"c")])
        with pytest.raises(ClusterUnavailable, match="lost"):
            producer.flush()
        assert (producer.sent_records, producer.uncertain) == (0, 2)
    assert topic.values() == [b"a", b"b"]


def test_a_leader_that_has_lost_a_batch_gets_a_new_producer_id(client, topic, monkeypatch):
    forget_batch(monkeypatch, 2)
    with producer_of(client) as producer:
        store(producer, topic.first, b"a", b"forgotten", b"b", b"c")
    assert topic.values() == [b"a", b"b", b"c"]


def test_a_transaction_fails_when_a_batch_is_lost(client, topic, monkeypatch):
    transaction = Transaction(client, client.clock, wire.fresh_name(), 60_000)
    transaction.begin(60_000)
    forget_batch(monkeypatch, 2)
    with producer_of(client, transaction) as producer, pytest.raises(ProduceError, match="OUT_OF_ORDER_SEQUENCE"):
        store(producer, topic.first, b"a", b"forgotten", b"b")


def test_a_recreated_topic_is_written_and_a_deleted_one_is_an_error(cluster, topic):
    with topic.impatient_client() as client, producer_of(client, fails_fast=True) as producer:
        store(producer, topic.first, b"old")
        topic.recreate()
        store(producer, topic.first, b"new")
        assert topic.values() == [b"new"]
        topic.delete()
        with pytest.raises(ProduceError, match="UNKNOWN_TOPIC_OR_PARTITION"):
            store(producer, topic.first, b"too late")


def test_batches_are_split_until_a_single_record_is_too_large(cluster, client):
    topic, values = Topic(cluster, [("max.message.bytes", "300")]), [each * 50 for each in NUMBERS]
    with producer_of(client) as producer:
        producer.send(topic.first, [batch(*values), batch(b"behind"), batch(bytes(300))])
        with pytest.raises(ProduceError, match="MESSAGE_TOO_LARGE"):
            producer.flush()
        assert producer.uncertain == 0
    assert topic.values() == [*values, b"behind"]


def test_too_few_replicas_are_waited_for(client, topic, monkeypatch):
    forget_batch(monkeypatch, 1, ErrorCode.NOT_ENOUGH_REPLICAS)
    with producer_of(client) as producer:
        store(producer, topic.first, b"a")
    assert topic.values() == [b"a"]


def test_too_few_replicas_end_a_producer_that_fails_fast(client, topic, monkeypatch):
    forget_batch(monkeypatch, 1, ErrorCode.NOT_ENOUGH_REPLICAS)
    with producer_of(client, fails_fast=True) as producer, pytest.raises(ProduceError, match="NOT_ENOUGH_REPLICAS"):
        store(producer, topic.first, b"a")
    assert (producer.uncertain, topic.values()) == (0, [])


@pytest.mark.parametrize("acks", [0, 1])
def test_several_requests_in_flight(client, topic, acks):
    with producer_of(client, acks=acks, idempotent=False, max_in_flight=5) as producer:
        store(producer, topic.first, *NUMBERS)
    assert eventually(lambda: len(found := topic.values()) >= len(NUMBERS) and found) == NUMBERS


def test_a_revoked_login_is_not_retried(cluster, topic, monkeypatch):
    with login(cluster) as (client, revoke), producer_of(client) as producer:
        store(producer, topic.first, b"a")
        revoke()
        lose_responses(monkeypatch, ProduceResponse, lambda number: True)
        with pytest.raises(AuthenticationFailed):
            store(producer, topic.first, b"b")
