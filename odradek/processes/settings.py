"""The configuration of each process: the machine's, with ports and directories of its own."""

from __future__ import annotations

import os
from collections import deque
from collections.abc import Iterable
from dataclasses import replace

from odradek.broker.config.kafka_config import KafkaConfig
from odradek.broker.config.keys.definition import ConfigError
from odradek.broker.config.listeners import Endpoint
from odradek.broker.config.ports import STEP, check_apart, shifted_port
from odradek.log.directory.processes import process_directory
from odradek.network.server.config import ListenerConfig
from odradek.network.server.reactor.acceptor import bind

HTTP_PORT = "odradek.http.port"


def log_dirs_of(config: KafkaConfig, number: int) -> list[str]:
    return [str(process_directory(each, number)) for each in config.log_dirs]


def port_offset(config: KafkaConfig, number: int) -> int:
    return number * config.get_int(STEP)


def properties_of(config: KafkaConfig, number: int) -> dict[str, str]:
    """The properties of a process. They cannot have its generated id, which no configuration may name."""
    if number == 0:
        return config.unresolved
    # A broker gives its first replica to its first directory, so the processes begin with different disks.
    log_dirs = deque(log_dirs_of(config, number))
    log_dirs.rotate(-number)
    own = {
        "broker.id": "-1",
        "node.id": "-1",
        "log.dirs": ",".join(log_dirs),
        "listeners": ",".join(map(str, _moved(config, config.listeners, number))),
    }
    if config["advertised.listeners"] is not None:
        own["advertised.listeners"] = ",".join(map(str, _moved(config, config.advertised_listeners, number)))
    if config[HTTP_PORT] is not None:
        own[HTTP_PORT] = str(_port(config, config[HTTP_PORT], number))
    if config["odradek.log.dir"]:
        own["odradek.log.dir"] = os.path.join(config["odradek.log.dir"], f"process-{number}")
    return config.unresolved | own


def endpoints_of(config: KafkaConfig, number: int) -> list[Endpoint]:
    """Everything that a process listens on: its listeners and its HTTP server."""
    http = Endpoint("http", "PLAINTEXT", config.get_str("odradek.http.host"), config[HTTP_PORT])
    return _moved(config, config.listeners if config[HTTP_PORT] is None else [*config.listeners, http], number)


def check(config: KafkaConfig, numbers: Iterable[int]) -> None:
    """Check that these processes can run side by side. Raises `ConfigError` otherwise."""
    offsets = [port_offset(config, number) for number in numbers]
    if any(offsets) and not config.get_bool("broker.id.generation.enable"):
        raise ConfigError("further processes have generated ids, so broker.id.generation.enable must be true")
    check_apart("listeners", ",".join(map(str, endpoints_of(config, 0))), offsets)
    check_apart("advertised.listeners", ",".join(map(str, config.advertised_listeners)), offsets)


def try_ports(config: KafkaConfig, numbers: Iterable[int]) -> None:
    """Bind and release each port of these processes. Raises `OSError` if one cannot be bound."""
    for number in numbers:
        for each in endpoints_of(config, number):
            name = f"{each.listener_name} of process {number}"
            bind(ListenerConfig(name, each.host, each.port, each.security_protocol), 1, -1).close()


def _moved(config: KafkaConfig, endpoints: Iterable[Endpoint], number: int) -> list[Endpoint]:
    return [replace(each, port=_port(config, each.port, number)) for each in endpoints]


def _port(config: KafkaConfig, port: int, number: int) -> int:
    return shifted_port(port, port_offset(config, number))
