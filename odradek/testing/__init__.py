"""For suites that were written for containers: `KafkaContainer`, with the methods of testcontainers' Kafka module.

    from odradek.testing import KafkaContainer    # was: from testcontainers.kafka import KafkaContainer

    with KafkaContainer() as kafka:
        kafka.get_bootstrap_server()

No Docker is needed. What only a container can do raises an error or warns, and says what to use instead.
``KafkaContainer(security="SASL_SSL")`` has TLS, users and ACLs as `Cluster` has them.
"""

from __future__ import annotations

import os
import re
import warnings
from dataclasses import dataclass
from types import TracebackType
from typing import TYPE_CHECKING, Any, NoReturn

from odradek.cluster import Cluster
from odradek.errors import ClusterError
from odradek.testing.environment import broker_settings, normalized, read_env_file, with_host_paths
from odradek.testing.handle import BrokerHandle, NeedsDockerError, WaitStrategy, check_strategy, wait_until_ready
from odradek.testing.listeners import PLAINTEXT, ListenerPlan, plan_listeners

__all__ = ["KafkaContainer", "RedpandaContainer", "kafka_config"]

_ZOOKEEPER_PORT = 2181
_REDPANDA_PORT, _REGISTRY_PORT = 9092, 8081
_HTTP_PORT = "odradek.http.port"
_USE_FILES = "use with_volume_mapping, or give with_env the path of a file on this machine"
_USE_ENV = "set the broker's configuration with with_env"
_INSTEAD = {
    "TC_START_SCRIPT": _USE_ENV,
    "boot_command": _USE_ENV,
    "tc_start": _USE_ENV,
    "copy_from_container": "read the file below cluster.directory",
    "copy_into_container": _USE_FILES,
    "create_file": _USE_FILES,
    "with_copy_into_container": _USE_FILES,
    "exec": "use cluster.create_topic, a Kafka client, or the odradek command with get_bootstrap_server()",
    "get_container_id": "use get_bootstrap_server() to identify the broker",
    "get_container_info": "use status and get_exposed_port",
    "get_docker_client": "use cluster to kill, pause or restart the broker",
    "wait": "use status or cluster.running() to see whether the broker has exited",
}
_HOST_ONLY = (
    "other containers cannot reach the broker, which listens on 127.0.0.1; use odradek.Cluster(containers=True) "
    "or Odradek's container image"
)
_AS_IN_KAFKA = {"zookeeper.session.timeout.ms": "18000"}
"""Suites pause a container for as long as Kafka survives. No other broker waits for this one's session to end."""
_DOCKER_NETWORK_OPTIONS = {"network", "network_mode", "networking_config"}


@dataclass
class _KafkaConfig:
    limit_broker_to_first_host: bool = False


kafka_config = _KafkaConfig()
"""As in testcontainers. Its `limit_broker_to_first_host` has no effect: the broker has only one address."""


class _ContainerCluster(Cluster):
    def __init__(self, config: dict[str, str], port: int, security: str) -> None:
        super().__init__(config=_AS_IN_KAFKA | config, port=port, security=security)

    def serve_registry_on(self, port: int) -> None:
        self._arguments.append(f"--registry-port={port}")

    def _warn(self, unknown_keys: list[str]) -> None:
        """The container has already warned about these, by the names of its variables."""


