"""``odradek migrate``: move topics from any Kafka cluster, with their offsets."""

from __future__ import annotations

import contextlib
import functools
import os
from collections.abc import Collection, Mapping
from pathlib import Path

import click

from odradek.cli.connection.client import F, bootstrap_option, cluster, failures_reported
from odradek.cli.connection.other_cluster import OtherCluster, other_cluster, other_cluster_options
from odradek.cli.schemas.registry_options import (
    SOURCE_PASSWORD_VARIABLE,
    admin_of,
    chosen_registry,
    given,
    kept_option,
    opened,
    registry_options,
)
from odradek.cli.terminal.copy_progress import copy_progress, throttle_option
from odradek.cli.terminal.option_types import MAX_TIMEOUT_MS, Milliseconds
from odradek.cli.terminal.output import item, note, warn
from odradek.cli.terminal.signals import Interrupts
from odradek.client.admin.topics import REGISTRY_TOPICS
from odradek.client.errors import CommandError
from odradek.copying.migration.definitions import Definitions
from odradek.copying.migration.moving import Migration, open_without_source
from odradek.copying.migration.topics import TopicChoice
from odradek.copying.topics import internal_topics
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.client.registry_keys import with_client_file
from odradek.reporting.plurals import counted
from odradek.schemas.errors import RegistryError
from odradek.schemas.registry.admin import RegistryAdmin
from odradek.timer.clock import Clock, pause

_ROUND_MS, _POSITIONS_MS, _DEFINITIONS_MS = 250, 3_000, 30_000
"""The pauses between two rounds of records, two updates of the groups' positions, and two of all the rest."""


def _schema_options(function: F) -> F:
    password = f"The password is read from {SOURCE_PASSWORD_VARIABLE}."
    own = (
        kept_option("--from-registry", metavar="URL", help="The source's schema registry. It is only read."),
        kept_option("--from-registry-user", metavar="NAME", help=f"User for the source's registry. {password}"),
        kept_option("--from-registry-ca", metavar="FILE", help="PEM file with the authority of the source's registry."),
        kept_option("--no-schemas", is_flag=True, help="Leave out the schema registry."),
    )
    return registry_options(function, "The target's schema registry.", *own, metavar="URL", contexts=False)


@click.command("migrate")
@other_cluster_options("--from", "source")
@click.option("--topic", "topics", multiple=True, help="Only this topic. Repeatable. Default: all but internal ones.")
@click.option("--exclude", "excluded", multiple=True, metavar="TOPIC", help="Leave out this topic. Repeatable.")
@click.option("--dry-run", is_flag=True, help="List the topics, the groups that would span both clusters, and stop.")
@click.option("--once", is_flag=True, help="Copy what the source has now, and stop.")
@click.option("--finish", is_flag=True, help="Copy the rest and open the topics to producers, if the source is quiet.")
@click.option(
    "--quiet-ms",
    type=Milliseconds(0, MAX_TIMEOUT_MS),
    default=6_000,
    show_default=True,
    help="With --finish: for how long nothing may be written or committed at the source.",
)
@click.option("--without-source", is_flag=True, help="With --finish: open the copies as they are; the source is lost.")
@click.option(
    "--replication-factor",
    "-r",
    type=click.IntRange(1, 32767),
    help="Replicas of each partition. Default: as many as at the source, and at most one for each machine.",
)
@throttle_option
@_schema_options
@bootstrap_option
def command(
    other_servers: str | None,
    other_profile: str | None,
    other_config: Path | None,
    topics: tuple[str, ...],
    excluded: tuple[str, ...],
    dry_run: bool,
    once: bool,
    finish: bool,
    quiet_ms: int,
    without_source: bool,
    replication_factor: int | None,
    throttle: int | None,
    bootstrap_server: str,
) -> None:
    """Move topics, groups, ACLs, quotas and schemas from any Kafka cluster, and keep every offset.

    It follows the source until it is interrupted, and writes nothing there. The copies reject producers until the
    command is run with --finish. After any failure, run it again to continue. A topic that fails is named, the others
    go on, and the exit code is 1.
    """
    choice = TopicChoice(frozenset(topics), frozenset(excluded))
    if dry_run + once + finish > 1:
        raise CommandError("give only one of --dry-run, --once and --finish", exit_code=2)
    if without_source:
        if not finish:
            raise CommandError("--without-source needs --finish", exit_code=2)
        with cluster(bootstrap_server) as target:
            return _conclude(*open_without_source(target, choice))
    if (other := other_cluster("--from", other_servers, other_profile, other_config)) is None:
        raise CommandError("--from is required, unless --finish --without-source is given", exit_code=2)
    with other.client() as source, cluster(bootstrap_server) as target:
        registries = _check_clusters(other, source, target, choice)
        with failures_reported(f"{other.servers},{bootstrap_server}"):
            definitions = Definitions(source, target, registries, bool(topics), functools.cache(warn))
            migration = Migration(definitions, choice, _tell_change, replication_factor, throttle or 0)
            try:
                _introduce(migration, definitions)
                if dry_run:
                    return _list(migration)
                with copy_progress("Copying", target.clock) as migration.on_progress:
                    migration.begin()
                    if finish:
                        migration.finish(quiet_ms)
                refusals = (
                    [] if finish else _update(migration) if once else _follow(migration, definitions, target.clock)
                )
            except RegistryError as error:
                raise CommandError(f"cannot bring the schemas: {error}") from None
    return _conclude(migration.opened, migration.failures, refusals)


