"""Each process of a machine has the first one's ports plus an offset, also in its dynamic configs."""

from __future__ import annotations

import re
from collections.abc import Collection

from odradek.broker.config.keys.definition import ConfigError

STEP = "odradek.processes.port.step"
PORT_KEYS = ("listeners", "advertised.listeners")
_MAX_PORT = 65535
_ADDRESS = re.compile(r"(://[^,]*:)([0-9]{1,9})(?=\s*(?:,|$))")


def shifted_port(port: int, offset: int) -> int:
    """The port plus the offset. Port 0 stays, and so gives every process a free port. Raises `ConfigError`."""
    shifted = port + offset if port > 0 else port
    if shifted > _MAX_PORT:
        raise ConfigError(f"a process would need port {shifted}, which is above {_MAX_PORT}; lower the port or {STEP}")
    return shifted


def shifted_value(key: str, text: str, offset: int) -> str:
    """A config of the first process, for the one with this offset. Raises `ConfigError`."""
    if key not in PORT_KEYS:
        return text
    return _ADDRESS.sub(lambda found: f"{found[1]}{shifted_port(int(found[2]), offset)}", text)


def check_apart(key: str, text: str, offsets: Collection[int]) -> None:
    """Raises `ConfigError` if the config would give two processes the same address."""
    owners: dict[tuple[str, int], int] = {}
    for offset in offsets if key in PORT_KEYS else ():
        for host, digits in _ADDRESS.findall(text):
            port = shifted_port(int(digits), offset)
            if port and owners.setdefault(("" if key == "listeners" else host, port), offset) != offset:
                verb = "listen on" if key == "listeners" else "advertise"
                raise ConfigError(f"two processes would both {verb} port {port}; change the port or {STEP}")