class KafkaContainer:
    """One broker, configured by environment variables: ``with_env("KAFKA_NUM_PARTITIONS", "3")``.

    [The differences from testcontainers](testcontainers.md) have their own page.
    """

    MIN_KRAFT_TAG = "7.0.0"

    def __init__(
        self,
        image: str = "odradek",
        port: int = 9093,
        wait_strategy_check_string: str = r".*\[KafkaServer id=\d+\] started.*",
        listener_name: str = PLAINTEXT,
        security_protocol: str = PLAINTEXT,
        **kwargs: Any,
    ) -> None:
        """``security`` is as for `Cluster`. The other keyword arguments are those of testcontainers."""
        self.image = image
        self.port = port
        self.wait_for = re.compile(wait_strategy_check_string)
        self.listener_name = listener_name
        self.security_protocol = security_protocol
        self.listeners = f"{listener_name}://0.0.0.0:{port},BROKER://0.0.0.0:9092"
        self.security_protocol_map = f"BROKER:PLAINTEXT,{listener_name}:{security_protocol}"
        self.kraft_enabled = False
        self.cluster_id: str | None = None
        self.env: dict[str, str] = {}
        self.ports: dict[str, int | None] = {str(port): None}
        self.volumes: dict[str, dict[str, str]] = {}
        self.tmpfs: dict[str, str] = {}
        self._security = str(kwargs.get("security", PLAINTEXT))
        self._strategy: WaitStrategy | None = None
        self._cluster: Cluster | None = None
        self._handle: BrokerHandle | None = None
        self._host_ports: dict[int, int] = {}
        self._client_protocol: str | None = None
        self._take_options(kwargs)

    def _take_options(self, options: dict[str, Any]) -> None:
        for name, value in (options.get("env") or {}).items():
            self.with_env(name, value)
        self.with_exposed_ports(*options.get("ports") or ())
        for volume in options.get("volumes") or ():
            self.with_volume_mapping(*volume)
        if options.get("transferables"):
            raise NeedsDockerError(f"transferables needs a Docker container; {_USE_FILES}")
        if options.get("_wait_strategy") is not None:
            self.waiting_for(options["_wait_strategy"])
        if any(options.get(name) for name in _DOCKER_NETWORK_OPTIONS):
            warnings.warn(f"the network has no effect: {_HOST_ONLY}", stacklevel=3)

    if not TYPE_CHECKING:

        def __getattr__(self, name: str) -> NoReturn:
            if name in _INSTEAD:
                raise NeedsDockerError(f"{name} needs a Docker container; {_INSTEAD[name]}")
            raise AttributeError(f"{type(self).__name__!r} object has no attribute {name!r}")

    # ------------------------------------------------------------------ before the start

    def with_env(self, key: str, value: object) -> KafkaContainer:
        """Set a variable. `start` raises ClusterError for a security setting that it cannot apply."""
        self.env[key] = str(value)
        return self

    def with_envs(self, **variables: object) -> KafkaContainer:
        """Set several variables."""
        for key, value in variables.items():
            self.with_env(key, value)
        return self

    def with_env_file(self, env_file: str | os.PathLike[str]) -> KafkaContainer:
        """Read variables from a `.env` file, with python-dotenv. A name without a value is omitted."""
        return self.with_envs(**read_env_file(env_file))

    def with_bind_ports(self, container: str | int, host: str | int | None = None) -> KafkaContainer:
        """Serve the container's port on this port of 127.0.0.1; without ``host``, on a free one."""
        self.ports[str(_port(container))] = _port(host) if host else None
        return self

    def with_exposed_ports(self, *ports: object) -> KafkaContainer:
        """No effect: every listener gets a port of the loopback interface."""
        for port in ports:
            self.ports.setdefault(str(port), None)
        return self

    def with_volume_mapping(self, host: object, container: object, mode: str = "ro") -> KafkaContainer:
        """Settings that name a path below ``container`` get the path below ``host``. `start` warns if none does."""
        self.volumes[str(host)] = {"bind": str(container), "mode": mode}
        return self

    def waiting_for(self, strategy: WaitStrategy) -> KafkaContainer:
        """A wait strategy of testcontainers, which `start` runs once the broker is ready."""
        check_strategy(strategy)
        self._strategy = strategy
        return self

    def configure(self) -> None:
        """Called by `start` before it reads the settings, for subclasses to override."""

    def _configure(self) -> None:
        """The same hook under the name that `DockerContainer` gives it."""

    def with_network(self, network: object) -> KafkaContainer:
        """Warns: other containers cannot reach the broker."""
        warnings.warn(f"with_network has no effect: {_HOST_ONLY}", stacklevel=2)
        return self

    def with_kwargs(self, **kwargs: object) -> KafkaContainer:
        """Ignores Docker's options, and warns about those for networks."""
        if _DOCKER_NETWORK_OPTIONS & kwargs.keys():
            warnings.warn(f"the network has no effect: {_HOST_ONLY}", stacklevel=2)
        return self

    def with_cluster_id(self, cluster_id: str) -> KafkaContainer:
        """The cluster generates its id. With `with_kraft`, where testcontainers applies this one, `start` warns."""
        self.cluster_id = cluster_id
        return self

    def with_kraft(self) -> KafkaContainer:
        """No effect: clients can't tell."""
        self.kraft_enabled = True
        return self

    def with_name(self, name: str) -> KafkaContainer:
        """No effect."""
        return self

    def with_command(self, command: object) -> KafkaContainer:
        """No effect, as in testcontainers' Kafka module."""
        return self

    def with_network_aliases(self, *aliases: str) -> KafkaContainer:
        """No effect."""
        return self

    def with_tmpfs_mount(self, container_path: str, size: str | None = None) -> KafkaContainer:
        """No effect: the data is in a temporary directory."""
        self.tmpfs[container_path] = size or ""
        return self

    def maybe_emulate_amd64(self) -> KafkaContainer:
        """No effect."""
        return self

    # ------------------------------------------------------------------ while it runs

    def start(self, timeout: float = 30) -> KafkaContainer:
        """Start the broker. Raises ClusterError if it is not ready within ``timeout`` seconds."""
        if self._cluster is not None:
            KafkaContainer.stop(self)
        self.configure()
        self._configure()
        for name in ("tc_start", "boot_command"):
            if getattr(self, name, None):
                raise NeedsDockerError(f"{name} would not run: it needs a Docker container; {_USE_ENV}")
        defaults = {
            "KAFKA_LISTENERS": self.listeners,
            "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP": self.security_protocol_map,
        }
        env = defaults | normalized(self.env)
        bound = self._bound_ports()
        plan = plan_listeners(env, self.port, bound, self._security)
        settings, ports = self._settings(env, plan, bound)
        cluster = self._cluster = self._make_cluster(settings, plan.cluster_port)
        try:
            cluster.start(timeout)
            own_port = _port_of(cluster.bootstrap_servers)
            self._host_ports = {_ZOOKEEPER_PORT: _port_of(cluster.zookeeper_connect)}
            self._host_ports |= {port: host or own_port for port, host in ports.items()}
            self._client_protocol = plan.client_protocol
            self._handle = BrokerHandle(cluster, self._start_lines(env))
            if self._strategy is not None:
                wait_until_ready(self._strategy, self)
        except BaseException:
            KafkaContainer.stop(self)
            raise
        return self

    def _bound_ports(self) -> dict[int, int]:
        return {_port(port): host for port, host in self.ports.items() if host}

    def _make_cluster(self, settings: dict[str, str], port: int) -> _ContainerCluster:
        return _ContainerCluster(config=settings, port=port, security=self._security)

    def _start_lines(self, env: dict[str, str]) -> bytes:
        return _start_lines(env)

    def _settings(
        self, env: dict[str, str], plan: ListenerPlan, bound: dict[int, int]
    ) -> tuple[dict[str, str], dict[int, int]]:
        """The broker's settings, and the host ports by container port. Warns about what has no effect."""
        volumes = {host: volume["bind"] for host, volume in self.volumes.items()}
        settings, unused = with_host_paths(broker_settings(env, plan.names, plan.ignored), volumes)
        settings |= plan.settings
        ports = dict(plan.host_ports)
        if settings.get(_HTTP_PORT, "").isdigit() and (http := int(settings[_HTTP_PORT])):
            ports[http] = bound.get(http, http)
            settings[_HTTP_PORT] = str(ports[http])
        problems = [
            f"the volume {host} has no effect: no setting names a path in it; "
            "to keep data, use odradek.Cluster(data_dir=...)"
            for host in unused
        ]
        problems += [
            f"port {port} is not bound to {host}: it is not one of the broker's listeners; use "
            "get_exposed_port, or add it to KAFKA_LISTENERS"
            for port, host in bound.items()
            if port not in ports
        ]
        if self.kraft_enabled and self.cluster_id is not None:
            problems.append("with_cluster_id has no effect; read the cluster's own id with an admin client")
        for problem in problems:
            warnings.warn(problem, stacklevel=3)
        return settings, ports

    def stop(self, force: bool = True, delete_volume: bool = True) -> None:
        """Stop the broker and clean up."""
        if self._cluster is not None:
            self._cluster.stop()
            self._cluster = None

    def __enter__(self) -> KafkaContainer:
        return self.start()

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        self.stop()

    @property
    def cluster(self) -> Cluster:
        """The underlying cluster. Raises RuntimeError before `start`."""
        if self._cluster is None:
            raise RuntimeError("the container has not been started")
        return self._cluster

    @property
    def status(self) -> str:
        """`not_started`, `running`, `paused` or `exited`."""
        return "not_started" if self._handle is None else self._handle.status

    def reload(self) -> None:
        """No effect: `status` is always current."""

    def get_wrapped_container(self) -> BrokerHandle:
        """Stands in for Docker's object, with `status`, `attrs`, `logs`, `pause`, `unpause`, `kill` and `restart`."""
        if self._cluster is None or self._handle is None:
            raise RuntimeError("the container has not been started")
        return self._handle

    def get_bootstrap_server(self) -> str:
        """``host:port``."""
        return f"{self.get_container_host_ip()}:{self.get_exposed_port(self.port)}"

    def get_client_config(self, user: str | None = None) -> dict[str, str]:
        """The confluent-kafka configuration for ``security``. Default user: a super user.

        For a listener that `with_env` secures, add the credentials and certificates.
        """
        config = self.cluster.client_config if user is None else self.cluster.client_config_of(user)
        config["bootstrap.servers"] = self.get_bootstrap_server()
        if self._client_protocol not in (None, PLAINTEXT):
            config["security.protocol"] = str(self._client_protocol)
        return config

    def get_container_host_ip(self) -> str:
        """The host of `get_bootstrap_server`."""
        return self.cluster.bootstrap_servers.rpartition(":")[0]

    def get_exposed_port(self, port: int) -> int:
        """The host port of a listener, of `odradek.http.port`, or of ZooKeeper for 2181.

        For any other port it warns, and returns that of `get_bootstrap_server`.
        """
        own_port = _port_of(self.cluster.bootstrap_servers)
        found = self._host_ports.get(_port(port))
        if found is None:
            warnings.warn(f"nothing listens on port {port}; returning the port of get_bootstrap_server()", stacklevel=2)
        return found or self._host_ports.get(self.port, own_port)

    def get_logs(self) -> tuple[bytes, bytes]:
        """Standard output, which has Kafka's start lines, and standard error, which is the broker's log."""
        handle = self.get_wrapped_container()
        return handle.logs(stderr=False), handle.logs(stdout=False)


