"""``odradek dev faults``: the fault rules of a running dev cluster."""

from __future__ import annotations

from typing import Any

import click

from odradek.cli.servers.dev_events import directory_of
from odradek.cli.servers.dev_running import port_option
from odradek.cli.terminal.option_types import seconds
from odradek.cli.terminal.output import output_option, rows, say
from odradek.client.errors import CommandError
from odradek.dev.discovery.channel import ask_supervisor
from odradek.dev.faults.rules import RuleFile
from odradek.reporting.plurals import counted


@click.group("faults")
def faults() -> None:
    """Make requests to a running dev cluster fail, for testing an application's error handling."""


@faults.command("add")
@click.argument("api")
@click.option(
    "--error", metavar="NAME", help="Respond with this error, such as NOT_ENOUGH_REPLICAS, or 503 for the registry."
)
@click.option("--delay", type=seconds, metavar="DURATION", help="Wait so many seconds first.")
@click.option("--disconnect", is_flag=True, help="Close the connection instead of responding.")
@click.option("--applied", is_flag=True, help="Carry out the request, so that only its response fails.")
@click.option("--times", type=click.IntRange(1), help="Number of requests to hit.  [default: 1]")
@click.option(
    "--after", type=click.IntRange(0), default=0, metavar="N", help="Let so many matching requests pass first."
)
@click.option("--always", is_flag=True, help="Hit every request until the fault is cleared.")
@click.option("--topic", help="Only this topic.")
@click.option("--partition", type=click.IntRange(0), help="Only this partition.")
@click.option("--group", help="Only this group.")
@click.option("--transactional-id", help="Only this transactional id.")
@click.option("--client-id", help="Only requests with this client id.")
@click.option("--broker", type=click.IntRange(0), metavar="ID", help="Only requests to this broker.")
@port_option
@output_option
def add(port: int | None, times: int | None, always: bool, **arguments: Any) -> None:
    """Add a fault for an API, such as Produce or OffsetCommit, or for SchemaRegistry."""
    if always and times is not None:
        raise CommandError("--always cannot be combined with --times", exit_code=2)
    added = ask_supervisor(directory_of(port), "inject", rule={"times": None if always else times or 1, **arguments})
    if "refused" in added:
        raise CommandError(added["refused"], exit_code=2)
    say(f"Added fault {added['id']}: {added['text']}", id=added["id"])


@faults.command("list")
@port_option
@output_option
def list_(port: int | None) -> None:
    """List the faults and their hits, also those that are used up."""
    found = _rules(port).rules()
    rows(["ID", "HITS", "ACTIVE", "FAULT"], [[each.id, each.hits, each.is_active, str(each)] for each in found])


@faults.command("clear")
@click.argument("ids", metavar="[ID]...", nargs=-1, type=click.IntRange(1))
@port_option
@output_option
def clear(ids: tuple[int, ...], port: int | None) -> None:
    """Remove the faults with these ids, or all."""
    known = [each.id for each in _rules(port).rules()]
    if unknown := set(ids).difference(known):
        raise CommandError(f"there is no fault {min(unknown)}; see `odradek dev faults list`")
    removed = [each for each in known if each in ids or not ids]
    ask_supervisor(directory_of(port), "clear_faults", ids=removed)
    say(f"Removed {counted(len(removed), 'fault')}.", removed=removed)


def _rules(port: int | None) -> RuleFile:
    rules = RuleFile(directory_of(port))
    try:
        rules.rules()
    except (FileNotFoundError, TypeError):
        raise CommandError("this cluster was started by an older version; restart the cluster") from None
    return rules
