"""Refuses a command line that repeats an option which selects objects, because click would keep only its last value.

Other options keep their last value, so that a line can override an alias. An option with `multiple=True` takes all.
"""

from __future__ import annotations

import copy

import click

_SELECTING = """
    add-config-file broker broker-list broker-logger brokers client client-id client-metrics cluster-id displaced-by
    displaced-from exclude file filter from-file group groups id-columns include ip machine mechanism offset-json-file
    operation partition partitions path-to-json pattern permission principal subject subjects topic topic-id topic-list
    topic-partitions topics topics-to-move-json-file transactional-id user users where
"""
SELECTING = frozenset(f"--{name}" for name in _SELECTING.split())
"""The options that name the objects of a command, or a file that lists them, in whichever command they appear."""
_SELECTING_IN = {("fence", "--prefix")}
_COUNTS = frozenset({"--brokers", "--partitions"})
"""As numbers, these are settings."""


class CheckedCommand(click.Command):
    """A command or group that applies the rule to itself and to all commands below it."""

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        if not ctx.resilient_parsing:
            _check(ctx, args)
        return super().parse_args(ctx, args)


def _check(context: click.Context, args: list[str]) -> None:
    """Parse the line without running any callback. Raises UsageError; other mistakes are left to click."""
    command = context.command
    options = [copy.copy(each) for each in command.params if isinstance(each, click.Option)]
    single = [each for each in options if _selects_one(command, each)]
    for option in single:
        option.multiple = True
    probe = click.Command(command.name, params=[*options])
    lenient = click.Context(probe, resilient_parsing=True, allow_interspersed_args=context.allow_interspersed_args)
    found, rest, _ = probe.make_parser(lenient).parse_args(list(args))
    for option in single:
        values = list(dict.fromkeys(found.get(str(option.name), ())))
        if len(values) > 1:
            is_list = "," in (option.metavar or "") or "comma" in (option.help or "").lower()
            cure = "separate the values with commas" if is_list else "run the command once for each value"
            raise click.UsageError(f"{max(option.opts, key=len)} can be given only once; {cure}", context)
    if isinstance(command, click.Group) and rest and (below := command.get_command(context, rest[0])):
        _check(click.Context(below, context, rest[0]), rest[1:])


def _selects_one(command: click.Command, option: click.Option) -> bool:
    names = set(option.opts)
    if option.multiple or option.is_flag or (names & _COUNTS and isinstance(option.type, click.types.IntParamType)):
        return False
    return bool(names & SELECTING) or any((command.name, name) in _SELECTING_IN for name in names)
