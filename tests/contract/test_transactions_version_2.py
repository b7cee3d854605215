"""Transaction version 2 (KIP-890), Produce 13, TxnOffsetCommit 6 and ListTransactions 2, as on Apache Kafka 4.4."""

import subprocess
from pathlib import Path

import pytest

from odradek.network.protocol.errors import ErrorCode as E
from odradek.network.protocol.messages.add_partitions_to_txn import AddPartitionsToTxnRequest, AddPartitionsToTxnTopic
from odradek.network.protocol.messages.init_producer_id import InitProducerIdRequest
from odradek.network.protocol.messages.list_transactions import ListTransactionsRequest
from odradek.network.protocol.messages.metadata import MetadataRequest, MetadataRequestTopic
from odradek.network.protocol.messages.offset_fetch import OffsetFetchRequest
from odradek.network.protocol.messages.write_txn_markers import (
    WritableTxnMarker,
    WritableTxnMarkerTopic,
    WriteTxnMarkersRequest,
)
from tests.reference import kafka, kraft
from tests.support import wire
from tests.support.consumer_member import RawMember
from tests.support.coordinators import GROUP
from tests.support.polling import eventually
from tests.support.raw_transactions import RawProducer, settled
from tests.support.transactions import read_committed, transactional_producer, values, wait_none_open

JAVA_PRODUCER = Path(__file__).parents[1] / "clients" / "java" / "Transactions.java"
UNKNOWN_ID = bytes(range(1, 17))


@pytest.fixture
def client(kafka4):
    with kafka4.client() as made:
        yield made


@pytest.fixture
def topic(kafka4):
    return kafka4.create_topic()


@pytest.fixture
def producer(client):
    return RawProducer(client)


def id_of(cluster, topic):
    return (
        wire.call(cluster.brokers[0], MetadataRequest(topics=[MetadataRequestTopic(name=topic)]), 12).topics[0].topic_id
    )


def committed(cluster, topic):
    wait_none_open(cluster, topic, [0])
    return values(read_committed(cluster.bootstrap, topic, [0])[0])


def stable_offset(client, group):
    request = OffsetFetchRequest(group_id=group, topics=None, require_stable=True)

    def fetch():
        topics = client.call_coordinator(group, GROUP, request, max_version=7).topics
        return [each for topic in topics for each in topic.partitions if each.error_code == 0]

    eventually(fetch, "a stable offset")
    return fetch()[0].committed_offset


def test_writes_add_their_partition_and_every_end_bumps_the_epoch(kafka4, producer, topic):
    for value, commit in ((b"a", True), (b"b", False), (b"c", True)):
        assert producer.produce(topic, value) == E.NONE
        assert [(each.topic, each.partitions) for each in producer.describe().topics] == [(topic, [0])]
        producer.finish(commit)
    assert committed(kafka4, topic) == ["a", "c"]


@pytest.mark.parametrize("commit", [True, False])
def test_an_end_may_be_repeated_until_the_next_transaction_begins(producer, topic, commit):
    assert producer.produce(topic, b"a") == E.NONE
    assert producer.end(commit) == producer.end(commit) == (E.NONE, producer.id, 1)
    assert producer.end(not commit) == (E.INVALID_TXN_STATE, -1, -1)
    assert producer.produce(topic, b"late", sequence=1) == E.INVALID_PRODUCER_EPOCH
    producer.epoch = 1
    assert producer.produce(topic, b"b") == E.NONE
    producer.epoch = 0
    assert producer.end(commit) == (E.PRODUCER_FENCED, -1, -1)


def test_an_empty_transaction_can_be_aborted_but_not_committed(producer):
    for _ in range(2):
        assert producer.end(True)[0] == E.INVALID_TXN_STATE
        producer.finish(False)


def test_the_first_sequence_is_0(producer, topic):
    assert producer.produce(topic, b"a", sequence=3) == E.OUT_OF_ORDER_SEQUENCE_NUMBER
    assert producer.produce(topic, b"a") == E.NONE


def test_a_new_producer_fences_the_old_one(kafka4, client, producer, topic):
    assert producer.produce(topic, b"old") == E.NONE
    successor = RawProducer(client, producer.name)
    assert successor.epoch == 2
    assert producer.produce(topic, b"old", sequence=1) == E.INVALID_PRODUCER_EPOCH
    assert producer.end(True)[0] == producer.end(False)[0] == E.PRODUCER_FENCED
    assert successor.produce(topic, b"new") == E.NONE
    successor.finish(True)
    assert committed(kafka4, topic) == ["new"]


def test_a_late_marker_does_not_end_the_next_transaction(kafka4, client, producer, topic):
    assert producer.produce(topic, b"a") == E.NONE
    producer.finish(True)
    assert producer.produce(topic, b"b") == E.NONE
    marker = WritableTxnMarker(
        producer_id=producer.id, producer_epoch=1, transaction_result=True, coordinator_epoch=99,
        topics=[WritableTxnMarkerTopic(name=topic, partition_indexes=[0])], transaction_version=2,
    )  # fmt: skip
    (answer,) = client.call_leader(topic, 0, WriteTxnMarkersRequest(markers=[marker])).markers
    assert answer.topics[0].partitions[0].error_code == E.INVALID_PRODUCER_EPOCH
    producer.finish(False)
    assert committed(kafka4, topic) == ["a"]


