"""``odradek cluster``: what the cluster is, and how it is."""

from __future__ import annotations

import sys
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import asdict
from pathlib import Path
from typing import Any

import click
from rich.filesize import decimal

from odradek.cli.cluster.health import CriticalError, Finding, Limits, Picture, Severity, findings, listing, look
from odradek.cli.cluster.zookeeper_health import Ensemble, ServerState, zookeeper_findings, zookeeper_summary
from odradek.cli.connection.client import bootstrap_option, cluster
from odradek.cli.terminal.option_types import Milliseconds
from odradek.cli.terminal.output import document, output_option
from odradek.cli.terminal.table import escaped, print_table
from odradek.client.admin.election_waits import waits
from odradek.client.admin.features import read_features
from odradek.client.admin.origins import refusing_topics
from odradek.client.errors import CommandError
from odradek.client.placement.space import WARNING_PERCENT
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.client.cluster_metadata import ClusterMetadata
from odradek.network.protocol.replica_tags import History
from odradek.reporting.plurals import counted
from odradek.timer.clock import SystemClock
from odradek.timer.polling import wait_until

UNKNOWN = 3
_LOOK_MS = 500


class _ForMonitors(click.Command):
    """Makes a command exit with `UNKNOWN` whenever it cannot look at the cluster.

    The usual code for a wrong command line is 2, which a monitor would take for critical.
    """

    def make_context(self, *arguments: Any, **options: Any) -> click.Context:
        with _unknown():
            return super().make_context(*arguments, **options)

    def invoke(self, context: click.Context) -> Any:
        with _unknown():
            return super().invoke(context)


@contextmanager
def _unknown() -> Iterator[None]:
    try:
        yield
    except CriticalError:
        raise
    except CommandError as error:
        raise CommandError(str(error), exit_code=UNKNOWN) from None
    except click.ClickException as error:
        setattr(error, "exit_code", UNKNOWN)  # noqa: B010  # declared for the class alone
        raise


@click.group("cluster")
def command() -> None:
    """Describe the cluster, check its health, and mark its ZooKeeper as restored."""


@command.command("cluster-id")
@bootstrap_option
def cluster_id(bootstrap_server: str) -> None:
    """Print the cluster id."""
    with cluster(bootstrap_server) as client:
        found = client.metadata([]).cluster_id
    document({"cluster_id": found}, lambda: click.echo(f"Cluster ID: {found}"))


@command.command("mark-restored")
@click.option("--zookeeper", metavar="HOST:PORT[/CHROOT]", help="The brokers' zookeeper.connect.")
@click.option(
    "--zookeeper-dir",
    type=click.Path(exists=True, file_okay=False, path_type=Path),
    help="Like --zookeeper, for the data directory of an embedded ZooKeeper that is not running.",
)
@click.option(
    "--zookeeper-config",
    type=click.Path(exists=True, dir_okay=False, path_type=Path),
    help="A broker's server.properties, for the address and chroot, the TLS and ACL settings and the session timeout.",
)
@click.option(
    "--wait-ms",
    type=Milliseconds(0),
    help="How long to wait for the registrations in the backup to expire. The default is 6 s more than "
    "zookeeper.session.timeout.ms, which is 18 s unless --zookeeper-config sets it.",
)
@output_option
def _mark_restored(
    zookeeper: str | None, zookeeper_dir: Path | None, zookeeper_config: Path | None, wait_ms: int | None
) -> None:
    """Mark ZooKeeper as restored from a backup.

    Run this after each restore, before any broker starts. The controller then ignores the leaders and ISRs of the
    backup, compares the replicas of each partition, and elects the best log. While a broker runs, the command fails
    and changes nothing.
    """
    from odradek.cli.cluster.mark_restored import mark_restored  # the other commands need no ZooKeeper client

    mark_restored(zookeeper, zookeeper_dir, zookeeper_config, wait_ms)


@command.command("describe")
@bootstrap_option
def describe(bootstrap_server: str) -> None:
    """Show the cluster id, controller, brokers, features, and topic and partition counts."""
    with cluster(bootstrap_server) as client:
        metadata = client.metadata()
        features = _features(client)
    facts = _facts(metadata, features)
    document(facts, lambda: _print_description(facts))


def _features(client: ClusterClient) -> dict[str, str]:
    return {name: f"{lowest}-{highest}" for name, (lowest, highest) in read_features(client.call_any).enabled.items()}


