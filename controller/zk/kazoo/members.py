"""Which members of `zookeeper.connect` a client can use."""

import logging

from kazoo.hosts import collect_hosts

from odradek.controller.zk.session import ConnectTimeoutError

logger = logging.getLogger("controller.zk.kazoo.members")


def usable_members(hosts: str) -> str:
    """Return `hosts` without the members that are no valid address, each of which would end kazoo's client.

    Raises `ConnectTimeoutError` if none is left.
    """
    usable = []
    for member in hosts.split(","):
        host, _, port = member.rpartition(":")
        address = f"[{host}]:{port}" if ":" in host and not host.startswith("[") else member  # Kafka needs no brackets
        try:
            collect_hosts(address)[0][0][0].encode("idna")  # as the resolver does
        except ValueError as error:
            logger.warning("zookeeper.connect: ignoring %r, which is not a valid host:port: %s", member, error)
        else:
            usable.append(address)
    if not usable:
        raise ConnectTimeoutError(f"zookeeper.connect has no valid host:port: {hosts!r}")
    return ",".join(usable)
