"""What a caller can still do after an error, and metadata that is denied or incomplete."""

import pytest

from odradek.cli.records.sender import Sender
from odradek.client.admin.topics import partition_count
from odradek.client.errors import CommandError
from odradek.client.groups.offsets import end_offsets
from odradek.client.offsets import LATEST, find_offsets
from odradek.client.producer import ProduceError, Producer
from odradek.network.client.cluster_client import ClusterClient, ClusterUnavailable
from odradek.network.client.connection import Connection
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages.metadata import MetadataResponse
from odradek.network.protocol.messages.produce import ProduceResponse
from tests.own_client.test_producer import producer_of, store
from tests.own_client.topics import Topic
from tests.support.lost_responses import forget_batch, lose_responses


@pytest.fixture
def pauses_are_few(monkeypatch):
    """Turns an endless retry of a batch into a failure. The wait for a new cluster's producer ids does not count."""
    back_off, left = Producer._back_off, iter(range(20))

    def counted(producer):
        assert next(left, None) is not None, "the producer retries without end"
        back_off(producer)

    monkeypatch.setattr(Producer, "_back_off", counted)


def hide(monkeypatch, name, code, is_hidden=lambda number: True, *, has_brokers=True):
    """The topic has this error in each Metadata response for which `is_hidden(its number, from 1)`."""
    receive, responses = Connection.receive_response, []

    def receive_changed(connection, *arguments):
        response = receive(connection, *arguments)
        if isinstance(response, MetadataResponse):
            responses.append(response)
            for topic in response.topics:
                if topic.name == name and is_hidden(len(responses)):
                    topic.error_code, topic.partitions = code, []
                    response.brokers = response.brokers if has_brokers else []
        return response

    monkeypatch.setattr(Connection, "receive_response", receive_changed)


def test_a_sender_can_flush_again_after_a_rejection(client, topic, monkeypatch, pauses_are_few):
    sender = Sender(client, topic.name, 0, 0, -1)
    sender.batcher.add(None, b"a", (), client.clock.wall_ms(), 1, -1)
    forget_batch(monkeypatch, 1, ErrorCode.NOT_ENOUGH_REPLICAS)
    with pytest.raises(CommandError, match="NOT_ENOUGH_REPLICAS"):
        sender.flush()
    sender.flush()
    assert (sender.sent, sender.uncertain, topic.values()) == (1, 0, [b"a"])


def test_a_sender_that_flushes_again_after_a_timeout_stores_nothing_twice(client, topic, monkeypatch):
    monkeypatch.setattr(ClusterClient, "failover_timeout_ms", 0)
    sender = Sender(client, topic.name, 0, 0, -1)
    sender.batcher.add(None, b"a", (), client.clock.wall_ms(), 1, -1)
    lose_responses(monkeypatch, ProduceResponse, lambda number: number == 1)
    with pytest.raises(ClusterUnavailable):
        sender.flush()
    assert sender.uncertain == 1
    sender.flush()
    assert (sender.sent, sender.uncertain, topic.values()) == (1, 0, [b"a"])


def test_a_producer_does_not_wait_for_a_batch_that_was_rejected(client, topic, monkeypatch, pauses_are_few):
    forget_batch(monkeypatch, 1, ErrorCode.INVALID_RECORD)
    with producer_of(client) as producer:
        with pytest.raises(ProduceError, match="INVALID_RECORD"):
            store(producer, topic.first, b"a")
        with pytest.raises(ProduceError, match="earlier error"):
            producer.flush()


def test_end_offsets_leave_out_a_topic_that_may_not_be_described(cluster, client, topic, monkeypatch):
    denied = Topic(cluster)
    hide(monkeypatch, denied.name, ErrorCode.TOPIC_AUTHORIZATION_FAILED)
    assert end_offsets(client, [denied.first, topic.first]) == {topic.first: 0}


def test_offsets_do_not_believe_a_broker_that_has_no_metadata_yet(client, topic, monkeypatch):
    hide(monkeypatch, topic.name, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, lambda number: number == 1, has_brokers=False)
    found = find_offsets(client, client.clock, {topic.first: LATEST}, 0, should_retry=lambda *_: False, topics={})
    assert found == ({topic.first: 0}, {})


def test_one_broker_that_knows_a_new_topic_is_enough_to_count_its_partitions(topic, monkeypatch):
    hide(monkeypatch, topic.name, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, lambda number: number != 2)
    with topic.impatient_client() as client:
        assert partition_count(client, client.clock, topic.name, 60_000) == 2


def test_a_sender_outlasts_a_time_in_which_no_broker_responds(client, topic, monkeypatch):
    sender, metadata, outages = Sender(client, topic.name, 0, 0, -1), client.metadata, [ClusterUnavailable("away")]

    def after_the_outage(*arguments):
        if outages:
            raise outages.pop()
        return metadata(*arguments)

    sender.batcher.add(None, b"a", (), client.clock.wall_ms(), 1, -1)
    lose_responses(monkeypatch, ProduceResponse, lambda number: number == 1)
    monkeypatch.setattr(client, "metadata", after_the_outage)
    sender.flush()
    assert (outages, topic.values()) == ([], [b"a"])
