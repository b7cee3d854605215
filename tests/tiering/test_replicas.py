"""Tiered partitions on real brokers: new followers, restarts, elections, moves, disabling and deletion."""

import shutil

import pytest

from odradek.dev.ports import free_ports
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages.alter_partition_reassignments import (
    AlterPartitionReassignmentsRequest,
    ReassignablePartition,
    ReassignableTopic,
)
from odradek.network.protocol.messages.alter_replica_log_dirs import (
    AlterReplicaLogDir,
    AlterReplicaLogDirsRequest,
    AlterReplicaLogDirTopic,
)
from tests.support import wire
from tests.support.cluster import running_cluster
from tests.support.dashboard_load import named, scrape
from tests.support.polling import eventually
from tests.support.raw_transactions import RawProducer
from tests.support.release_data import read
from tests.support.replication import leader_of, wait_in_sync
from tests.support.tiering import TIERED_TOPIC, folder_settings, local_start, objects_in, wait_tiered, write

TOPIC_RESOURCE, BROKER_RESOURCE = 2, 4


@pytest.fixture(scope="module")
def store(tmp_path_factory):
    return tmp_path_factory.mktemp("store")


@pytest.fixture(scope="module")
def cluster(tmp_path_factory, zookeeper, store):
    directory = tmp_path_factory.mktemp("tiered")
    own = {
        number: {"odradek.http.port": str(port), "log.dirs": f"{directory}/{number}-a,{directory}/{number}-b"}
        for number, port in enumerate(free_ports(2))
    }
    settings = folder_settings(store) | {"transaction.state.log.min.isr": "1", "zookeeper.session.timeout.ms": "4000"}
    with running_cluster(["odradek"] * 2, directory, f"{zookeeper}/tiered-replicas", settings, own) as running:
        yield running


def new_topic(cluster, replicas, name=None, **configs):
    name = name or wire.fresh_name()
    config = TIERED_TOPIC | {key.replace("_", "."): value for key, value in configs.items()}
    cluster.create_topic(name, [replicas], min_isr=1, configs=config)
    return name


def values(cluster, topic, isolation="read_uncommitted"):
    return [value for _, _, value in read(cluster.bootstrap, topic, isolation=isolation)]


def restart(cluster, broker):
    broker.start()
    cluster.wait_ready()


def earliest(broker, topic):
    def answer():
        found = wire.list_offset(broker, topic, -2)
        return None if found.error_code else found

    return eventually(answer).offset


def test_a_new_follower_copies_only_the_local_tail_and_knows_the_producers(cluster):
    old, new = cluster.brokers
    topic = new_topic(cluster, [0])
    idempotent = wire.batch([b"once"], producer_id=4242, producer_epoch=0, base_sequence=0)
    assert wire.produce(old, topic, idempotent).base_offset == 0
    written = [b"once", *write(old, topic, 60)]
    wait_tiered([old], topic, 45)
    cluster.alter_configs(TOPIC_RESOURCE, topic, {"local.retention.bytes": "-1"})
    cluster.reassign(topic, 0, [1])
    assert (local_start(new, topic) >= 45, earliest(new, topic)) == (True, 0)
    assert wire.produce(new, topic, idempotent).base_offset == 0
    assert values(cluster, topic) == written
    samples = scrape(new.settings["odradek.http.port"])
    requests = named(samples, "kafka_server_brokertopicmetrics_buildremotelogauxstaterequests_total")
    assert any(labels.get("topic") == topic and count >= 1 for labels, count in requests)


def test_a_transaction_that_began_in_a_remote_segment_is_aborted_on_a_new_follower(cluster):
    old, _ = cluster.brokers
    topic = new_topic(cluster, [0])
    with cluster.client() as client:
        first, second = RawProducer(client), RawProducer(client)
        assert first.produce(topic, b"first") == 0
        written = write(old, topic, 5)
        assert second.produce(topic, b"second") == 0
        written += write(old, topic, 40)
        assert first.end(commit=True)[0] == second.end(commit=False)[0] == 0
    wait_tiered([old], topic, 30)
    cluster.reassign(topic, 0, [1])
    assert values(cluster, topic, "read_committed") == [b"first", *written]


def test_a_follower_waits_for_a_store_that_is_down_while_its_other_partitions_go_on(cluster, store):
    leader, follower = cluster.brokers
    topic, plain = new_topic(cluster, [0]), new_topic(cluster, [0, 1], remote_storage_enable="false")
    written = write(leader, topic, 40)
    wait_tiered([leader], topic, 30)
    away = store.rename(store.with_name("away"))
    try:
        wanted = ReassignableTopic(name=topic, partitions=[ReassignablePartition(partition_index=0, replicas=[1])])
        with cluster.client() as client:
            client.call_controller(AlterPartitionReassignmentsRequest(topics=[wanted]))
        eventually(lambda: f"{topic}-0: cannot continue after the remote segments" in follower.log_tail(200))
        write(leader, plain, 3)
        wait_in_sync(cluster, plain)
    finally:
        away.rename(store)
    wait_in_sync(cluster, topic, replicas=[1])
    assert values(cluster, topic) == written


@pytest.mark.parametrize("end", ["stop", "kill"])
def test_the_only_replica_keeps_its_log_start_over_a_restart(cluster, end):
    broker = cluster.brokers[1]
    topic = new_topic(cluster, [1])
    written = write(broker, topic, 40)
    wait_tiered([broker], topic, 30)
    getattr(broker, end)()
    for directory in broker.log_dirs:
        (directory / "log-start-offset-checkpoint").unlink()
    restart(cluster, broker)
    assert (earliest(broker, topic), values(cluster, topic)) == (0, written)


