"""``odradek clients``: who is writing and reading."""

from __future__ import annotations

from operator import attrgetter

import click
from rich.filesize import decimal

from odradek.cli.connection.client import bootstrap_option, cluster
from odradek.cli.terminal.output import is_for_people, note, rows
from odradek.client.admin.clients import NEEDS_ODRADEK, ClientSum, list_clients
from odradek.client.errors import CommandError
from odradek.reporting.plurals import counted

_NAMES = ["PRINCIPAL", "ADDRESS", "CLIENT-ID", "SOFTWARE", "VERSION"]
_COUNTS = ["BROKERS", "OPEN", "CLOSED", "BYTES-IN", "BYTES-OUT"]
_BROKER_TIMEOUT_MS = 5_000


@click.group("clients")
def command() -> None:
    """Show who is writing and reading."""


@command.command("list")
@bootstrap_option
@click.option("--by-user", is_flag=True, help="Show one row for each principal.")
@click.option("--with-brokers", is_flag=True, help="Include the connections between brokers.")
@click.option(
    "--sort",
    type=click.Choice(["total", "in", "out"]),
    default="total",
    show_default=True,
    help="The bytes to sort by: in for writers, out for readers.",
)
@click.option("--top", type=click.IntRange(1), metavar="N", help="Show only the first N rows.")
def list_(bootstrap_server: str, by_user: bool, with_brokers: bool, sort: str, top: int | None) -> None:
    """List the clients of all brokers, with their bytes of the last five minutes. Needs Describe on the cluster.

    BYTES-IN is what a client has sent, and BYTES-OUT what it has received. OPEN counts its connections, and CLOSED
    those that have ended in that time, whose bytes count too.
    """
    with cluster(bootstrap_server) as client:
        timeout_ms = min(client.request_timeout_ms, _BROKER_TIMEOUT_MS)
        found, missing = list_clients(client, timeout_ms, with_brokers=with_brokers, by_user=by_user)
    if not found and set(missing.values()) == {NEEDS_ODRADEK}:
        raise CommandError(f"{NEEDS_ODRADEK}; these brokers are Apache Kafka's, or older")
    if sort != "total":
        found.sort(key=attrgetter(f"bytes_{sort}"), reverse=True)
    rows([*_NAMES[: 1 if by_user else None], *_COUNTS], [_row(each) for each in found[:top]])
    if top is not None and len(found) > top:
        note(f"Not shown: {counted(len(found) - top, 'more row')}.")
    if missing:
        reasons = "; ".join(f"broker {broker}: {reason}" for broker, reason in missing.items())
        raise CommandError(f"the list lacks the clients of {reasons}")


def _row(each: ClientSum) -> list[object]:
    brokers, sizes = sorted(each.brokers), (each.bytes_in, each.bytes_out)
    if not is_for_people():
        return [*each.names, brokers, each.connections, each.closed, *sizes]
    names = [name or None for name in each.names]
    return [*names, ",".join(map(str, brokers)), each.connections, each.closed, *map(decimal, sizes)]
