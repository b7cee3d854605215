"""The guard against DNS rebinding: a web page can point a name of its own at a local server and read its responses."""

from __future__ import annotations

import ipaddress
from collections.abc import Collection


def is_own_host(host: str, names: Collection[str]) -> bool:
    """Whether a Host header has `localhost`, one of the lower-case `names`, or an address, which cannot be rebound."""
    name = host_name(host)
    return name is not None and (name == "localhost" or name in names or address_of(name) is not None)


def host_name(host: str) -> str | None:
    """The name in a Host header, in lower case, without port and brackets; None if it cannot be read."""
    name, port = host.strip().lower(), ""
    if name.startswith("["):
        name, bracket, port = name[1:].partition("]")
        if not bracket or (port and not port.startswith(":")):
            return None
        port = port[1:]
    elif ":" in name:
        name, _, port = name.partition(":")
    if port and not (port.isascii() and port.isdigit()):
        return None
    return name.rstrip(".") or None


def is_loopback(peer: str) -> bool:
    """Whether an address is this machine's own, also as an IPv4 one within IPv6."""
    address = address_of(peer)
    if isinstance(address, ipaddress.IPv6Address) and address.ipv4_mapped is not None:
        return address.ipv4_mapped.is_loopback
    return address is not None and address.is_loopback


def address_of(text: str) -> ipaddress.IPv4Address | ipaddress.IPv6Address | None:
    try:
        return ipaddress.ip_address(text)
    except ValueError:
        return None
