"""Nothing that was begun on a topic applies to a new topic of the same name, as on Apache Kafka 4.4.0."""

import pytest

from odradek.network.protocol.errors import ErrorCode as E
from odradek.network.protocol.messages.fetch import FetchRequest
from odradek.network.protocol.messages.metadata import MetadataRequest, MetadataRequestTopic
from tests.support import wire
from tests.support.kafka4_requests import commit_errors, commit_request, fetched_offsets, offsets_request
from tests.support.offset_requests import commit_offset, fetch_offset
from tests.support.polling import eventually
from tests.support.raw_transactions import RawProducer
from tests.support.share_member import ACCEPT, ranges

OTHER_TOPIC = {E.UNKNOWN_TOPIC_ID, E.INCONSISTENT_TOPIC_ID}


@pytest.fixture
def topic(kafka4):
    return kafka4.create_topic()


@pytest.fixture
def connection(kafka4):
    with wire.connected(kafka4.brokers[0]) as connection:
        yield connection


def id_of(cluster, topic):
    request = MetadataRequest(topics=[MetadataRequestTopic(name=topic)], allow_auto_topic_creation=False)
    return wire.call(cluster.brokers[0], request, 12).topics[0].topic_id


def recreate(cluster, topic):
    """Returns the new id. The new topic has one record."""
    old = id_of(cluster, topic)
    cluster.delete_topic(topic)
    cluster.create_topic(topic)
    assert id_of(cluster, topic) not in (old, bytes(16))
    assert wire.produce(cluster.brokers[0], topic, wire.batch([b"new"])).error_code == 0
    return id_of(cluster, topic)


def test_a_fetch_session_does_not_read_the_new_topic(kafka4, connection, topic):
    eventually(lambda: wire.fetch(kafka4.brokers[0], topic, 0).error_code == 0)
    request = wire.fetch_request(topic, 0, session_epoch=0)
    request.topics[0].topic_id = id_of(kafka4, topic)
    session_id = connection.call(request, 13).session_id
    assert connection.call(FetchRequest(session_id=session_id, session_epoch=1), 13).responses == []
    recreate(kafka4, topic)
    (found,) = connection.call(FetchRequest(session_id=session_id, session_epoch=2), 13).responses[0].partitions
    assert found.error_code in OTHER_TOPIC
    assert wire.records_of(found) == []


def test_a_repeated_produce_request_does_not_write_to_the_new_topic(kafka4, connection, topic):
    def produce(topic_id):
        request = wire.produce_request(topic, wire.batch([b"again"]))
        request.topic_data[0].topic_id = topic_id
        return connection.call(request, 13).responses[0].partition_responses[0]

    old = id_of(kafka4, topic)
    eventually(lambda: produce(old).error_code == 0)
    new = recreate(kafka4, topic)
    assert produce(old).error_code in OTHER_TOPIC
    assert produce(new).base_offset == 1


def test_a_repeated_commit_does_not_apply_to_the_new_topic(kafka4, connection, topic):
    group, old = wire.fresh_name("group"), id_of(kafka4, topic)
    commit_offset(kafka4, group, topic, 499)
    assert commit_errors(connection.call(commit_request(group, [old], 500), 10)) == {(old, 0): E.NONE}
    new = recreate(kafka4, topic)
    assert commit_errors(connection.call(commit_request(group, [old], 500), 10)) == {(old, 0): E.UNKNOWN_TOPIC_ID}
    assert fetched_offsets(connection.call(offsets_request(group, [new]), 10)) == (0, [(new, -1, 0)])
    commit_offset(kafka4, group, topic, 1)
    assert fetched_offsets(connection.call(offsets_request(group), 10)) == (0, [(new, 1, 0)])


@pytest.mark.parametrize("commit", [True, False])
def test_an_open_transaction_ends_without_affecting_the_new_topic(kafka4, topic, commit):
    group = wire.fresh_name("group")
    assert fetch_offset(kafka4, group, topic) == -1
    with kafka4.client() as client:
        producer = RawProducer(client)
        assert producer.produce(topic, b"old") == producer.commit_offset(group, 500, 5, name=topic) == 0
        recreate(kafka4, topic)
        producer.finish(commit)
        producer.wait_for("CompleteCommit" if commit else "CompleteAbort")
    assert fetch_offset(kafka4, group, topic) == -1
    found = wire.fetch(kafka4.brokers[0], topic, 0, isolation_level=1)
    assert (bytes(wire.records_of(found)[0].value), found.aborted_transactions) == (b"new", [])
    assert found.last_stable_offset == found.high_watermark


def test_a_share_session_neither_reads_nor_acknowledges_the_new_topic(kafka4, new_queue):
    queue = new_queue()
    queue.append(1)
    old = queue.member()
    assert old.acquire() == [(0, 0, 1)]
    recreate(kafka4, queue.topic)
    assert ranges(old.fetch((0, 0, ACCEPT))) == []
    assert queue.member().acquire() == [(0, 0, 1)]