def test_after_an_unclean_election_both_replicas_and_the_store_have_the_new_leaders_history(cluster):
    first, second = cluster.brokers
    topic = new_topic(cluster, [0, 1], unclean_leader_election_enable="true")
    common = write(first, topic, 20, "common")
    second.stop()
    write(first, topic, 60, "lost")
    wait_tiered([first], topic, 60)
    first.stop()
    restart(cluster, second)
    assert leader_of(cluster, topic) == 1
    later = write(second, topic, 100, "later")
    wait_tiered([second], topic, 100)
    restart(cluster, first)
    wait_in_sync(cluster, topic)
    assert values(cluster, topic) == common + later
    cluster.reassign(topic, 0, [0])
    assert (earliest(first, topic), values(cluster, topic)) == (0, common + later)


def test_a_replica_with_an_empty_disk_returns(cluster):
    leader, follower = cluster.brokers
    topic = new_topic(cluster, [0, 1])
    written = write(leader, topic, 40)
    wait_tiered(cluster.brokers, topic, 30)
    follower.stop()
    shutil.rmtree(follower.replica(topic, 0))
    restart(cluster, follower)
    wait_in_sync(cluster, topic)
    cluster.reassign(topic, 0, [1])
    assert values(cluster, topic) == written


def test_a_move_between_log_directories_keeps_the_history(cluster):
    broker = cluster.brokers[0]
    topic = new_topic(cluster, [0])
    written = write(broker, topic, 40)
    wait_tiered([broker], topic, 30)
    source = broker.replica(topic, 0)
    (target,) = set(broker.log_dirs) - {source.parent}
    moved = AlterReplicaLogDir(path=str(target), topics=[AlterReplicaLogDirTopic(name=topic, partitions=[0])])
    assert wire.call(broker, AlterReplicaLogDirsRequest(dirs=[moved]), 2).results[0].partitions[0].error_code == 0
    eventually(lambda: not source.exists())
    written += write(broker, topic, 40, "moved")
    wait_tiered([broker], topic, 70)
    assert (earliest(broker, topic), values(cluster, topic)) == (0, written)


def objects_of(store, topic):
    """A function that lists the objects of the topic's present id."""
    (manifest,) = [key for key in objects_in(store) if f"/{topic}/" in key]
    topic_id = manifest.split("/")[3]
    return lambda: [key for key in objects_in(store) if f"/{topic_id}/" in key]


def test_a_recreated_topic_sees_nothing_of_the_deleted_one_whose_objects_go(cluster, store):
    broker = cluster.brokers[0]
    topic = new_topic(cluster, [0, 1])
    write(broker, topic, 60, "old")
    wait_tiered(cluster.brokers, topic, 45)
    old_objects = objects_of(store, topic)
    assert old_objects()
    cluster.delete_topic(topic)
    new_topic(cluster, [0, 1], topic)
    written = write(broker, topic, 40, "new")
    wait_tiered(cluster.brokers, topic, 30)
    eventually(lambda: not old_objects(), old_objects)
    assert values(cluster, topic) == written


def test_disabling_moves_the_log_start_and_deletes_the_data_in_the_store(cluster, store):
    broker = cluster.brokers[0]
    topic = new_topic(cluster, [0, 1], local_retention_bytes="20000")
    written = write(broker, topic, 70)
    wait_tiered(cluster.brokers, topic, 45)
    objects = objects_of(store, topic)
    with pytest.raises(AssertionError, match="invalid to disable remote storage without deleting remote data"):
        cluster.alter_configs(TOPIC_RESOURCE, topic, {"remote.storage.enable": "false"})
    cluster.alter_configs(
        TOPIC_RESOURCE, topic, {"remote.storage.enable": "false", "remote.log.delete.on.disable": "true"}
    )
    eventually(lambda: not [key for key in objects() if key.startswith("data/")], objects)
    start = earliest(broker, topic)
    assert start == local_start(broker, topic) >= 45
    assert wire.fetch(broker, topic, start - 1).error_code == ErrorCode.OFFSET_OUT_OF_RANGE
    cluster.alter_configs(TOPIC_RESOURCE, topic, {"remote.storage.enable": "true"})
    written += write(broker, topic, 60, "again")
    wait_tiered(cluster.brokers, topic, 90)
    assert earliest(broker, topic) == start
    assert [record.value for record in wire.records_of(wire.fetch(broker, topic, start, max_wait_ms=20_000))][:5] == (
        written[start : start + 5]
    )


@pytest.mark.parametrize("key", ["log.local.retention.bytes", "log.local.retention.ms"])
def test_the_brokers_default_of_local_retention_is_dynamic(cluster, key):
    broker = cluster.brokers[0]
    topic = wire.fresh_name()
    cluster.create_topic(topic, [[0]], min_isr=1, configs={"remote.storage.enable": "true"})
    written = write(broker, topic, 3)
    assert local_start(broker, topic) == 0
    cluster.alter_configs(BROKER_RESOURCE, "0", {key: "0"})
    wait_tiered([broker], topic, 3)
    cluster.alter_configs(BROKER_RESOURCE, "0", {key: "-2"})
    assert values(cluster, topic) == written
