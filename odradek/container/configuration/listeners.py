"""The listeners that follow from advertised listeners, or from the host and port keys of Kafka 2."""

from __future__ import annotations

import re

from odradek.container.configuration import images
from odradek.container.plan import Image, Plan, RefusedError, has_placeholder, items

_LEGACY = ("host.name", "port", "advertised.host.name", "advertised.port")
_PORT = "9092"
PROTOCOL_MAP = "listener.security.protocol.map"


def name_of(listener: str) -> str:
    """The name in `NAME://host:port` or `NAME:PROTOCOL`."""
    return listener.partition(":")[0].strip().upper()


def protocols(plan: Plan) -> dict[str, str]:
    """The security protocol of each listener."""
    mapping = items(plan.settings.get(PROTOCOL_MAP, ""))
    mapped = {name_of(item): item.rpartition(":")[2].strip().upper() for item in mapping}
    listeners = [name_of(item) for item in items(plan.settings["listeners"])]
    if any(map(has_placeholder, (*mapping, *listeners))):
        raise RefusedError(f"with Bitnami's variables, listener names and {PROTOCOL_MAP} cannot be placeholders")
    return {name: mapped.get(name, name) for name in listeners}


def inter_broker(plan: Plan) -> str:
    settings = plan.settings
    name = settings.get("inter.broker.listener.name") or settings.get("security.inter.broker.protocol", "PLAINTEXT")
    return name.strip().upper()


def complete(plan: Plan) -> None:
    """Set `listeners` if it is missing, and translate the host and port keys of Kafka 2."""
    settings = plan.settings
    host, port, advertised_host, advertised_port = (settings.pop(key, "").strip() for key in _LEGACY)
    for key in ("listeners", "advertised.listeners"):
        if not settings.get(key, "").strip():
            settings.pop(key, None)
    advertised = settings.get("advertised.listeners")
    if advertised is None and (advertised_host or advertised_port):
        settings["advertised.listeners"] = _plaintext(advertised_host or host, advertised_port or port)
        if not advertised_port and images.has_docker_socket(plan):
            plan.notes.append(
                f"the published port is not looked up in Docker; if it is not {port or _PORT}, set "
                "KAFKA_ADVERTISED_PORT"
            )
    elif advertised_host or advertised_port:
        plan.notes.append("advertised.host.name and advertised.port have no effect: advertised.listeners is set")
    if "listeners" in settings:
        return
    if advertised is not None and not _binds_fixed_port(plan, advertised):
        settings["listeners"] = ",".join(_bound(item, host or "0.0.0.0") for item in items(advertised))
        return
    settings["listeners"] = _plaintext(host, port)
    if plan.embedded:
        settings.setdefault("advertised.listeners", _plaintext(host or "localhost", port))


def _binds_fixed_port(plan: Plan, advertised: str) -> bool:
    """Whether the listener's port is fixed instead of following the advertised one.

    Bitnami's image does not derive its listener: it binds 9092, whatever port is advertised.
    """
    return images.is_only_bitnami(plan) and [name_of(item) for item in items(advertised)] == ["PLAINTEXT"]


def _plaintext(host: str, port: str) -> str:
    return f"PLAINTEXT://{_bracketed(host)}:{port or _PORT}"


def _bracketed(host: str) -> str:
    return f"[{host}]" if re.fullmatch(r"[0-9a-fA-F.]*:[0-9a-fA-F:.]*", host) else host


def _bound(advertised: str, host: str) -> str:
    match = re.fullmatch(r"([\w.-]+)://.*:(\d+|\$\{[^}]*\})", advertised)
    if match is None:
        raise RefusedError(f"cannot derive a listener from the advertised listener {advertised!r}; set KAFKA_LISTENERS")
    return f"{match[1]}://{_bracketed(host)}:{match[2]}"


def apply_bitnami_rules(plan: Plan) -> None:
    """Apply two rules of Bitnami's image: its default inter-broker listener, and `ALLOW_PLAINTEXT_LISTENER=no`."""
    if plan.image is not Image.BITNAMI:
        return
    found = protocols(plan)
    if "PLAINTEXT" in found.values() and not plan.flag("ALLOW_PLAINTEXT_LISTENER", default=True):
        raise RefusedError("a listener uses PLAINTEXT, which ALLOW_PLAINTEXT_LISTENER forbids")
    is_named = not plan.settings.keys().isdisjoint(("inter.broker.listener.name", "security.inter.broker.protocol"))
    if not is_named and "PLAINTEXT" not in found and ("INTERNAL" in found or len(found) == 1):
        plan.settings["inter.broker.listener.name"] = "INTERNAL" if "INTERNAL" in found else next(iter(found))
