"""The sides of the comparison, and a cluster of one."""

from __future__ import annotations

import re
import subprocess
import sys
import sysconfig
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path

from benchmarks.latency.ordinary.relay import Relay
from benchmarks.matrix.clusters import KAFKA, ODRADEK, SETTINGS, Target, Variant, with_syncs
from benchmarks.method.clusters import comparable_cluster, comparable_kraft
from benchmarks.method.raw_topic import Brokers
from benchmarks.method.rounds import log
from benchmarks.method.targets import CLOCK, HOST, ROOT, start_zookeeper
from odradek.client.admin.users import new_password
from odradek.dev.ports import free_ports
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.protocol.messages.alter_user_scram_credentials import AlterUserScramCredentialsRequest
from odradek.network.protocol.messages.list_offsets import ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic
from odradek.timer.polling import wait_until
from tests.support.certificates import Authority, of_listener, server_settings
from tests.support.cluster import Cluster
from tests.support.configs import BROKER
from tests.support.releases import run_from, source_of
from tests.support.sasl import jaas

MECHANISM = "SCRAM-SHA-256"
USER, PASSWORD = "bench", "bench-secret"
PARTITIONS = 24
_SETTINGS = {
    **SETTINGS,
    "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,SASL_SSL:SASL_SSL,BROKERS:PLAINTEXT",
    "inter.broker.listener.name": "BROKERS",
    "sasl.enabled.mechanisms": MECHANISM,
    f"listener.name.sasl_ssl.{MECHANISM.lower()}.sasl.jaas.config": jaas(MECHANISM),
}
_TWO_DISKS = Variant("two-disks")
_SYNCED = with_syncs(Variant("synced"))
_MEMORY_POOL = Variant("memory-pool", settings={"queued.max.request.bytes": str(1 << 30)})
_NO_HOLDS = Variant("no-holds", settings={"odradek.request.hold.max.ms": "0"})
KAFKA_4 = Variant("kafka-4", "kafka", settings={"add.partitions.to.txn.retry.backoff.ms": "5"})
"""In transaction version 2, a partition's leader backs off in place of the client, by default for 20 ms."""


def variant_named(name: str, directory: Path) -> Variant:
    """A commit is extracted below `directory`, and its loops are compiled. Raises ValueError."""
    if known := {each.name: each for each in (KAFKA, ODRADEK, _SYNCED, _TWO_DISKS, _MEMORY_POOL, _NO_HOLDS)}.get(name):
        return known
    if depth := re.fullmatch(r"depth-(\d+)", name):
        return Variant(name, settings={"odradek.max.in.flight.writes.per.connection": depth[1]})
    lookup = ["git", "rev-parse", "--verify", f"{name}^{{commit}}"]
    if subprocess.run(lookup, cwd=ROOT, capture_output=True, check=False).returncode:
        raise ValueError(
            f"the side {name!r} is not kafka, odradek, synced, two-disks, memory-pool, no-holds, depth-N or a commit"
        )
    tree = source_of(name, Path(tempfile.mkdtemp(dir=directory)))
    builds = [[sys.executable, "hatch_build.py"]] if (tree / "odradek/platform/compiled.py").exists() else []
    for source in tree.glob("log/records/**/*walk.c"):  # of commits before Cython, in differing folders
        options = ["-O2", "-shared", "-fPIC", f"-I{sysconfig.get_path('include')}"]
        builds.append(["cc", *options, str(source), "-o", str(source.with_suffix(".abi3.so"))])
    if any(subprocess.run(each, cwd=tree, check=False).returncode for each in builds):
        raise ValueError(f"the loops of {name} do not compile")
    return Variant(name, tree=tree)


