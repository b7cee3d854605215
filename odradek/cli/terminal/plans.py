"""Shows the changes that a command is about to make to a cluster, and asks whether to make them."""

from __future__ import annotations

import sys

import click

from odradek.cli.terminal.output import is_for_people
from odradek.cli.terminal.table import escaped
from odradek.client.errors import CommandError
from odradek.cluster_file.edits import Drift
from odradek.reporting.plurals import counted


def plan_text(drifts: list[Drift]) -> str:
    """A line for each change, and one for its risk."""
    return "\n".join(escaped(str(each)) + (f"\n    ! {each.risk}" if each.risk else "") for each in drifts)


def confirm(drifts: list[Drift], *, force: bool, allow_risky: bool) -> None:
    """Ask whether to make the changes, or raise CommandError.

    A risky change is made only if a person at a terminal has seen it, or with its option.
    """
    if (risky := sum(bool(each.risk) for each in drifts)) and not allow_risky and (force or not sys.stdin.isatty()):
        raise CommandError(f"nothing was changed: to make the {counted(risky, 'risky change')}, pass --allow-risky")
    if force:
        return
    if not is_for_people():
        click.echo(plan_text(drifts), err=True)
    try:
        click.confirm("Make these changes?", abort=True, err=True)
    except click.Abort:
        raise CommandError("nothing was changed; use --force to skip the confirmation", exit_code=130) from None
