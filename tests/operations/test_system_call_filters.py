"""Brokers, their helper processes, the embedded ZooKeeper and the commands under systemd's filters of system calls."""

import contextlib
import os
import re
import subprocess
import sys

import pytest

from benchmarks.method.targets import children
from odradek.dev.ports import free_ports, is_listening
from odradek.network.protocol.errors import ErrorCode
from odradek.platform.children.child import ManagedProcess
from tests.operations.hosts import UNIT
from tests.support import seccomp, wire
from tests.support.cluster import HOST, Cluster, python_environment
from tests.support.platforms import linux_only
from tests.support.polling import TIMEOUT_S, eventually
from tests.support.prerequisites import require
from tests.support.tiering import TIERED_TOPIC, folder_settings, wait_tiered, write

pytestmark = linux_only("seccomp")

WARNING = "does not report evictions from the page cache"
FILTERS = {
    "the manual's": (UNIT.get("SystemCallFilter"), UNIT.get("SystemCallErrorNumber")),
    "bare": ("@system-service", "kill"),
    "bare with EPERM": ("@system-service", "EPERM"),
    "only mincore": ("@system-service mincore", "kill"),
    "only cachestat": ("@system-service cachestat", "kill"),
}


class Filtered:
    def __init__(self, directory, name):
        words, refusal = FILTERS[name]
        self.directory = directory / "working"
        self.directory.mkdir()
        self.calls = seccomp.calls_in(require("systemd-analyze", "systemd"), words.split())
        if name.startswith(("bare", "only")):  # a later systemd may have them in the group
            self.calls -= {"mincore", "cachestat"} - set(words.split())
        self.prefix = seccomp.prefix(self.directory, refusal, self.calls)

    def run(self, *words, stdin=""):
        command, environment = [*self.prefix, sys.executable, *words], os.environ | python_environment()
        done = subprocess.run(command, input=stdin, capture_output=True, text=True, env=environment, timeout=TIMEOUT_S)
        assert done.returncode == 0, (words, done.stdout, done.stderr)
        return done.stdout

    @contextlib.contextmanager
    def cluster(self, tmp_path, zookeeper, settings=None):
        cluster = Cluster(["odradek"], tmp_path, zookeeper, settings)
        cluster.brokers[0].prefix = self.prefix
        try:
            cluster.start()
            yield cluster
            assert cluster.brokers[0].stop() == 0
        finally:
            cluster.kill()
        assert list(self.directory.iterdir()) == []


def values(broker, topic, **options):
    return [bytes(record.value) for record in wire.records_of(wire.fetch(broker, topic, 0, **options))]


@pytest.mark.parametrize("name", FILTERS)
def test_a_broker_serves_fetches_and_notices_an_eviction_if_it_may(tmp_path, chroot, name):
    filtered = Filtered(tmp_path, name)
    with filtered.cluster(tmp_path, chroot) as cluster:
        (broker,) = cluster.brokers
        topic = cluster.create_topic()
        written = write(broker, topic, 20)
        assert [values(broker, topic) for _ in range(3)] == [written] * 3
        can_tell = "mincore" in filtered.calls or ("cachestat" in filtered.calls and _has_cachestat())
        assert broker.log_file.read_text().count(WARNING) == (0 if can_tell else 1)

        (path,) = broker.replica(topic, 0).glob("*.log")
        with path.open("r+b", buffering=0) as file:
            os.pwrite(file.fileno(), b"damage", 10_500)
            os.fsync(file.fileno())
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        if not can_tell:  # what remains: a reader that asks again gets checked records, as do all after 20 s
            eventually(lambda: wire.fetch(broker, topic, 9).error_code == ErrorCode.CORRUPT_MESSAGE)
        assert wire.fetch(broker, topic, 9).error_code == ErrorCode.CORRUPT_MESSAGE


@pytest.mark.parametrize("name", ["bare", "bare with EPERM"])
def test_helper_processes_zookeeper_and_commands_need_no_other_call(tmp_path, name):
    filtered, (port,) = Filtered(tmp_path, name), free_ports(1)
    data = "--data-dir", str(tmp_path / "zookeeper")
    command = [*filtered.prefix, sys.executable, "-m", "odradek", "zookeeper", "--port", str(port), *data]
    zookeeper = ManagedProcess("ZooKeeper", command, tmp_path / "zookeeper.log", environment=python_environment())
    settings = folder_settings(tmp_path / "store") | {"log.cleaner.backoff.ms": "100"}
    with contextlib.ExitStack() as stack:
        stack.callback(zookeeper.kill)
        eventually(lambda: is_listening(HOST, port))
        with filtered.cluster(tmp_path, f"{HOST}:{port}", settings) as cluster:
            (broker,) = cluster.brokers
            _use_helper_processes(cluster)
            topic = cluster.create_topic(configs=TIERED_TOPIC)
            written = write(broker, topic, 40)
            wait_tiered([broker], topic, 30)
            assert eventually(lambda: values(broker, topic, max_wait_ms=500))[0] == written[0]

            def odradek(*words, **options):
                return filtered.run("-m", "odradek", *words, **options)

            server, properties = ("-b", broker.address), str(broker.directory / "server.properties")
            odradek("produce", topic, *server, stdin="last\n")
            assert odradek("consume", topic, "--from-beginning", "-e", *server).endswith("last\n")
            odradek("log", "scrub", "--wait-ms", "60000", *server)
            odradek("cluster", "health", "--disk-warning=101", "--disk-critical=101", *server)
            odradek("remote", "verify", "--store-config", properties)
        odradek("log", "verify", str(broker.log_dirs[0]))
        assert "last" in odradek("log", "dump", "--print-data-log", str(max(broker.replica(topic, 0).glob("*.log"))))
        assert zookeeper.stop(TIMEOUT_S) == 0
        filtered.run("-m", "odradek.controller.zk.embedded.storage.compaction", data[1])
        assert not re.search("ERROR|exited with status|converting in the broker", broker.log_file.read_text())


def _use_helper_processes(cluster):
    (broker,) = cluster.brokers
    configs = {"cleanup.policy": "compact", "segment.bytes": "2000000", "min.cleanable.dirty.ratio": "0.01"}
    topic = cluster.create_topic(configs=configs)
    for _ in range(5):
        assert not wire.produce(broker, topic, wire.batch([bytes(8_000)] * 100, keys=[b"key"] * 100)).error_code
    eventually(lambda: wire.records_of(wire.fetch(broker, topic, 0))[0].offset > 0)
    assert wire.fetch(broker, topic, 400, version=2).records
    assert children(broker.process.pid)  # for conversions; the cleaner's has ended, and its death would be logged


def _has_cachestat():
    return tuple(map(int, re.findall(r"\d+", os.uname().release)[:2])) >= (6, 5)
