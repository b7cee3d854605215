"""``odradek backup``: back a cluster up to a folder or to S3, and restore it with the same offsets."""

from __future__ import annotations

from pathlib import Path

import click
from rich.filesize import decimal

from odradek.cli.connection.client import bootstrap_option, cluster, command_settings
from odradek.cli.copying.backup_metrics import ReportingCommand, outcome_written
from odradek.cli.copying.locations import (
    catalog_of,
    location_options,
    opened_location,
    registry_for,
    run_option,
    schema_options,
    shown_size,
)
from odradek.cli.copying.options import selection_options, wait_option
from odradek.cli.copying.restore import restore
from odradek.cli.schemas.registry_options import given
from odradek.cli.terminal.copy_progress import copy_progress, throttle_option
from odradek.cli.terminal.option_types import Days
from odradek.cli.terminal.output import note, output_option, rows, say, warn
from odradek.cli.terminal.progress import ByteProgress
from odradek.client.admin.topics import REGISTRY_TOPICS
from odradek.client.errors import CommandError
from odradek.copying.backup.catalog import RunEntry, read_run, writing
from odradek.copying.backup.checking import BackupCheck
from odradek.copying.backup.creating import DAY_MS, ERASURE_DAYS, Creation
from odradek.copying.backup.keeping import HOLD_DAYS, Keeping, decide
from odradek.copying.results import WAIT_MS
from odradek.copying.selection import Selection
from odradek.log.remote.store.interface import Store
from odradek.log.remote.store.probe import conditional_write_fault
from odradek.network.client.registry_keys import URL
from odradek.platform.chance import Chance, SystemChance
from odradek.platform.files import umask
from odradek.reporting.plurals import counted, first_few

_OWNER_ONLY = 0o077
_DAYS = Days(0, 36_500)


@click.group("backup")
def command() -> None:
    """Back up a cluster, and restore it with the same offsets.

    LOCATION is a folder, or s3://BUCKET/PREFIX with its options in --store-config.
    """


command.add_command(restore)


@command.command("create", cls=ReportingCommand)
@location_options
@selection_options
@click.option(
    "--keep",
    type=click.IntRange(1),
    metavar="COUNT",
    help="Keep this many whole runs of the cluster, and delete its earlier ones. A topic's last backup stays for "
    "--hold-days.",
)
@click.option(
    "--hold-days",
    type=_DAYS,
    default=HOLD_DAYS,
    show_default=True,
    help="For how long --keep holds the last backup of a topic that was deleted, emptied or truncated.",
)
@click.option(
    "--erasure-days",
    type=_DAYS,
    default=ERASURE_DAYS,
    show_default=True,
    help="This long after a tombstone, copy its partition again, so that new runs lack the deleted values.",
)
@wait_option("For how long to wait for the transactions that are open when the run begins. Default: 20m.")
@click.option("--never-overlaps", is_flag=True, help="Let --keep delete in a store that ignores conditional writes.")
@click.option(
    "--metrics-file",
    type=click.Path(dir_okay=False, readable=False, path_type=Path),
    help="At the end, even after a failure, replace this file with metrics for node_exporter's textfile collector.",
)
@throttle_option
@schema_options
@bootstrap_option
def create(
    location: str,
    store_config: Path | None,
    topics: tuple[str, ...],
    excluded: tuple[str, ...],
    keep: int | None,
    hold_days: int,
    erasure_days: int,
    wait_ms: int | None,
    never_overlaps: bool,
    metrics_file: Path | None,
    throttle: int | None,
    no_schemas: bool,
    bootstrap_server: str,
) -> None:
    """Add a run to the backup in LOCATION: new records, topics, ACLs, quotas, committed offsets and schemas.

    A run is listed only once it has ended. Run an interrupted one again to continue it. A topic that fails is left out
    and named; the exit code is then 1, and --keep deletes nothing. It is also 1 if a topic has moved away.
    """
    selection, kept, chance = Selection.of(topics, excluded), Keeping(), SystemChance()
    with outcome_written(metrics_file) as on_run, cluster(bootstrap_server) as client:
        is_given = given("schema_registry") or command_settings().get(URL)
        has_schemas = not no_schemas and (is_given or client.metadata().topics.keys() & REGISTRY_TOPICS)
        registry = registry_for("a cluster with schemas") if has_schemas else None
        with (
            umask(_OWNER_ONLY),
            opened_location(location, store_config, creates=True) as (store, transfers),
            writing(store, client.clock, chance) as writer,
            copy_progress("Backing up", client.clock) as on_progress,
        ):
            may_delete = never_overlaps or _excludes_other_runs(store, chance)
            limits = WAIT_MS if wait_ms is None else wait_ms, erasure_days * DAY_MS
            creation = Creation(client, registry, store, transfers, writer, selection, warn, note, no_schemas, *limits)
            on_run(entry := creation.run(found := creation.survey(), throttle or 0, on_progress))
            if keep and entry.is_whole and may_delete:
                kept = decide(store, writer.catalog.runs, keep, found.names, hold_days * DAY_MS, client.clock.wall_ms())
                writer.keep_only(kept.runs)
        closed = sorted(name for name, each in found.topics.items() if each.origin.is_closed)
        _conclude(entry, kept, closed, bootstrap_server)


