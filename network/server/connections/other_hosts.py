"""Whether a peer is certainly another host, and not this one behind a forwarded port."""

from __future__ import annotations

import contextlib
import os
import socket
import sys
from collections.abc import Iterator
from ipaddress import IPv4Address, IPv4Network, IPv6Address, IPv6Network, ip_address
from pathlib import Path

_CONTAINER_MARKS = (".dockerenv", "run/.containerenv")

Address = IPv4Address | IPv6Address
Route = tuple[IPv4Network | IPv6Network, Address]
"""A destination and its gateway, which is unspecified for the hosts of the same link."""


def is_other_host(host: str, root: Path = Path("/")) -> bool:
    """Whether an address is certainly that of another host.

    The clients of a container's published ports, or of a virtual machine's, seem to come from a gateway. Docker Desktop
    shows them with an address beyond the gateway, so in a container only the hosts of its own links count.
    """
    try:
        address = ip_address(host.partition("%")[0])
    except ValueError:
        return False
    if address.is_loopback or address.is_link_local or _is_own(address):
        return False
    routes = list(_routes(root))
    if any(address == gateway for _, gateway in routes):
        return False
    if any(os.path.exists(root / mark) for mark in _CONTAINER_MARKS):
        return any(network.prefixlen and gateway.is_unspecified and address in network for network, gateway in routes)
    return True


def _is_own(address: Address) -> bool:
    """Whether an address is this host's, which it is if it can be bound. Nothing is sent."""
    with contextlib.suppress(OSError):
        with socket.socket(socket.AF_INET if address.version == 4 else socket.AF_INET6, socket.SOCK_DGRAM) as probe:
            probe.bind((str(address), 0))
        return True
    return False


def _routes(root: Path) -> Iterator[Route]:
    """Linux's routing tables; none on another system."""
    with contextlib.suppress(OSError, ValueError):
        for line in (root / "proc/net/route").read_text().splitlines()[1:]:
            fields = line.split()
            network, gateway, mask = (IPv4Address(int(fields[at], 16).to_bytes(4, sys.byteorder)) for at in (1, 2, 7))
            yield IPv4Network(f"{network}/{mask}"), gateway
    with contextlib.suppress(OSError, ValueError):
        for line in (root / "proc/net/ipv6_route").read_text().splitlines():
            destination, length, _, _, hop = (int(field, 16) for field in line.split()[:5])
            yield IPv6Network((destination, length)), IPv6Address(hop)