def _facts(metadata: ClusterMetadata, features: dict[str, str]) -> dict[str, object]:
    partitions = [each for topic in metadata.topics.values() for each in topic.partitions.values()]
    return {
        "cluster_id": metadata.cluster_id,
        "controller": metadata.controller_id if metadata.controller_id >= 0 else None,
        "brokers": [
            {
                "broker": each.id,
                "host": each.host,
                "port": each.port,
                "rack": each.rack,
                "leads": sum(partition.leader == each.id for partition in partitions),
                "replicas": sum(each.id in partition.replicas for partition in partitions),
            }
            for each in sorted(metadata.brokers.values(), key=lambda broker: broker.id)
        ],
        "topics": sum(not topic.internal for topic in metadata.topics.values()),
        "internal_topics": sum(topic.internal for topic in metadata.topics.values()),
        "partitions": len(partitions),
        "replicas": sum(len(partition.replicas) for partition in partitions),
        "features": features,
    }


def _print_description(facts: dict[str, object]) -> None:
    click.echo(f"Cluster:     {facts['cluster_id']}")
    click.echo(f"Controller:  {'none' if facts['controller'] is None else facts['controller']}")
    click.echo(f"Topics:      {facts['topics']}, and {facts['internal_topics']} internal")
    features, brokers, replicas = facts["features"], facts["brokers"], facts["replicas"]
    assert isinstance(replicas, int)
    click.echo(f"Partitions:  {facts['partitions']}, with {counted(replicas, 'replica')}")
    assert isinstance(features, dict)
    assert isinstance(brokers, list)
    # A finalized feature has one level, which brokers report as a range.
    levels = [f"{name}={text.rpartition('-')[2]}" for name, text in sorted(features.items())]
    click.echo(f"Features:    {', '.join(levels) or 'none'}\n")
    print_table(
        ["BROKER", "ADDRESS", "RACK", "LEADS", "REPLICAS"],
        [
            [each["broker"], f"{each['host']}:{each['port']}", each["rack"] or "-", each["leads"], each["replicas"]]
            for each in brokers
        ],
    )


@command.command("health", cls=_ForMonitors)
@bootstrap_option
@click.option(
    "--disk-warning",
    default=WARNING_PERCENT,
    show_default=True,
    type=click.IntRange(1, 101),
    metavar="PERCENT",
    envvar="ODRADEK_DISK_WARNING",
    help="Warn if a disk has used this much of its space or inodes.",
)
@click.option(
    "--disk-critical",
    default=95,
    show_default=True,
    type=click.IntRange(1, 101),
    metavar="PERCENT",
    envvar="ODRADEK_DISK_CRITICAL",
    help="Report a critical state if a disk has used this much of its space or inodes.",
)
@click.option(
    "--skew-warning",
    type=click.IntRange(0, 100),
    metavar="PERCENT",
    help="Warn if more than this percentage of partitions is not led by an available preferred replica. "
    "If not set, uneven leaders are only shown.",
)
@click.option(
    "--brokers",
    default=0,
    type=click.IntRange(0),
    metavar="COUNT",
    help="Expected number of live brokers. If not set, an offline broker without replicas is not detected.",
)
@click.option(
    "--wait-ms",
    default=0,
    type=Milliseconds(0),
    help="Repeat the check for up to this long, until the cluster is healthy.",
)
@click.option("--ignore-tiering", is_flag=True, help="Do not warn of failures of tiered storage.")
@click.option(
    "--zookeeper", metavar="HOST:PORT,...", help="Also check that each of these ZooKeeper servers is in the quorum."
)
@click.option(
    "--zookeeper-config",
    type=click.Path(exists=True, dir_okay=False, path_type=Path),
    help="Like --zookeeper, with the servers and the TLS settings of a broker's server.properties.",
)
def health(
    bootstrap_server: str,
    disk_warning: int,
    disk_critical: int,
    skew_warning: int | None,
    brokers: int,
    wait_ms: int,
    ignore_tiering: bool = False,
    zookeeper: str | None = None,
    zookeeper_config: Path | None = None,
) -> None:
    """Check the health of the cluster.

    \b
    The exit code is meant for monitoring:
      0  healthy
      1  warning: offline brokers, brokers with incomplete metadata, under-replicated partitions, a nearly full
         disk, failures of tiered storage, processes of one machine with different listeners or certificates,
         a ZooKeeper server that does not serve, or leaders that are more uneven than --skew-warning
      2  critical: no controller, partitions offline or under min.insync.replicas, fewer brokers than --brokers,
         an unresponsive or isolated broker, a failed log directory, a full disk, a damaged leader, or no ZooKeeper
         quorum
      3  unknown: no broker responded, the user is not authorized, or the command line is invalid
    """
    limits = Limits(disk_warning, disk_critical, skew_warning, brokers, ignore_tiering)
    ensemble = None if zookeeper is None and zookeeper_config is None else Ensemble.of(zookeeper, zookeeper_config)
    picture, servers, refusing = _settled(bootstrap_server, limits, wait_ms, ensemble)
    found = sorted([*zookeeper_findings(servers), *findings(picture, limits)], key=lambda each: -each.severity)
    worst = max((each.severity for each in found), default=Severity.OK)
    facts = _health_facts(picture, found, worst) | {
        "zookeeper": list(map(asdict, servers)),
        "refusing_topics": refusing,
    }
    document(facts, lambda: _print_health(picture, found, worst, servers, refusing))
    sys.exit(worst)


