"""Maps the listeners and ports of a Kafka container to ports of the loopback interface."""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import NamedTuple

from odradek.container.plan import items
from odradek.errors import ClusterError

HOST = "127.0.0.1"
PLAINTEXT = "PLAINTEXT"
_PROTOCOLS = (PLAINTEXT, "SSL", "SASL_PLAINTEXT", "SASL_SSL")
_INTERNAL = "BROKER"
_USUAL_PORT = 9092


class Listener(NamedTuple):
    name: str
    port: int
    protocol: str


@dataclass(frozen=True)
class ListenerPlan:
    """The listeners of the broker. A host port of 0 stands for the one that the cluster chooses."""

    names: list[str]
    ignored: list[str]
    """The names of KRaft's controller listeners."""
    cluster_port: int
    host_ports: dict[int, int]
    """By container port."""
    client_protocol: str | None = None
    """The protocol at the container's main port, unless that is the cluster's own listener."""
    settings: dict[str, str] = field(default_factory=dict)


def plan_listeners(env: Mapping[str, str], port: int, bound: Mapping[int, int], security: str) -> ListenerPlan:
    """Plan the broker's listeners and host ports from a container's variables.

    `port` is the container's port for clients, and `bound` has host ports by container port. One listener stands for
    all of the container's, unless they differ in protocol, settings or host port. Raises ClusterError.
    """
    ignored = items(env.get("KAFKA_CONTROLLER_LISTENER_NAMES", "").upper())
    listeners = [each for each in _parse(env) if each.name not in ignored]
    ports = {port, _USUAL_PORT, *(each.port for each in listeners)}
    wanted = {bound[each] for each in ports if each in bound}
    secured = [each for each in listeners if each.protocol != PLAINTEXT]
    if security == PLAINTEXT:
        has_own_settings = any(name.startswith("KAFKA_LISTENER_NAME_") for name in env)
        if secured or has_own_settings or len(wanted) > 1:
            return _separate(env, listeners, ignored, port, bound)
    elif other := [each for each in secured if each.protocol != security]:
        raise ClusterError(
            f"listener {other[0].name} is {other[0].protocol}, but security={security!r}; set only one of the "
            "security argument and the listener's protocol"
        )
    elif len(wanted) > 1:
        raise ClusterError(f"with security={security!r} the broker has one listener; bind only port {port}")
    host_port = max(wanted, default=0)
    return ListenerPlan([security], ignored, host_port, dict.fromkeys(ports, host_port))


def _separate(
    env: Mapping[str, str], listeners: list[Listener], ignored: list[str], port: int, bound: Mapping[int, int]
) -> ListenerPlan:
    from odradek.dev.ports import free_ports

    internal_name = env.get("KAFKA_INTER_BROKER_LISTENER_NAME") or env.get("KAFKA_SECURITY_INTER_BROKER_PROTOCOL")
    internal = next((each for each in listeners if each.name == (internal_name or _INTERNAL).upper()), None)
    client = next((each for each in listeners if each.port == port), None)
    if internal is None or internal.protocol != PLAINTEXT:
        raise ClusterError(
            "the inter-broker listener must be PLAINTEXT: keep BROKER://0.0.0.0:9092 in KAFKA_LISTENERS and as "
            'KAFKA_INTER_BROKER_LISTENER_NAME, or use KafkaContainer(security="SASL_SSL")'
        )
    if client is None:
        raise ClusterError(f"KAFKA_LISTENERS has no listener on port {port}; pass the clients' port as port=")
    free = [each for each in free_ports(len(listeners) + len(bound)) if each not in bound.values()]
    host_ports = {each.port: bound.get(each.port) or free.pop() for each in listeners}
    settings = {
        "listeners": ",".join(f"{each.name}://{HOST}:{host_ports[each.port]}" for each in listeners),
        "listener.security.protocol.map": ",".join(f"{each.name}:{each.protocol}" for each in listeners),
    }
    if "KAFKA_SECURITY_INTER_BROKER_PROTOCOL" not in env:
        settings["inter.broker.listener.name"] = internal.name
    names = [each.name for each in listeners]
    protocol = None if client is internal else client.protocol
    return ListenerPlan(names, ignored, host_ports[internal.port], host_ports, protocol, settings)


def _parse(env: Mapping[str, str]) -> list[Listener]:
    mapped = {}
    for item in items(env["KAFKA_LISTENER_SECURITY_PROTOCOL_MAP"].upper()):
        name, _, protocol = item.partition(":")
        mapped[name.strip()] = protocol.strip()
    protocols = {name: name for name in _PROTOCOLS} | mapped
    listeners = []
    for item in items(env["KAFKA_LISTENERS"].upper()):
        found = re.fullmatch(r"([\w-]+)://.*:(\d+)", item)
        if found is None:
            raise ClusterError(f"KAFKA_LISTENERS: {item!r} is not NAME://HOST:PORT")
        if found[1] not in protocols and set(mapped.values()) - {PLAINTEXT}:
            raise ClusterError(f"KAFKA_LISTENER_SECURITY_PROTOCOL_MAP has no protocol for the listener {found[1]}")
        protocol = protocols.get(found[1], PLAINTEXT)
        if protocol not in _PROTOCOLS:
            raise ClusterError(
                f"listener {found[1]}: the protocol must be one of {', '.join(_PROTOCOLS)}, not {protocol!r}"
            )
        listeners.append(Listener(found[1], int(found[2]), protocol))
    declared = {each.name for each in listeners}
    if all(each.protocol == PLAINTEXT for each in listeners):
        # The container would not serve these either, but whoever advertises one expects security.
        for item in items(env.get("KAFKA_ADVERTISED_LISTENERS", "").upper()):
            name = item.partition(":")[0]
            if name not in declared and protocols.get(name, PLAINTEXT) != PLAINTEXT:
                raise ClusterError(f"KAFKA_ADVERTISED_LISTENERS has the listener {name}; add it to KAFKA_LISTENERS")
    return listeners
