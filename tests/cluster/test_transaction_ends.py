"""EndTxn requests for which the coordinator knows of no open transaction, or only of a later one."""

from contextlib import closing

import pytest
from confluent_kafka import KafkaException, Producer

from odradek.network.client.cluster_client import ClusterClient
from odradek.network.client.connection import Connection
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages.add_partitions_to_txn import AddPartitionsToTxnRequest, AddPartitionsToTxnTopic
from odradek.network.protocol.messages.alter_partition_reassignments import (
    AlterPartitionReassignmentsRequest,
    ReassignablePartition,
    ReassignableTopic,
)
from odradek.network.protocol.messages.api_versions import ApiVersionsRequest
from odradek.network.protocol.messages.end_txn import EndTxnRequest
from odradek.network.socket_wrappers import ConnectionFailed
from tests.support import wire
from tests.support.cluster import CLOCK, WITHOUT_KAFKA4
from tests.support.coordinators import TRANSACTION, coordinator_of
from tests.support.polling import eventually
from tests.support.raw_transactions import RawProducer
from tests.support.replication import QUIET, wait_in_sync
from tests.support.transactions import read_committed, states, values

pytestmark = pytest.mark.long

SETTINGS = {"transaction.state.log.min.isr": "1", "transaction.state.log.num.partitions": "1", **WITHOUT_KAFKA4}
VERSION = 3


def begin(producer, topic):
    request = AddPartitionsToTxnRequest(
        **{f"v3_and_below_{key}": value for key, value in producer.ids.items()},
        v3_and_below_topics=[AddPartitionsToTxnTopic(name=topic, partitions=[0])],
    )
    (result,) = producer.client.call_coordinator(
        producer.name, TRANSACTION, request, max_version=VERSION
    ).results_by_topic_v3_and_below
    assert result.results_by_partition[0].partition_error_code == 0


def committed(client, topic):
    producer = RawProducer(client)
    begin(producer, topic)
    assert producer.end(True, VERSION)[0] == ErrorCode.NONE
    producer.wait_for("CompleteCommit")
    return producer


@pytest.mark.parametrize("kind", ["odradek", "kafka"])
def test_librdkafka_aborts_a_transaction_that_the_previous_one_has_kept_from_opening(make_cluster, kind):
    """The markers of the first wait for a replica, until the record of the second has timed out."""
    cluster = make_cluster([kind] * 2, settings=SETTINGS)
    topic = cluster.create_topic(assignment=[[0, 1]], min_isr=2)
    settings = {"bootstrap.servers": cluster.bootstrap, "transactional.id": "tx", "message.timeout.ms": 5000}
    producer = Producer(settings | QUIET)
    producer.init_transactions(60)
    producer.begin_transaction()
    producer.produce(topic, b"first")
    assert producer.flush(60) == 0
    cluster.brokers[1].stop()
    producer.commit_transaction(60)

    producer.begin_transaction()
    producer.produce(topic, b"second")
    with pytest.raises(KafkaException) as failed:
        producer.commit_transaction(60)
    assert failed.value.args[0].txn_requires_abort()
    assert states(cluster, ["tx"]) == {"tx": "PrepareCommit"}
    cluster.brokers[1].start()
    producer.abort_transaction(120)
    assert values(read_committed(cluster.bootstrap, topic, [0])[0]) == ["first"]


