"""Tells the commands in a container how to reach its broker."""

from __future__ import annotations

import json
import socket

from odradek.broker.config.kafka_config import KafkaConfig
from odradek.cli.connection.local_broker import LocalBroker
from odradek.container.layout import Layout
from odradek.dev.private_files import write_private

FILE_NAME = "local-broker.json"
"""docker/Dockerfile names this file in ODRADEK_LOCAL_BROKER."""
_LOOPBACK = ("localhost", "127.0.0.1", "::1")


def announce(layout: Layout, config: KafkaConfig) -> None:
    write_private(layout.runtime / FILE_NAME, json.dumps(describe(config, socket.gethostname())._asdict()).encode())


def describe(config: KafkaConfig, hostname: str) -> LocalBroker:
    """Prefers a listener that needs no login, and then the inter-broker listener, which every broker can reach."""
    advertised = [
        each for each in config.advertised_listeners if each.listener_name != config.control_plane_listener_name
    ]
    plain = [each for each in advertised if each.security_protocol == "PLAINTEXT"]
    chosen = max(plain or advertised, key=lambda each: each.listener_name == config.inter_broker_listener_name)
    published = {each.listener_name for each in plain if each.host in _LOOPBACK and each != chosen}
    is_reachable = chosen.listener_name == config.inter_broker_listener_name
    ports = [each.port for each in config.listeners if is_reachable and each.listener_name in published]
    return LocalBroker(
        _address(chosen.host or hostname, chosen.port),
        [_address(host, port) for port in ports for host in (*_LOOPBACK, hostname)],
    )


def _address(host: str, port: int) -> str:
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"
