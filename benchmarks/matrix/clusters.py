"""The targets of the matrix, and a cluster of each."""

from __future__ import annotations

import contextlib
import itertools
import os
import shutil
import ssl
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path

from benchmarks.method.clusters import comparable_cluster
from benchmarks.method.raw_clients import WAIT_S
from benchmarks.method.raw_comparison import _add_tls_listeners
from benchmarks.method.raw_topic import Brokers
from benchmarks.method.rounds import log
from benchmarks.method.targets import CLOCK, TICKS, children, kafka_command, resident_mb
from odradek.dev.ports import free_ports
from odradek.log.directory.processes import process_directory
from odradek.network.protocol.messages import alter_client_quotas as quotas
from odradek.network.protocol.messages.create_acls import AclCreation, CreateAclsRequest
from odradek.network.protocol.messages.describe_acls import DescribeAclsRequest
from odradek.platform.limits import usable_cores
from odradek.timer.polling import wait_until
from tests.reference.kafka import ReferenceUnavailableError, libraries
from tests.support.certificates import Authority, of_listener, server_settings
from tests.support.cluster import NO_SYNCS, SYNCS, Cluster, Kind
from tests.support.disks import slow_syncs
from tests.support.paths import ROOT
from tests.support.zookeeper_servers import zookeeper_server

SETTINGS = {
    "log.initial.task.delay.ms": "100",
    "log.segment.delete.delay.ms": "100",
    "max.incremental.fetch.session.cache.slots": "10000",
    "socket.send.buffer.bytes": "-1",
    "socket.receive.buffer.bytes": "-1",
    "replica.socket.receive.buffer.bytes": "-1",
    **NO_SYNCS,
}
"""Deleted topics leave the disk at once, the sessions of earlier cells displace no new ones, the kernel sizes the
socket buffers, and neither side syncs."""
SECURITY = {
    "authorizer.class.name": "kafka.security.authorizer.AclAuthorizer",
    "super.users": "User:ANONYMOUS",
    "listener.name.ssl.ssl.client.auth": "required",
    "ssl.principal.mapping.rules": "RULE:^CN=([a-z]+).*$/$1/",
}
"""Plaintext clients and followers are super users. TLS clients are `USER`."""
USER = "benchmark"
QUOTAS = {"producer_byte_rate": 1e11, "consumer_byte_rate": 1e11, "request_percentage": 1e5}
OTHER_ACLS = 50

_ANY, _ALL, _READ, _ALLOW = 1, 2, 3, 3
_TOPIC, _GROUP, _TRANSACTIONAL_ID = 2, 3, 5
_LITERAL, _PREFIXED = 3, 4


@dataclass(frozen=True)
class Variant:
    """A broker implementation under a name."""

    name: str
    kind: Kind = "odradek"
    tree: Path = ROOT
    environment: Mapping[str, str] = field(default_factory=dict)
    settings: Mapping[str, str] = field(default_factory=dict)
    processes: int = 1
    """For `odradek server --processes`, in a cluster of one machine."""
    heap_mb: int | None = None
    """For a Kafka whose heap is not that of its start script."""
    sync_delay_ms: float = 0
    """What each of its syncs takes beyond the disk's own time."""
    is_secured: bool = True
    """Whether a cluster of several brokers has an authorizer, a TLS listener and a quota."""


ODRADEK = Variant("odradek")
PURE = Variant("pure", environment={"ODRADEK_NO_EXTENSIONS": "1"})
CORES = Variant("cores", processes=usable_cores())
KAFKA = Variant("kafka", "kafka")


def with_syncs(variant: Variant, delay_ms: float = 0) -> Variant:
    """Odradek's default, or the setting with which Kafka survives a loss of power too."""
    settings = {"log.flush.interval.messages": "1"} if variant.kind == "kafka" else SYNCS
    return replace(variant, settings={**settings, **variant.settings}, sync_delay_ms=delay_ms)


