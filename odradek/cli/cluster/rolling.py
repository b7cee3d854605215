"""``python -m odradek.cli.cluster.rolling``: replaces a compose cluster's brokers one by one, as the files now say.

A rolling upgrade, where the image is another one; a migration, where the containers that run are Apache Kafka's and the
files' are ours. The controller is last, and the next broker's turn comes when all replicas are in sync again.
A container with several processes is replaced once, under the id of its first broker.
"""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Sequence

import click

from odradek.cli.connection.client import cluster, servers_option
from odradek.cli.terminal.option_types import Milliseconds
from odradek.client.placement.machines import ask_machines
from odradek.reporting.plurals import counted

GRACE_S = "60"
"""For a controlled shutdown; the same as `stop_grace_period` of the compose files."""
OWNER = "data-owner"
"""The service that gives a volume to the user that brokers run as."""


@click.command()
@servers_option
@click.option(
    "--broker", "only", multiple=True, type=int, metavar="ID", help="Replace only these brokers. Default: all."
)
@click.option("--own-data", is_flag=True, help="Change the owner of the data volumes to the image's user first.")
@click.option(
    "--wait-ms",
    default=300_000,
    show_default=True,
    type=Milliseconds(1),
    help="How long to wait for each broker to be in sync.",
)
@click.argument("compose", nargs=-1, required=True)
def main(bootstrap_server: str, only: tuple[int, ...], own_data: bool, wait_ms: int, compose: tuple[str, ...]) -> None:
    """Replace the containers broker-ID of a project. COMPOSE is the compose command with its files, after `--`.

    It stops with what the failing command said: the brokers that are left are as they were.
    """
    with cluster(bootstrap_server) as client:
        seen = client.metadata([])
        machine_of = ask_machines(client, seen.brokers).of
    brokers = len(seen.brokers)
    _await(bootstrap_server, brokers, wait_ms)
    chosen = set(map(machine_of, only or seen.brokers))
    for number in sorted(chosen, key=lambda broker: (broker == machine_of(seen.controller_id), broker)):
        service = f"broker-{number}"
        click.echo(f"replacing {service}", err=True)
        # Not by `up` alone: docker-compose 1.29 cannot recreate a container of today's engines.
        _run([*compose, "stop", "-t", GRACE_S, service])
        _run([*compose, "rm", "-f", "-v", service])
        if own_data:
            _run([*compose, "run", "--rm", "--no-deps", OWNER, f"/data/{service}"])
        _run([*compose, "up", "-d", "--no-deps", "--no-build", service])
        _await(bootstrap_server, brokers, wait_ms)
    _run([sys.executable, "-m", "odradek", "elect-leaders", "--all", "-b", bootstrap_server])
    _await(bootstrap_server, brokers, wait_ms)
    click.echo(f"replaced: {counted(len(chosen), 'broker')}, one by one", err=True)


def _await(bootstrap_server: str, brokers: int, wait_ms: int) -> None:
    """Wait until all brokers run and are in sync. Full disks and the remote store are no reason to stop half-way."""
    limits = ["--disk-warning", "101", "--disk-critical", "101", "--brokers", str(brokers)]
    health = [sys.executable, "-m", "odradek", "cluster", "health", "-b", bootstrap_server, *limits]
    _run([*health, "--ignore-tiering", "--wait-ms", str(wait_ms)])


def _run(command: Sequence[str]) -> None:
    done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)
    if done.returncode:
        shown = f"{done.stdout}{done.stderr}".strip()
        sys.exit(f"odradek: {' '.join(command)} exited with code {done.returncode}:\n{shown}")


if __name__ == "__main__":
    main()
