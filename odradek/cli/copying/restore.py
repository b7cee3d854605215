"""``odradek backup restore``: restore a run of a backup with the same offsets."""

from __future__ import annotations

import functools
from dataclasses import replace
from pathlib import Path

import click

from odradek.cli.connection.client import bootstrap_option, cluster, command_settings
from odradek.cli.copying.locations import (
    catalog_of,
    location_options,
    opened_location,
    registry_for,
    run_option,
    schema_options,
    shown_size,
)
from odradek.cli.copying.options import (
    ask,
    audience_of,
    gap_option,
    replication_option,
    risky_option,
    selection_options,
)
from odradek.cli.schemas.registry_options import given
from odradek.cli.terminal.copy_progress import throttle_option
from odradek.cli.terminal.output import document, is_for_people, line, note, rows, warn
from odradek.cli.terminal.plans import plan_text
from odradek.client.errors import CommandError
from odradek.client.times import cutoff_ms, time_text
from odradek.cluster_file.edits import Drift
from odradek.copying.backup.catalog import RunEntry
from odradek.copying.backup.choosing import choose_run
from odradek.copying.backup.restoring import Restorable
from odradek.copying.backup.runs import SCHEMAS
from odradek.copying.inventory.model import Inventory
from odradek.copying.inventory.plan import Plan, Request, Standing
from odradek.copying.selection import Selection
from odradek.copying.transfer import Transfer
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.client.registry_keys import URL
from odradek.schemas.registry.admin import RegistryAdmin

_CUT = (
    "Each partition ends before its first record with a timestamp from {} on. Stream processors give their output "
    "the timestamps of their input."
)


@click.command("restore")
@location_options
@run_option("The run to restore. Default: the last; the command stops if you may mean an earlier one.")
@selection_options
@click.option("--as", "new_name", metavar="NAME", help="Another name for the one topic of --topic.")
@click.option("--until", metavar="TIME", help="Only the records with earlier timestamps. A date needs a time zone.")
@gap_option("")
@click.option("--dry-run", is_flag=True, help="Show the plan, and stop.")
@click.option("--no-grants", is_flag=True, help="Leave out the ACLs that allow something. Denies are always restored.")
@risky_option
@replication_option
@click.option("--force", is_flag=True, help="Do not ask before a topic gets fewer replicas than it had.")
@throttle_option
@schema_options
@bootstrap_option
def restore(
    location: str,
    store_config: Path | None,
    number: int | None,
    topics: tuple[str, ...],
    excluded: tuple[str, ...],
    new_name: str | None,
    until: str | None,
    gap: int,
    dry_run: bool,
    no_grants: bool,
    allow_risky: bool,
    replication_factor: int | None,
    force: bool,
    throttle: int | None,
    no_schemas: bool,
    bootstrap_server: str,
) -> None:
    """Restore a run of the backup in LOCATION, with every record at its old offset.

    It removes nothing, and refuses a topic that already has other records. A topic rejects producers until it has been
    compared with the run, and its groups have their committed offsets. Run an interrupted restore again to continue it.
    """
    selection = Selection.of(topics, excluded)
    request = Request(
        is_partial=selection.is_partial,
        names=_new_names(selection, new_name),
        replication_factor=replication_factor,
        without_grants=no_grants,
        allow_risky=allow_risky,
    )
    with opened_location(location, store_config) as (store, transfers), cluster(bootstrap_server) as client:
        until_ms = None if until is None else cutoff_ms(until, "--until", client.clock.wall_ms())
        entry = (catalog := catalog_of(store)).entry(number)
        meant = replace(selection, excluded=selection.excluded | {SCHEMAS}) if no_schemas else selection
        entry = entry if number else choose_run(store, catalog.runs, meant, until_ms)
        restorable = Restorable(store, transfers, catalog.runs, entry, selection)
        note(f"Restoring run {entry.number} of {entry.time}.")
        if until_ms is not None:
            note(_CUT.format(time_text(until_ms)))
            restorable.cut(until_ms)
            if entry.created_ms < until_ms:
                warn(f"run {entry.number} is older than {time_text(until_ms)}, and lacks the records in between")
        wanted = restorable.inventory(gap)
        registry = None if no_schemas else _registry(client, wanted, request)
        confirmation = functools.partial(ask, allow_risky=allow_risky)
        with audience_of("Restoring", client.clock, _tell_change, confirmation) as audience:
            transfer = Transfer(client, registry, request, audience, throttle or 0)
            plan = transfer.plan(wanted, transfer.read_target(wanted))
            _introduce(plan, restorable, dry_run=dry_run)
            if not (dry_run or replication_factor or force):
                _confirm_replicas(plan)
            failures = plan.refused if dry_run else transfer.copy_whole(plan, restorable.source())
    done = [(request.name_of(name), each) for name, each in sorted(restorable.topics.items()) if name not in failures]
    if not dry_run and (done or not is_for_people()):
        rows(["TOPIC", "PARTITIONS", "SIZE"], [[name, len(it.partitions), shown_size(it.size)] for name, it in done])
    problems = [f"topic {name} is not restored: {reason}" for name, reason in sorted(failures.items())]
    if problems := problems + _lacks(entry, request):
        raise CommandError("; ".join(problems))


