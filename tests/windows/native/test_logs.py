"""Logs are deleted, cleaned and recovered beside a virus scanner, and no open file fails their directory."""

import json
import os
import socket
import struct
import time
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime, timedelta

import pytest
from confluent_kafka import Producer
from support import ODRADEK, Scanner, data_of, eventually, hold, logged, run, started, values

from odradek import ClusterError

CONFIG = {
    "log.segment.delete.delay.ms": 200,
    "log.initial.task.delay.ms": 100,
    "log.retention.check.interval.ms": 500,
    "log.cleaner.backoff.ms": 200,
    "log.cleaner.io.max.bytes.per.second": 4_000_000,
    "replica.high.watermark.checkpoint.interval.ms": 100,
    "offsets.topic.num.partitions": 3,
    "num.network.threads": 1,
}
FIRST_SEGMENT = f"{0:020d}.log"


@pytest.fixture(scope="module")
def scanned():
    with started(config=CONFIG, tiered_storage=True) as cluster, Scanner(cluster.directory) as scanner:
        yield cluster
    assert scanner.scanned


@pytest.fixture
def cluster(scanned):
    yield scanned
    assert logged(scanned) == []


def folders(cluster, topic):
    return [name for name in os.listdir(data_of(cluster)) if name.startswith(topic[:100])]


def segments(cluster, topic):
    return [name for name in os.listdir(data_of(cluster) / f"{topic}-0") if ".log" in name]


def fill(cluster, topic, megabytes, keys=None):
    producer = Producer({**cluster.client_config, "enable.idempotence": True, "batch.size": 200_000})
    for number in range(megabytes * 100):
        producer.produce(topic, b"%10000d" % number, key=keys and str(number % keys))
    assert producer.flush(120) == 0


def recreate(cluster, topic):
    """The topic comes back empty, and its old folder goes."""
    cluster.delete_topic(topic)
    cluster.create_topic(topic)
    cluster.produce(topic, "new")
    assert values(cluster, topic) == [b"new"]
    eventually(lambda: folders(cluster, topic) == [f"{topic}-0"])


@pytest.mark.parametrize("topic", ["plain", "aux.x", "nul.", "con", "COM1.a", "...", "x" * 249], ids=lambda it: it[:9])
def test_a_topic_of_any_name_is_deleted_and_recreated(cluster, topic):
    cluster.create_topic(topic, config={"index.interval.bytes": 1})
    for value in (b"a\r\n", b"\x1a\n", b"c"):
        cluster.produce(topic, value)
    assert values(cluster, topic) == [b"a\r\n", b"\x1a\n", b"c"]
    recreate(cluster, topic)


def test_a_name_that_differs_only_in_case_is_refused(cluster):
    cluster.create_topic("case")
    with pytest.raises(ClusterError, match="case"):
        cluster.create_topic("CASE")


def test_deletion_beside_a_consumer_that_has_stopped_reading(cluster):
    cluster.create_topic("stuck")
    fill(cluster, "stuck", 30)
    head = struct.pack(">hhih", 1, 4, 1, -1) + struct.pack(">iiiib", -1, 0, 1, 50 << 20, 0)  # Fetch, version 4
    request = head + struct.pack(">ih5siiqi", 1, 5, b"stuck", 1, 0, 0, 50 << 20)
    host, port = cluster.bootstrap_servers.split(":")
    with socket.create_connection((host, int(port)), 90) as consumer, consumer.makefile("rb") as response:
        consumer.sendall(struct.pack(">i", len(request)) + request)
        size = int.from_bytes(response.read(4))
        assert size > 30_000_000
        recreate(cluster, "stuck")
        assert response.read(size).endswith(b" 2999\0")
    assert "stuck-0 is in use" not in cluster.logs(0)


def test_deletion_during_a_compaction(cluster):
    cluster.create_topic("busy", config={"segment.bytes": 4 << 20, "cleanup.policy": "compact"})
    fill(cluster, "busy", 20, keys=1_000_000)
    eventually(lambda: any(name.endswith(".cleaned") for name in segments(cluster, "busy")))
    recreate(cluster, "busy")


def test_compaction_waits_for_a_holder_without_stopping_writes(cluster):
    config = {"segment.bytes": 2 << 20, "cleanup.policy": "compact", "min.cleanable.dirty.ratio": 0.01}
    cluster.create_topic("prices", config=config)
    with hold(data_of(cluster) / "prices-0" / FIRST_SEGMENT):
        fill(cluster, "prices", 5, keys=10)
        eventually(lambda: f"{FIRST_SEGMENT}.cleaned" in segments(cluster, "prices"))
        for _ in range(10):
            time.sleep(0.5)
            cluster.produce("prices", "last", key="0")
        assert len(values(cluster, "prices")) == 510
    cluster.compact("prices")
    assert values(cluster, "prices") == [*(b"%10000d" % number for number in range(491, 500)), b"last"]


def test_retention_leaves_a_held_segment_for_later(cluster):
    cluster.create_topic("sized", config={"segment.bytes": 1 << 20, "retention.bytes": 1 << 20})
    with hold(data_of(cluster) / "sized-0" / FIRST_SEGMENT):
        fill(cluster, "sized", 4)
        eventually(lambda: b"%10000d" % 0 not in values(cluster, "sized"))
        cluster.produce("sized", "last")
        assert FIRST_SEGMENT in segments(cluster, "sized")
    eventually(lambda: len(segments(cluster, "sized")) <= 2)
    assert values(cluster, "sized")[-1] == b"last"


