"""The commands of the other images that tutorials, init services and health checks run."""

from __future__ import annotations

import argparse
import socket
import sys
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path
from typing import NoReturn

from odradek.container import kafka_tool_flags

_CONNECT_TIMEOUT_S = 5.0


class _Parser(argparse.ArgumentParser):
    def error(self, message: str) -> NoReturn:
        self.exit(2, f"{self.prog}: this image supports only: {self.usage}. For anything else use `odradek --help`\n")


def _client_parser(name: str, usage: str) -> _Parser:
    parser = _Parser(name, f"{name} {usage}--bootstrap-server HOST:PORT [--command-config FILE]", allow_abbrev=False)
    parser.add_argument("--bootstrap-server", "-b", required=True)
    parser.add_argument("--command-config", "--config", "-c")
    return parser


def _odradek(found: argparse.Namespace, *words: str) -> int:
    from odradek.cli.connection.local_broker import reachable
    from odradek.cli.main import main

    servers = reachable(found.bootstrap_server)
    login = ["--command-config", found.command_config] if found.command_config else []
    sys.argv = ["odradek", *words, "--bootstrap-server", servers, *login]
    main()
    return 0


def _translated(name: str, arguments: Sequence[str]) -> int:
    from odradek.container.kafka_tools import run  # the health check does not load the commands

    return run(name, arguments)


def _api_versions(arguments: Sequence[str]) -> int:
    return _odradek(_client_parser("kafka-broker-api-versions", "").parse_args(arguments), "api-versions")


def _cluster(arguments: Sequence[str]) -> int:
    parser = _client_parser("kafka-cluster", "cluster-id ")
    parser.add_argument("action", choices=["cluster-id"])
    return _odradek(parser.parse_args(arguments), "cluster", "cluster-id")


def _netcat(arguments: Sequence[str]) -> int:
    parser = _Parser("nc", "nc -z [-v] [-w SECONDS] HOST PORT")
    parser.add_argument("-z", action="store_true", required=True)
    parser.add_argument("-v", action="count")
    parser.add_argument("-w", type=float, default=_CONNECT_TIMEOUT_S)
    parser.add_argument("host")
    parser.add_argument("port", type=int)
    found = parser.parse_args(arguments)
    try:
        socket.create_connection((found.host, found.port), found.w).close()
    except OSError as error:
        print(f"nc: {found.host}:{found.port}: {error}", file=sys.stderr)
        return 1
    return 0


TOOLS: dict[str, Callable[[Sequence[str]], int]] = {
    "kafka-broker-api-versions": _api_versions,
    "kafka-cluster": _cluster,
    **{name: partial(_translated, name) for name in kafka_tool_flags.TOOLS},
    "nc": _netcat,
}


def tool_for(program: str) -> Callable[[Sequence[str]], int] | None:
    """The tool that a link of this name stands for."""
    return TOOLS.get(Path(program).name.removesuffix(".sh"))