def _conclude(entry: RunEntry, kept: Keeping, closed: list[str], servers: str) -> None:
    text = f"Run {entry.number} has {counted(entry.topics, 'topic')} and {decimal(entry.size)}"
    facts = {"run": entry.number} | {name: getattr(entry, name) for name in ("topics", "size", "added", "failures")}
    say(f"{text}, of which {decimal(entry.added)} are new.", **facts, deleted_runs=kept.deleted, notes=kept.notes)
    for each in kept.notes + [f"Deleted {counted(len(kept.deleted), 'earlier run')}."] * bool(kept.deleted):
        note(each)
    lacks = entry.missing
    if closed:
        cure = "back up the cluster that they have moved to, or leave them out with --exclude"
        lacks.append(f"the new records of the topics that are closed on {servers}: {first_few(closed)}; {cure}")
    if lacks:
        raise CommandError(f"run {entry.number} lacks {'; '.join(lacks)}")


def _excludes_other_runs(store: Store, chance: Chance) -> bool:
    """Probe the store's conditional writes, and warn if they fail. The catalog is never deleted."""
    if fault := conditional_write_fault(store, f"backup-{chance.randbytes(8).hex()}", after_deletions=False):
        warn(
            f"only conditional writes keep two runs apart, and {store} {fault}; so --keep deletes nothing, unless "
            "--never-overlaps says that one run always ends before the next begins"
        )
    return fault is None


@command.command("list")
@location_options
@run_option("List the partitions of this run.")
@output_option
def list_(location: str, store_config: Path | None, number: int | None) -> None:
    """List the runs of the backup in LOCATION. It needs no cluster."""
    with opened_location(location, store_config) as (store, _):
        catalog = catalog_of(store)
        run = None if number is None else read_run(store, catalog.entry(number))
    if run is None:
        listed = [
            [it.number, it.time, it.cluster_id, it.topics, shown_size(it.size), shown_size(it.added), it.is_whole]
            for it in catalog.runs
        ]
        rows(["RUN", "CREATED", "CLUSTER-ID", "TOPICS", "SIZE", "ADDED", "WHOLE"], listed)
        return
    partitions = [
        [name, index, each.start, each.end, shown_size(each.size)]
        for name, topic in sorted(run.topics.items())
        for index, each in enumerate(topic.partitions)
    ]
    rows(["TOPIC", "PARTITION", "START-OFFSET", "END-OFFSET", "SIZE"], partitions)
    for each in catalog.entry(number).missing:
        warn(f"run {number} lacks {each}")


@command.command("check")
@location_options
@run_option("Only this run. Default: all.")
@output_option
def check(location: str, store_config: Path | None, number: int | None) -> None:
    """Read every file of the backup in LOCATION, and verify its checksum. It needs no cluster, and changes nothing.

    The exit code is 1 if a file is missing or damaged.
    """
    with opened_location(location, store_config) as (store, transfers):
        catalog = catalog_of(store)
        entries = catalog.runs if catalog.runs and number is None else [catalog.entry(number)]
        found = BackupCheck(store, entries)
        with ByteProgress("Checking", found.size) as bar:
            found.read_files(transfers, bar.show)
    if found.problems:
        rows(["RUNS", "PROBLEM"], [[",".join(map(str, runs)), text] for text, runs in found.problems.items()])
        cure = (
            "their topics cannot be restored from those runs; remove the damaged files, and the next run replaces them"
        )
        raise CommandError(f"{counted(len(found.problems), 'file')} cannot be read, so {cure}")
    text = f"{counted(len(entries), 'run')} with {counted(found.files, 'file')} of {decimal(found.size)}: all intact."
    say(text, runs=len(entries), files=found.files, size=found.size)
