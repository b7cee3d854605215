"""The broker of the container in which a command runs. It describes itself in the file that `VARIABLE` names."""

from __future__ import annotations

import json
import os
from pathlib import Path
from typing import NamedTuple

VARIABLE = "ODRADEK_LOCAL_BROKER"


class LocalBroker(NamedTuple):
    address: str
    """The listener through which the container reaches every broker."""
    for_the_host: list[str]
    """Addresses that `address` can replace, and whose metadata names ports that only the host reaches."""


def local_broker() -> LocalBroker | None:
    """Read the description of this container's broker.

    Returns None outside the image, in a container without a broker, and for a user who cannot read the file.
    """
    try:
        return LocalBroker(**json.loads(Path(os.environ[VARIABLE]).read_bytes()))
    except (KeyError, OSError):
        return None


def reachable(servers: str) -> str:
    """Return the addresses without protocols, and with the container's own listener in place of that for the host."""
    addresses = [each.rpartition("://")[2].strip() for each in servers.split(",")]
    local = local_broker()
    return local.address if local and set(addresses) & set(local.for_the_host) else ",".join(addresses)
