"""A load with replication, quotas and a consumer group on two brokers, and the scrapes that follow it."""

import urllib.request

from prometheus_client.parser import text_string_to_metric_families

from odradek.network.client.group_offsets import commit_offsets
from odradek.network.protocol.messages.alter_client_quotas import (
    AlterClientQuotasRequest,
    EntityData,
    EntryDataRequest,
    OpData,
)
from odradek.network.protocol.messages.create_topics import (
    CreatableReplicaAssignment,
    CreatableTopic,
    CreateTopicsRequest,
)
from tests.support import wire
from tests.support.cluster import HOST
from tests.support.polling import eventually

TOPIC, GROUP = "orders", "billing"
RECORDS, COMMITTED = 10, {0: 3, 1: 6}
CLIENT, ODD_CLIENT, USER = "app", "my app/1", "ANONYMOUS"
QUOTA_KEYS = ("producer_byte_rate", "consumer_byte_rate", "request_percentage", "controller_mutation_rate")
SETTINGS = {"offsets.topic.num.partitions": "2", "num.network.threads": "2"}
PRODUCE_COUNT = ("kafka_network_requestmetrics_totaltimems_count_total", frozenset({("request", "Produce")}))


def scrape(port):
    """The samples of `/metrics`: the value by name and labels."""
    with urllib.request.urlopen(f"http://{HOST}:{port}/metrics", timeout=120) as answer:
        page = answer.read().decode()
    return {
        (sample.name, frozenset(sample.labels.items())): sample.value
        for family in text_string_to_metric_families(page)
        for sample in family.samples
    }


def named(samples, name):
    """The labels and the value of each sample of one name."""
    return [(dict(labels), value) for (each, labels), value in samples.items() if each == name]


def _creation(name, replicas):
    assignments = [CreatableReplicaAssignment(partition_index=n, broker_ids=ids) for n, ids in enumerate(replicas)]
    topic = CreatableTopic(name=name, num_partitions=-1, replication_factor=-1, assignments=assignments)
    return CreateTopicsRequest(topics=[topic], timeout_ms=30_000)


def load(cluster, ports):
    """Broker N leads partition N and follows the other one. `ports` are those of the brokers' `/metrics`."""
    cluster.create_topic(TOPIC, [[0, 1], [1, 0]])
    for partition, broker in enumerate(cluster.brokers):
        assert wire.produce(broker, TOPIC, wire.batch([b"v"] * RECORDS), partition=partition).error_code == 0
        assert wire.fetch(broker, TOPIC, 0, partition=partition).error_code == 0
    with cluster.client() as client:
        errors = commit_offsets(client, GROUP, {(TOPIC, number): (at, "") for number, at in COMMITTED.items()})
    assert not any(errors.values())
    cluster.create_topic("limited", [[0], [1]])
    # From the least to the most specific entity, because only the most specific quota applies.
    entities = ({"client-id": CLIENT}, {"client-id": ODD_CLIENT}, {"user": USER}, {"user": USER, "client-id": CLIENT})
    with cluster.client() as client:
        controller = cluster.brokers[client.metadata([]).controller_id]
    for number, entity in enumerate(entities):
        _use_quota(controller, ports[controller.broker_id], entity, f"created-{number}")
    # Request metrics are updated on a timer, and the load can end before its first tick.
    eventually(lambda: all(PRODUCE_COUNT in scrape(port) for port in ports), "the Produce requests in the metrics")


def _use_quota(controller, port, entity, new_topic):
    entry = EntryDataRequest(
        entity=[EntityData(entity_type=kind, entity_name=name) for kind, name in entity.items()],
        ops=[OpData(key=key, value=1e8, remove=False) for key in QUOTA_KEYS],
    )
    assert wire.call(controller, AlterClientQuotasRequest(entries=[entry]), 1).entries[0].error_code == 0
    partition = controller.broker_id
    produce = wire.produce_request("limited", wire.batch([b"v"]), partition=partition)

    def is_measured():
        connection.call(produce, wire.PRODUCE_VERSION)
        rates = named(scrape(port), "kafka_server_quota_byte_rate")
        measured = {(labels.get("user"), labels.get("clientId", "").strip('"')) for labels, _ in rates}
        return (entity.get("user"), entity.get("client-id", "")) in measured

    with wire.connected(controller, entity.get("client-id", CLIENT)) as connection:
        eventually(is_measured, f"the quota of {entity}")
        connection.call(wire.fetch_request("limited", 0, partition=partition), wire.FETCH_VERSION)
        assert connection.call(_creation(new_topic, [[0]]), 6).topics[0].error_code == 0
