"""Upgrades from earlier releases: their data directories, their compose volumes, and a rolling upgrade under load."""

from __future__ import annotations

import base64
import contextlib
import json
import os
import shutil
import tempfile
from pathlib import Path

import pytest
from confluent_kafka import OFFSET_BEGINNING, Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, ConfigResource

import odradek
from odradek.container.configuration import volumes
from odradek.container.layout import Layout
from odradek.container.plan import Plan, RefusedError
from odradek.dev.ports import free_ports
from odradek.log.remote.intent import load_intent
from odradek.log.remote.store.folder import FolderStore
from odradek.log.remote.store.layout import clusters, places
from odradek.network.protocol.messages.offset_for_leader_epoch import (
    OffsetForLeaderEpochRequest,
    OffsetForLeaderPartition,
    OffsetForLeaderTopic,
)
from odradek.network.protocol.replica_tags import MARK, LogSummary, carried
from tests.support import release_data as data
from tests.support.batches import iter_batches
from tests.support.cluster import CLOCK, ROOT, Cluster, running_cluster
from tests.support.commands import run
from tests.support.controllers import elect_controller
from tests.support.offset_requests import fetch_offset
from tests.support.polling import eventually
from tests.support.registry import Rest
from tests.support.release_data import TIMEOUT_S, read
from tests.support.releases import (
    CATALOGS_RELEASE,
    CLOSING_RELEASE,
    EMBEDDED_RELEASE,
    JAVA_RELEASE,
    RELEASES,
    ROLLING_RELEASES,
    SEALED_RELEASE,
    STOPS_RELEASE,
    TIERED_RELEASE,
    checksums,
    data_of,
    run_from,
    serving,
    since,
    source_of,
)
from tests.support.replication import (
    IdempotentLoad,
    PlainLoad,
    Reader,
    check_replicas,
    read_back,
    wait_in_sync,
)
from tests.support.tiering import folder_settings
from tests.support.zookeeper import zookeeper_client

pytestmark = pytest.mark.without_kafka4


def check_contents(bootstrap, release=JAVA_RELEASE):
    """What `release_data` writes with every release. Commits one more transaction."""
    admin = AdminClient({"bootstrap.servers": bootstrap})
    expected = {name: count for name, (count, _) in data.TOPICS.items()}
    expected |= {"__consumer_offsets": 2, "__transaction_state": 2}
    if release in since(TIERED_RELEASE):
        expected |= {data.TIERED: 1, "_schemas": 1}
    if release in since(SEALED_RELEASE):
        expected[data.TRIMMED] = 1
    if release in since(CATALOGS_RELEASE):
        expected["_schemas-highest-ids"] = 1

    def in_sync():
        topics = admin.list_topics(timeout=TIMEOUT_S).topics.values()
        return {t.topic: sum(len(p.isrs) == data.BROKERS for p in t.partitions.values()) for t in topics}

    eventually(lambda: in_sync() == expected)
    configs = {ConfigResource("topic", name): config for name, (_, config) in data.TOPICS.items()}
    configs[ConfigResource("broker", "1")] = dict([data.BROKER_CONFIG])
    for resource, config in configs.items():
        described = admin.describe_configs([resource])[resource].result()
        assert {key: described[key].value for key in config} == config
    for partition in range(expected["orders"]):
        assert read(bootstrap, "orders", partition) == data.ORDERS
    prices = read(bootstrap, "prices")
    assert len(prices) < len(data.PRICES) / 2
    assert set(data.PRICES[-7:]) <= set(prices) <= set(data.PRICES)
    for group, offset in data.GROUP_OFFSETS.items():
        with contextlib.closing(Consumer({"bootstrap.servers": bootstrap, "group.id": group})) as consumer:
            assert consumer.committed([TopicPartition("orders", 0)], TIMEOUT_S)[0].offset == offset

    def payments(isolation):
        return [value for _, _, value in read(bootstrap, "payments", 0, isolation)]

    assert payments("read_uncommitted") == [b"committed", b"aborted", b"open"]
    # The new record becomes visible only if the coordinator knows the open transaction and aborts it.
    producer = data.transactional_producer(bootstrap)
    producer.begin_transaction()
    producer.produce("payments", b"new")
    producer.commit_transaction(TIMEOUT_S)
    eventually(lambda: payments("read_committed") == [b"committed", b"new"])


