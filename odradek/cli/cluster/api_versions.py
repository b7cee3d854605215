"""``odradek api-versions``: which requests the brokers serve, and in which version this client would send them."""

from __future__ import annotations

import click

from odradek.cli.connection.client import bootstrap_option, cluster
from odradek.cli.connection.presence import no_brokers
from odradek.cli.terminal.output import rows
from odradek.client.errors import CommandError
from odradek.network.client.connection_pool import Versions
from odradek.network.protocol.api import API


@click.command("api-versions")
@bootstrap_option
@click.option("--broker", "broker_id", type=click.IntRange(0), help="Show only the broker with this id.")
def command(bootstrap_server: str, broker_id: int | None) -> None:
    """Show the APIs and versions that each broker supports.

    USABLE is the newest version that both the broker and this client support, or - if there is none. Brokers that
    support the same versions share a row.
    """
    with cluster(bootstrap_server) as client:
        brokers = client.brokers()
        wanted = sorted(brokers) if broker_id is None else [broker_id]
        missing = no_brokers(wanted, brokers)
        if missing:
            raise CommandError(missing)
        served = {each: client.versions(each) for each in wanted}
    rows(["KEY", "API", "BROKERS", "MIN", "MAX", "USABLE"], _table(served))


def _table(served: dict[int, Versions]) -> list[list[object]]:
    found: list[list[object]] = []
    for key in sorted({key for versions in served.values() for key in versions}):
        by_range: dict[tuple[int, int], list[int]] = {}
        for broker, versions in served.items():
            if key in versions:
                by_range.setdefault(versions[key], []).append(broker)
        for (first, last), brokers in by_range.items():
            found.append([key, _name(key), ",".join(map(str, brokers)), first, last, _usable(key, first, last)])
    return found


def _name(key: int) -> str:
    return API[key].name if key in API else f"UNKNOWN({key})"


def _usable(key: int, first: int, last: int) -> int | None:
    if key not in API:
        return None
    newest = min(last, API[key].max_version)
    return newest if newest >= max(first, API[key].min_version) else None