def test_a_deposed_coordinator_gives_no_final_response(make_cluster):
    """The requests wait in its sockets while it is paused, and concern transactions that its successor has opened."""
    cluster = make_cluster(["odradek"] * 2, settings=SETTINGS | {"zookeeper.session.timeout.ms": "6000"})
    topic = cluster.create_topic(assignment=[[0, 1]])
    with cluster.client() as client:
        producers = {commit: committed(client, topic) for commit in (True, False)}
    wait_in_sync(cluster, "__transaction_state")
    deposed = coordinator_of(cluster, producers[True].name, TRANSACTION)
    with (
        Connection(deposed.host, deposed.port, "test", CLOCK) as committing,
        Connection(deposed.host, deposed.port, "test", CLOCK) as aborting,
    ):
        connections = {True: committing, False: aborting}
        deposed.pause()
        successor = coordinator_of(cluster, producers[True].name, TRANSACTION)
        with ClusterClient(successor.address, "test", CLOCK) as client:
            for commit, producer in producers.items():
                producer.client = client
                begin(producer, topic)
                connections[commit].send_request(EndTxnRequest(**producer.ids, committed=commit), VERSION)
            deposed.resume()
            errors = {ErrorCode.of(each.receive_response(60_000).error_code) for each in connections.values()}
            assert errors <= {ErrorCode.NOT_COORDINATOR, ErrorCode.COORDINATOR_NOT_AVAILABLE}
            assert [each.end(commit, VERSION)[0] for commit, each in producers.items()] == [ErrorCode.NONE] * 2


def test_kafka_loads_a_state_partition_with_confirmations(make_cluster):
    cluster = make_cluster(["odradek"], settings=SETTINGS)
    (broker,), topic = cluster.brokers, cluster.create_topic()
    expected = [ErrorCode.NONE, ErrorCode.INVALID_TXN_STATE]
    with cluster.client() as client:
        producer = committed(client, topic)
        assert [producer.end(commit, VERSION)[0] for commit in (True, False)] == expected
    broker.stop()
    broker.kind = "kafka"
    cluster.start()
    with cluster.client() as producer.client:
        assert [producer.end(commit, VERSION)[0] for commit in (True, False)] == expected


def test_a_delayed_end_does_not_commit_half_of_the_next_transaction(make_cluster):
    cluster = make_cluster(["odradek"], settings=SETTINGS)
    topic, broker = cluster.create_topic(), cluster.brokers[0]
    with wire.connected(broker) as given_up, closing(ClusterClient(cluster.bootstrap, "test", CLOCK)) as client:
        given_up.call(ApiVersionsRequest(), 0)
        producer = committed(client, topic)
        begin(producer, topic)
        with pytest.raises(ConnectionFailed):
            given_up.call(EndTxnRequest(**producer.ids, committed=True), VERSION)
        assert producer.describe().transaction_state == "Ongoing"
        assert producer.end(False, VERSION)[0] == ErrorCode.NONE
        producer.wait_for("CompleteAbort")


def test_a_delayed_end_is_sent_back_after_its_coordinator_has_moved_away_and_back(make_cluster):
    cluster = make_cluster(["odradek"] * 2, settings=SETTINGS | {"auto.leader.rebalance.enable": "false"})
    cluster.create_topic("__transaction_state", [[0, 1]], min_isr=1, configs={"cleanup.policy": "compact"})
    topic = cluster.create_topic()

    def move_to(*replicas):
        with cluster.client() as client:
            moved = ReassignableTopic(
                name="__transaction_state", partitions=[ReassignablePartition(replicas=[*replicas])]
            )
            client.call_controller(AlterPartitionReassignmentsRequest(topics=[moved]), max_version=0)
            eventually(lambda: client.topic("__transaction_state", refresh=True).partitions[0].leader == replicas[0])
        eventually(lambda: coordinator_of(cluster, "any", TRANSACTION) is cluster.brokers[replicas[0]])

    with wire.connected(cluster.brokers[0]) as given_up, wire.connected(cluster.brokers[0]) as waiting:
        for each in (given_up, waiting):
            each.call(ApiVersionsRequest(), 0)
        move_to(1)
        with cluster.client() as client:
            producer = committed(client, topic)
            begin(producer, topic)
        move_to(0)
        with cluster.client() as producer.client:
            producer.wait_for("Ongoing")
            commit, abort = (EndTxnRequest(**producer.ids, committed=each) for each in (True, False))
            assert given_up.call(commit, VERSION).error_code == ErrorCode.CONCURRENT_TRANSACTIONS
            assert producer.describe().transaction_state == "Ongoing"
            assert [waiting.call(abort, VERSION).error_code for _ in range(2)] == [ErrorCode.CONCURRENT_TRANSACTIONS, 0]
            producer.wait_for("CompleteAbort")