def _new_names(selection: Selection, new_name: str | None) -> dict[str, str]:
    if new_name is None:
        return {}
    if len(selection.named) != 1 or selection.idle_patterns(()):
        raise CommandError("--as needs exactly one --topic", exit_code=2)
    if Selection.of([new_name]).among(()) != {new_name}:
        raise CommandError(f"--as {new_name!r} is not the name of a topic", exit_code=2)
    return {name: new_name for name in selection.named if name != new_name}


def _registry(client: ClusterClient, wanted: Inventory, request: Request) -> RegistryAdmin | None:
    """The registry must at least reserve the run's ids. That of the run's own cluster has given them out itself."""
    if wanted.subjects is None or not any(wanted.subjects.highest_ids.values()):
        return None
    is_needed = not request.is_partial or wanted.subjects.of_topics(wanted.topics).versions
    is_given = given("schema_registry") or command_settings().get(URL)
    is_own = client.metadata([]).cluster_id == wanted.cluster_id
    return registry_for("a run with schemas") if is_needed or is_given or not is_own else None


def _introduce(plan: Plan, restorable: Restorable, *, dry_run: bool) -> None:
    """Say what will not be as it was, and for a dry run all that would change."""
    admitted = plan.admitted
    left_out = [each for each in restorable.left_out if each.name in admitted]
    for name in map(plan.request.name_of, plan.topics_that_are(Standing.DONE)):
        warn(f"topic {name} was restored from this run before, and stays as it is, with any newer records")
    for text in (*restorable.notes, *(f"the cluster lacks {each}" for each in plan.lacks.values())):
        warn(text)
    if not dry_run:
        for each in left_out:
            _tell_change(each)
        for name, reason in sorted(plan.refused.items()) if any(each.risk for each in plan.drifts) else ():
            warn(f"topic {name} cannot be restored: {reason}")
        return
    for text in plan.notes:
        warn(text)
    drifts = plan.drifts + left_out
    changes = [each._asdict() | {"risk": each.risk or None} for each in drifts]
    facts = {"run": restorable.entry.number, "changes": changes, "refused": plan.refused}
    document(facts, lambda: line(plan_text(drifts) or "Nothing would be changed."))


def _confirm_replicas(plan: Plan) -> None:
    """Ask before topics get fewer replicas than they had. A new cluster does not know of a broker that is down."""
    fewer = [
        Drift("topic", plan.request.name_of(name), "replicas", str(had), str(spec.replication_factor))
        for name, spec in sorted(plan.specs.items())
        if (spec.replication_factor or 0) < (had := plan.wanted.topics[name].replicas)
    ]
    if fewer:
        warn("topics would get fewer replicas than they had; start any broker that is down, or choose a number with -r")
        ask(fewer, allow_risky=False)


def _tell_change(change: Drift) -> None:
    """Standard output is for the table of the topics."""
    click.echo(plan_text([change._replace(risk="")]), err=True)


def _lacks(entry: RunEntry, request: Request) -> list[str]:
    """Return what the run lacks besides topics. A renamed topic has no groups, and so misses nothing of that."""
    rest = replace(entry, failures={}, only=None if request.is_partial else entry.only)
    return [] if request.names else [f"run {entry.number} lacks {each}" for each in rest.missing]
