"""How commands and brokers reach the supervisor of their cluster: its address is in a private file of the cluster."""

from __future__ import annotations

import json
import socket
from pathlib import Path
from typing import Any

from odradek.client.errors import CommandError
from odradek.platform.private_files import write_private

_FILE = "control.json"


def publish(directory: Path, port: int, token: str) -> None:
    """Write the supervisor's port and token to the cluster's private file. Raises OSError."""
    write_private(directory / _FILE, json.dumps([port, token]).encode())


def ask_supervisor(directory: Path, do: str, *, timeout_s: float = 180, **arguments: Any) -> Any:
    """One request of `odradek.dev.control.steering`, on a connection of its own. Raises CommandError."""
    try:
        port, token = json.loads((directory / _FILE).read_text())
    except FileNotFoundError:
        raise CommandError("this cluster was started by an older version; restart the cluster") from None
    try:
        with socket.create_connection(("127.0.0.1", port), timeout_s) as connection:
            connection.sendall(f"{token}\n{json.dumps({'do': do, **arguments})}\n".encode())
            with connection.makefile("rb") as lines:
                answer = json.loads(lines.readline())
    except (OSError, ValueError) as error:
        raise CommandError(f"the cluster's supervisor does not respond: {error}") from None
    if "error" in answer:
        raise CommandError(answer["error"])
    return answer["ok"]
