"""Transaction version 2 while the cluster changes: a coordinator is killed, and the feature is enabled."""

import pytest

from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages.update_features import FeatureUpdateKey, UpdateFeaturesRequest
from tests.support import wire
from tests.support.coordinators import TRANSACTION
from tests.support.kafka4 import KAFKA4
from tests.support.polling import eventually
from tests.support.raw_transactions import RawProducer
from tests.support.transactions import read_committed, transactional_producer, values, wait_none_open

SETTINGS = {**KAFKA4, "zookeeper.session.timeout.ms": "4000", "transaction.state.log.num.partitions": "1"}


def test_the_next_coordinator_answers_a_retried_end_txn(make_cluster):
    cluster = make_cluster(["odradek"] * 3, settings=SETTINGS)
    cluster.create_topic("__transaction_state", [[2, 1, 0]], min_isr=2, configs={"cleanup.policy": "compact"})
    cluster.create_topic("t", [[0, 1]], min_isr=2)
    with cluster.client() as client:
        producer = RawProducer(client)
        assert client.coordinator(producer.name, TRANSACTION).id == 2
        assert producer.produce("t", b"first") == ErrorCode.NONE
        answer = producer.end(True)
        cluster.brokers[2].kill()
        assert producer.end(True) == answer == (ErrorCode.NONE, producer.id, 1)
        producer.epoch = 1
        assert producer.produce("t", b"second") == ErrorCode.NONE
        producer.finish(False)
    wait_none_open(cluster, "t", [0])
    assert values(read_committed(cluster.bootstrap, "t", [0])[0]) == ["first"]


@pytest.mark.without_kafka4
def test_transactions_that_are_open_when_the_feature_is_enabled_finish(make_cluster):
    cluster = make_cluster(["odradek"] * 2, settings={"transaction.state.log.num.partitions": "1"})
    cluster.create_topic("t", [[0, 1], [1, 0]], min_isr=2)
    committing, fenced = (transactional_producer(cluster.bootstrap, name) for name in ("committing", "fenced"))

    def send(producer, value):
        for partition in (0, 1):
            producer.produce("t", value, partition=partition)
        assert producer.flush(60) == 0

    for producer, value in ((committing, "before"), (fenced, "lost")):
        producer.begin_transaction()
        send(producer, value)
    with cluster.client() as client:
        update = FeatureUpdateKey(feature="kafka4", max_version_level=1)
        assert client.call_controller(UpdateFeaturesRequest(feature_updates=[update])).error_code == 0
    for broker in cluster.brokers:
        eventually(lambda broker=broker: wire.call(broker, wire.ASK_VERSIONS, 3).finalized_features, "the feature")
    send(committing, "after")
    committing.commit_transaction(60)
    transactional_producer(cluster.bootstrap, "fenced")
    wait_none_open(cluster, "t", [0, 1])
    for messages in read_committed(cluster.bootstrap, "t", [0, 1]).values():
        assert values(messages) == ["before", "after"]
