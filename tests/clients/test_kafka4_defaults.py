"""confluent-kafka's clients of Kafka 4 on a development cluster without settings, and without the feature."""

from __future__ import annotations

import contextlib

import pytest
from confluent_kafka import Consumer, KafkaError, KafkaException, Producer

from odradek import Cluster
from tests.support.polling import eventually
from tests.support.share_consumers import ConfluentConsumer, receive


def new_protocol_consumer(config):
    consumer = Consumer(
        {**config, "group.id": "readers", "group.protocol": "consumer", "auto.offset.reset": "earliest"}
    )
    consumer.subscribe(["jobs"])
    return contextlib.closing(consumer)


def share_consumer(config):
    return contextlib.closing(ConfluentConsumer("jobs", {**config, "group.id": "workers"}))


@pytest.mark.parametrize("brokers", [1, 3])
def test_a_development_cluster_serves_both(brokers):
    with Cluster(brokers) as cluster:
        cluster.create_topic("jobs")
        config = cluster.client_config
        producer = Producer(config)
        with new_protocol_consumer(config) as reader, share_consumer(config) as worker:

            def works():
                producer.produce("jobs", b"job")  # a share group starts at the latest offset
                assert producer.flush(60) == 0
                return worker.poll()

            assert eventually(works, "a record of the share group")[0].value == "job"
            assert worker.commit() == []
            message = eventually(lambda: reader.consume(1, 0.1), "a record of the consumer group")[0]
            assert (message.error(), message.offset(), message.value()) == (None, 0, b"job")
            assert reader.commit(message, asynchronous=False)[0].offset == 1


def test_both_fail_visibly_without_the_feature():
    with Cluster(config={"odradek.initial.features": ""}) as cluster:
        cluster.create_topic("jobs")
        with new_protocol_consumer(cluster.client_config) as reader:
            message = eventually(lambda: reader.consume(1, 0.1), "an error")[0]
            assert message.error().code() == KafkaError._FATAL
            assert "API version not supported" in message.error().str()
        with share_consumer(cluster.client_config) as worker, pytest.raises(KafkaException) as raised:
            receive(worker)
        assert raised.value.args[0].code() == KafkaError.UNSUPPORTED_VERSION
        for subject in ("group.protocol=consumer needs", "Share groups need"):
            eventually(lambda subject=subject: f"{subject} the kafka4 feature" in cluster.logs(0), "a log line")
