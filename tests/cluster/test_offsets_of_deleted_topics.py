"""Deleted offsets stay deleted through restarts, and a recreated topic does not inherit any."""

import pytest

from odradek.network.protocol.messages.delete_groups import DeleteGroupsRequest
from odradek.network.protocol.messages.metadata import MetadataRequest
from odradek.network.protocol.messages.offset_delete import (
    OffsetDeleteRequest,
    OffsetDeleteRequestPartition,
    OffsetDeleteRequestTopic,
)
from tests.support import wire
from tests.support.cluster import KAFKA4, WITHOUT_KAFKA4
from tests.support.coordinators import GROUP, INTERNAL, TRANSACTION
from tests.support.offset_requests import ask_coordinator, commit_offset, fetch_offset
from tests.support.polling import eventually
from tests.support.raw_transactions import RawProducer
from tests.support.releases import JAVA_RELEASE, PORTIONS_RELEASE, run_from, source_of
from tests.support.zookeeper import zookeeper_client


def wait_deleted(cluster, topic):
    with zookeeper_client(cluster.zookeeper) as client:
        paths = [f"/brokers/topics/{topic}", f"/admin/delete_topics/{topic}"]
        eventually(lambda: not any(map(client.exists, paths)), f"the deletion of {topic}")


def test_offsets_that_were_deleted_during_their_transaction_stay_deleted(make_cluster):
    cluster = make_cluster(["odradek"])
    (broker,) = cluster.brokers
    expected = {"topic": -1, "group": -1, "offset": -1, "nothing": 500}
    for name in expected:
        cluster.create_topic(name)
        assert fetch_offset(cluster, name, name) == -1
    with cluster.client() as client:
        producer = RawProducer(client)
        for name in expected:
            assert producer.commit_offset(name, 500, 5, name=name) == 0
        cluster.delete_topic("topic")
        cluster.create_topic("topic")
        deleted = ask_coordinator(
            cluster, "group", DeleteGroupsRequest(groups_names=["group"]), 2, lambda r: r.results[0]
        )
        assert deleted.error_code == 0
        topics = [OffsetDeleteRequestTopic(name="offset", partitions=[OffsetDeleteRequestPartition()])]
        assert (
            ask_coordinator(cluster, "offset", OffsetDeleteRequest(group_id="offset", topics=topics), 0).error_code == 0
        )
        producer.finish(commit=True)
        producer.wait_for("CompleteCommit")
    assert {name: fetch_offset(cluster, name, name) for name in expected} == expected
    assert broker.stop() == 0
    cluster.start()
    assert {name: fetch_offset(cluster, name, name) for name in expected} == expected


@pytest.mark.parametrize("features", [KAFKA4, WITHOUT_KAFKA4], ids=["kafka4", "3.9"])
def test_topics_that_are_deleted_while_the_coordinator_is_offline(make_cluster, features):
    cluster = make_cluster(["odradek"] * 2, settings={**features, "controlled.shutdown.enable": "false"})
    coordinator = cluster.brokers[0]
    cluster.create_topic(INTERNAL[GROUP], [[0]] * 6, min_isr=1, configs={"cleanup.policy": "compact"})
    # The deletion of "delayed" ends only when the coordinator's broker is back.
    replicas = {"kept": [0], "recreated": [1], "deleted": [1], "delayed": [1, 0]}
    for name, assignment in replicas.items():
        cluster.create_topic(name, [assignment], min_isr=1)
        commit_offset(cluster, "g", name, 500)
    assert coordinator.stop() == 0
    cluster.wait_ready()
    with zookeeper_client(cluster.zookeeper) as client:
        for name in ("recreated", "deleted", "delayed"):
            client.create(f"/admin/delete_topics/{name}")
    for name in ("recreated", "deleted"):
        wait_deleted(cluster, name)
    cluster.create_topic("recreated")
    coordinator.start()
    cluster.wait_ready()
    expected = {"kept": 500, "recreated": -1, "deleted": -1, "delayed": -1}
    assert {name: fetch_offset(cluster, "g", name) for name in replicas} == expected
    for name in ("deleted", "delayed"):
        wait_deleted(cluster, name)
        cluster.create_topic(name)
    assert coordinator.stop() == 0
    coordinator.start()
    cluster.wait_ready()
    assert {name: fetch_offset(cluster, "g", name) for name in replicas} == expected


@pytest.mark.parametrize("reader", ["kafka", JAVA_RELEASE, PORTIONS_RELEASE])
def test_others_read_offsets_with_the_topic_id_in_a_header(make_cluster, tmp_path, reader):
    cluster = make_cluster(["odradek"], settings=WITHOUT_KAFKA4)
    (broker,), topic = cluster.brokers, cluster.create_topic()
    commit_offset(cluster, "g", topic, 500)
    assert broker.stop() == 0
    if reader == "kafka":
        broker.kind = "kafka"
    else:
        run_from(broker, source_of(reader, tmp_path / "source"))
    cluster.start()
    assert fetch_offset(cluster, "g", topic) == 500


def test_a_coordinator_whose_session_had_expired_during_the_deletion(make_cluster):
    """It keeps running, so its metadata still has the topic when it returns. The transaction must end anyway."""
    cluster = make_cluster(["odradek"] * 2, settings={"zookeeper.session.timeout.ms": "4000"})
    for name in INTERNAL[GROUP], INTERNAL[TRANSACTION]:
        cluster.create_topic(name, [[0]] * 6, min_isr=1, configs={"cleanup.policy": "compact"})
    cluster.create_topic("t", [[1]], min_isr=1)
    commit_offset(cluster, "g", "t", 500)
    with cluster.client() as client:
        producer = RawProducer(client, timeout_ms=600_000)
        assert producer.produce("t", b"old") == 0
    cluster.brokers[0].pause()
    cluster.wait_ready()
    with zookeeper_client(cluster.zookeeper) as client:
        client.create("/admin/delete_topics/t")
    wait_deleted(cluster, "t")
    cluster.brokers[0].resume()
    cluster.wait_ready()
    with cluster.client() as producer.client:
        producer.finish(commit=True)
        producer.wait_for("CompleteCommit")
    assert fetch_offset(cluster, "g", "t") == -1
    assert "t" not in {topic.name for topic in wire.call(cluster.brokers[0], MetadataRequest(topics=None), 12).topics}
