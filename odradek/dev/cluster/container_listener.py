"""A second listener on each broker of a local cluster, for containers on the same machine."""

from __future__ import annotations

import ipaddress
import platform
import socket
import struct
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from odradek.client.errors import CommandError
from odradek.dev.ports import free_ports

DOCKER = "docker"
_LOOPBACK = "127.0.0.1"
_DESKTOP_HOST = "host.docker.internal"
_BRIDGE = b"docker0"
_SIOCGIFADDR = 0x8915
_PORT_DISTANCE = 10_000
_LISTENER_KEYS = ("listeners", "advertised.listeners", "listener.security.protocol.map")


@dataclass(frozen=True)
class ContainerListeners:
    """The brokers bind `address`, and containers connect to `host`. `ports` is indexed by broker id."""

    address: str
    host: str
    ports: Sequence[int]
    name: str = "CONTAINERS"

    @classmethod
    def plan(cls, choice: str, ports: Sequence[int], settings: Mapping[str, str], *, fixed: bool) -> ContainerListeners:
        """Choose the listeners' address and ports.

        `choice` is DOCKER or an IPv4 address of this machine. Raises CommandError.
        """
        if taken := [key for key in _LISTENER_KEYS if key in settings]:
            raise CommandError(f"the listener for containers cannot be combined with {taken[0]}", exit_code=2)
        address, host = _docker_addresses() if choice == DOCKER else (_checked(choice), choice)
        if fixed:
            own = [each + _PORT_DISTANCE for each in ports]
            if own[-1] > 65_535:
                raise CommandError(f"containers use ports {_PORT_DISTANCE} higher; choose a lower port", exit_code=2)
        else:
            own = [each for each in free_ports(2 * len(ports)) if each not in ports][: len(ports)]
        return cls(address, host, own)

    @property
    def bootstrap(self) -> str:
        return ",".join(f"{self.host}:{port}" for port in self.ports)

    def broker_settings(self, broker_id: int, protocol: str, local_address: str) -> dict[str, str]:
        """Return a broker's listener settings.

        Both listeners use the cluster's security protocol. Brokers reach each other on the local one.
        """
        local, port = f"{protocol}://{local_address}", self.ports[broker_id]
        values = (
            f"{local},{self.name}://{self.address}:{port}",
            f"{local},{self.name}://{self.host}:{port}",
            f"{protocol}:{protocol},{self.name}:{protocol}",
        )
        return {**dict(zip(_LISTENER_KEYS, values, strict=True)), "inter.broker.listener.name": protocol}


def _docker_addresses() -> tuple[str, str]:
    """Return the address to listen on, and the host by which containers reach it.

    Docker Engine's containers reach the bridge's address; Docker Desktop forwards a name to the loopback.
    """
    if platform.system() == "Linux":
        if (bridge := _bridge_address()) is not None:
            return bridge, bridge
        if "microsoft" not in platform.release().lower() and not (Path.home() / ".docker" / "desktop").exists():
            raise CommandError(
                "containers cannot reach the cluster: there is no docker0 interface; start Docker, or give the IPv4 "
                "address at which your containers reach this machine"
            )
    return _LOOPBACK, _DESKTOP_HOST


def _bridge_address() -> str | None:
    import fcntl  # only Linux comes here

    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as probe:
        try:
            return socket.inet_ntoa(fcntl.ioctl(probe, _SIOCGIFADDR, struct.pack("256s", _BRIDGE))[20:24])
        except OSError:
            return None


def _checked(text: str) -> str:
    try:
        address = ipaddress.IPv4Address(text)
    except ValueError:
        address = None
    if address is None or address.is_unspecified or address.is_multicast:
        raise CommandError(f"containers: {text!r} is neither {DOCKER} nor one IPv4 address", exit_code=2)
    try:
        socket.create_server((text, 0)).close()
    except OSError:
        raise CommandError(f"containers: {text} is not an address of this machine", exit_code=2) from None
    return text