def with_heap(kafka: Variant, heap_mb: int) -> Variant:
    """The cleaner's buffer takes an eighth of the heap, as it does by default. Otherwise it would fill a small one."""
    settings = {"log.cleaner.dedupe.buffer.size": str((heap_mb << 20) // 8), **kafka.settings}
    return replace(kafka, name=f"kafka-{heap_mb}m", settings=settings, heap_mb=heap_mb)


class Target:
    """The cluster of a variant: one plain broker, or three with an authorizer, a TLS listener and a quota."""

    brokers: Brokers

    def __init__(self, variant: Variant, count: int, directory: Path, zookeeper: str) -> None:
        self.variant = variant
        self.name = variant.name
        self.is_jvm = variant.kind == "kafka"
        self._count = count
        self._directory = directory
        self._zookeeper = zookeeper
        self._starts = itertools.count()
        self._cluster: Cluster | None = None

    def start(self) -> None:
        """Start a new, empty cluster in place of any earlier one."""
        self.stop()
        self._directory.mkdir()
        variant, settings, tls = self.variant, {**SETTINGS, **self.variant.settings}, None
        if self._count > 1 and variant.is_secured:
            authority = Authority()
            settings |= SECURITY | of_listener("ssl", server_settings(authority.issue(), authority, self._directory))
            tls = ssl.create_default_context(cadata=authority.pem)
            tls.load_cert_chain(authority.issue(USER).pem_file(self._directory / "client.pem"))
        chroot = f"{self._zookeeper}/{self._directory.name}-{next(self._starts)}"
        cluster = self._cluster = comparable_cluster([variant.kind] * self._count, self._directory, chroot, settings)
        ports = _add_tls_listeners(cluster) if tls else {}
        for broker in cluster.brokers:
            broker.tree, broker.environment = variant.tree, {"PYTHONPATH": str(variant.tree), **variant.environment}
            if variant.sync_delay_ms:
                slow_syncs(broker.directory / "sync-delay", variant.sync_delay_ms, broker.environment)
            if variant.heap_mb is not None:
                broker.kafka_command = partial(kafka_command, libraries(), heap=f"{variant.heap_mb}m")
        if variant.processes > 1:
            self.brokers = _start_processes(cluster, variant.processes)
            return
        cluster.start()
        if tls:
            _secure(cluster)
        pids = [broker.process.pid for broker in cluster.brokers if broker.process is not None]
        self.brokers = Brokers(cluster.bootstrap, pids, [broker.data for broker in cluster.brokers], tls, ports)
        log(f"{self.name} started, pid {' '.join(map(str, pids))}")

    def stop(self) -> None:
        if self._cluster is not None:
            self._cluster.kill()
        shutil.rmtree(self._directory, ignore_errors=True)

    @property
    def is_running(self) -> bool:
        return self._cluster is not None and len(self._cluster.running) == self._count

    def memory_mb(self) -> float:
        """The resident memory of the largest broker or supervisor, with its child processes."""
        return max(sum(map(resident_mb, (pid, *children(pid)))) for pid in self.brokers.pids)

    def compiler_seconds(self) -> float:
        """The CPU time of the JVMs' compiler threads."""
        return sum(self._compilers().values())

    def set_compiler_niceness(self, niceness: int) -> None:
        """A lower value shortens the warm-up on few cores. Without the privilege for that, nothing changes."""
        for thread in self._compilers():
            with contextlib.suppress(OSError):
                os.setpriority(os.PRIO_PROCESS, thread, niceness)

    def _compilers(self) -> dict[int, float]:
        """CPU seconds by thread id."""
        found = {}
        for pid in self.brokers.pids if self.is_jvm else ():
            for path in Path(f"/proc/{pid}/task").glob("*/stat"):
                with contextlib.suppress(OSError):  # the thread has exited
                    name, rest = path.read_text().rsplit(") ", 1)
                    if "CompilerThre" in name:
                        found[int(path.parent.name)] = sum(map(int, rest.split()[11:13])) / TICKS
        return found

    def has_extension(self) -> bool:
        """Whether the first broker has loaded a compiled module from its source tree."""
        tree = f"{self.variant.tree.resolve()}/"
        lines = Path(f"/proc/{self.brokers.pids[0]}/maps").read_text().splitlines()
        return any(tree in line and line.endswith(".so") and "site-packages" not in line for line in lines)


def _start_processes(cluster: Cluster, count: int) -> Brokers:
    """Start the cluster's one machine with `count` processes. The last of the process ids is the supervisor's."""
    (first,) = cluster.brokers
    first.port = free_ports(count, consecutive=True)[0]
    first.address = f"{first.host}:{first.port}"
    first.settings |= {"listeners": f"PLAINTEXT://{first.address}", "odradek.processes.port.step": "1"}
    first.environment["ODRADEK_PROCESSES"] = str(count)
    first.start()
    first.wait_listening()
    assert first.process is not None
    with cluster.client() as client:
        if not wait_until(lambda: len(client.metadata([]).brokers) == count, CLOCK, WAIT_S * 1000):
            raise RuntimeError(f"not all processes have started: {first.log_tail()}")
        ids = sorted(client.brokers())
    pids = [*children(first.process.pid), first.process.pid]
    return Brokers(first.address, pids, [process_directory(first.data, each) for each in range(count)], machine=ids)


def _secure(cluster: Cluster) -> None:
    """Set the quotas and ACLs of `USER`, and wait until every broker has the ACLs."""

    def acl(resource: int, name: str, pattern: int, user: str, operation: int) -> AclCreation:
        return AclCreation(
            resource_type=resource,
            resource_name=name,
            resource_pattern_type=pattern,
            principal=f"User:{user}",
            host="*",
            operation=operation,
            permission_type=_ALLOW,
        )

    acls = [acl(_TOPIC, f"team-{number}.", _PREFIXED, f"team-{number}", _READ) for number in range(OTHER_ACLS)]
    acls += [acl(_TOPIC, "load-", _PREFIXED, USER, _ALL)]
    acls += [acl(resource, "*", _LITERAL, USER, _ALL) for resource in (_GROUP, _TRANSACTIONAL_ID)]
    entry = quotas.EntryDataRequest(
        entity=[quotas.EntityData(entity_type="user", entity_name=USER)],
        ops=[quotas.OpData(key=key, value=value) for key, value in QUOTAS.items()],
    )
    everything = DescribeAclsRequest(
        resource_type_filter=_ANY,
        resource_name_filter=None,
        pattern_type_filter=_ANY,
        principal_filter=None,
        host_filter=None,
        operation=_ANY,
        permission_type=_ANY,
    )
    with cluster.client() as client:
        results = client.call_any(quotas.AlterClientQuotasRequest(entries=[entry])).entries
        results += client.call_any(CreateAclsRequest(creations=acls)).results
        if refused := [each for each in results if each.error_code]:
            raise RuntimeError(f"a quota or an ACL was refused: {refused[0]}")

        def are_known() -> bool:
            return all(len(client.call_broker(each, everything).resources) == len(acls) for each in client.brokers())

        if not wait_until(are_known, CLOCK, WAIT_S * 1000):
            raise RuntimeError("not every broker has the ACLs")


def available(variants: Sequence[Variant]) -> list[Variant]:
    """Leaves out Kafka if it cannot run here."""
    try:
        if any(each.kind == "kafka" for each in variants):
            libraries()
    except ReferenceUnavailableError as error:
        log(f"without Apache Kafka: {error}")
        return [each for each in variants if each.kind != "kafka"]
    return list(variants)


@contextmanager
def targets_of(variants: Sequence[Variant], count: int) -> Iterator[list[Target]]:
    """Targets to be started, on one ZooKeeper: Apache's if Kafka is among them. All are stopped at the end."""
    with ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="matrix-")))
        has_kafka = any(each.kind == "kafka" for each in variants)
        zookeeper = zookeeper_server("java" if has_kafka else "embedded", directory / "zookeeper", free_ports(1)[0])
        stack.callback(zookeeper.stop)
        zookeeper.wait_until_ready(CLOCK)
        targets = [
            Target(each, count, directory / f"target-{number}", zookeeper.connect)
            for number, each in enumerate(variants)
        ]
        for target in targets:
            stack.callback(target.stop)
        yield targets