@pytest.mark.parametrize("release", RELEASES)
def test_a_data_directory_opens_whole_without_java(tmp_path, monkeypatch, release):
    directory = data_of(release, tmp_path)
    original = checksums(directory / "zookeeper" / "data")
    monkeypatch.setenv("ODRADEK_ZOOKEEPER_LIBS", str(tmp_path / "missing"))
    with odradek.Cluster(data.BROKERS, data.SETTINGS, data_dir=directory) as cluster:
        check_contents(cluster.bootstrap_servers, release)
    assert checksums(directory / "zookeeper" / "data") == original


@pytest.mark.parametrize("release", since(TIERED_RELEASE))
def test_a_tiered_topic_is_read_from_its_store_and_continues_there(tmp_path, release):
    directory = data_of(release, tmp_path)
    assert data.is_uploaded(directory, data.UPLOADED)
    stored = checksums(directory / "remote-store" / "data")
    with odradek.Cluster(data.BROKERS, data.SETTINGS | data.TIERING_SETTINGS, data_dir=directory) as cluster:
        bootstrap = cluster.bootstrap_servers
        assert read(bootstrap, data.TIERED, 0, "read_uncommitted") == data.HISTORY
        added = [(data.HISTORY_END + number, b"new", b"%010000d" % number) for number in range(3)]
        producer = Producer({"bootstrap.servers": bootstrap, "enable.idempotence": True})
        for _, key, value in added:
            producer.produce(data.TIERED, value, key)
            assert producer.flush(TIMEOUT_S) == 0
        eventually(lambda: data.is_uploaded(directory, data.HISTORY_END + 1))
        assert read(bootstrap, data.TIERED) == data.COMMITTED_HISTORY + added
    assert stored.items() < checksums(directory / "remote-store" / "data").items()


@pytest.mark.parametrize("release", since(TIERED_RELEASE))
def test_the_registry_keeps_its_schemas_settings_and_ids(tmp_path, release):
    directory = data_of(release, tmp_path)
    with odradek.Cluster(data.BROKERS, data.SETTINGS, data_dir=directory, schema_registry=True) as cluster:
        registry = Rest(cluster.schema_registry.url)
        assert registry.get("/subjects") == ["money", "orders-value", "payments-value"]
        assert registry.get("/subjects?deletedOnly=true") == ["soft-deleted"]
        *kept, _ = enumerate(data.SCHEMAS, 1)
        for number, (subject, kind, schema, references) in kept:
            found = registry.get(f"/schemas/ids/{number}")
            assert (found["schema"] if kind == "PROTOBUF" else json.loads(found["schema"])) == schema
            assert (found.get("schemaType", "AVRO"), found.get("references", [])) == (kind, references)
            assert registry.get(f"/schemas/ids/{number}/subjects?deleted=true") == [subject]
            given = {"schema": found["schema"] + " ", "schemaType": kind, "references": references}
            assert registry.ok("POST", f"/subjects/{subject}?deleted=true", given)["id"] == number
        assert registry.call("GET", f"/schemas/ids/{len(data.SCHEMAS)}").status == 404
        assert registry.get("/subjects/orders-value/versions") == [1, 2]
        assert registry.get("/config/orders-value")["compatibilityLevel"] == "FULL"
        assert registry.get("/mode/money") == {"mode": "READONLY"}
        assert registry.register("new", '"long"') == len(data.SCHEMAS) + 1


