"""confluent-kafka on a broker that does not serve the consumer protocol."""

from __future__ import annotations

import confluent_kafka as confluent
import pytest
from confluent_kafka import admin

from tests.support.cluster import running_cluster
from tests.support.polling import eventually

pytestmark = pytest.mark.without_kafka4

SWITCH = "odradek features enable kafka4"


def test_a_consumer_fails_visibly_and_an_admin_client_falls_back(zookeeper, tmp_path):
    with running_cluster(["odradek"], tmp_path, f"{zookeeper}/consumer-protocol-off") as cluster:
        log, settings = cluster.brokers[0].log_file, {"bootstrap.servers": cluster.bootstrap}
        with cluster.client() as client:
            client.coordinator("g")
        client = admin.AdminClient(settings)
        described = eventually(
            lambda: client.describe_consumer_groups(["g"])["g"].result(), ignoring=[confluent.KafkaException]
        )
        assert described.state == confluent.ConsumerGroupState.DEAD
        assert SWITCH not in log.read_text()
        consumer = confluent.Consumer({**settings, "group.id": "g", "group.protocol": "consumer"})
        consumer.subscribe(["t"])
        error = eventually(lambda: [message.error()] if (message := consumer.poll(0.1)) is not None else None)[0]
        consumer.close()
        assert "version not supported" in error.str().lower()
        assert SWITCH in log.read_text()
