"""``odradek dev faults``: the fault rules of a running dev cluster."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import click

from odradek.cli.dev_running import _none_running, _only, _running, port_option
from odradek.cli.output import output_option, rows, say
from odradek.client.errors import CommandError
from odradek.dev._faults.rules import Rule, RuleFile
from odradek.timer.plurals import counted


@click.group("faults")
def faults() -> None:
    """Make requests to a running dev cluster fail, for testing an application's error handling."""


@faults.command("add")
@click.argument("api")
@click.option("--error", metavar="NAME", help="Respond with this error, such as NOT_ENOUGH_REPLICAS.")
@click.option("--delay", type=float, metavar="SECONDS", help="Wait so long first.")
@click.option("--disconnect", is_flag=True, help="Close the connection instead of responding.")
@click.option("--applied", is_flag=True, help="Carry out the request, so that only its response fails.")
@click.option("--times", type=click.IntRange(1), help="Number of requests to hit.  [default: 1]")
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
    """Add a fault for an API, such as Produce or OffsetCommit."""
    if always and times is not None:
        raise CommandError("--always cannot be combined with --times", exit_code=2)
    rules, brokers = _rules(port)
    rule = rules.add(Rule(times=None if always else times or 1, **arguments).checked(brokers))
    say(f"Added fault {rule.id}: {rule}", id=rule.id)


@faults.command("list")
@port_option
@output_option
def list_(port: int | None) -> None:
    """List the faults and their hits, also those that are used up."""
    found = _rules(port)[0].rules()
    rows(["ID", "HITS", "ACTIVE", "FAULT"], [[each.id, each.hits, each.is_active, str(each)] for each in found])


@faults.command("clear")
@click.argument("ids", metavar="[ID]...", nargs=-1, type=click.IntRange(1))
@port_option
@output_option
def clear(ids: tuple[int, ...], port: int | None) -> None:
    """Remove the faults with these ids, or all."""
    rules, _ = _rules(port)
    if unknown := set(ids) - {each.id for each in rules.rules()}:
        raise CommandError(f"there is no fault {min(unknown)}; see `odradek dev faults list`")
    removed = rules.remove(ids or None)
    say(f"Removed {counted(len(removed), 'fault')}.", removed=[each.id for each in removed])


def _rules(port: int | None) -> tuple[RuleFile, int]:
    """The rules of the cluster, and the number of its brokers."""
    clusters = _running(port)
    if not clusters:
        raise _none_running(port)
    cluster = _only(clusters, "--port")
    rules = RuleFile(Path(cluster.directory))
    try:
        rules.rules()
    except FileNotFoundError:
        raise CommandError("this cluster was started by an older version without faults; restart the cluster") from None
    return rules, len(cluster.ports)
