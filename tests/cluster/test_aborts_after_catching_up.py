"""The transaction index of a follower that fetches several transactions at once."""

import pytest

from odradek.log.segments.txn_index import TransactionIndex
from odradek.network.protocol.messages.write_txn_markers import (
    WritableTxnMarker,
    WritableTxnMarkerTopic,
    WriteTxnMarkersRequest,
)
from tests.reference import kafka
from tests.support import wire
from tests.support.replication import wait_in_sync


def write(leader, topic, producer, sequence):
    records = wire.batch([b"v"], producer_id=producer, producer_epoch=0, base_sequence=sequence, transactional=True)
    request = wire.produce_request(topic, records)
    request.transactional_id = "t"
    assert wire.call(leader, request, 9).responses[0].partition_responses[0].error_code == 0


def abort(leader, topic, producer):
    topics = [WritableTxnMarkerTopic(name=topic, partition_indexes=[0])]
    marker = WritableTxnMarker(producer_id=producer, producer_epoch=0, transaction_result=False, topics=topics)
    answer = wire.call(leader, WriteTxnMarkersRequest(markers=[marker]), 1)
    assert answer.markers[0].topics[0].partitions[0].error_code == 0


def stored_offsets(broker, topic):
    index = TransactionIndex(broker.replica(topic, 0) / f"{0:020}.txnindex", 0)
    return [txn.last_stable_offset for txn in index.entries()]


@pytest.mark.parametrize(
    ("kind", "on_the_follower"),
    [
        ("odradek", [2, 4, 6]),
        # The first entry passes the transaction that begins at offset 2: docs/kafka/differences.md.
        ("kafka", [4, 4, 6]),
    ],
)
def test_the_last_stable_offsets_in_a_followers_index(make_cluster, kind, on_the_follower):
    if kind == "kafka":
        kafka.require()
    cluster = make_cluster([kind] * 2, settings={"transaction.partition.verification.enable": "false"})
    (leader, follower), topic = cluster.brokers, wire.fresh_name()
    cluster.create_topic(topic, [[0, 1]], min_isr=1)
    follower.stop()
    for producer, sequence in ((1, 0), (1, 1), (2, 0)):
        write(leader, topic, producer, sequence)
        abort(leader, topic, producer)
    follower.start()
    cluster.wait_ready()
    wait_in_sync(cluster, topic)
    assert (stored_offsets(leader, topic), stored_offsets(follower, topic)) == ([2, 4, 6], on_the_follower)