@pytest.mark.parametrize("release", since(TIERED_RELEASE))
@pytest.mark.parametrize("is_recreated", [False, True])
def test_stored_offsets_belong_to_the_topic_with_their_id(tmp_path, release, is_recreated):
    directory = data_of(release, tmp_path / "data")
    arguments = ["zookeeper", "--port=0", f"--data-dir={directory / 'zookeeper'}"]
    with serving(ROOT, tmp_path / "log", *arguments) as zookeeper:
        if is_recreated:
            with zookeeper_client(zookeeper) as client:
                topic = json.loads(client.get("/brokers/topics/orders")[0])
                topic["topic_id"] = base64.urlsafe_b64encode(b"another topic id").decode().rstrip("=")
                client.set("/brokers/topics/orders", json.dumps(topic).encode())
            for replica in list(directory.glob("broker-*/data/orders-*")):
                shutil.rmtree(replica)
        settings = data.SETTINGS | folder_settings(directory / "remote-store")
        with running_cluster(["odradek"] * data.BROKERS, directory, zookeeper, settings) as cluster:
            found = {group: fetch_offset(cluster, group, "orders") for group in data.GROUP_OFFSETS}
    assert found == (dict.fromkeys(data.GROUP_OFFSETS, -1) if is_recreated else data.GROUP_OFFSETS)


@pytest.mark.parametrize("release", since(SEALED_RELEASE))
def test_seals_recorded_starts_and_eligible_replicas_still_count(tmp_path, release):
    """Each is all that shows its fact: the checkpoints of the log start are gone, and so is a segment's end."""
    directory = data_of(release, tmp_path / "data")
    arguments = ["zookeeper", "--port=0", f"--data-dir={directory / 'zookeeper'}"]
    with serving(ROOT, tmp_path / "log", *arguments) as zookeeper, zookeeper_client(zookeeper) as client:
        stored = json.loads(client.get(f"/brokers/topics/{data.TRIMMED}/partitions/0/state/eligible")[0])
    [eligible] = stored["eligible"]
    shutil.rmtree(directory / f"broker-{1 - eligible}" / "data" / f"{data.TRIMMED}-0")
    for checkpoint in directory.glob("broker-*/data/log-start-offset-checkpoint"):
        checkpoint.unlink()
    shortened, whole = (directory / f"broker-{number}/data/orders-0/{0:020d}.log" for number in range(data.BROKERS))
    os.truncate(shortened, next(iter_batches(whole.read_bytes())).size_in_bytes)
    with odradek.Cluster(data.BROKERS, data.SETTINGS, data_dir=directory) as cluster:
        kept = read(cluster.bootstrap_servers, data.TRIMMED, start=OFFSET_BEGINNING)
        assert kept == data.ORDERS[data.TRIMMED_START :]
        eventually(lambda: shortened.exists() and shortened.read_bytes() == whole.read_bytes())


@pytest.mark.parametrize("release", since(STOPS_RELEASE))
def test_records_of_stops_and_of_compaction_still_count(tmp_path, release):
    """A replica that could not show its clean stop would be in doubt, and wait for the other."""
    directory = data_of(release, tmp_path / "data")
    arguments = ["zookeeper", "--port=0", f"--data-dir={directory / 'zookeeper'}"]
    with serving(ROOT, tmp_path / "log", *arguments) as zookeeper:
        with zookeeper_client(zookeeper) as client:
            [last] = json.loads(client.get(f"/brokers/topics/{data.TRIMMED}/partitions/0/state")[0])["isr"]
        cluster = Cluster(["odradek"] * data.BROKERS, directory, zookeeper, data.SETTINGS)
        broker = cluster.brokers[last]
        broker.settings |= folder_settings(directory / "remote-store")
        try:
            broker.start()
            cluster.wait_ready()
            assert read(broker.address, data.TRIMMED, start=OFFSET_BEGINNING) == data.ORDERS[data.TRIMMED_START :]
            asked = OffsetForLeaderTopic(topic="prices", partitions=[OffsetForLeaderPartition(partition=0)])
            with cluster.client() as client:
                answer = client.call_broker(last, OffsetForLeaderEpochRequest(topics=[asked], unknown_tags=MARK))
        finally:
            cluster.kill()
    summary = carried(answer.topics[0].partitions[0], LogSummary)
    assert summary.unknown_below == 0 < summary.settled_below


@pytest.mark.parametrize("release", since(SEALED_RELEASE))
def test_the_intent_of_a_tiered_partition_is_read(tmp_path, release):
    store = FolderStore(data_of(release, tmp_path) / "remote-store", CLOCK, 10_000)
    [place] = places(store, *clusters(store))
    intent = load_intent(store, place).intent
    assert (intent.log_start_offset, intent.settings["remote.storage.enable"]) == (0, "true")
    assert intent.end_offset >= data.UPLOADED


