"""`Cluster`: a real cluster on this machine, for as long as a block of a program runs.

This package is the caller's side. `supervisor` starts and steers the cluster's own processes, which are `odradek.dev`.
"""

from __future__ import annotations

import contextlib
import itertools
import os
import warnings
from collections.abc import Callable, Iterable, Mapping
from datetime import datetime
from functools import partial
from math import isfinite
from pathlib import Path
from types import TracebackType
from typing import TYPE_CHECKING, Any

from odradek.cluster import started
from odradek.cluster.fault import Fault, Rule
from odradek.cluster.produce_order import ProduceOrder
from odradek.cluster.supervisor import Connection, SupervisorProcess
from odradek.cluster.values import Record, SchemaRegistry, config_of
from odradek.cluster.waiting import awaitable, suggesting
from odradek.errors import ClusterConfigWarning, ClusterError, InvalidFaultError

if TYPE_CHECKING:
    from odradek.cluster.groups import GroupWatch
    from odradek.cluster.records import Exchange

__all__ = ["Cluster", "ClusterError", "Fault", "Record", "SchemaRegistry"]


_PARTITIONERS = ("java", "librdkafka")
_PROTOCOLS = ("PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL")
_ON_TEMPORARY_DATA: Mapping[str, object] = {"odradek.default.retention.enable": False}
"""Tests often write records with fixed timestamps, which are soon older than the default retention time."""
_FAULT_TYPES = {
    "delay": "a number of seconds",
    **dict.fromkeys(("times", "after", "partition", "broker"), "an integer"),
    **dict.fromkeys(("disconnect", "applied"), "True or False"),
}
_FAULT_NUMBERS = itertools.count(1)
"""With the process id, they give ids that are unique among all who share a cluster."""


