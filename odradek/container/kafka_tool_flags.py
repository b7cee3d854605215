"""The flags of Kafka's tools and what each becomes, and a command line as read by that table."""

from __future__ import annotations

import argparse
from collections.abc import Sequence
from enum import Enum, auto
from typing import Any, NamedTuple, NoReturn

from odradek.cli.connection.client_keys import OPTIONS, AsOption
from odradek.client.errors import CommandError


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


class _Parser(argparse.ArgumentParser):
    def error(self, message: str) -> NoReturn:
        raise CommandError(message)


class Line:
    """The constructor and the methods raise CommandError for a line that is wrong or not supported."""

    def __init__(self, tool: Tool, arguments: Sequence[str]) -> None:
        self.tool = tool
        found, rest = _parser(tool).parse_known_args(arguments)
        self.given: dict[str, list[str]] = {name: values for name, values in vars(found).items() if values}
        for name in self.given:
            if name in tool.refused:
                self._refuse(f"--{name}", name)
        if rest and rest[0].startswith("-"):
            self._refuse(rest[0].partition("=")[0], "")
        if rest:
            raise CommandError(f"{rest[0].partition('=')[0]!r} is not the value of any flag")
        self.properties: dict[str, str] = {}
        for item in self.given.get("property", ()):
            key, _, value = item.partition("=")
            self.properties[key] = value
            if key not in tool.properties:
                self._refuse(f"--property {key}", key)

    def value(self, name: str, default: str = "") -> str:
        return self.given.get(name, [default])[0]

    def number(self, name: str, default: int) -> int:
        try:
            return int(self.value(name, str(default)))
        except ValueError:
            raise CommandError(f"--{name} takes a whole number, not {self.value(name)!r}") from None

    def typed_as(self, options: Sequence[str]) -> str | None:
        """The flag that was translated into one of these options of ours."""
        flags = self.tool.flags
        found = (name for name in flags if name in self.given and flags[name].ours.partition("=")[0] in options)
        return next((f"'--{name}'" for name in found), None)

    def is_true(self, key: str, default: str = "false") -> bool:
        """Whether a property is `true`. As in Kafka, any other value is false."""
        return self.properties.get(key, default).strip().lower() == "true"

    def one_of(self, *names: str) -> str:
        """The name of the one among these flags that is given."""
        found = [name for name in names if name in self.given]
        if len(found) != 1:
            flags = ", ".join(f"--{name}" for name in names)
            raise CommandError(f"{'exactly one of ' if names[1:] else ''}{flags} is required")
        return found[0]

    def words(self) -> list[str]:
        """Our command, with the options that the table gives."""
        action = [self.one_of(*self.tool.actions)] if self.tool.actions else []
        command, options = [self.tool.command, *action], []
        for name, flag in self.tool.flags.items():
            values = self.given.get(name, [])
            if values and flag.actions and action[0] not in flag.actions.split():
                raise CommandError(
                    f"--{name} is not supported with --{action[0]}; see `odradek {' '.join(command)} --help`"
                )
            if values[1:] and flag.takes is Takes.ONE:
                raise CommandError(f"--{name} can be given only once")
            options += [flag.ours.format(value) for value in values if flag.ours]
        return command + options

    def _refuse(self, shown: str, name: str) -> NoReturn:
        instead = self.tool.refused.get(name, f"`odradek {self.tool.command}`, whose --help lists its options")
        raise CommandError(f"{shown} is not supported in this image; use {instead}")


def usage(name: str, tool: Tool) -> str:
    parser = _parser(tool)
    parser.prog = name
    keys = f"The keys of --property are {', '.join(tool.properties)}.\n" if tool.properties else ""
    return f"{parser.format_usage()}\n{keys}This runs `odradek {tool.command}`, whose --help explains the options."


def _parser(tool: Tool) -> _Parser:
    """Build the argument parser of a tool. Like Kafka's, it also accepts names after a single dash."""
    parser = _Parser(add_help=False, allow_abbrev=False)

    def add(name: str, **how: Any) -> None:
        names = [name, *(alias for alias, target in tool.aliases.items() if target == name)]
        parser.add_argument(*(dashes + each for each in names for dashes in ("--", "-")), dest=name, **how)

    for name in tool.actions:
        add(name, action="append_const", const="")
    for name, flag in tool.flags.items():
        if flag.takes is Takes.NOTHING:
            add(name, action="append_const", const="")
        elif flag.takes is Takes.OPTIONAL:
            add(name, action="append", nargs="?", const=flag.default, metavar="VALUE")
        else:
            add(name, action="append", metavar="VALUE")
    for name in tool.refused:
        add(name, action="append", nargs="?", help=argparse.SUPPRESS)
    return parser
