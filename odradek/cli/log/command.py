"""The group of the ``odradek log`` commands."""

from __future__ import annotations

import click

from odradek.cli.log.damage import give_up, scrub, set_aside
from odradek.cli.log.files import dump, verify


@click.group("log", commands=[dump, verify, scrub, give_up, set_aside])
def command() -> None:
    """Dump and verify log files, and deal with damage."""