def _settled(
    bootstrap_server: str, limits: Limits, wait_ms: int, ensemble: Ensemble | None
) -> tuple[Picture, list[ServerState], dict[str, str]]:
    """The picture when nothing is wrong any more, or the last one in time. Raises CommandError when nobody answered.

    It comes with the topics that refuse producers. Those are no fault, since all of a standby's do.
    """
    last: Picture | CommandError = CommandError("no broker was contacted")
    servers: list[ServerState] = []
    refusing: dict[str, str] = {}

    def is_well() -> bool:
        nonlocal last, servers, refusing
        servers = [] if ensemble is None else ensemble.look()
        try:
            with cluster(bootstrap_server) as client:
                last = look(client)
                refusing = refusing_topics(client, last.metadata.topics)
        except CommandError as error:
            last = error
            return False
        return not findings(last, limits) and not zookeeper_findings(servers)

    wait_until(is_well, SystemClock(), wait_ms, _LOOK_MS)
    if isinstance(last, CommandError):
        found = zookeeper_findings(servers)
        text = "; ".join([*(each.text for each in found), str(last)])
        if any(each.severity is Severity.CRITICAL for each in found):
            raise CriticalError(f"no ZooKeeper server serves: {text}")
        raise CriticalError(text) if isinstance(last, CriticalError) else CommandError(text)
    return last, servers, refusing


def _health_facts(picture: Picture, found: list[Finding], worst: Severity) -> dict[str, object]:
    lag = picture.largest_lag
    return {
        "status": worst.name,
        "findings": [{"severity": each.severity.name, "text": each.text} for each in found],
        "cluster_id": picture.metadata.cluster_id,
        "controller": picture.metadata.controller_id if picture.metadata.controller_id >= 0 else None,
        "brokers": sorted(picture.metadata.brokers),
        "missing_brokers": picture.missing,
        "silent_brokers": picture.silent,
        "behind_brokers": picture.behind,
        "tiering_problems": {str(broker): problem for broker, problem in picture.tiering.items()},
        "partitions": len(picture.partitions),
        "offline": list(map(str, picture.offline)),
        "waiting": [
            {
                "partition": str(tp),
                "awaited": standing.awaited,
                "last_known_replicas": standing.last_known,
                "fallback": None if standing.fallback < 0 else standing.fallback,
                "fallback_end_offset": None if standing.fallback_end_offset < 0 else standing.fallback_end_offset,
                "until_ms": None if standing.until_ms < 0 else standing.until_ms,
                "text": text,
            }
            for tp, standing, text in waits(picture.metadata)
        ],
        "kept_out_of_isr": [
            {
                "partition": f"{each.topic}-{each.partition}",
                "broker": broker,
                "directory": each.directory,
                "reason": History(each.history).name.lower(),
            }
            for broker, each in picture.outside
        ],
        "unused_logs": [{**each._asdict(), "partition": str(each.partition)} for each in picture.unused_logs],
        "under_replicated": list(map(str, picture.under_replicated)),
        "under_min_isr": list(map(str, picture.under_min_isr)),
        "not_preferred": list(map(str, picture.not_preferred)),
        "on_one_machine": list(map(str, picture.on_one_machine)),
        "damage": [each.facts() for each in picture.damage],
        "set_aside_bytes": {str(broker): size for broker, size in picture.set_aside_bytes.items()},
        "committed_records_set_aside": {str(broker): count for broker, count in picture.committed_aside.items()},
        "scrub_age_ms": {str(broker): age for broker, age in picture.scrub_ages_ms.items()},
        "never_scrubbed": picture.unscrubbed,
        "reassigning": list(map(str, picture.reassigning)),
        "leaders": {str(broker): count for broker, count in picture.leaders.items()},
        "largest_lag": None
        if lag is None
        else {"partition": str(lag.partition), "broker": lag.broker, "records": lag.records},
        "disks": [
            {
                "broker": each.broker,
                "log_dir": each.directory,
                "used_percent": each.used,
                "usable_bytes": each.usable_bytes,
                "failed": each.error,
                "full": each.is_full,
            }
            for each in picture.disks
        ],
    }


