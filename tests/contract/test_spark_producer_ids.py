"""The tasks of one worker share a producer id, without losing a record to the brokers' deduplication."""

import uuid
from dataclasses import replace

import pyarrow as pa
import pytest

from odradek.network.client.cluster_client import ClusterClient
from odradek.spark_jobs.connector.kept_clients import clients
from odradek.spark_jobs.connector.writing.producer import Producer
from odradek.spark_jobs.connector.writing.sink import write_batches
from odradek.spark_jobs.options.write import WriteOptions
from tests.spark.topics import make_topic, stored_batches


@pytest.fixture
def topic(cluster):
    yield make_topic(cluster, 1)
    clients.close()


def task(cluster, topic, **options):
    given = {"kafka.bootstrap.servers": cluster.bootstrap, "topic": topic, **options}
    write_batches(WriteOptions.parse(given), iter([pa.record_batch({"value": ["a", "b"]})]))


def stamps(cluster, topic):
    """The number of producer ids, and each batch's sequence."""
    batches = stored_batches(cluster, topic)
    return len({each.producer_id for each in batches} - {-1}), [each.base_sequence for each in batches]


def test_tasks_continue_the_sequence(cluster, topic):
    for is_idempotent in ("true", "true", "false", "true"):
        task(cluster, topic, **{"kafka.enable.idempotence": is_idempotent})
    assert stamps(cluster, topic) == (1, [0, 2, -1, 4])


def test_a_task_that_fails_after_its_batch_was_stored_ends_the_id(cluster, topic, monkeypatch):
    def killed(*_):
        raise SystemExit

    task(cluster, topic)
    with monkeypatch.context() as patch:
        patch.setattr(Producer, "_stored", killed)
        with pytest.raises(SystemExit):
            task(cluster, topic)
    task(cluster, topic)
    assert stamps(cluster, topic) == (2, [0, 2, 0])


def test_a_recreated_topic_gets_every_batch(cluster, topic):
    task(cluster, topic)
    cluster.delete_topic(topic)
    make_topic(cluster, 1, name=topic)
    for _ in range(2):
        task(cluster, topic)
    assert len(stored_batches(cluster, topic)) == 2


def test_another_cluster_at_the_address_gives_a_new_id(cluster, topic, monkeypatch):
    task(cluster, topic)
    metadata, other = ClusterClient.metadata, uuid.uuid4().hex
    monkeypatch.setattr(ClusterClient, "metadata", lambda *a, **k: replace(metadata(*a, **k), cluster_id=other))
    task(cluster, topic)
    assert stamps(cluster, topic) == (2, [0, 0])