def container_log_dirs(volume, log_dirs=""):
    """The log.dirs that the image's entry point configures when its volume is mounted at `volume`."""
    root = Path(tempfile.mkdtemp(dir=volume.parent))
    own = root / volumes.OWN.lstrip("/")
    own.parent.mkdir(parents=True)
    own.symlink_to(volume)
    plan = Plan(Layout(root), {}, {})
    if log_dirs:
        plan.settings["log.dirs"] = log_dirs.format(own=own)
    volumes.choose(plan)
    return str(Path(plan.settings["log.dirs"]).resolve())


def test_compose_volumes_open_whole(tmp_path):
    """A broker's directory in the fixture has the layout of an old volume: the logs are in `data`."""
    directory = data_of(JAVA_RELEASE, tmp_path / "volumes")
    arguments = ["zookeeper", "--java", "--port=0", f"--data-dir={directory / 'zookeeper'}"]
    with serving(ROOT, tmp_path / "log", *arguments) as zookeeper:
        cluster = Cluster(["odradek"] * data.BROKERS, tmp_path, zookeeper, data.SETTINGS)
        # The release in between has failed on one of the volumes, and left files there.
        first = cluster.brokers[0]
        first.settings["log.dirs"] = str(directory / "broker-0")
        run_from(first, source_of(EMBEDDED_RELEASE, tmp_path / "source"))
        first.fail_to_start()
        run_from(first, ROOT)
        for broker in cluster.brokers:
            broker.settings["log.dirs"] = container_log_dirs(directory / f"broker-{broker.broker_id}")
        try:
            cluster.start()
            check_contents(cluster.bootstrap)
        finally:
            cluster.kill()


def test_the_log_directory_of_a_volume(tmp_path):
    volume = data_of(JAVA_RELEASE, tmp_path) / "broker-0"
    for current in (volume / "data", tmp_path / "new"):
        assert container_log_dirs(current) == str(current)
    assert container_log_dirs(volume, "{own}/") == str(volume / "data")
    (volume / "data" / "orders-0").rename(volume / "orders-0")
    assert container_log_dirs(volume, "/custom") == "/custom"
    with pytest.raises(RefusedError, match=r"two log directories.*\(1 partition\).*\(11 partitions\)"):
        container_log_dirs(volume)


@pytest.mark.parametrize("release", [each for each in RELEASES if each not in ROLLING_RELEASES])
def test_an_upgrade_of_a_stopped_cluster_loses_no_acknowledged_record(tmp_path, release):
    old = source_of(release, tmp_path / "source")
    arguments = ["zookeeper", f"--port={free_ports(1)[0]}", f"--data-dir={tmp_path / 'zookeeper'}"]
    written = {}
    with contextlib.ExitStack() as cleanup:
        for source, topic in [(old, "before"), (ROOT, "after")]:
            with serving(source, tmp_path / f"{topic}.log", *arguments) as address:
                cluster = Cluster(["odradek"] * 3, tmp_path, address, {"offsets.topic.num.partitions": "3"})
                cleanup.callback(cluster.kill)
                for broker in cluster.brokers:
                    run_from(broker, source)
                cluster.start()
                cluster.create_topic(topic, [[0, 1, 2], [1, 2, 0], [2, 0, 1]], min_isr=2)
                written[topic] = load = IdempotentLoad(cluster.bootstrap, topic, 3)
                load.wait_progress()
                load.finish()
                ends = {}
                for name, each in written.items():
                    wait_in_sync(cluster, name, 120_000)
                    each.check(records := read_back(cluster, name, 3))
                    ends[name] = [len(values) for values in records.values()]
                cluster.stop()
    check_replicas(cluster, ends)