def test_successive_records_keep_their_order_and_their_connection(cluster, monkeypatch):
    cluster.create_topic("ticks", 3)
    cluster.produce("ticks", "0")
    exact, connect, opened = time.time_ns, socket.socket.connect, []
    monkeypatch.setattr(time, "time_ns", lambda: exact() // 10**9 * 10**9 + 10**9)  # Wine is too slow for 15.6 ms
    monkeypatch.setattr(socket.socket, "connect", lambda sock, to: (opened.append(to), connect(sock, to)))
    for number in range(1, 10):
        cluster.produce("ticks", str(number), partition=-number % 3)
    assert (values(cluster, "ticks"), opened) == ([b"%d" % number for number in range(10)], [])


def test_old_records_expire(cluster):
    cluster.create_topic("visits", config={"retention.ms": 3_600_000})
    cluster.produce("visits", "old", timestamp=datetime.now() - timedelta(hours=2))
    cluster.produce("visits", "new")
    cluster.apply_retention("visits")
    assert values(cluster, "visits") == [b"new"]


def test_a_held_topic_is_deleted_at_once_and_recreated_when_its_file_is_closed(cluster):
    cluster.create_topic("held")
    cluster.produce("held", "old")
    with ThreadPoolExecutor() as pool:
        with hold(data_of(cluster) / "held-0" / FIRST_SEGMENT):
            cluster.delete_topic("held")
            cluster.create_topic("beside")
            cluster.produce("beside", "1")
            written = pool.submit(lambda: [cluster.create_topic("held"), cluster.produce("held", "new", timeout=90)])
            time.sleep(5)
            assert not written.done()
        written.result()
    assert (values(cluster, "held"), values(cluster, "beside")) == ([b"new"], [b"1"])
    eventually(lambda: folders(cluster, "held") == ["held-0"])


def test_a_tiered_topic_is_read_from_its_store(cluster):
    config = {"remote.storage.enable": True, "segment.bytes": 1 << 20, "local.retention.bytes": 1}
    cluster.create_topic("prn.tiered", config=config)
    fill(cluster, "prn.tiered", 3)
    eventually(lambda: FIRST_SEGMENT not in segments(cluster, "prn.tiered"))
    assert values(cluster, "prn.tiered") == [b"%10000d" % number for number in range(300)]


def test_one_thread_serves_more_connections_than_select_takes(cluster):
    host, port = cluster.bootstrap_servers.split(":")
    connections = [socket.create_connection((host, int(port)), 90) for _ in range(600)]
    for each in connections:
        each.sendall(struct.pack(">ihhih", 10, 18, 0, 7, -1))  # ApiVersions
    assert {each.recv(8)[4:] for each in connections} == {b"\0\0\0\7"}
    for each in connections:
        each.close()


def test_recovery_cuts_a_torn_write_and_forgets_a_deletion_that_was_held_up(cluster):
    for topic in ("torn", "undead"):
        cluster.create_topic(topic, config={"segment.bytes": 1 << 20})
        fill(cluster, topic, 3)
    with hold(data_of(cluster) / "undead-0" / FIRST_SEGMENT):
        cluster.delete_topic("undead")
        cluster.kill(0)
    with (data_of(cluster) / "torn-0" / max(segments(cluster, "torn"))).open("ab") as file:
        file.write(b"half a batch")
    cluster.start_broker(0)
    assert values(cluster, "torn") == [b"%10000d" % number for number in range(300)]
    cluster.create_topic("undead")
    assert values(cluster, "undead") == []


def test_a_file_that_is_set_aside_is_listed_and_removed(cluster):
    cluster.produce("aside", "1")
    cluster.stop_broker(0)
    (file := data_of(cluster) / "aside-0" / f"{FIRST_SEGMENT}.salvaged").write_bytes(b"no batch")
    cluster.start_broker(0)
    command = ODRADEK, "log", "set-aside", "--bootstrap-server", cluster.bootstrap_servers
    assert file.name.encode() in (listed := run(*command)[0])
    assert b"\\\\?" not in listed
    run(*command, "--remove")
    assert not file.exists()


def test_a_stopped_directory_verifies(cluster):
    for topic in ("aux.verified", "v" * 249):
        cluster.produce(topic, "1")
    cluster.stop_broker(0)
    run(ODRADEK, "log", "verify", str(cluster.directory / "broker-0" / "data"))
    run(ODRADEK, "log", "dump", str(cluster.directory / "broker-0" / "data" / f"{'v' * 249}-0" / FIRST_SEGMENT))
    cluster.start_broker(0)


def test_a_replica_moves_to_another_directory_although_its_file_is_held(tmp_path):
    first, second = tmp_path / "first", tmp_path / "second"
    with started(config=CONFIG | {"log.dirs": f"{first},{second}"}) as cluster, Scanner(tmp_path):
        fill(cluster, "moved", 1)
        source, target = (first, second) if (first / "moved-0").exists() else (second, first)
        partition = {"topic": "moved", "partition": 0, "replicas": [0], "log_dirs": [target.as_posix()]}
        (plan := tmp_path / "plan.json").write_text(json.dumps({"version": 1, "partitions": [partition]}))
        with hold(source / "moved-0" / FIRST_SEGMENT):
            run(ODRADEK, "reassign", "execute", str(plan), "--bootstrap-server", cluster.bootstrap_servers)
            eventually((target / "moved-0").exists)
            cluster.produce("moved", "last")
        eventually(lambda: not list(source.glob("moved*")))
        assert len(values(cluster, "moved")) == 101
        verified, _ = run(ODRADEK, "reassign", "verify", str(plan), "--bootstrap-server", cluster.bootstrap_servers)
        assert f"{target.as_posix()} is completed".encode() in verified
        assert logged(cluster) == []
