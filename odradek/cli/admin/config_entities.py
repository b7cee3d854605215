"""What can have configuration, as ``odradek configs`` names it: the options that choose entities.

Kafka's own two ways: `--entity-type topics --entity-name T`, and the short `--topic T`. A user and a client id
together are one entity, with quotas of its own; every other entity stands alone.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, TypeVar

import click

from odradek.broker.admin.configs import (
    BROKER_RESOURCE,
    CLIENT_METRICS_RESOURCE,
    GROUP_RESOURCE,
    LOGGER_RESOURCE,
    TOPIC_RESOURCE,
)
from odradek.broker.config.dynamic.view import Source
from odradek.client.errors import CommandError

F = TypeVar("F", bound=Callable[..., Any])


@dataclass(frozen=True, slots=True)
class Kind:
    """A type of entity. One with a `resource` has configs of that resource type; one without has quotas."""

    name: str
    singular: str
    resource: int = 0
    source: Source | None = None
    quota_type: str = ""
    has_default: bool = False


KINDS = {
    kind.name: kind
    for kind in (
        Kind("topics", "topic", TOPIC_RESOURCE, Source.TOPIC),
        Kind("brokers", "broker", BROKER_RESOURCE, Source.DYNAMIC_BROKER, has_default=True),
        Kind("broker-loggers", "broker-logger", LOGGER_RESOURCE, Source.LOGGER),
        Kind("groups", "group", GROUP_RESOURCE, Source.GROUP),
        Kind("client-metrics", "client-metrics", CLIENT_METRICS_RESOURCE, Source.CLIENT_METRICS),
        Kind("users", "user", quota_type="user", has_default=True),
        Kind("clients", "client", quota_type="client-id", has_default=True),
        Kind("ips", "ip", quota_type="ip", has_default=True),
    )
}


@dataclass(frozen=True, slots=True)
class Part:
    """One entity of a kind; the name is "" for the default one, None for all of them."""

    kind: Kind
    name: str | None

    def __str__(self) -> str:
        if self.name is None:
            return f"all {self.kind.name}"
        return f"{self.kind.singular} {self.name}" if self.name else f"the default of {self.kind.name}"


@dataclass(frozen=True, slots=True)
class Entity:
    """What the options chose: one part, or a user and a client id."""

    parts: tuple[Part, ...]
    is_machine: bool = False
    """Whether its broker stands for all processes of that broker's machine."""

    @property
    def kind(self) -> Kind:
        return self.parts[0].kind

    @property
    def name(self) -> str | None:
        return self.parts[0].name

    @property
    def has_quotas(self) -> bool:
        return bool(self.kind.quota_type)

    @property
    def is_one(self) -> bool:
        """Whether every part is named, or a default."""
        return all(part.name is not None for part in self.parts)

    def __str__(self) -> str:
        return ", ".join(map(str, self.parts))


def entity_options(function: F) -> F:
    """The options that choose an entity; `chosen` reads them."""
    options = [
        click.option(
            "--entity-type",
            "types",
            multiple=True,
            type=click.Choice(list(KINDS)),
            help="Type of the entity. Give it twice to combine users and clients.",
        ),
        click.option("--entity-name", "names", multiple=True, help="Name of the entity; for a broker, its id."),
        click.option(
            "--entity-default",
            "default",
            is_flag=True,
            help="Select the default entity of brokers, users, clients or ips instead of a named one.",
        ),
        click.option(
            "--machine",
            type=click.IntRange(0, 2**31 - 1),
            metavar="ID",
            help="Select all processes on the machine of this broker. Each gets its own ports in listeners.",
        ),
    ]
    for kind in KINDS.values():
        options.append(click.option(f"--{kind.singular}", help=f"Short for --entity-type {kind.name} --entity-name."))
        if kind.has_default:
            text = f"Short for --entity-type {kind.name} --entity-default."
            options.append(click.option(f"--{kind.singular}-defaults", is_flag=True, help=text))
    for option in reversed(options):
        function = option(function)
    return function


def chosen(choice: dict[str, Any]) -> Entity:
    """The entity of the options. Raises CommandError."""
    types, names, default = choice["types"], choice["names"], choice["default"]
    parts = []
    if types:
        parts = _long(list(types), list(names), default)
    elif names or default:
        raise CommandError("--entity-name and --entity-default need --entity-type", exit_code=2)
    for kind in KINDS.values():
        key = kind.singular.replace("-", "_")
        if choice.get(key) is not None:
            parts.append(Part(kind, _not_empty(choice[key])))
        if choice.get(f"{key}_defaults"):
            parts.append(Part(kind, ""))
    if is_machine := choice.get("machine") is not None:
        parts.append(Part(KINDS["brokers"], str(choice["machine"])))
    if not parts:
        raise CommandError(
            f"specify --entity-type ({', '.join(KINDS)}) or a short form such as --topic NAME", exit_code=2
        )
    if len(parts) > 1:
        kinds = sorted(part.kind.name for part in parts)
        if kinds != ["clients", "users"]:
            raise CommandError("only a user and a client can be combined; specify any other entity alone", exit_code=2)
        parts.sort(key=lambda part: part.kind.name, reverse=True)
    return Entity(tuple(parts), is_machine)


def _long(types: list[str], names: list[str], default: bool) -> list[Part]:
    if default and names:
        raise CommandError(
            "--entity-default and --entity-name are ambiguous together; use --user, --client, --user-defaults "
            "and --client-defaults",
            exit_code=2,
        )
    if names and len(names) != len(types):
        raise CommandError(
            f"found {len(types)} --entity-type and {len(names)} --entity-name options; specify one name for each type",
            exit_code=2,
        )
    for kind in types:
        if default and not KINDS[kind].has_default:
            raise CommandError(
                f"--entity-default cannot be used with --entity-type {kind}: {kind} have no default entity", exit_code=2
            )
    found = ["" if default else None] * len(types) if not names else [_not_empty(name) for name in names]
    return [Part(KINDS[kind], name) for kind, name in zip(types, found, strict=True)]


def _not_empty(name: str) -> str:
    if not name:
        raise CommandError("the entity name is empty; use --entity-default for the default entity", exit_code=2)
    return name
