"""No record is lost to what a broker has read from ZooKeeper: a lagging server, a race, a lost answer, a restore."""

import contextlib
import shutil
import time
from concurrent.futures import ThreadPoolExecutor
from functools import partial

import pytest

from odradek.client.producer import Producer, ProducerSettings
from odradek.controller.zk.znodes.payloads import encode_config
from odradek.dev.ports import free_ports
from odradek.log.files.partition_metadata import PartitionMetadataFile
from odradek.network.client.cluster_client import ClusterClient, ClusterUnavailable
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages.create_topics import (
    CreatableReplicaAssignment,
    CreatableTopic,
    CreatableTopicConfig,
    CreateTopicsRequest,
)
from odradek.network.protocol.messages.describe_configs import DescribeConfigsRequest, DescribeConfigsResource
from odradek.network.protocol.messages.init_producer_id import InitProducerIdRequest
from tests.own_client.topics import batch
from tests.support import wire
from tests.support.cluster import CLOCK, running_cluster
from tests.support.configs import TOPIC, change_configs
from tests.support.ensemble import SERVERS, Ensemble
from tests.support.polling import eventually
from tests.support.proxy import Proxy
from tests.support.replication import leader_of
from tests.support.zookeeper import zookeeper_client
from tests.support.zookeeper_proxies import LostAnswers
from tests.support.zookeeper_servers import zookeeper_server

SETTINGS = {
    "log.retention.hours": "168",  # a retention that is set goes by the records' timestamps
    "log.retention.check.interval.ms": "100",
    "log.initial.task.delay.ms": "0",
    "log.cleaner.backoff.ms": "100",
    "zookeeper.session.timeout.ms": "6000",
}
FOREVER = {"retention.ms": "-1"}
MONTH_MS = 30 * 86_400_000


def create(broker, name, replicas, configs=None):
    """Ask the controller `broker` for a topic of one partition; returns the error code."""
    topic = CreatableTopic(
        name=name,
        num_partitions=-1,
        replication_factor=-1,
        assignments=[CreatableReplicaAssignment(partition_index=0, broker_ids=replicas)],
        configs=[CreatableTopicConfig(name=key, value=value) for key, value in (configs or {}).items()],
    )
    return wire.call(broker, CreateTopicsRequest(topics=[topic], timeout_ms=30_000), 7).topics[0].error_code


def configs_of(broker, topic):
    request = DescribeConfigsRequest(
        resources=[DescribeConfigsResource(resource_type=TOPIC, resource_name=topic, configuration_keys=None)]
    )
    return {each.name: each.value for each in wire.call(broker, request, 4).results[0].configs}


def controller_of(cluster):
    with cluster.client() as client:
        return cluster.brokers[client.metadata([]).controller_id]


def write_old(broker, topic):
    """A record that the broker's retention of a week deletes."""
    old = wire.batch([b"old"], timestamps=[wire.now_ms() - MONTH_MS])
    eventually(lambda: not wire.produce(broker, topic, old).error_code)


def start_of(broker, topic):
    return wire.list_offset(broker, topic, -2).offset


def await_retention(cluster, broker):
    """Until a whole pass of retention has run on the broker."""
    name = wire.fresh_name()
    assert not create(controller_of(cluster), name, [broker.broker_id])
    for offset in (1, 2):
        write_old(broker, name)
        eventually(lambda offset=offset: start_of(broker, name) == offset)


@pytest.fixture
def single(chroot, tmp_path):
    with running_cluster(["odradek"], tmp_path, chroot, SETTINGS) as cluster:
        yield cluster


@contextlib.contextmanager
def behind(proxy_type, chroot, tmp_path):
    """One broker, and the proxy between it and ZooKeeper."""
    server, _, path = chroot.partition("/")
    with (
        contextlib.closing(proxy_type(server)) as proxy,
        running_cluster(["odradek"], tmp_path, f"{proxy.address}/{path}", SETTINGS) as cluster,
    ):
        yield cluster, proxy


