"""``odradek apply``: gives a cluster what cluster files declare."""

from __future__ import annotations

import json
import sys
from collections.abc import Callable
from pathlib import Path

import click

from odradek.broker.config.group_config import TOPIC_AND_GROUP_KEYS
from odradek.cli.connection.client import bootstrap_option, cluster, command_settings
from odradek.cli.replicas.factor_changes import FactorChanger
from odradek.cli.replicas.reassign import ignore_space_option, throttle_option
from odradek.cli.schemas.registry_options import admin_of, chosen_registry, registry_options
from odradek.cli.terminal.output import document, is_for_people, line, warn
from odradek.cli.terminal.plans import confirm, plan_text
from odradek.cli.terminal.table import escaped
from odradek.client.errors import CommandError
from odradek.cluster_file.edits import Site
from odradek.cluster_file.export import unnamed_objects
from odradek.cluster_file.grammar import json_schema
from odradek.cluster_file.model import Declaration
from odradek.cluster_file.reading import read_files
from odradek.cluster_file.rollout import Rollout, prepare
from odradek.reporting.plurals import counted
from odradek.schemas.errors import SchemaError

DRIFT_EXIT_CODE = 3


def _print_json_schema(context: click.Context, _: click.Parameter, is_given: bool) -> None:
    if is_given and not context.resilient_parsing:
        click.echo(json.dumps(json_schema(), indent=2))
        context.exit()


def registry_option(function: Callable[..., None]) -> Callable[..., None]:
    return registry_options(function, "URL of the schema registry.", metavar="URL", contexts=False)


@click.command("apply")
@click.argument("files", nargs=-1, required=True, metavar="FILE...", type=click.Path(dir_okay=False, path_type=Path))
@bootstrap_option
@click.option(
    "--dry-run", is_flag=True, help=f"Only show what differs, and exit with {DRIFT_EXIT_CODE} if anything does."
)
@click.option("--force", is_flag=True, help="Do not ask for confirmation.")
@click.option(
    "--allow-risky",
    is_flag=True,
    help="With --force or without a terminal, also make the changes that can lose records, lock clients out or widen "
    "access.",
)
@click.option(
    "--revoke-from",
    "revocable",
    multiple=True,
    metavar="PRINCIPAL",
    help="Also remove the ACLs that the files lack from `User:*` or from your own login. Repeatable.",
)
@click.option("--set-passwords", is_flag=True, help="Set the passwords that cannot be compared by logging in.")
@click.option("--list-unnamed", is_flag=True, help="Also list what the cluster has and no file names.")
@throttle_option
@ignore_space_option
@registry_option
@click.option(
    "--json-schema",
    is_flag=True,
    is_eager=True,
    expose_value=False,
    callback=_print_json_schema,
    help="Print the JSON Schema of the files, for editors, and exit.",
)
def command(
    files: tuple[Path, ...],
    bootstrap_server: str,
    dry_run: bool,
    force: bool,
    allow_risky: bool,
    revocable: tuple[str, ...],
    set_passwords: bool,
    list_unnamed: bool,
    throttle: int | None,
    ignore_space: bool,
) -> None:
    """Show how the cluster differs from the cluster files, ask, and change it.

    Only what the files name is touched, and no topic, user or schema version is ever deleted. Everything is checked
    before the first change. If the command is interrupted, running it again finishes the rest.
    """
    declaration = read_files(files)
    if strangers := set(revocable) - declaration.acls.keys():
        raise CommandError(f"--revoke-from {min(strangers)}: the files declare no rights of this principal", 2)
    registry = admin_of(chosen_registry("a file with schemas")) if declaration.subjects else None
    with cluster(bootstrap_server) as client:
        changer = FactorChanger(client, throttle, ignore_space)
        site = Site(client, registry, command_settings().java(), changer, revocable, set_passwords)
        try:
            rollout = prepare(site, declaration, probes_registry=not dry_run)
            unnamed = unnamed_objects(site, declaration, warn) if list_unnamed else None
        except SchemaError as error:
            raise CommandError(f"nothing was changed: {error}") from None
        try:
            _show(rollout, unnamed, dry_run=dry_run)
            rollout.require_no_problems(TOPIC_AND_GROUP_KEYS, with_denials=not dry_run)
            if rollout.edits and not dry_run:
                confirm(rollout.drifts, force=force, allow_risky=allow_risky)
                _carry_out(rollout)
            elif not dry_run:
                changer.clear_throttles(_with_factors(declaration))
        finally:
            document(_facts(rollout, unnamed, dry_run=dry_run), lambda: None)
    if dry_run and rollout.edits:
        sys.exit(DRIFT_EXIT_CODE)


def _with_factors(declaration: Declaration) -> list[str]:
    return [name for name, spec in declaration.topics.items() if spec.replication_factor]


def _show(rollout: Rollout, unnamed: list[tuple[str, str]] | None, *, dry_run: bool) -> None:
    drifts = rollout.drifts
    if drifts:
        line(plan_text(drifts))
    for kind, name in unnamed or ():
        line(escaped(f"? {kind} {name} is in no file"))
    for note in rollout.findings.notes:
        warn(note)
    if dry_run:  # its login may only read, and it has no secrets
        for denial in dict.fromkeys(each.text for _, each in rollout.objections if each.is_denial):
            warn(f"to apply this, {denial}")
    risky = sum(bool(each.risk) for each in drifts)
    if drifts:
        line(counted(len(drifts), "change") + (f", {risky} of them risky (!)." if risky else "."))
    elif not rollout.problems():
        line("The cluster agrees with the files.")


def _carry_out(rollout: Rollout) -> None:
    """Make the planned changes.

    Each change is reported when it is made, so that even a killed command has said what it did.
    """
    total, noted = len(rollout.drifts), len(rollout.findings.notes)
    try:
        rollout.carry_out(lambda drift: click.echo(escaped(f"done: {drift}"), err=not is_for_people()))
        rollout.require_agreement()
    except BaseException:
        warn(f"{len(rollout.done)} of {counted(total, 'change')} confirmed; the same command finishes the rest")
        raise
    for note in rollout.findings.notes[noted:]:
        warn(note)
    line(f"Made {counted(total, 'change')}.")


def _facts(rollout: Rollout, unnamed: list[tuple[str, str]] | None, *, dry_run: bool) -> dict[str, object]:
    done = set(rollout.done)
    facts: dict[str, object] = {
        "changes": [each._asdict() | {"risk": each.risk or None, "done": each in done} for each in rollout.drifts],
        "problems": rollout.problems(TOPIC_AND_GROUP_KEYS, with_denials=not dry_run),
        "notes": rollout.findings.notes,
    }
    return facts if unnamed is None else facts | {"unnamed": [{"kind": kind, "name": name} for kind, name in unnamed]}