def _damage_text(picture: Picture) -> str:
    if not (ages := picture.scrub_ages_ms):
        return "-"
    found = counted(len(picture.damage), "range")
    if never := picture.unscrubbed:
        return f"{found} so far; no complete scrub on broker{'s' * (len(never) > 1)} {', '.join(map(str, never))}"
    return f"{found}; oldest scrub {max(ages.values()) / 3_600_000:.1f} h ago"


def _set_aside_text(picture: Picture) -> str:
    size, lists = decimal(sum(picture.set_aside_bytes.values())), "`odradek log set-aside` lists the files"
    if not picture.committed_aside:
        return f"{size}; {lists}"
    held = (f"{counted(count, 'committed record')} on broker {n}" for n, count in picture.committed_aside.items())
    remedy = "read them with `odradek log dump --print-data-log FILE`, and produce again what you need"
    return f"{size}, with {', '.join(held)}; {lists}; {remedy}"


def _print_health(
    picture: Picture, found: list[Finding], worst: Severity, servers: Sequence[ServerState], refusing: Mapping[str, str]
) -> None:
    metadata = picture.metadata
    leaders, lag = picture.leaders, picture.largest_lag
    disks = [each for each in picture.disks if each.used is not None]
    fullest = max(disks, key=lambda disk: disk.used or 0, default=None)
    lines = [
        ("Status", worst.name),
        ("Controller", str(metadata.controller_id) if metadata.controller_id in metadata.brokers else "none"),
        ("Brokers", f"{len(metadata.brokers)} running{_named('not running', picture.missing)}"),
        *([("ZooKeeper", zookeeper_summary(servers))] if servers else []),
        ("Partitions", str(len(picture.partitions))),
        ("Offline", str(len(picture.offline))),
        ("Under-replicated", str(len(picture.under_replicated))),
        ("Under min ISR", str(len(picture.under_min_isr))),
        ("Damage", _damage_text(picture)),
        *([("Set aside", _set_aside_text(picture))] if any(picture.set_aside_bytes.values()) else []),
        ("Reassigning", str(len(picture.reassigning))),
        ("Leaders", f"{min(leaders.values(), default=0)} to {max(leaders.values(), default=0)} per broker, "
                    f"{len(picture.not_preferred)} not preferred"),
        ("Largest lag", "-" if lag is None else
            f"{counted(lag.records, 'record')} ({lag.partition} on broker {lag.broker})"),
        ("Fullest disk", "-" if fullest is None or fullest.usable_bytes is None else
            f"{fullest.used} %, {decimal(fullest.usable_bytes)} left ({fullest.directory} of broker {fullest.broker})"),
    ]  # fmt: skip
    if shared := picture.on_one_machine:
        lines.append(("Shared machine", listing(f"replicas of {counted(len(shared), 'partition')}", shared)))
    for state in sorted(set(refusing.values())):
        names = sorted(name for name, each in refusing.items() if each == state)
        lines.append((state.title(), listing(f"{counted(len(names), 'topic')} that producers cannot write to", names)))
    for name, value in lines:
        click.echo(f"{name + ':':18}{value}")
    if found:
        click.echo()
    for each in found:
        click.echo(escaped(f"{each.severity.name}: {each.text}"))


def _named(what: str, brokers: list[int]) -> str:
    return f", {what}: {', '.join(map(str, brokers))}" if brokers else ""