def test_a_broker_on_a_lagging_server_keeps_the_records_of_a_new_topic(tmp_path):
    with Ensemble(tmp_path) as ensemble:
        leader = ensemble.leader()
        lagging = next(each for each in SERVERS if each != leader)
        with (
            contextlib.closing(ensemble.put_behind_proxy(lagging)) as link,
            running_cluster(["odradek"] * 2, tmp_path, ensemble.addresses[leader], SETTINGS) as cluster,
        ):
            controller, late = cluster.brokers
            late.stop()
            late.settings["zookeeper.connect"] = ensemble.addresses[lagging]
            late.start()
            cluster.wait_ready()

            link.hold()
            with ThreadPoolExecutor() as pool:
                created = pool.submit(create, controller, "kept", [1], FOREVER)
                time.sleep(1)
                link.resume()
                assert not created.result()
            write_old(late, "kept")

            await_retention(cluster, late)
            assert (configs_of(late, "kept")["retention.ms"], start_of(late, "kept")) == ("-1", 0)


def test_nothing_is_deleted_without_zookeeper_or_by_configs_from_before_a_lost_session(chroot, tmp_path):
    with behind(Proxy, chroot, tmp_path) as (cluster, proxy), zookeeper_client(chroot) as zookeeper:
        (broker,) = cluster.brokers
        for name in ("kept", "expiring"):
            assert not create(broker, name, [0])
        proxy.cut()
        zookeeper.set("/config/topics/kept", encode_config(FOREVER))  # its notification has expired
        for name in ("kept", "expiring"):
            write_old(broker, name)
        eventually(lambda: not zookeeper.exists("/brokers/ids/0"))
        assert (start_of(broker, "kept"), start_of(broker, "expiring")) == (0, 0)
        eventually(lambda: "retention and compaction are paused" in broker.log_file.read_text())

        proxy.resume()
        eventually(lambda: start_of(broker, "expiring") == 1 and zookeeper.exists("/controller"))
        eventually(lambda: not create(broker, wire.fresh_name(), [0]))
        await_retention(cluster, broker)
        assert start_of(broker, "kept") == 0


def test_a_change_without_a_notification_stops_retention_and_is_applied(single):
    (broker,) = single.brokers
    assert not create(broker, "kept", [0])
    with zookeeper_client(single.zookeeper) as zookeeper:
        zookeeper.set("/config/topics/kept", encode_config({**FOREVER, "max.message.bytes": "200"}))
    write_old(broker, "kept")
    await_retention(single, broker)
    assert start_of(broker, "kept") == 0
    eventually(lambda: wire.produce(broker, "kept", wire.batch([bytes(300)])).error_code == ErrorCode.MESSAGE_TOO_LARGE)


def test_a_topic_has_the_configs_of_the_request_that_created_it(single):
    (broker,) = single.brokers
    values = ["-1", "1000", "2000"]
    with ThreadPoolExecutor() as pool:
        for name in (f"raced-{number}" for number in range(20)):
            codes = list(pool.map(partial(create, broker, name, [0]), ({"retention.ms": each} for each in values)))
            assert sorted(codes) == [0, ErrorCode.TOPIC_ALREADY_EXISTS, ErrorCode.TOPIC_ALREADY_EXISTS]
            assert configs_of(broker, name)["retention.ms"] == values[codes.index(0)]


def test_concurrent_changes_of_different_configs_all_take_effect(single):
    (broker,) = single.brokers
    assert not create(broker, "t", [0])
    keys = ["retention.ms", "retention.bytes", "delete.retention.ms", "flush.ms"]
    change = partial(change_configs, partial(wire.call, broker), TOPIC, "t")
    with ThreadPoolExecutor() as pool:
        for value in map(str, range(10**9, 10**9 + 20)):
            list(pool.map(change, ({key: value} for key in keys)))
            assert [configs_of(broker, "t")[key] for key in keys] == [value] * len(keys)


def test_a_creation_whose_answer_is_lost_succeeds(chroot, tmp_path):
    with behind(LostAnswers, chroot, tmp_path) as (cluster, proxy):
        (broker,) = cluster.brokers
        proxy.lose = b"/brokers/topics/t"
        assert create(broker, "t", [0], FOREVER) == ErrorCode.NONE
        assert proxy.lose is None
        assert configs_of(broker, "t")["retention.ms"] == "-1"


def new_producer_id(broker):
    def ask():
        answer = wire.call(broker, InitProducerIdRequest(transactional_id=None, transaction_timeout_ms=1000), 4)
        return not answer.error_code and answer

    return eventually(ask).producer_id


