"""``odradek dev status``, ``logs`` and ``stop``: commands for the dev clusters that are running."""

from __future__ import annotations

from collections.abc import Iterable
from pathlib import Path

import click

from odradek.cli.terminal.option_types import Milliseconds
from odradek.cli.terminal.output import note, output_option, rows, say
from odradek.cli.terminal.table import escaped
from odradek.client.errors import CommandError
from odradek.dev.cluster.brokers import HOST
from odradek.dev.discovery.log_tail import LogTail
from odradek.dev.discovery.registry_note import RegistryNote, registry_log
from odradek.dev.discovery.running import RunningCluster, failure_log, log_file, running_clusters, stop_cluster
from odradek.dev.ports import is_listening
from odradek.timer.clock import SystemClock, pause

_FOLLOW_MS = 200

port_option = click.option(
    "--port", type=click.IntRange(1, 65535), help="The cluster that has a broker on this port, if several are running."
)


@click.command("status")
@port_option
@output_option
def status(port: int | None) -> None:
    """Show the running dev clusters. The exit code is 1 if there is none."""
    clusters = clusters_on(port)
    if not clusters:
        raise none_running(port)
    heads = ["PID", "BOOTSTRAP-SERVERS", "BROKERS", "BROKERS-UP", "CONSOLE", "DETACHED", "DIRECTORY"]
    rows([*heads, "SCHEMA-REGISTRY", "REGISTRY-STATE"], [_status(each) + _registry_status(each) for each in clusters])


def _registry_status(cluster: RunningCluster) -> list[object]:
    """Read the registry's URL and state from its file, because a connection would start an idle registry."""
    registry = RegistryNote.of(cluster)
    return [None, None] if registry is None else [registry.url, registry.state]


def _status(cluster: RunningCluster) -> list[object]:
    up = sum(is_listening(HOST, port) for port in cluster.ports)
    console, directory = cluster.console or None, cluster.directory or None
    return [cluster.pid, cluster.bootstrap, len(cluster.ports), up, console, cluster.detached, directory]


@click.command("logs")
@port_option
@click.option("--broker", type=click.IntRange(0), metavar="ID", help="Only this broker's log, without a prefix.")
@click.option(
    "--lines",
    "-n",
    default=50,
    show_default=True,
    type=click.IntRange(0, 10**9),
    help="Number of lines to show from the end of each log.",
)
@click.option("--follow", "-f", is_flag=True, help="Print new lines until Ctrl-C, or until the cluster stops.")
def logs(port: int | None, broker: int | None, lines: int, follow: bool) -> None:
    """Show the end of the logs of a running dev cluster."""
    clusters = clusters_on(port)
    if not clusters:
        raise none_running(port)
    cluster = only_cluster(clusters, "--port")
    tails = {prefix: LogTail(path) for prefix, path in _log_files(cluster, broker).items()}
    for prefix, tail in tails.items():
        _print(prefix, tail.last(lines))
    clock = SystemClock()
    while follow:
        follow = cluster in running_clusters()
        for prefix, tail in tails.items():
            _print(prefix, tail.new_lines())
        pause(clock, _FOLLOW_MS)


def _log_files(cluster: RunningCluster, broker: int | None) -> dict[str, Path]:
    """Return the cluster's log files, or one broker's, by the prefix that their lines are shown with."""
    if not cluster.directory:
        raise CommandError(
            "this cluster was started by an older version that did not record its log directory; restart the cluster"
        )
    directory = Path(cluster.directory)
    brokers = [directory / f"broker-{number}" / "broker.log" for number in range(len(cluster.ports))]
    if broker is not None:
        if broker >= len(brokers):
            raise CommandError(f"there is no broker {broker}: the broker ids are 0 to {len(brokers) - 1}", exit_code=2)
        return {"": brokers[broker]}
    files = {"zookeeper | ": Path(cluster.zookeeper_log)} if cluster.zookeeper_log else {}
    files |= {f"{path.parent.name} | ": path for path in brokers}
    if RegistryNote.of(cluster) is not None:
        files["registry | "] = registry_log(directory)
    return files | {"dev | ": log_file(cluster.pid)}


def _print(prefix: str, lines: Iterable[str]) -> None:
    for line in lines:
        click.echo(escaped(prefix + line, keep="\t"))


@click.command("stop")
@port_option
@click.option("--all", "stop_all", is_flag=True, help="Stop all dev clusters of this user.")
@click.option(
    "--timeout-ms",
    default=120_000,
    show_default=True,
    type=Milliseconds(1),
    help="How long to wait for the processes to exit.",
)
@output_option
def stop(port: int | None, stop_all: bool, timeout_ms: int) -> None:
    """Stop a dev cluster and wait until its processes have exited. Data is kept only with --data-dir.

    It is not an error if no cluster is running.
    """
    clusters = clusters_on(port)
    if not clusters:
        note(f"{none_running(port)}.")
        return
    for cluster in clusters if stop_all else [only_cluster(clusters, "--port, or use --all")]:
        if not stop_cluster(cluster, SystemClock(), timeout_ms):
            raise CommandError(
                f"the cluster at {cluster.bootstrap} has not stopped within {timeout_ms / 1000:g} s; its process id "
                f"is {cluster.pid}"
            )
        say(f"Stopped the cluster at {cluster.bootstrap}.", bootstrap_servers=cluster.bootstrap, stopped=True)


def clusters_on(port: int | None) -> list[RunningCluster]:
    return [each for each in running_clusters() if port is None or port in each.ports]


def only_cluster(clusters: list[RunningCluster], remedy: str) -> RunningCluster:
    if len(clusters) > 1:
        ports = ", ".join(str(each.ports[0]) for each in clusters)
        raise CommandError(f"dev clusters are running on the ports {ports}: choose one with {remedy}", exit_code=2)
    return clusters[0]


def none_running(port: int | None) -> CommandError:
    where = "" if port is None else f" on port {port}"
    failure = failure_log()
    why = "" if failure is None else f"; the last detached one failed, see {failure}"
    return CommandError(f"no dev cluster is running{where}{why}")