class Side(Target):
    """A cluster with a plaintext listener, one with TLS and SCRAM, and one for its brokers."""

    cluster: Cluster
    secure_access: tuple[str, dict[str, str]]
    """The bootstrap servers and librdkafka's settings for TLS and SCRAM."""

    def start(self) -> None:
        authority, variant, directory = Authority(), self.variant, self._directory
        tls = of_listener("sasl_ssl", server_settings(authority.issue(), authority, directory))
        settings = {**_SETTINGS, **tls, **variant.settings}
        cluster = comparable_cluster([variant.kind] * self._count, directory, self._zookeeper, settings)
        secure = [f"{HOST}:{port}" for port in free_ports(self._count)]
        for broker, address in zip(cluster.brokers, secure, strict=True):
            broker.settings["listeners"] += f",SASL_SSL://{address},BROKERS://{HOST}:{free_ports(1)[0]}"
            if variant is _TWO_DISKS:
                broker.settings["log.dirs"] += f",{broker.data}-2"
            run_from(broker, variant.tree)
        self._launch(cluster)
        with cluster.client() as client:
            user = new_password(USER, MECHANISM, PASSWORD)
            (result,) = client.call_controller(AlterUserScramCredentialsRequest(upsertions=[user])).results
            assert not result.error_code, result
        login = {
            "security.protocol": "SASL_SSL",
            "ssl.ca.location": str(authority.pem_file(directory / "authority.pem")),
            "sasl.mechanism": MECHANISM,
            "sasl.username": USER,
            "sasl.password": PASSWORD,
        }
        self.secure_access = ",".join(secure), login

    def _launch(self, cluster: Cluster) -> None:
        self.cluster = self._cluster = cluster
        cluster.start()
        pids = [each.process.pid for each in cluster.brokers if each.process is not None]
        self.brokers = Brokers(cluster.bootstrap, pids, [each.data for each in cluster.brokers])
        lack = "" if self.is_jvm or self.has_extension() else " uncompiled"
        log(f"{self.name} started{lack}, pid {' '.join(map(str, pids))}")

    @contextmanager
    def topic(self, partitions: int = PARTITIONS) -> Iterator[str]:
        """A temporary topic with replicas on all brokers."""
        name = self.cluster.create_topic(partitions=partitions, replication_factor=self._count)
        try:
            yield name
        finally:
            self.cluster.delete_topic(name)

    def end_offsets(self, topic: str) -> list[int]:
        with self.cluster.client() as client:
            numbers = range(len(client.metadata([topic]).topics[topic].partitions))
            latest = [ListOffsetsPartition(partition_index=each, timestamp=-1) for each in numbers]
            request = ListOffsetsRequest(replica_id=-1, topics=[ListOffsetsTopic(name=topic, partitions=latest)])
            found = [each for one in client.brokers() for each in client.call_broker(one, request).topics[0].partitions]
        ends = {each.partition_index: each.offset for each in found if not each.error_code}
        return [ends[each] for each in numbers]

    def batches(self, topic: str) -> int:
        """The number of batches in one broker's replicas."""
        count = 0
        for file in self.brokers.log_dirs[0].parent.glob(f"*/{topic}-*/*.log"):
            data, position = file.read_bytes(), 0
            while position < len(data):
                position += 12 + int.from_bytes(data[position + 8 : position + 12])
                count += 1
        return count

    @contextmanager
    def apart(self, round_trip_s: float) -> Iterator[list[Relay]]:
        """The brokers advertise relays to each other, which new topics use. The cluster is of no use afterwards.

        A restart would lose a JVM's warm-up, and a relay that was always there would slow the other parts.
        """
        with ExitStack() as stack:
            relays = []
            for broker in self.cluster.brokers:
                others, _, address = broker.settings["listeners"].rpartition("://")
                relays.append(stack.enter_context(closing(Relay(address, round_trip_s / 2))))
                advertised = {"advertised.listeners": f"{others}://{relays[-1].address}"}
                self.cluster.alter_configs(BROKER, str(broker.broker_id), advertised)
            ports = {each.port for each in relays}
            if not wait_until(lambda: all(_advertised_ports(each) == ports for each in relays), CLOCK, 20_000):
                raise RuntimeError("the brokers do not advertise their relays")
            yield relays


class _KraftSide(Side):
    """Apache Kafka 4.4.0, with only a plaintext listener."""

    def start(self) -> None:
        cluster = comparable_kraft(self._count, self._directory)
        for broker in cluster.brokers:
            broker.settings |= {**SETTINGS, **self.variant.settings}
        self._launch(cluster)


def _advertised_ports(relay: Relay) -> set[int]:
    with ClusterClient(relay.address, "benchmark", CLOCK) as client:
        return {each.port for each in client.metadata([]).brokers.values()}


@contextmanager
def running(variant: Variant, brokers: int) -> Iterator[Side]:
    with ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="ordinary-")))
        if variant is KAFKA_4:
            side: Side = _KraftSide(variant, brokers, directory / "brokers", "")
        else:
            zookeeper = start_zookeeper(directory)
            stack.callback(zookeeper.stop)
            side = Side(variant, brokers, directory / "brokers", zookeeper.connect)
        stack.callback(side.stop)
        side.start()
        yield side
