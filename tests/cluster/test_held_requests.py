"""Real clients, with their default settings, where the broker waits instead of returning a retriable error."""

import os
import socket
import time
from types import SimpleNamespace

import pytest
from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource

from odradek import Cluster
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.header import RequestHeader, encode_request
from odradek.network.protocol.messages.init_producer_id import InitProducerIdRequest
from tests.support import wire
from tests.support.paused import paused
from tests.support.polling import TIMEOUT_S
from tests.support.transactions import read_committed, values

PATIENT = {"odradek.request.hold.max.ms": "10000"}


def test_an_abort_right_after_a_commit_is_never_fatal(make_cluster):
    cluster = make_cluster(["odradek"] * 3)
    topic = cluster.create_topic(replication_factor=3)
    producer = Producer({"bootstrap.servers": cluster.bootstrap, "transactional.id": "id"})
    producer.init_transactions(TIMEOUT_S)
    producer.list_topics(topic, TIMEOUT_S)
    for number in range(30):
        producer.begin_transaction()
        producer.produce(topic, str(number))
        producer.commit_transaction(TIMEOUT_S)
        producer.begin_transaction()
        producer.produce(topic, "aborted")
        time.sleep((1 + number % 10) / 1000)
        producer.abort_transaction(TIMEOUT_S)
    assert values(read_committed(cluster.bootstrap, topic, [0])[0]) == [str(number) for number in range(30)]


@pytest.mark.parametrize(("kind", "name"), [("topic", "max.message.bytes"), ("broker", "message.max.bytes")])
def test_a_raised_limit_holds_once_it_is_acknowledged(make_cluster, kind, name):
    cluster = make_cluster(["odradek"], settings={"message.max.bytes": "1000"})
    topic, admin = cluster.create_topic(), AdminClient({"bootstrap.servers": cluster.bootstrap})
    with wire.connected(cluster.brokers[0]) as connection:
        for size in range(2_000, 42_000, 1_000):
            request = wire.produce_request(topic, wire.batch([bytes(size - 200)]))
            entry = ConfigEntry(name, str(size), incremental_operation=AlterConfigOpType.SET)
            resource = ConfigResource(kind, topic if kind == "topic" else "0", incremental_configs=[entry])
            admin.incremental_alter_configs([resource])[resource].result(TIMEOUT_S)
            assert not connection.call(request, 9).responses[0].partition_responses[0].error_code


@pytest.mark.parametrize("size", [10, 900_000])
def test_unacknowledged_writes_survive_their_connection(make_cluster, size):
    """Other requests use the broker's buffers while the first write is held."""
    cluster = make_cluster(["odradek"], settings=PATIENT)
    broker, other, sent = cluster.brokers[0], cluster.create_topic(), [os.urandom(size), b"second", b"third"]
    with wire.connected(broker) as connection:
        for value in sent:
            connection.send_request(wire.produce_request("late", wire.batch([value]), acks=0), 9, answered=False)
    for _ in range(5):
        assert not wire.produce(broker, other, wire.batch([bytes(size)])).error_code
    cluster.create_topic("late")
    wire.wait_for_end(broker, "late", 3)
    assert [each.value for each in wire.records_of(wire.fetch(broker, "late", 0))] == sent


@pytest.mark.parametrize("fault", [{"delay": 0.001}, {"error": "COORDINATOR_NOT_AVAILABLE", "applied": True}])
def test_a_fault_hits_a_held_request_once(fault):
    """The first InitProducerId waits for a block of ids."""
    with Cluster(config=PATIENT) as kafka:
        host, port = kafka.bootstrap_servers.split(":")
        injected = kafka.inject("InitProducerId", times=None, **fault)
        response = wire.call(
            SimpleNamespace(host=host, port=int(port)), InitProducerIdRequest(transactional_id=None), 4
        )
        assert (response.error_code, injected.hits) == (ErrorCode[fault.get("error", "NONE")], 1)


def test_writes_that_have_arrived_behind_one_to_a_deleted_topic_are_stored(make_cluster):
    """They take more than one read."""
    cluster = make_cluster(["odradek"])
    broker, deleted, other = cluster.brokers[0], cluster.create_topic(), cluster.create_topic()
    requests = [wire.produce_request(each, wire.batch([bytes(1000)]), acks=0) for each in [deleted] + [other] * 70]
    with socket.create_connection((broker.host, broker.port), TIMEOUT_S) as connection:
        cluster.delete_topic(deleted)
        with paused(broker):
            connection.sendall(b"".join(encode_request(RequestHeader(0, 9, 1, "test"), each) for each in requests))
        assert connection.recv(1) == b""
    wire.wait_for_end(broker, other, 70)
