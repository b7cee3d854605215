"""How a command reaches ZooKeeper itself, without a broker."""

from __future__ import annotations

import ssl
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from kazoo.hosts import collect_hosts

from odradek.broker.config.kafka_config import KafkaConfig, read_properties
from odradek.broker.config.keys.definition import ConfigError
from odradek.broker.security.zookeeper_options import session_options
from odradek.broker.security.zookeeper_tls import zookeeper_tls
from odradek.client.errors import CommandError
from odradek.controller.zk.client import ZkClient
from odradek.controller.zk.embedded.storage import snapshots
from odradek.controller.zk.kazoo.members import usable_members
from odradek.controller.zk.kazoo.session import KazooSession, split_connect_string
from odradek.controller.zk.session import ConnectTimeoutError, ZkError
from odradek.controller.zk.znodes.access import ControllerMovedError
from odradek.controller.zk.znodes.payloads import PayloadError
from odradek.platform import IS_WINDOWS
from odradek.processes.socket_zookeeper import SocketZooKeeper

FAILURES = (ConfigError, ConnectTimeoutError, ControllerMovedError, PayloadError, ValueError, ZkError)
"""What `connected` and the requests of its client raise, besides `CommandError`."""
_UNUSED_ADDRESS = "127.0.0.1:2181"
"""The connect string of a session on a Unix socket, which never connects to it."""


@contextmanager
def connected(
    connect: str | None, directory: Path | None, config_file: Path | None
) -> Iterator[tuple[ZkClient, KafkaConfig]]:
    """A broker's `config_file` gives the address if there is no other, and the chroot within a `directory`."""
    with ExitStack() as stack:
        properties, socket_path = read_properties(config_file, {}), None
        if directory is not None:
            connect = _UNUSED_ADDRESS + split_connect_string(properties.get("zookeeper.connect", ""))[1]
        config = _config(properties, connect)
        if directory is not None:
            if (directory / "zookeeper").is_dir():  # the data directory of `odradek dev`
                directory /= "zookeeper"
            # The server would create a store here, or import the Java server's.
            if not any(snapshots.files(directory, kind) for kind in ("log", "snapshot")):
                raise CommandError(f"{directory} has no data of the embedded ZooKeeper")
            if IS_WINDOWS:
                raise CommandError(
                    f'--zookeeper-dir is not available on Windows; run `odradek zookeeper --data-dir "{directory}"`, '
                    "and pass its address with --zookeeper"
                )
            server = SocketZooKeeper(directory, CommandError)
            stack.callback(server.stop)
            socket_path = server.socket_path
        session = KazooSession(config.get_str("zookeeper.connect"), socket_path=socket_path, **session_options(config))
        session.start()
        stack.callback(session.close)
        yield ZkClient(session), config


def servers_and_tls(
    connect: str | None, config_file: Path | None
) -> tuple[list[tuple[str, int]], ssl.SSLContext | None]:
    """Returns the hosts and ports that a broker with these settings would use, and its TLS context."""
    config = _config(read_properties(config_file, {}), connect)
    hosts, _ = split_connect_string(config.get_str("zookeeper.connect"))
    # Each member must be usable by itself, or a mistyped one would go unchecked.
    members, _ = collect_hosts(list(map(usable_members, hosts.split(","))))
    tls = zookeeper_tls(config)
    return members, None if tls is None else tls()


def _config(properties: dict[str, str], connect: str | None) -> KafkaConfig:
    return KafkaConfig(properties if connect is None else properties | {"zookeeper.connect": connect})
