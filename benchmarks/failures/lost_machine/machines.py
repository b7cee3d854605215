"""Three network namespaces, each with a broker and an Apache ZooKeeper server that have the installation's timeouts."""

from __future__ import annotations

import re
import socket
import ssl
from collections.abc import Iterable, Mapping
from contextlib import ExitStack, suppress
from functools import partial
from pathlib import Path

from benchmarks.failures.waiting import wait
from benchmarks.latency.ordinary.sides import variant_named
from benchmarks.method.clusters import comparable_cluster
from odradek.dev.zookeeper.apache import java_command
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.client.cluster_metadata import ClusterMetadata
from odradek.network.client.security import client_security
from odradek.network.protocol.messages.metadata import MetadataRequest, MetadataRequestTopic
from odradek.platform.children.child import ManagedProcess
from tests.campaign.network import Network
from tests.support.certificates import Authority
from tests.support.cluster import CLOCK, Kind
from tests.support.paths import ROOT
from tests.support.releases import run_from

MACHINES = range(3)
LIMIT_S = 240
ZOOKEEPER_PORT = 2181
_INSTALLATION = ROOT / "docs/operations/installation"


def _installed(file: str, names: str) -> dict[str, str]:
    return dict(re.findall(rf"^({names})=(.*)$", (_INSTALLATION / file).read_text(), re.MULTILINE))


