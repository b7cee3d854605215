"""Idempotent producers of each client on a partition that has never held a record: a new one, or a recreated one."""

import asyncio
import subprocess
from contextlib import closing, contextmanager
from pathlib import Path

import aiokafka
import confluent_kafka
import kafka as kafka_python
import pytest

import odradek
from odradek.client.producer import Producer, ProducerSettings
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.protocol.errors import ErrorCode
from odradek.network.socket_wrappers import ConnectionFailed
from tests.own_client.topics import batch
from tests.reference import kafka
from tests.support import wire
from tests.support.cluster import CLOCK
from tests.support.commands import run
from tests.support.polling import eventually
from tests.support.release_data import read

pytestmark = pytest.mark.long

BEFORE, AFTER = [b"a", b"b", b"c"], [b"d", b"e", b"f"]


@pytest.fixture(scope="module")
def dev():
    with odradek.Cluster(1, {"auto.create.topics.enable": "false"}) as cluster:
        yield cluster


@contextmanager
def java(bootstrap, topic, in_flight):
    source = str(Path(__file__).with_name("java") / "Sender.java")
    command = kafka.java_command(kafka.require(), source, bootstrap, topic, str(in_flight), tool=True)
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0) as process:

        def send(values):
            process.stdin.write(b" ".join(values) + b"\n")
            assert b"sent\n" in process.stdout

        yield send


@contextmanager
def librdkafka(bootstrap, topic, in_flight):
    settings = {"enable.idempotence": True, "batch.num.messages": 1, "message.timeout.ms": 30_000}
    settings |= {"bootstrap.servers": bootstrap, "max.in.flight": in_flight}
    producer, errors = confluent_kafka.Producer(settings), []

    def send(values):
        for value in values:
            producer.produce(topic, value, on_delivery=lambda error, _: errors.append(error))
        assert (producer.flush(60), any(errors)) == (0, False), errors

    yield send


@contextmanager
def kafkapython(bootstrap, topic, in_flight):
    settings = {"enable_idempotence": True, "batch_size": 1, "max_in_flight_requests_per_connection": in_flight}
    with closing(kafka_python.KafkaProducer(bootstrap_servers=bootstrap, **settings)) as it:
        yield lambda values: [each.get(60) for each in [it.send(topic, value) for value in values]]


@contextmanager
def aio(bootstrap, topic, _):
    async def start():
        producer = aiokafka.AIOKafkaProducer(bootstrap_servers=bootstrap, enable_idempotence=True)
        await producer.start()
        return producer

    async def send(values):
        await asyncio.wait_for(asyncio.gather(*[await producer.send(topic, value) for value in values]), 60)

    with asyncio.Runner() as runner:
        producer = runner.run(start())
        try:
            yield lambda values: runner.run(send(values))
        finally:
            runner.run(producer.stop())


@contextmanager
def ours(bootstrap, topic, _):
    with (
        closing(ClusterClient(bootstrap, "test", CLOCK)) as client,
        closing(Producer(client, CLOCK, ProducerSettings())) as producer,
    ):
        yield lambda values: (producer.send(TopicPartition(topic, 0), map(batch, values)), producer.flush())


every_client = pytest.mark.parametrize("client", [java, librdkafka, kafkapython, aio, ours])


def create(dev, topic):
    eventually(lambda: run("topics", "create", topic, "--partitions", "1", "-b", dev.bootstrap_servers).code == 0)
    return topic


def stored(dev, topic):
    return [value for _, _, value in read(dev.bootstrap_servers, topic)]


@every_client
@pytest.mark.parametrize("error", ["NOT_LEADER_OR_FOLLOWER", "NOT_ENOUGH_REPLICAS"])
def test_a_first_batch_that_fails_once_is_not_overtaken(dev, client, error):
    topic = create(dev, wire.fresh_name())
    failing = dev.inject("Produce", error=error, delay=0.5, topic=topic)
    with failing, client(dev.bootstrap_servers, topic, 5) as send:
        send(BEFORE)
    assert stored(dev, topic) == BEFORE


@every_client
@pytest.mark.parametrize(("in_flight", "fails_once"), [(5, False), (1, True), (5, True)])
def test_a_running_producer_survives_the_recreation_of_its_topic(dev, client, in_flight, fails_once):
    topic = create(dev, wire.fresh_name())
    with client(dev.bootstrap_servers, topic, in_flight) as send:
        send(BEFORE)
        assert run("topics", "delete", topic, "-b", dev.bootstrap_servers).code == 0
        create(dev, topic)
        if fails_once:
            dev.inject("Produce", error="REQUEST_TIMED_OUT", delay=0.5, topic=topic)
        send(AFTER)
    assert stored(dev, topic) == AFTER


def test_a_batch_that_arrives_together_with_a_refused_one_is_not_appended(make_cluster):
    """Java splits a batch that is too large, and sends the parts with its sequence numbers."""
    cluster = make_cluster(["odradek"], settings={"message.max.bytes": "500"})
    topic, broker = cluster.create_topic(), cluster.brokers[0]
    assert wire.produce(broker, topic, wire.batch([b"v"])).error_code == 0
    with wire.connected(broker) as connection:
        broker.pause()
        for sequence, size in enumerate((1_000, 1)):
            records = wire.batch([bytes(size)], producer_id=7, producer_epoch=0, base_sequence=sequence)
            connection.send_request(wire.produce_request(topic, records), 9)
        broker.resume()
        assert (
            connection.receive_response().responses[0].partition_responses[0].error_code == ErrorCode.MESSAGE_TOO_LARGE
        )
        with pytest.raises(ConnectionFailed):
            connection.receive_response()
    assert [value for _, _, value in read(cluster.bootstrap, topic)] == [b"v"]


def test_librdkafka_gives_a_refused_first_batch_up_and_delivers_the_others(dev):
    topic, errors = wire.fresh_name(), []
    run(
        "topics", "create", topic, "--partitions", "1", "--config", "max.message.bytes=500", "-b", dev.bootstrap_servers
    )
    settings = {"enable.idempotence": True, "batch.num.messages": 1, "bootstrap.servers": dev.bootstrap_servers}
    producer = confluent_kafka.Producer(settings)
    for value in (bytes(1_000), *BEFORE, *AFTER):
        producer.produce(topic, value, on_delivery=lambda error, _: errors.append(error and error.code()))
    assert producer.flush(60) == 0
    assert errors == [ErrorCode.MESSAGE_TOO_LARGE, *[None] * 6]
    assert stored(dev, topic) == BEFORE + AFTER