def write_hundred(broker, topic, producer_id):
    records = wire.batch([b"v"] * 100, producer_id=producer_id, producer_epoch=0, base_sequence=0)
    eventually(lambda: not wire.produce(broker, topic, records).error_code)


class Backup:
    """A ZooKeeper server whose data can be put back."""

    def __init__(self, directory):
        self._directory, (self._port,) = directory, free_ports(1)
        self._start()

    def _start(self):
        self.server = zookeeper_server("embedded", self._directory / "zookeeper", self._port)
        self.server.wait_until_ready(CLOCK)

    def copy(self, source, target):
        self.server.stop()
        shutil.rmtree(self._directory / target, ignore_errors=True)
        shutil.copytree(self._directory / source, self._directory / target)
        self._start()


@pytest.fixture
def backed_up(tmp_path):
    """Two brokers, the topic `t` on broker 1, and a function that stops them and takes ZooKeeper back to now."""
    backup = Backup(tmp_path)
    try:
        with running_cluster(["odradek"] * 2, tmp_path, backup.server.connect, SETTINGS) as cluster:
            assert not create(controller_of(cluster), "t", [1])
            backup.copy("zookeeper", "backup")

            def restore():
                cluster.stop()
                backup.copy("backup", "zookeeper")

            yield cluster, restore
    finally:
        backup.server.stop()


@pytest.mark.parametrize("returns_later", [False, True])
def test_a_new_producer_is_no_duplicate_after_a_restore(backed_up, returns_later):
    cluster, restore = backed_up
    other, holder = cluster.brokers
    write_hundred(holder, "t", new_producer_id(other))
    restore()

    for broker in [other] if returns_later else [other, holder]:
        broker.start()
    cluster.wait_ready()
    producer_id = new_producer_id(other)
    if returns_later:
        holder.start()
        cluster.wait_ready()

    write_hundred(holder, "t", producer_id)
    assert wire.list_offset(holder, "t", -1).offset == 200


def test_a_directory_with_another_topic_id_keeps_no_other_topic_down(single):
    (broker,) = single.brokers
    foreign = broker.data / "b-0"
    foreign.mkdir()
    PartitionMetadataFile(foreign).write(b"x" * 16)
    with zookeeper_client(single.zookeeper) as zookeeper:
        together = zookeeper.transaction()  # so that one LeaderAndIsr request names all three
        for name in "abc":
            together.create(f"/brokers/topics/{name}", b'{"version":1,"partitions":{"0":[0]}}')
        together.commit()

    for name in "ac":
        eventually(lambda name=name: not wire.produce(broker, name, wire.batch([b"v"])).error_code, name, 30)
    assert wire.produce(broker, "b", wire.batch([b"v"])).error_code == ErrorCode.NOT_LEADER_OR_FOLLOWER
    assert PartitionMetadataFile(foreign).read() == b"x" * 16


def test_a_broker_starts_with_blanks_commas_and_unusable_members(chroot, tmp_path):
    server, _, path = chroot.partition("/")
    with running_cluster(["odradek"], tmp_path, f"a..b:2181, {server} , ,/{path}") as cluster:
        assert not create(cluster.brokers[0], "t", [0])


def test_a_producer_that_timed_out_leaves_its_hung_leader(chroot, tmp_path):
    with running_cluster(["odradek"] * 2, tmp_path, chroot, SETTINGS) as cluster:
        survivor = controller_of(cluster)
        hung = cluster.brokers[1 - survivor.broker_id]
        assert not create(survivor, "t", [hung.broker_id, survivor.broker_id])
        with ClusterClient(survivor.address, "test", CLOCK, request_timeout_ms=3_000) as client:

            def store(timeout_ms):
                settings = ProducerSettings(idempotent=False, delivery_timeout_ms=timeout_ms)
                with contextlib.closing(Producer(client, CLOCK, settings)) as producer:
                    producer.send(("t", 0), [batch(b"v")])
                    producer.flush()

            store(60_000)
            hung.pause()
            with pytest.raises(ClusterUnavailable):
                store(3_000)
            eventually(lambda: leader_of(cluster, "t", asked=survivor) == survivor.broker_id)
            eventually(lambda: wire.list_offset(survivor, "t", -1).offset == 1)
            store(3_000)
        assert wire.list_offset(survivor, "t", -1).offset == 2
