"""``odradek backup``: back a cluster up to a folder or to S3, and restore it with the same offsets."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import Executor, ThreadPoolExecutor
from contextlib import contextmanager
from datetime import UTC, datetime
from pathlib import Path

import click
from rich.filesize import decimal

from odradek.cli.connection.client import F, bootstrap_option, cluster, command_settings
from odradek.cli.remote.stores import opened, store_settings
from odradek.cli.schemas.registry_options import admin_of, chosen_registry, given, registry_options
from odradek.cli.terminal.copy_progress import copy_progress, throttle_option
from odradek.cli.terminal.output import is_for_people, note, output_option, rows, say, warn
from odradek.cli.terminal.progress import ByteProgress
from odradek.client.admin.topics import REGISTRY_TOPICS
from odradek.client.errors import CommandError
from odradek.copying.backup.catalog import CATALOG, Catalog, RunEntry, outdated_runs, read_catalog, read_run, writing
from odradek.copying.backup.checking import BackupCheck
from odradek.copying.backup.creating import Creation
from odradek.copying.backup.restoring import Restoration, restored_part
from odradek.copying.topics import internal_topics
from odradek.log.remote.store.interface import NotFound, Store, StoreError
from odradek.log.remote.store.opening import SETTING
from odradek.network.client.registry_keys import URL
from odradek.platform.chance import SystemChance
from odradek.reporting.plurals import counted
from odradek.schemas.errors import RegistryError
from odradek.schemas.registry.admin import RegistryAdmin

_TRANSFERS = 8
_OWNER_ONLY = 0o077


@click.group("backup")
def command() -> None:
    """Back up a cluster, and restore it with the same offsets.

    PLACE is a folder, or s3://BUCKET/PREFIX with its options in --store-config.
    """


def _place_options(function: F) -> F:
    file = click.Path(exists=True, dir_okay=False, path_type=Path)
    help_text = f"Properties file with the options of an S3 store, such as {SETTING}.region."
    return click.argument("place")(click.option("--store-config", type=file, help=help_text)(function))


def _schema_options(function: F) -> F:
    without = click.option("--no-schemas", is_flag=True, help="Leave out the schema registry.")
    return registry_options(function, "The cluster's schema registry.", without, metavar="URL", contexts=False)


def _run_option(help_text: str) -> Callable[[F], F]:
    return click.option("--run", "number", type=click.IntRange(1), metavar="NUMBER", help=help_text)


@command.command("create")
@_place_options
@click.option("--topic", "topics", multiple=True, help="Only this topic. Repeatable. Default: all but internal ones.")
@click.option("--exclude", "excluded", multiple=True, metavar="TOPIC", help="Leave out this topic. Repeatable.")
@click.option(
    "--keep",
    type=click.IntRange(1),
    metavar="COUNT",
    help="Afterwards, delete all but this many of the cluster's runs.",
)
@throttle_option
@_schema_options
@bootstrap_option
def create(
    place: str,
    store_config: Path | None,
    topics: tuple[str, ...],
    excluded: tuple[str, ...],
    keep: int | None,
    throttle: int | None,
    no_schemas: bool,
    bootstrap_server: str,
) -> None:
    """Add a run to the backup in PLACE: new records, topics, ACLs, quotas, the groups' positions and the schemas.

    A run is listed only once it has ended. Run an interrupted one again to continue it. A topic that fails is left out
    and named; the exit code is then 1, and --keep deletes nothing.
    """
    with cluster(bootstrap_server) as client:
        present = client.metadata().topics
        own = internal_topics(present)
        if internal := sorted(own.intersection(topics)):
            raise CommandError(f"topic {internal[0]} is internal, and is not backed up as records", exit_code=2)
        names = set(topics or present.keys() - own) - set(excluded)
        has_schemas = given("schema_registry") or command_settings().get(URL) or own.intersection(REGISTRY_TOPICS)
        registry = _registry("a cluster with schemas") if has_schemas and not no_schemas else None
        with (
            _owner_only(),
            _opened(place, store_config, creates=True) as (store, transfers),
            writing(store, client.clock, SystemChance()) as writer,
            copy_progress("Backing up", client.clock) as on_progress,
        ):
            creation = Creation(client, registry, store, transfers, writer, warn, is_partial=bool(topics))
            entry = creation.run(names, throttle or 0, on_progress)
            outdated = []
            if keep and entry.is_whole:
                writer.delete_runs(outdated := outdated_runs(writer.catalog.runs, entry.cluster_id, keep))
    text = f"Run {entry.number} has {counted(entry.topics, 'topic')} and {decimal(entry.size)}"
    say(f"{text}, of which {decimal(entry.added)} are new.", **_facts(entry), deleted_runs=outdated)
    if outdated:
        note(f"Deleted {counted(len(outdated), 'earlier run')}.")
    if not entry.is_whole:
        raise CommandError(f"run {entry.number} lacks {'; '.join(_missing(entry))}")


@command.command("restore")
@_place_options
@_run_option("The run to restore. Default: the last.")
@click.option("--topic", "topics", multiple=True, help="Only this topic. Repeatable. Default: the whole cluster.")
@click.option("--as", "new_name", metavar="NAME", help="Another name for the one topic of --topic.")
@click.option(
    "--replication-factor",
    "-r",
    type=click.IntRange(1, 32767),
    help="Replicas of each partition. Default: as many as it had, and at most one for each machine.",
)
@throttle_option
@_schema_options
@bootstrap_option
def restore(
    place: str,
    store_config: Path | None,
    number: int | None,
    topics: tuple[str, ...],
    new_name: str | None,
    replication_factor: int | None,
    throttle: int | None,
    no_schemas: bool,
    bootstrap_server: str,
) -> None:
    """Restore a run of the backup in PLACE, with every record at its old offset.

    It removes nothing, moves no group that has members, and refuses a topic that has other records. A topic rejects
    producers until it is complete. Run an interrupted restore again to continue it.
    """
    if new_name is not None and len(set(topics)) != 1:
        raise CommandError("--as needs exactly one --topic", exit_code=2)
    with _opened(place, store_config) as (store, transfers), cluster(bootstrap_server) as client:
        entry = _catalog(store).entry(number)
        run = read_run(store, entry)
        for name in sorted(set(topics) - run.topics.keys()):
            reason = f": {entry.failures[name]}" if name in entry.failures else ""
            raise CommandError(f"run {entry.number} has no topic {name}{reason}; choose another run with --run")
        names = {name: new_name or name for name in topics or run.topics}
        run = restored_part(run, names, client) if topics else run
        needs_registry = run.subjects and any(run.subjects.highest_ids.values()) and not no_schemas
        registry = _registry("a run with schemas") if needs_registry else None
        note(f"Restoring run {entry.number} of {_time(entry)}.")
        with copy_progress("Restoring", client.clock) as on_progress:
            restoration = Restoration(client, registry, run, names, replication_factor, warn)
            failures = restoration.restore(store, transfers, throttle or 0, on_progress)
    done = [(names[name], each) for name, each in sorted(run.topics.items()) if name not in failures]
    if done or not is_for_people():
        rows(["TOPIC", "PARTITIONS", "SIZE"], [[name, len(it.partitions), _size(it.size)] for name, it in done])
    problems = [f"topic {name} is not restored: {reason}" for name, reason in sorted(failures.items())]
    problems += [] if topics else [f"run {entry.number} lacks {each}" for each in _missing(entry)]
    if problems:
        raise CommandError("; ".join(problems))


@command.command("list")
@_place_options
@_run_option("List the partitions of this run.")
@output_option
def list_(place: str, store_config: Path | None, number: int | None) -> None:
    """List the runs of the backup in PLACE. It needs no cluster."""
    with _opened(place, store_config) as (store, _):
        catalog = _catalog(store)
        run = None if number is None else read_run(store, catalog.entry(number))
    if run is None:
        listed = [
            [it.number, _time(it), it.cluster_id, it.topics, _size(it.size), _size(it.added), it.is_whole]
            for it in catalog.runs
        ]
        rows(["RUN", "CREATED", "CLUSTER-ID", "TOPICS", "SIZE", "ADDED", "WHOLE"], listed)
        return
    partitions = [
        [name, index, each.start, each.end, _size(sum(file.size for file in each.files))]
        for name, topic in sorted(run.topics.items())
        for index, each in enumerate(topic.partitions)
    ]
    rows(["TOPIC", "PARTITION", "START-OFFSET", "END-OFFSET", "SIZE"], partitions)
    for each in _missing(catalog.entry(number)):
        warn(f"run {number} lacks {each}")


@command.command("check")
@_place_options
@_run_option("Only this run. Default: all.")
@output_option
def check(place: str, store_config: Path | None, number: int | None) -> None:
    """Read every file of the backup in PLACE, and verify its checksum. It needs no cluster, and changes nothing.

    The exit code is 1 if a file is missing or damaged.
    """
    with _opened(place, store_config) as (store, transfers):
        catalog = _catalog(store)
        entries = catalog.runs if catalog.runs and number is None else [catalog.entry(number)]
        found = BackupCheck(store, entries)
        with ByteProgress("Checking", found.size) as bar:
            found.read_files(transfers, bar.show)
    if found.problems:
        rows(["RUNS", "PROBLEM"], [[",".join(map(str, runs)), text] for text, runs in found.problems.items()])
        cure = "their topics cannot be restored from those runs; begin a new backup in another place"
        raise CommandError(f"{counted(len(found.problems), 'file')} cannot be read, so {cure}")
    text = f"{counted(len(entries), 'run')} with {counted(found.files, 'file')} of {decimal(found.size)}: all intact."
    say(text, runs=len(entries), files=found.files, size=found.size)


@contextmanager
def _opened(place: str, store_config: Path | None, *, creates: bool = False) -> Iterator[tuple[Store, Executor]]:
    """The store, and threads for its transfers. Failures inside the block become a CommandError."""
    if not place:
        raise CommandError("PLACE must not be empty", exit_code=2)
    if "://" not in place:
        folder = Path(place).absolute()
        try:
            if creates:
                folder.mkdir(exist_ok=True)  # without its parents, which may be a disk that is not mounted
        except FileNotFoundError:
            raise CommandError(f"cannot create the folder {place}: its parent must exist") from None
        except OSError as error:
            raise CommandError(f"cannot create the folder {place}: {error.strerror}") from None
        place = folder.as_uri()
    with opened(store_settings(place, store_config)) as store:
        transfers = ThreadPoolExecutor(_TRANSFERS, "backup-transfer")
        try:
            yield store, transfers
        except (StoreError, RegistryError) as error:
            raise CommandError(str(error)) from None
        finally:
            transfers.shutdown(cancel_futures=True)


@contextmanager
def _owner_only() -> Iterator[None]:
    """Other users cannot read the files and folders that are created in the block."""
    before = os.umask(_OWNER_ONLY)
    try:
        yield
    finally:
        os.umask(before)


def _registry(needed_by: str) -> RegistryAdmin:
    return admin_of(chosen_registry(f"without --no-schemas, {needed_by}"))


def _catalog(store: Store) -> Catalog:
    try:
        return read_catalog(store)[0]
    except NotFound:
        raise CommandError(f"{store} holds no backup: it has no {CATALOG}") from None


def _missing(entry: RunEntry) -> Sequence[str]:
    return [f"topic {name}: {reason}" for name, reason in sorted(entry.failures.items())] + entry.lacks


def _facts(entry: RunEntry) -> dict[str, object]:
    return {
        "run": entry.number,
        "topics": entry.topics,
        "size": entry.size,
        "added": entry.added,
        "failures": entry.failures,
    }


def _time(entry: RunEntry) -> str:
    return datetime.fromtimestamp(entry.created_ms // 1000, UTC).strftime("%Y-%m-%dT%H:%M:%SZ")


def _size(size: int) -> object:
    return decimal(size) if is_for_people() else size
