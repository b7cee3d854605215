"""The options and the messages that backups, restores and moves share."""

from __future__ import annotations

import functools
import sys
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import ParamSpec

import click

from odradek.cli.connection.client import F
from odradek.cli.terminal.copy_progress import copy_progress
from odradek.cli.terminal.option_types import MAX_TIMEOUT_MS, Milliseconds
from odradek.cli.terminal.output import is_for_people, note, warn
from odradek.cli.terminal.plans import confirm, plan_text
from odradek.cluster_file.edits import Drift
from odradek.copying.transfer import Audience
from odradek.timer.clock import Clock

P = ParamSpec("P")

_REMEMBERED_WARNINGS = 10_000
_LARGEST_GAP = 2**40

replication_option = click.option(
    "--replication-factor",
    "-r",
    type=click.IntRange(1, 32767),
    help="Replicas of each partition. Default: as many as the original has, and at most one for each machine.",
)
risky_option = click.option(
    "--allow-risky",
    is_flag=True,
    help="Make the changes that the plan marks with !, and open a topic although one of its groups has members.",
)


def selection_options(function: F) -> F:
    """Adds `--topic` and `--exclude`, as `topics` and `excluded`."""
    form = "Repeatable; takes lists with commas, and prefixes that end with *."
    only = click.option("--topic", "topics", multiple=True, help=f"Only these topics. {form} Default: all.")
    without = click.option("--exclude", "excluded", multiple=True, metavar="TOPIC", help=f"Leave out these. {form}")
    return only(without(function))


def gap_option(condition: str) -> Callable[[F], F]:
    help_text = (
        f"{condition}leave this many offsets unused before new records, for programs that store offsets themselves."
    )
    kind = click.IntRange(0, _LARGEST_GAP)
    return click.option("--gap", type=kind, default=0, metavar="COUNT", help=help_text[0].upper() + help_text[1:])


def wait_option(help_text: str) -> Callable[[F], F]:
    return click.option("--transaction-wait-ms", "wait_ms", type=Milliseconds(0, MAX_TIMEOUT_MS), help=help_text)


def ask(drifts: list[Drift], *, allow_risky: bool, force: bool = False) -> None:
    """Show the changes that need a confirmation, and get it or raise CommandError."""
    if is_for_people() or force or allow_risky or not sys.stdin.isatty():
        click.echo(plan_text(drifts), err=True)
    confirm(drifts, force=force or allow_risky, allow_risky=allow_risky)


def from_any_thread(function: Callable[P, None]) -> Callable[P, None]:
    """Let another thread write the running command's output."""
    context = click.get_current_context()
    lock = context.meta.setdefault(__name__, threading.RLock())

    def call(*arguments: P.args, **options: P.kwargs) -> None:
        with lock, context.scope(cleanup=False):
            function(*arguments, **options)

    return call


@contextmanager
def audience_of(
    what: str, clock: Clock, on_change: Callable[[Drift], None], confirmation: Callable[[list[Drift]], None]
) -> Iterator[Audience]:
    """Yield the terminal as the audience of a transfer. It shows each warning once."""
    with copy_progress(what, clock) as on_progress:
        warn_once = functools.lru_cache(_REMEMBERED_WARNINGS)(from_any_thread(warn))
        yield Audience(warn_once, from_any_thread(note), from_any_thread(on_change), on_progress, confirmation)