class Machines:
    """Everything that it starts ends with `stack`. With TLS, clients, brokers and ZooKeeper all use it."""

    def __init__(
        self, network: Network, directory: Path, stack: ExitStack, has_tls: bool, source: Path | None = None
    ) -> None:
        self._source = source
        self.network, self.directory, self._stack = network, directory, stack
        self.hosts = [network.host(each) for each in MACHINES]
        self.bootstrap = ",".join(f"{host}:9092" for host in self.hosts)
        self.zookeepers: dict[int, ManagedProcess] = {}
        self.ca, self._key = "", ""
        if has_tls:
            authority = Authority()
            self.ca = str(authority.pem_file(directory / "ca.pem"))
            self._key = str(authority.issue(hosts=tuple(self.hosts)).pem_file(directory / "machine.pem"))
        self.client = stack.enter_context(own_client(self.bootstrap, self.ca))

    def start_zookeeper(self, number: int) -> None:
        home = self.directory / f"zookeeper-{number}"
        command = java_command(home, ZOOKEEPER_PORT, self.hosts[number])
        (home / "data").mkdir(exist_ok=True)
        (home / "data" / "myid").write_text(str(number + 1))
        settings = {"dataDir": str(home / "data"), "admin.enableServer": "false"}
        settings |= _installed("zoo.cfg", r"tickTime|\w+Limit|maxSessionTimeout")
        settings |= {f"server.{each + 1}": f"{self.hosts[each]}:2888:3888" for each in MACHINES}
        if self.ca:
            settings |= _installed("zoo.cfg", r"serverCnxnFactory|sslQuorum")
            for prefix in ("ssl", "ssl.quorum"):
                settings |= {f"{prefix}.keyStore.location": self._key, f"{prefix}.trustStore.location": self.ca}
        port = "secureClientPort" if self.ca else "clientPort"
        settings |= {port: str(ZOOKEEPER_PORT), f"{port}Address": self.hosts[number]}
        Path(command[-1]).write_text("".join(f"{name}={value}\n" for name, value in settings.items()))
        process = ManagedProcess(home.name, [*self.network.prefix(number), *command], home / "log")
        self._stack.callback(process.kill)
        self.zookeepers[number] = process

    def role(self, number: int) -> str:
        """That of its ZooKeeper server; empty while it has none."""
        with suppress(OSError), ExitStack() as stack:
            connection = stack.enter_context(socket.create_connection((self.hosts[number], ZOOKEEPER_PORT), 2))
            if self.ca:
                context = ssl.create_default_context(cafile=self.ca)
                context.load_cert_chain(self._key)
                connection = stack.enter_context(context.wrap_socket(connection, server_hostname=self.hosts[number]))
            connection.sendall(b"srvr")
            return "".join(re.findall(r"Mode: (\w+)", stack.enter_context(connection.makefile()).read()))
        return ""

    def wait_for_quorum(self) -> list[str]:
        wait(lambda: all(map(self.role, MACHINES)), LIMIT_S, "ZooKeeper's quorum", 500)
        return list(map(self.role, MACHINES))

    def start_brokers(
        self, target: Kind, controller: int, processes: int, own: Mapping[str, str], sides: Mapping[int, str] = {}
    ) -> None:
        """The machines in `sides` run `kafka` or a commit instead of the target."""
        variants = {number: variant_named(side, self.directory) for number, side in sides.items()}
        kinds = [variants[each].kind if each in variants else target for each in MACHINES]
        connect = ",".join(f"{host}:{ZOOKEEPER_PORT}" for host in self.hosts)
        settings = _installed("server.properties", r"zookeeper\.\w+\.timeout\.ms|min\.insync\.replicas|offsets\.[\w.]+")
        if self.ca:
            settings |= _installed(
                "server.properties",
                r"ssl\.\w+\.type|zookeeper\.(?:ssl\.client\.enable|ssl\.enabled\.protocols|clientCnxn\w+)",
            )
            settings |= {"inter.broker.listener.name": "SSL"}
            for prefix in ("ssl", "zookeeper.ssl"):
                settings |= {f"{prefix}.keystore.location": self._key, f"{prefix}.truststore.location": self.ca}
        self.cluster = comparable_cluster(kinds, self.directory, connect, {**settings, **own})
        self._stack.callback(self.cluster.kill)
        for count, number in enumerate(sorted(MACHINES, key=lambda each: each != controller), 1):
            broker = self.cluster.brokers[number]
            broker.prefix, broker.environment["ODRADEK_PROCESSES"] = self.network.prefix(number), str(processes)
            broker.settings["listeners"] = f"{'SSL' if self.ca else 'PLAINTEXT'}://{self.hosts[number]}:9092"
            if source := variants[number].tree if number in variants else self._source:
                run_from(broker, source)
            broker.start()
            wait(partial(self._has_joined, count * processes), LIMIT_S, "a broker", 200)

    def _has_joined(self, count: int) -> bool:
        if ended := [each for each in self.cluster.brokers if each.process and not each.process.is_running]:
            raise RuntimeError(f"a broker has ended:\n{ended[0].log_tail()}")
        with suppress(OSError):
            return len(self.client.metadata([], 2_000).brokers) == count
        return False

    def brokers_of(self, number: int) -> set[int]:
        return {each.id for each in self.client.brokers().values() if each.host == self.hosts[number]}

    def seen_by(self, number: int, topics: Iterable[str]) -> tuple[set[int], bool]:
        """The leaders of some topics, and whether all their replicas are in sync, as one machine's broker knows it."""
        request = MetadataRequest(topics=[MetadataRequestTopic(name=name) for name in topics])
        metadata = ClusterMetadata.of(self.client.call_broker(number, request))
        found = [each for topic in metadata.topics.values() for each in topic.partitions.values()]
        return {each.leader for each in found}, all(len(each.isr) == len(MACHINES) for each in found)

    def logged(self, pattern: str) -> list[int]:
        """The machines whose brokers have logged such a line."""
        return [each.broker_id for each in self.cluster.brokers if re.search(pattern, each.log_file.read_text())]


def own_client(bootstrap: str, ca: str) -> ClusterClient:
    tls = {"security.protocol": "SSL", "ssl.truststore.type": "PEM", "ssl.truststore.location": ca}
    return ClusterClient(bootstrap, "lost-machine", CLOCK, wrap=client_security(tls if ca else {}, CLOCK))