class Cluster:
    """Brokers 0 to N-1 and their ZooKeeper, as separate processes on the loopback interface.

    Use it as a context manager, plain or async, or call `start` and `stop`. The processes also exit with the program,
    however it ends. Methods are thread-safe, and raise ClusterError with the end of the relevant log.
    """

    def __init__(
        self,
        brokers: int = 1,
        config: Mapping[str, object] | None = None,
        *,
        zookeeper: str = "embedded",
        data_dir: str | os.PathLike[str] | None = None,
        port: int = 0,
        log_level: str = "INFO",
        security: str = "PLAINTEXT",
        containers: bool | str = False,
        schema_registry: bool = False,
        tiered_storage: bool = False,
        cluster_file: str | os.PathLike[str] | Iterable[str | os.PathLike[str]] = (),
        partitioner: str = "java",
    ) -> None:
        """``config``: broker settings; Python booleans are accepted. For an unknown key, `start` warns with
        `odradek.errors.ClusterConfigWarning`.

        ``zookeeper``: "embedded", "java" (needs Java and ZooKeeper's jars) or ``host:port``. ``data_dir``: a directory
        for persistent data; without one, old records expire only if a retention is set, or by `apply_retention`.
        ``port``: the first of consecutive broker ports; 0 picks free ones.

        ``security``: "PLAINTEXT", "SSL", "SASL_PLAINTEXT" or "SASL_SSL". TLS needs the `security` extra: run
        ``pip install '.[security]'`` in a clone of Odradek. SASL adds users with ACLs: "admin" is a super user,
        "alice" creates and writes to topics, "bob" reads. Pass `client_config` to clients.

        ``containers``: True lets Docker containers on this machine connect to `container_bootstrap_servers`. For
        another container engine, give the IPv4 address at which its containers reach this machine.

        ``schema_registry``: True also starts a schema registry, which needs the `schemas` extra.

        ``tiered_storage``: True allows topics with `remote.storage.enable`. The store is the folder `remote-store` in
        `directory`, unless ``config`` sets `odradek.remote.store`.

        ``cluster_file``: one or several files of `odradek apply`, which are applied at the start and after each
        `reset`. Replicas and the minimum ISR are capped at ``brokers``, and missing passwords are invented.

        ``partitioner``: whose hash `produce` uses for keys: "java", as kafka-python and aiokafka do, or "librdkafka",
        as confluent-kafka does.
        """
        if brokers < 1:
            raise ValueError(f"brokers must be at least 1, not {brokers}")
        if security not in _PROTOCOLS:
            raise ValueError(f"security must be one of {', '.join(_PROTOCOLS)}, not {security!r}")
        if partitioner not in _PARTITIONERS:
            raise ValueError(f"partitioner must be one of {', '.join(_PARTITIONERS)}, not {partitioner!r}")
        self.brokers = brokers
        self.partitioner = partitioner
        self._arguments = [f"--brokers={brokers}", f"--port={port}", f"--log-level={log_level}"]
        settings = {**(_ON_TEMPORARY_DATA if data_dir is None else {}), **(config or {})}
        self._arguments += [f"--override={key}={_text(value)}" for key, value in settings.items()]
        if data_dir is not None:
            from odradek.network.inputs.directories import check_argument

            check_argument("data_dir", data_dir)
            self._arguments.append(f"--data-dir={os.path.abspath(data_dir)}")
        if security != _PROTOCOLS[0]:
            self._arguments.append(f"--security={security}")
        if containers:
            self._arguments.append(f"--containers={'docker' if containers is True else containers}")
        if schema_registry:
            self._arguments.append("--registry-port=0")
        if tiered_storage:
            self._arguments.append("--tiered-storage")
        files = [cluster_file] if isinstance(cluster_file, str | os.PathLike) else cluster_file
        self._arguments += [f"--cluster-file={os.path.abspath(each)}" for each in files]
        self._wants_registry = schema_registry
        self._registry: SchemaRegistry | None = None
        if zookeeper == "java":
            self._arguments.append("--java")
        elif zookeeper != "embedded":
            self._arguments.append(f"--zookeeper={zookeeper}")
        self._process: SupervisorProcess | None = None
        self._connection: Connection | None = None
        self._description: dict[str, Any] = {}
        self._order = ProduceOrder()

    # ------------------------------------------------------------------ from start to stop

    def start(self, timeout: float | None = None) -> Cluster:
        """Start the cluster and wait until all brokers are ready.

        ``timeout`` is in seconds (default: 60). If it expires, the cluster is stopped.
        """
        if self._process is not None:
            raise ClusterError("the cluster has already been started")
        limit = [] if timeout is None else [f"--ready-timeout-ms={max(0, int(timeout * 1000))}"]
        self._process = SupervisorProcess([*self._arguments, *limit])
        try:
            self._connection = Connection(self._process.address)
            self._description = self._connection.ask("describe")
            self._warn(self._description["warnings"])
            if self._wants_registry or self._description["has_schemas"]:
                self.start_schema_registry()
            started.add(self._ask)
        except BaseException:
            self.stop()
            raise
        return self

    def _warn(self, unknown_keys: list[str]) -> None:
        for line in unknown_keys:
            warnings.warn(f"broker config {line}", ClusterConfigWarning, stacklevel=3)

    def stop(self) -> None:
        """Shut down all processes and wait for them. Does nothing if none is running."""
        started.remove(self._ask)
        process, connection = self._process, self._connection
        self._process = self._connection = self._registry = None
        if process is not None:
            process.stop()
        if connection is not None:
            connection.close()

    def __enter__(self) -> Cluster:
        return self.start()

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        self.stop()

    async def __aenter__(self) -> Cluster:
        import asyncio

        return await asyncio.to_thread(self.start)

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        import asyncio

        await asyncio.to_thread(self.stop)

    @property
    def aio(self) -> _AwaitableCluster:
        """The methods that wait, for coroutines: ``await cluster.aio.consume("orders", 2)``. They take the same
        arguments, and let the event loop and its clients run meanwhile."""
        return _AwaitableCluster(self)

    # ------------------------------------------------------------------ what it is

    @property
    def bootstrap_servers(self) -> str:
        """``host:port,host:port`` for clients."""
        return str(self._known("bootstrap"))

    @property
    def container_bootstrap_servers(self) -> str:
        """``host:port,host:port`` for clients in containers. Needs ``containers``."""
        if not (servers := self._known("containers")):
            raise ClusterError("the cluster has no listener for containers; pass containers=True")
        return str(servers)

    @property
    def client_config(self) -> dict[str, str]:
        """Settings for librdkafka clients such as confluent-kafka, including `bootstrap.servers`. With SASL, the user
        is "admin"."""
        return self.client_config_of(next(iter(self._known("clients"))))

    def client_config_of(self, user: str) -> dict[str, str]:
        """The same for "admin", "alice", "bob" or a user of the ``cluster_file``."""
        return config_of(self._known("clients"), user)

    @property
    def schema_registry(self) -> SchemaRegistry:
        """The registry's `url` and `client_config`. Needs ``schema_registry`` or `start_schema_registry`."""
        self._known("bootstrap")
        if self._registry is None:
            raise ClusterError("the cluster has no schema registry; pass schema_registry=True")
        return self._registry

    @property
    def zookeeper_connect(self) -> str:
        """``host:port`` of ZooKeeper."""
        return str(self._known("zookeeper"))

    @property
    def directory(self) -> Path:
        """The directory of the data and logs."""
        return Path(str(self._known("directory")))

    def running(self) -> list[int]:
        """The ids of the running or paused brokers."""
        running: list[int] = self._ask("describe")["running"]
        return running

    def log_file(self, broker: int) -> Path:
        """The path of a broker's log."""
        self._check(broker)
        files: list[str] = self._description["logs"] if self._known("logs") else []
        return Path(files[broker])

    def logs(self, broker: int) -> str:
        """The text of a broker's log."""
        path = self.log_file(broker)
        try:
            return path.read_text("utf-8", "replace")
        except OSError as error:
            raise ClusterError(f"the log of broker {broker} cannot be read: {error}") from error

    # ------------------------------------------------------------------ what it does

    def start_schema_registry(self) -> SchemaRegistry:
        """Start the cluster's schema registry unless it is running, and wait until it is ready."""
        self._registry = SchemaRegistry(self._ask("start_registry"))
        return self._registry

    def stop_schema_registry(self) -> None:
        """Stop the schema registry. Its connections are closed unanswered until `start_schema_registry`."""
        if not self._ask("describe")["has_registry"]:
            raise ClusterError("the cluster has no schema registry; pass schema_registry=True")
        self._on_change(self.start_schema_registry)
        self._ask("stop_registry")

    def create_topic(
        self,
        name: str,
        partitions: int = 1,
        replication_factor: int | None = None,
        config: Mapping[str, object] | None = None,
    ) -> None:
        """Create a topic and wait until every broker knows a leader for each partition.

        Default ``replication_factor``: the number of brokers, up to 3. ``partitions=-1`` uses `num.partitions`.
        """
        self._ask(
            "create_topic",
            name=name,
            partitions=partitions,
            replication_factor=-1 if replication_factor is None else replication_factor,
            config={key: _text(value) for key, value in (config or {}).items()},
        )

    def delete_topic(self, name: str) -> None:
        """Delete a topic and wait until no broker lists it."""
        self._ask("delete_topic", name=name)

    def produce(
        self,
        topic: str,
        *values: bytes | str | dict[str, Any] | None,
        key: bytes | str | dict[str, Any] | None = None,
        headers: Mapping[str, bytes | str | None] | Iterable[tuple[str, bytes | str | None]] = (),
        partition: int | None = None,
        timestamp: int | datetime | None = None,
        timeout: float = 30,
    ) -> list[Record]:
        """Store one record for each value with acks=all, and return them with their offsets and timestamps.

        Text is encoded as UTF-8, and a dict as by `json.dumps`. All go to one partition: ``partition``, else that of
        ``key`` by the cluster's ``partitioner``, else 0. A missing topic is created, as for any producer.
        ``timestamp`` is a `datetime` or milliseconds since the epoch (default: now). After ``timeout`` seconds, it
        raises `odradek.errors.ClusterTimeoutError`.
        """
        if not values:
            raise TypeError("produce needs at least one value")
        pairs = list(headers.items() if isinstance(headers, Mapping) else headers)
        with suggesting("kafka.aio.produce"):
            return self._exchange(topic, timeout).produce(values, key, pairs, partition, timestamp, self.partitioner)

    def consume(self, topic: str, count: int | None = None, *, timeout: float = 30) -> list[Record]:
        """Wait for the first ``count`` records of a topic, or without ``count`` return all that it holds now.

        Each call reads from the start, without a group and with `read_committed`. A record has `value`, `key`,
        `headers`, `partition`, `offset` and `timestamp`. Partitions keep their order and are merged by timestamp, and
        then by the order of the `produce` calls. After ``timeout`` seconds, it raises
        `odradek.errors.ClusterTimeoutError`.
        """
        if not isinstance(count, int | None):
            raise TypeError(f"count must be an int, not {type(count).__name__}")
        if count is not None and count < 1:
            raise ValueError(f"count must be at least 1, not {count}; omit it to get the records that are stored now")
        with suggesting("kafka.aio.consume"):
            return self._exchange(topic, timeout).consume(count)

    def committed(self, group: str, topic: str) -> dict[int, int]:
        """The offsets that a group has committed in a topic, by partition. For a share group, its start offsets."""
        return self._group(group, 30).committed(topic)

    def wait_for_assignment(self, group: str, members: int = 1, *, timeout: float = 30) -> None:
        """Wait until a group has at least ``members`` members, its rebalance is over, and they read their partitions.

        The consumers must poll meanwhile: in another thread or process, or under `aio` in another task. After
        ``timeout`` seconds, it raises `odradek.errors.ClusterTimeoutError` with the state of the group. If a partition
        without a commit is not fetched within 3 s, it warns; if it has blocked an event loop, it raises that error.
        """
        if type(members) is not int or members < 1:
            raise ValueError(f"members must be a positive integer, not {members!r}")
        with suggesting("kafka.aio.wait_for_assignment"):
            self._group(group, timeout).wait_for_assignment(members, self._fetch_counter)

    def wait_for_commit(self, group: str, topic: str, *, timeout: float = 30) -> None:
        """Wait until a group has committed, or a share group has finished, every record of a topic.

        Transaction markers and aborted records need no commit. After ``timeout`` seconds, it raises
        `odradek.errors.ClusterTimeoutError` with the partitions that are behind.
        """
        with suggesting("kafka.aio.wait_for_commit"):
            self._group(group, timeout).wait_for_commit(topic)

    def compact(self, topic: str) -> None:
        """Compact all records of a topic now, also those of its active segments.

        Records within `min.compaction.lag.ms` or behind an open transaction are left. As in Kafka, a tombstone outlasts
        its first compaction by `delete.retention.ms`. One in the last batch of a partition stays.
        """
        self._ask("compact", arguments=[topic])

    def apply_retention(self, topic: str) -> None:
        """Delete each partition's records up to the first that is younger than `retention.ms`, and the segments beyond
        `retention.bytes`."""
        self._ask("apply_retention", arguments=[topic])

    def _group(self, group: str, timeout: float) -> GroupWatch:
        from odradek.cluster.groups import GroupWatch

        return GroupWatch(self._client_settings(timeout), self._connected().to_brokers, group, timeout)

    def _fetch_counter(self, topic: str, partition: int, client_id: str) -> Fault:
        """A fault that only counts the next fetch."""
        rule = {"api": "Fetch", "delay": 0.001, "topic": topic, "partition": partition, "client_id": client_id or None}
        return self._add_fault(rule, lambda _: None)

    def reset(self) -> None:
        """Remove all topics except Kafka's internal ones, and all groups, quotas, ACLs and schemas.

        "alice" and "bob" get their initial ACLs back, and the ``cluster_file`` is applied again.
        Users, transactional ids, and broker and group configs stay.
        It removes nothing and raises ClusterError while a broker is down or paused, or a consumer is connected to its
        group. The members of processes that have ended are removed.
        The schema registry keeps its URL and assigns ids from 1 again, so replace clients that have cached ids.
        """
        self._ask("reset")

    def _exchange(self, topic: str, timeout: float) -> Exchange:
        from odradek.cluster.records import Exchange

        return Exchange(self._client_settings(timeout), self._connected().to_brokers, self._order, topic, timeout)

    def kill(self, broker: int) -> None:
        """Send SIGKILL. Other brokers notice after `zookeeper.session.timeout.ms` (6 s unless configured)."""
        self._disturb("kill", broker)

    def pause(self, broker: int) -> None:
        """Send SIGSTOP. Connections stay open."""
        self._disturb("pause", broker)

    def resume(self, broker: int) -> None:
        """Send SIGCONT."""
        self._ask("resume", broker=self._check(broker))

    def restart(self, broker: int) -> None:
        """Shut a broker down if it is running, start it, and wait until it is ready."""
        self._disturb("restart", broker)

    def stop_broker(self, broker: int) -> None:
        """Shut a broker down cleanly, and wait until the others have taken over. It stays down until `start_broker`."""
        self._disturb("stop_broker", broker)

    def start_broker(self, broker: int) -> None:
        """Start a stopped or killed broker, or resume a paused one, and wait until it is ready."""
        self._ask("start_broker", broker=self._check(broker))

    def _disturb(self, do: str, broker: int) -> None:
        self._on_change(partial(self.start_broker, self._check(broker)))
        self._ask(do, broker=broker)

    def leader(self, topic: str, partition: int = 0) -> int:
        """The id of a partition's leader. During a failover, it waits for the new one."""
        return int(self._ask("leader", arguments=[topic, partition]))

    def move_leader(self, topic: str, partition: int = 0, to: int | None = None) -> int:
        """Make the replica on broker ``to``, or any other, the leader and the preferred leader. Returns its id when
        every broker knows it."""
        return int(self._ask("move_leader", arguments=[topic, partition, None if to is None else self._check(to)]))

    def coordinator(self, group: str) -> int:
        """The id of the broker that coordinates a group."""
        return int(self._ask("coordinator", arguments=[group]))

    def rebalance(self, group: str) -> None:
        """Start a rebalance, of which the members learn with their next heartbeat. Their partitions are revoked, and
        members with equal subscriptions get each other's. The members of a share group are removed and join again."""
        self._ask("rebalance", arguments=[group])

    def fence(self, transactional_id: str) -> None:
        """Fence the producer that has this id, and abort its open transaction."""
        self._ask("fence", arguments=[transactional_id])

    def inject(
        self,
        api: str,
        *,
        error: str | int | None = None,
        delay: float | None = None,
        disconnect: bool = False,
        applied: bool = False,
        times: int | None = 1,
        after: int = 0,
        topic: str | None = None,
        partition: int | None = None,
        group: str | None = None,
        transactional_id: str | None = None,
        client_id: str | None = None,
        broker: int | None = None,
        event: str | None = None,
    ) -> Fault:
        """Make the next ``times`` requests of an API, such as "Produce", fail; with None, all until it is removed.

        ``error`` is a Kafka error's name or code, ``delay`` is in seconds, and ``disconnect`` closes the connection.
        With ``applied``, the request is carried out and only its response fails. ``after`` lets so many matching
        requests pass first. The other arguments select requests and their parts. The API "SchemaRegistry" stands for
        the registry's requests, and takes an HTTP status as ``error``. For "Fetch", the ``event`` "pause", "rebalance"
        or "handover" interrupts a group's consumers in the middle of a delivery.
        A fault that cannot fire raises `odradek.errors.InvalidFaultError`.
        """
        rule = {
            "api": api,
            "error": error,
            "delay": delay,
            "disconnect": disconnect,
            "applied": applied,
            "times": times,
            "after": after,
        }
        rule |= {"topic": topic, "partition": partition, "group": group, "transactional_id": transactional_id}
        rule |= {"client_id": client_id, "broker": broker, "event": event}
        for name, value in rule.items():
            if not isinstance(value, str | int | float | None) or (isinstance(value, float) and not isfinite(value)):
                raise InvalidFaultError(f"{name} must be {_FAULT_TYPES.get(name, 'a string')}, not {value!r}")
        return self._add_fault(rule, self._on_change)

    def _add_fault(self, rule: dict[str, Any], on_add: Callable[[Rule], None]) -> Fault:
        added = Rule(self._ask, os.getpid() * 10**9 + next(_FAULT_NUMBERS), rule["api"])
        on_add(added)  # first, because an interrupted call is still carried out
        added.add(rule)
        return Fault(added)

    def _on_change(self, change: started.Change) -> None:
        if follower := started.FOLLOWERS.get(self):
            follower(self, change)

    def _ask(self, do: str, **arguments: Any) -> Any:
        connection, process = self._connected(), self._process
        try:
            return connection.ask(do, **arguments)
        except ClusterError as error:
            if process is None or process.is_running:
                raise
            with contextlib.suppress(ValueError):
                raise ClusterError(f"{error}: {process.errors()}") from None
            raise

    def _client_settings(self, timeout: float) -> Any:
        if not isinstance(timeout, int | float):
            raise TypeError(f"timeout must be a number of seconds, not {type(timeout).__name__}")
        return self._known("own_client")

    def _known(self, name: str) -> Any:
        self._connected()
        return self._description[name]

    def _connected(self) -> Connection:
        if (connection := self._connection) is None:
            raise ClusterError("the cluster is not running; call start() first")
        return connection

    def _check(self, broker: int) -> int:
        if not 0 <= broker < self.brokers:
            raise ClusterError(f"there is no broker {broker}: the broker ids are 0 to {self.brokers - 1}")
        return broker


