"""The password that closes a secured cluster's ZooKeeper to the machine's other users. Each start draws a new one."""

from __future__ import annotations

import os
from pathlib import Path

from odradek.controller.zk.embedded.connection import PASSWORD_VARIABLE
from odradek.network.sasl.jaas import format_module
from odradek.network.sasl.nonces import new_nonce
from odradek.platform.private_files import write_private

_MODULE = "org.apache.zookeeper.server.auth.DigestLoginModule"
SERVER_OPTIONS = (
    "-Dzookeeper.authProvider.sasl=org.apache.zookeeper.server.auth.SASLAuthenticationProvider",
    "-Dzookeeper.sessionRequireClientSASLAuth=true",
)
"""Apache ZooKeeper accepts every digest login, so it has to demand SASL."""


def write_jaas(path: Path) -> None:
    """One file for Apache ZooKeeper and the brokers, with a new password."""
    password = new_nonce()
    server = format_module(_MODULE, {"user_broker": password})
    client = format_module(_MODULE, {"username": "broker", "password": password})
    write_private(path, f"Server {{ {server} }};\nClient {{ {client} }};\n".encode())


class ZooKeeperLogin:
    """What the server and the brokers are told. With the defaults, ZooKeeper is open."""

    def __init__(self) -> None:
        self.server_environment: dict[str, str] = {}
        self.java_options: list[str] = []
        self.broker_settings: dict[str, str] = {}
        self.broker_environment: dict[str, str] = {}

    def close_embedded(self) -> None:
        password = new_nonce()
        self.server_environment = {PASSWORD_VARIABLE: password}
        self.broker_settings = {"odradek.zookeeper.password": password}

    def close_apache(self, jaas_file: Path) -> None:
        write_jaas(jaas_file)
        name = "-Djava.security.auth.login.config"
        self.java_options = [f"{name}={jaas_file}", *SERVER_OPTIONS]
        self.broker_environment = {"KAFKA_OPTS": f'{os.environ.get("KAFKA_OPTS", "")} {name}="{jaas_file}"'}
