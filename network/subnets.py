"""Subnets as the hosts of ACLs (KIP-1276): their notation, and the brokers that match them."""

from __future__ import annotations

import ipaddress
from collections.abc import Sequence
from typing import Final

from odradek.network.protocol.errors import ApiError, ErrorCode

FEATURE: Final = "acl-subnets"
"""A broker that matches subnets lists this among its supported features. It is never finalized."""

Subnet = ipaddress.IPv4Network | ipaddress.IPv6Network


def is_subnet(host: str) -> bool:
    """Whether the host of an ACL is meant as a subnet."""
    return "/" in host


def parse_subnet(host: str) -> Subnet:
    """Parse `ADDRESS/LENGTH`. The address's bits beyond the length do not count. Raises `ApiError`."""
    address, _, length = host.partition("/")
    try:
        subnet = ipaddress.ip_network(host if length.isdecimal() else "", strict=False)  # a netmask is no length
        is_mapped = getattr(ipaddress.ip_address(address), "ipv4_mapped", None) is not None
    except ValueError:
        raise ApiError(
            ErrorCode.INVALID_REQUEST, f"The host {host!r} is not a subnet such as 10.0.0.0/8 or 2001:db8::/32."
        ) from None
    if is_mapped:
        raise ApiError(ErrorCode.INVALID_REQUEST, f"The subnet {host} matches no client; write it as an IPv4 subnet.")
    return subnet


def subnet_refusal(host: str, lacking: Sequence[int]) -> ApiError | None:
    """Why no ACL may be created for this subnet while the `lacking` brokers, which match none, are registered."""
    try:
        parse_subnet(host)
    except ApiError as error:
        return error
    if not lacking:
        return None
    return ApiError(
        ErrorCode.UNSUPPORTED_VERSION,
        f"These brokers would ignore the ACL for the subnet {host}: {', '.join(map(str, lacking))}. Subnets need "
        "Odradek 0.15.0 or Apache Kafka 4.4. Upgrade the brokers, or name each address.",
    )