class _AwaitableCluster:
    """Offers the methods of a `Cluster` as coroutines.

    The methods are listed singly, so that editors and type checkers know their signatures.
    """

    def __init__(self, cluster: Cluster) -> None:
        self.start = awaitable(cluster.start)
        self.stop = awaitable(cluster.stop)
        self.running = awaitable(cluster.running)
        self.start_schema_registry = awaitable(cluster.start_schema_registry)
        self.stop_schema_registry = awaitable(cluster.stop_schema_registry)
        self.create_topic = awaitable(cluster.create_topic)
        self.delete_topic = awaitable(cluster.delete_topic)
        self.produce = awaitable(cluster.produce)
        self.consume = awaitable(cluster.consume)
        self.committed = awaitable(cluster.committed)
        self.wait_for_assignment = awaitable(cluster.wait_for_assignment)
        self.wait_for_commit = awaitable(cluster.wait_for_commit)
        self.compact = awaitable(cluster.compact)
        self.apply_retention = awaitable(cluster.apply_retention)
        self.reset = awaitable(cluster.reset)
        self.kill = awaitable(cluster.kill)
        self.pause = awaitable(cluster.pause)
        self.resume = awaitable(cluster.resume)
        self.restart = awaitable(cluster.restart)
        self.stop_broker = awaitable(cluster.stop_broker)
        self.start_broker = awaitable(cluster.start_broker)
        self.leader = awaitable(cluster.leader)
        self.move_leader = awaitable(cluster.move_leader)
        self.coordinator = awaitable(cluster.coordinator)
        self.rebalance = awaitable(cluster.rebalance)
        self.fence = awaitable(cluster.fence)
        self.inject = awaitable(cluster.inject)


def _text(value: object) -> str:
    """A value as a properties file has it."""
    return str(value).lower() if isinstance(value, bool) else str(value)