def test_version_1_adds_partitions_itself_and_keeps_its_epoch(producer, topic):
    assert producer.produce(topic, b"a", version=11) == E.TRANSACTION_ABORTABLE
    assert producer.produce(topic, b"a", version=10) == E.INVALID_TXN_STATE
    ids = {f"v3_and_below_{name}": value for name, value in producer.ids.items()}
    request = AddPartitionsToTxnRequest(
        **ids, v3_and_below_topics=[AddPartitionsToTxnTopic(name=topic, partitions=[0])]
    )
    producer.ask(request, 3)
    assert producer.produce(topic, b"a", version=11) == E.NONE
    assert producer.end(True, version=4)[0] == E.NONE
    producer.wait_for("CompleteCommit")
    assert producer.describe().producer_epoch == 0


def test_asking_for_a_new_epoch_aborts_with_one_bump(producer, topic):
    assert producer.produce(topic, b"a") == E.NONE
    answer = producer.ask(InitProducerIdRequest(**producer.ids, transaction_timeout_ms=60_000))
    assert (answer.error_code, answer.producer_epoch) == (E.NONE, 1)


def test_librdkafka_commits_and_aborts(kafka4, topic):
    producer = transactional_producer(kafka4.bootstrap, wire.fresh_name("tx"))
    for value, end in (("a", producer.abort_transaction), ("b", producer.commit_transaction)):
        producer.begin_transaction()
        producer.produce(topic, value)
        assert producer.flush(60) == 0
        end(60)
    assert committed(kafka4, topic) == ["b"]


@pytest.mark.parametrize("version", [5, 6])
def test_offsets_add_their_group(kafka4, client, producer, topic, version):
    group, where = wire.fresh_name("group"), {"name": topic, "topic_id": id_of(kafka4, topic)}
    for offset, commit in ((1, True), (2, True), (3, False)):
        assert producer.commit_offset(group, offset, version, **where) == E.NONE
        producer.finish(commit)
    producer.wait_for("CompleteAbort")
    assert stable_offset(client, group) == 2
    producer.epoch -= 1
    assert producer.commit_offset(group, 4, version, **where) == E.INVALID_PRODUCER_EPOCH


def test_the_errors_of_txn_offset_commit_6(kafka4, producer, topic):
    group, where = wire.fresh_name("group"), {"name": topic, "topic_id": id_of(kafka4, topic)}
    assert producer.commit_offset(group, 1, 6, topic_id=UNKNOWN_ID) == E.UNKNOWN_TOPIC_ID
    errors = [producer.commit_offset(group, 1, each, **where, member_id="m", generation_id=1) for each in (5, 6)]
    assert errors == [E.ILLEGAL_GENERATION, E.GROUP_ID_NOT_FOUND]
    with wire.connected(kafka4.brokers[0]) as connection:
        member = RawMember(connection, group, [topic])
        member.join()
    stale = {"member_id": member.member_id, "generation_id": member.epoch + 1}
    errors = [producer.commit_offset(group, 1, each, **where, **stale) for each in (5, 6)]
    assert errors == [E.ILLEGAL_GENERATION, E.STALE_MEMBER_EPOCH]


def test_produce_13_names_topics_by_id(kafka4, topic):
    ids = [UNKNOWN_ID, id_of(kafka4, topic), bytes(16), UNKNOWN_ID[::-1]]
    request = wire.produce_request("", wire.batch([b"a"]))
    data = request.topic_data[0]
    request.topic_data = [type(data)(topic_id=each, partition_data=data.partition_data) for each in ids]
    answers = wire.call(kafka4.brokers[0], request, 13).responses
    errors = {each.topic_id: each.partition_responses[0].error_code for each in answers}
    assert errors == {**dict.fromkeys(ids, E.UNKNOWN_TOPIC_ID), ids[1]: E.NONE}
    assert committed(kafka4, topic) == ["a"]


def test_our_client_stays_with_topic_names(client, topic):
    (answer,) = client.call_leader(topic, 0, wire.produce_request(topic, wire.batch([b"a"]))).responses
    assert (answer.name, answer.partition_responses[0].error_code) == (topic, E.NONE)


def test_a_pattern_matches_whole_transactional_ids(client):
    prefix = wire.fresh_name("tx")
    names = [RawProducer(client, prefix + end).name for end in ("-1", "-2", "-1x")]

    def listed(pattern):
        answer = settled(lambda: client.call_any(ListTransactionsRequest(transactional_id_pattern=pattern)))
        return answer.error_code or {each.transactional_id for each in answer.transaction_states}

    assert listed(prefix + r"-\d") == set(names[:2])
    assert listed("") >= set(names)
    assert listed("(") == E.INVALID_REGULAR_EXPRESSION


def java(main, *arguments):
    command = kafka.java_command(kafka.require(kraft.VERSION), main, *arguments, tool=True)
    done = subprocess.run(command, capture_output=True, text=True, timeout=120, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


@pytest.mark.system
def test_the_java_producer_and_tool(kafka4, client, producer, topic):
    epochs = java(str(JAVA_PRODUCER), kafka4.bootstrap, topic, *["commit"] * 4, "abort", "commit", "abort")
    assert epochs.split() == list("1234567")
    assert committed(kafka4, topic) == [f"commit-{number}" for number in (0, 1, 2, 3, 5)]
    assert stable_offset(client, topic) == 5
    arguments = "--bootstrap-server", kafka4.bootstrap, "list", "--transactional-id-pattern", "topic-.*"
    listed = java("org.apache.kafka.tools.TransactionsCommand", *arguments)
    assert topic in listed
    assert producer.name not in listed
