"""The options with which ``odradek consume`` and ``odradek copy`` say where they start and stop."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from itertools import combinations
from typing import Any

import click

from odradek.cli.connection.client import F
from odradek.cli.records.consuming.overrun import OVERRUN_BYTES, OVERRUN_RECORDS
from odradek.cli.records.consuming.ranges import Range
from odradek.cli.terminal.option_types import Offset
from odradek.cli.terminal.output import warn
from odradek.client.errors import CommandError
from odradek.client.offsets import EARLIEST, LATEST
from odradek.client.times import timestamp_ms

NO_MILLISECONDS = re.compile("[1-9][0-9]{0,10}")
"""A time that is probably seconds, a year or a compact date."""
_STARTS = ("from_beginning", "offset", "last", "since")
_EXCLUSIVE = (*combinations(_STARTS, 2), *(("group", other) for other in ("partition", "last", "since")))
_OPTIONS = (
    click.option("--partition", "-p", type=click.IntRange(0), help="Read only this partition."),
    click.option("--from-beginning", is_flag=True, help="Start at the earliest record."),
    click.option("--offset", "-o", type=Offset(0, 2**63 - 1), help="Start at this offset of --partition."),
    click.option(
        "--last", type=click.IntRange(1, 2**63 - 1), metavar="N",
        help="Start with the N newest records of all partitions together.",
    ),
    click.option(
        "--since", metavar="TIME",
        help="Only records from this time on: a duration before now (10m), ISO 8601 (UTC without a zone), or "
        "milliseconds since 1970.",
    ),
    click.option(
        "--until", metavar="TIME",
        help=f"Only records before this time. A partition is read to its present end, or until {OVERRUN_BYTES >> 20} "
        f"MiB and {OVERRUN_RECORDS:,} records in a row are later.",
    ),
    click.option("--max", "-n", "maximum", type=click.IntRange(1), help="Exit after this many records."),
    click.option(
        "--read-committed/--read-uncommitted", default=None,
        help="Leave out aborted transactions and stop at an open one, or read all records. Default: --read-committed.",
    ),
)  # fmt: skip


def range_options(command: F) -> F:
    """Adds the options that `chosen_range` reads. The command itself adds `--group` and `--group-protocol`."""
    for option in reversed(_OPTIONS):
        command = option(command)
    return command


def given_options(options: Mapping[str, Any]) -> set[str]:
    """The names of the options that have a value."""
    return {name for name, value in options.items() if value is not None and value is not False}


def check_range(options: Mapping[str, Any], *exclusive: tuple[str, str]) -> None:
    """Raise CommandError for options that contradict each other, including the command's own `exclusive` pairs."""
    given = given_options(options)
    if "offset" in given and ("partition" not in given or "from_beginning" in given):
        raise CommandError("--offset requires --partition and cannot be combined with --from-beginning", exit_code=2)
    for pair in (*_EXCLUSIVE, *exclusive):
        if given.issuperset(pair):
            raise CommandError("--{} cannot be combined with --{}".format(*pair).replace("_", "-"), exit_code=2)
    if "group_protocol" in given and "group" not in given:
        raise CommandError("--group-protocol requires --group", exit_code=2)
    if options["group"] == "":
        raise CommandError("--group cannot be empty", exit_code=2)


def chosen_range(
    options: Mapping[str, Any], now_ms: int, *, exits_at_end: bool, warn: Callable[[str], None] = warn
) -> Range:
    """The range of a command line. One with an end starts at the earliest record by default. Raises CommandError."""
    since, until = (
        None if options[name] is None else timestamp_ms(options[name], f"--{name}", now_ms)
        for name in ("since", "until")
    )
    for name in ("since", "until"):
        if NO_MILLISECONDS.fullmatch(options[name] or ""):
            warn(f"--{name} {options[name]} is read as milliseconds since 1970; a date is written as 2026-01-31")
    if since is not None and until is not None and since > until:
        raise CommandError("--since is later than --until", exit_code=2)
    if until is None and exits_at_end:
        until = LATEST
    if since is None:
        since = EARLIEST if options["from_beginning"] or until is not None else LATEST
    return Range(since, options["last"], options["offset"], until, int(options["read_committed"] is not False))
