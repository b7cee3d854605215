"""The flags of Kafka's tools, and what each becomes."""

from __future__ import annotations

from enum import Enum, auto
from typing import NamedTuple

from odradek.cli.connection.client_keys import OPTIONS, AsOption


class Takes(Enum):
    NOTHING = auto()
    ONE = auto()
    OPTIONAL = auto()
    MANY = auto()


class Flag(NamedTuple):
    ours: str = ""
    """Our option, with `{}` for the value. If empty, the tool's function in `run` reads the flag."""
    takes: Takes = Takes.ONE
    actions: str = ""
    """The actions that it can accompany; empty for all."""
    default: str = ""
    """Stands for an optional value that is left out."""


class Tool(NamedTuple):
    command: str
    actions: tuple[str, ...]
    """Flags of which exactly one is required. Our subcommands have the same names."""
    flags: dict[str, Flag]
    aliases: dict[str, str]
    refused: dict[str, str]
    """Flags and properties, with what to use instead."""
    properties: tuple[str, ...] = ()
    """The keys of `--property`."""
    settings: dict[str, AsOption] | None = None
    """The client settings that become options, where they differ from our command's."""


def _switch(ours: str = "", actions: str = "") -> Flag:
    return Flag(ours, Takes.NOTHING, actions)


_COMMON = {"bootstrap-server": Flag(), "command-config": Flag(), "help": _switch(), "version": _switch()}
_CONSOLE = {**_COMMON, "topic": Flag(), "property": Flag("", Takes.MANY), "command-property": Flag("-X{}", Takes.MANY)}
_ZOOKEEPER = {"zookeeper": "--bootstrap-server with a broker's address"}
_RESET = "reset-offsets"

TOOLS = {
    "kafka-topics": Tool(
        "topics",
        ("create", "list", "describe", "alter", "delete"),
        {
            **_COMMON,
            "topic": Flag(),
            "partitions": Flag("--partitions={}", actions="create alter"),
            "replication-factor": Flag("--replication-factor={}", actions="create"),
            "replica-assignment": Flag("--replica-assignment={}", actions="create"),
            "config": Flag("--config={}", Takes.MANY, "create"),
            "if-not-exists": _switch("--if-not-exists", "create"),
            "if-exists": _switch(actions="describe alter delete"),
            "exclude-internal": _switch(),
            "under-replicated-partitions": _switch("--under-replicated", "describe"),
            "unavailable-partitions": _switch("--unavailable", "describe"),
        },
        {"b": "bootstrap-server", "c": "command-config", "h": "help"},
        {
            **_ZOOKEEPER,
            "delete-config": "`odradek topics alter TOPIC --delete-config KEY`",
            **dict.fromkeys(("at-min-isr-partitions", "under-min-isr-partitions"), "`odradek cluster health`"),
            **dict.fromkeys(("topic-id", "topics-with-overrides"), "`odradek topics describe`, which shows it"),
        },
    ),
    "kafka-console-producer": Tool(
        "produce",
        (),
        {
            **_CONSOLE,
            "compression-codec": Flag("--compression={}", Takes.OPTIONAL, default="gzip"),
            "request-required-acks": Flag("-Xacks={}"),
            "request-timeout-ms": Flag("--request-timeout-ms={}"),
            "retry-backoff-ms": Flag("-Xretry.backoff.ms={}"),
            "timeout": Flag("--linger-ms={}"),
            "sync": _switch("--linger-ms=0"),
            # The command warns that it ignores these three.
            "batch-size": Flag("-Xbatch.size={}"),
            "max-block-ms": Flag("-Xmax.block.ms={}"),
            "message-send-max-retries": Flag("-Xretries={}"),
        },
        {
            "broker-list": "bootstrap-server",
            "producer.config": "command-config",
            "producer-property": "command-property",
            "reader-property": "property",
        },
        {
            **_ZOOKEEPER,
            "reader-config": "--property",
            "line-reader": "`odradek produce TOPIC --input json`",
            "parse.headers": "`odradek produce TOPIC --header KEY=VALUE`, or its `--input json`",
        },
        ("parse.key", "key.separator", "null.marker"),
    ),
    "kafka-console-consumer": Tool(
        "consume",
        (),
        {
            **_CONSOLE,
            "include": Flag("--regex"),
            "from-beginning": _switch("--from-beginning"),
            "group": Flag("--group={}"),
            "partition": Flag("--partition={}"),
            "offset": Flag(),
            "max-messages": Flag(),
            "timeout-ms": Flag(),
            "isolation-level": Flag("-Xisolation.level={}"),
            "formatter": Flag(),
            "key-deserializer": Flag(),
            "value-deserializer": Flag(),
        },
        {
            "whitelist": "include",
            "consumer.config": "command-config",
            "consumer-property": "command-property",
            "formatter-property": "property",
        },
        {
            **_ZOOKEEPER,
            "formatter-config": "--property",
            "skip-message-on-error": "`odradek consume TOPIC --on-decode-error skip`",
            "schema.registry.url": "`odradek consume TOPIC --schema-registry URL`",
        },
        (
            *(f"print.{each}" for each in ("timestamp", "partition", "offset", "headers", "key", "value")),
            *(f"{each}.separator" for each in ("key", "line", "headers")),
            *(f"{each}.deserializer" for each in ("key", "value", "headers")),
            "null.literal",
        ),
        {
            **{key: each._replace(from_file=True) for key, each in OPTIONS["consume"].items()},
            "group.protocol": AsOption("--group-protocol", {"classic": "classic", "consumer": "consumer"}),
        },
    ),
    "kafka-consumer-groups": Tool(
        "groups",
        ("list", "describe", "delete", "delete-offsets", _RESET),
        {
            **_COMMON,
            "timeout": Flag("--request-timeout-ms={}"),
            "group": Flag("", Takes.MANY),
            "all-groups": _switch(),
            "state": Flag("--state", Takes.OPTIONAL, "list describe"),
            "type": Flag("--state", Takes.OPTIONAL, "list"),
            "offsets": _switch(actions="describe"),
            "members": _switch("--members", "describe"),
            "verbose": _switch("--verbose", "describe"),
            "topic": Flag("--topic={}", Takes.MANY, f"delete-offsets {_RESET}"),
            **{
                name: _switch(f"--{name}", _RESET)
                for name in ("all-topics", "to-earliest", "to-latest", "to-current", "dry-run", "execute", "export")
            },
            **{
                name: Flag(f"--{name}={{}}", actions=_RESET)
                for name in ("to-offset", "shift-by", "to-datetime", "by-duration", "from-file")
            },
        },
        {},
        _ZOOKEEPER,
    ),
}