@pytest.mark.parametrize("release", ROLLING_RELEASES)
def test_a_rolling_upgrade_loses_no_acknowledged_record(tmp_path, release):
    """ZooKeeper first, then the brokers, then one of them back: each release runs under the other's controller."""
    old = source_of(release, tmp_path / "source")
    arguments = ["zookeeper", f"--port={free_ports(1)[0]}", f"--data-dir={tmp_path / 'zookeeper'}"]
    with contextlib.ExitStack() as zookeeper, contextlib.ExitStack() as cleanup:
        address = zookeeper.enter_context(serving(old, tmp_path / "old.log", *arguments))
        cluster = Cluster(["odradek"] * 3, tmp_path, address, {"offsets.topic.num.partitions": "3"})
        cleanup.callback(cluster.kill)
        for broker in cluster.brokers:
            run_from(broker, old)
        cluster.start()
        assert {Path(os.readlink(f"/proc/{broker.process.pid}/cwd")) for broker in cluster.brokers} == {old.resolve()}
        for topic in ("once", "plain"):
            cluster.create_topic(topic, [[0, 1, 2], [1, 2, 0], [2, 0, 1]], min_isr=2)
        loads = [IdempotentLoad(cluster.bootstrap, "once", 3), PlainLoad(cluster.bootstrap, "plain", 3)]
        reader = Reader(cluster.bootstrap, "once", 3)

        def settle():
            cluster.wait_ready()
            for load in loads:
                wait_in_sync(cluster, load.topic, 120_000)
                load.wait_progress()

        def restart(broker, source):
            assert broker.stop() == 0, broker.log_tail()
            run_from(broker, source)
            broker.start()
            settle()

        def controller_last():
            with zookeeper_client(address) as client:
                controller = json.loads(client.get("/controller")[0])["brokerid"]
            return sorted(cluster.brokers, key=lambda broker: broker.broker_id == controller)

        settle()
        zookeeper.close()
        zookeeper.enter_context(serving(ROOT, tmp_path / "new.log", *arguments))
        settle()
        for broker in controller_last():
            restart(broker, ROOT)
        restart(controller_last()[0], old)
        ends = {}
        for load in loads:
            load.finish()
            wait_in_sync(cluster, load.topic)
            records = read_back(cluster, load.topic, 3)
            load.check(records)
            ends[load.topic] = [len(values) for values in records.values()]
            if load.topic == "once":
                reader.finish(records)
        cluster.stop()
        check_replicas(cluster, ends)


def test_a_rolling_upgrade_from_protocol_2_6(tmp_path, chroot, request):
    """The setting stays. The controller passes to an upgraded broker, which gives the topics ids, and back again."""
    settings = {"inter.broker.protocol.version": "2.6", "auto.leader.rebalance.enable": "false"}
    cluster = Cluster(["odradek"] * 3, tmp_path, chroot, settings)
    request.addfinalizer(cluster.kill)
    first, second, last = cluster.brokers
    old = source_of(CLOSING_RELEASE, tmp_path / "source")
    for broker in cluster.brokers:
        run_from(broker, old)
    cluster.start()
    topic = cluster.create_topic("once", [[0, 1, 2], [1, 2, 0], [2, 0, 1]], min_isr=2)
    load = IdempotentLoad(cluster.bootstrap, topic, 3, interval_s=0.1)

    def restart_under(controller, broker):
        """Returns whether the topic has an id."""
        with zookeeper_client(chroot) as client:
            elect_controller(cluster, client, [controller.broker_id])
            load.wait_progress(10)
            assert broker.stop() == 0, broker.log_tail()
            run_from(broker, ROOT)
            broker.start()
            cluster.wait_ready()
            wait_in_sync(cluster, topic)
            load.wait_progress(10)
            return "topic_id" in json.loads(client.get(f"/brokers/topics/{topic}")[0])

    assert not restart_under(last, first)
    assert restart_under(first, second)
    assert restart_under(last, second)
    assert restart_under(first, last)
    load.finish()
    load.check(records := read_back(cluster, topic, 3))
    assert run("features", "enable", "kafka4", "--force", "-b", cluster.bootstrap).code == 0
    cluster.stop()
    check_replicas(cluster, {topic: [len(values) for values in records.values()]})
    for broker in cluster.brokers:
        assert "is not honoured: every broker speaks protocol 3.9" in broker.log_file.read_text()
        assert all((broker.replica(topic, number) / "partition.metadata").exists() for number in range(3))
