"""The coordinator is killed between an EndTxn of transaction version 2 and its retry."""

from odradek.network.protocol.errors import ErrorCode
from tests.support.coordinators import TRANSACTION
from tests.support.kafka4 import KAFKA4
from tests.support.raw_transactions import RawProducer
from tests.support.replication import create_topic
from tests.support.transactions import read_committed, values, wait_none_open

SETTINGS = {**KAFKA4, "zookeeper.session.timeout.ms": "4000", "transaction.state.log.num.partitions": "1"}


def test_the_next_coordinator_repeats_the_answer(make_cluster):
    cluster = make_cluster(["odradek"] * 3, settings=SETTINGS)
    create_topic(cluster, "__transaction_state", [[2, 1, 0]], config={"cleanup.policy": "compact"})
    create_topic(cluster, "t", [[0, 1]])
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