def _check_clusters(
    other: OtherCluster, source: ClusterClient, target: ClusterClient, choice: TopicChoice
) -> tuple[RegistryAdmin, RegistryAdmin] | None:
    """Refuse what cannot be moved. Returns the registries of the source and the target, if schemas are moved."""
    with other.failures_reported():
        listed = source.metadata()
    if listed.cluster_id is not None and listed.cluster_id == target.metadata([]).cluster_id:
        raise CommandError(f"the source and the target are the same cluster, {listed.cluster_id}", exit_code=2)
    if internal := sorted(choice.named & internal_topics(listed.topics)):
        raise CommandError(f"topic {internal[0]} is internal, and is not moved as records", exit_code=2)
    if unknown := sorted(choice.excluded - listed.topics.keys()):
        warn(f"the source has no topic {unknown[0]} to exclude")
    if given("no_schemas"):
        return None
    password, settings = os.environ.get(SOURCE_PASSWORD_VARIABLE), other.settings
    login = {"user": given("from_registry_user"), "password": password, "ca": given("from_registry_ca")}
    try:
        place, login = with_client_file(given("from_registry"), login, settings.of_file)
    except ValueError as error:
        raise CommandError(f"{settings.source}: {error}", exit_code=2) from None
    if place is not None:
        return admin_of(opened(place, "--from-registry", login)), admin_of(chosen_registry("a move with schemas"))
    if listed.topics.keys() & REGISTRY_TOPICS:
        raise CommandError("the source has a schema registry; give --from-registry or --no-schemas", exit_code=2)
    return None


def _introduce(migration: Migration, definitions: Definitions) -> None:
    """Say what the operator has to know before anything is changed."""
    migration.choose()
    for sentence in migration.spanning_groups():
        warn(sentence)
    for each in definitions.left_behind():
        item(f"Not moved: {each}.", {"event": "not-moved", "what": each})


def _list(migration: Migration) -> None:
    for name in sorted(migration.moving):
        item(f"Would move topic {name}.", {"event": "planned", "topic": name})


def _tell_change(change: str) -> None:
    item(change, {"event": "changed", "change": change})


def _update(migration: Migration) -> list[str]:
    """End a single pass. Returns the refusals of the groups' positions."""
    refusals = migration.bring_positions()
    migration.note_progress()
    for sentence in migration.open_transactions():
        warn(sentence)
    _show_lag(migration.lags())
    return refusals


def _follow(migration: Migration, definitions: Definitions, clock: Clock) -> list[str]:
    """Copy until a signal comes, or no topic is left. Returns the last refusals of the groups' positions."""
    positions_ms, definitions_ms = 0, clock.monotonic_ms() + _DEFINITIONS_MS
    shown, holders, refusals = None, set[str](), list[str]()
    note("Following the source. When its applications have stopped, run this command with --finish.")
    with contextlib.suppress(KeyboardInterrupt), Interrupts().caught():
        while migration.moving:
            if clock.monotonic_ms() >= positions_ms:
                refusals, holding = migration.bring_positions(), set(migration.open_transactions())
                for problem in (*_problems(migration.failures), *refusals, *sorted(holders & holding)):
                    definitions.warn(problem)
                if (lags := migration.lags()) != shown and lags:
                    _show_lag(lags)
                shown, holders, positions_ms = lags, holding, clock.monotonic_ms() + _POSITIONS_MS
            if clock.monotonic_ms() >= definitions_ms:
                migration.note_progress()
                try:
                    migration.bring_definitions()
                except (CommandError, RegistryError) as error:  # the records must not fall behind meanwhile
                    definitions.warn(f"{error}; --finish will fail until that is corrected")
                definitions_ms = clock.monotonic_ms() + _DEFINITIONS_MS
            pause(clock, _ROUND_MS)
            migration.copy_records()
        migration.choose()  # a topic fails if another command opens it during a round
    migration.note_progress()
    return refusals


def _show_lag(lags: Mapping[str, int]) -> None:
    text = f"The lag is {counted(sum(lags.values()), 'offset')} in {counted(len(lags), 'topic')}"
    most = f", and largest in {max(lags, key=lambda name: lags[name])}" if len(lags) > 1 and any(lags.values()) else ""
    item(f"{text}{most}.", {"event": "lag", "lag": sum(lags.values()), "topics": dict(lags)})


def _problems(failures: Mapping[str, str]) -> list[str]:
    return [f"topic {name} is not moved: {reason}" for name, reason in sorted(failures.items())]


def _conclude(opened_topics: Collection[str], failures: Mapping[str, str], refusals: Collection[str] = ()) -> None:
    for name in sorted(opened_topics):
        item(f"Topic {name} has moved, and is open to producers.", {"event": "opened", "topic": name})
    if problems := [*_problems(failures), *refusals]:
        raise CommandError("; ".join(problems))
