"""A command line of one of Kafka's tools, read by its row of the table."""

from __future__ import annotations

import argparse
from collections.abc import Sequence
from typing import Any, NoReturn

from odradek.client.errors import CommandError
from odradek.container.kafka_tool_flags import Takes, Tool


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
        if "config" in self.given and self.given.keys() & {"list", "describe"}:
            self.given["command-config"] = self.given.pop("config")  # health checks of earlier releases may say so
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
        """As in Kafka, any other value of the property than `true` is false."""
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
    """Like Kafka's, it also accepts names after a single dash."""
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