class RedpandaContainer(KafkaContainer):
    """A `KafkaContainer` with the ports and methods of testcontainers' `RedpandaContainer`.

    The broker has Kafka's settings and behaviour, not Redpanda's, and there is no `rpk`, admin API or HTTP proxy.
    """

    def __init__(self, image: str = "odradek", **kwargs: Any) -> None:
        """The keyword arguments are those of `KafkaContainer`."""
        super().__init__(image, _REDPANDA_PORT, r".*Started Kafka API server.*", **kwargs)
        self.redpanda_port = _REDPANDA_PORT
        self.schema_registry_port = _REGISTRY_PORT
        self.listeners = f"{self.listener_name}://0.0.0.0:{_REDPANDA_PORT},BROKER://0.0.0.0:29092"
        self.with_exposed_ports(_REGISTRY_PORT)
        self._registry: tuple[Cluster, str] | None = None
        """The URL, and the cluster that it belongs to."""

    def get_schema_registry_address(self) -> str:
        """The URL of the schema registry, which starts at the first call. Needs the `schemas` extra."""
        if (registry := self._registry) is None or registry[0] is not self.cluster:
            registry = self._registry = self.cluster, self.cluster.start_schema_registry().url
        return registry[1]

    def get_exposed_port(self, port: int) -> int:
        """Also that of the schema registry, for 8081."""
        if _port(port) == self.schema_registry_port:
            return _port_of(self.get_schema_registry_address())
        return super().get_exposed_port(port)

    def _bound_ports(self) -> dict[int, int]:
        return {port: host for port, host in super()._bound_ports().items() if port != self.schema_registry_port}

    def _make_cluster(self, settings: dict[str, str], port: int) -> _ContainerCluster:
        cluster = super()._make_cluster(settings, port)
        if host := self.ports.get(str(self.schema_registry_port)):
            from odradek.dev.ports import is_listening

            if is_listening("127.0.0.1", host):
                raise ClusterError(f"port {host} for the schema registry is in use")
            cluster.serve_registry_on(host)
        return cluster

    def _start_lines(self, env: dict[str, str]) -> bytes:
        return super()._start_lines(env) + b"INFO Started Kafka API server\nINFO Successfully started Redpanda!\n"


def _port(port: str | int) -> int:
    number = str(port).removesuffix("/tcp")
    if not number.isdecimal() or int(number) > 65535:
        raise ValueError(f"{port!r} is not a TCP port, such as 9093 or '9093/tcp'")
    return int(number)


def _port_of(address: str) -> int:
    return int(address.rpartition(":")[2])


def _start_lines(env: dict[str, str]) -> bytes:
    """What suites wait for, in ZooKeeper mode and in KRaft mode. The id is the one that the container would have."""
    node = env.get("KAFKA_BROKER_ID") or env.get("KAFKA_NODE_ID") or "1"
    return (
        f"INFO [KafkaServer id={node}] started (kafka.server.KafkaServer)\n"
        f"INFO [KafkaRaftServer nodeId={node}] Kafka Server started (kafka.server.KafkaRaftServer)\n"
    ).encode()
