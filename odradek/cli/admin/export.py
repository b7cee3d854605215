"""``odradek export``: writes the cluster file of a running cluster."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import click

from odradek.cli.admin.apply import registry_option
from odradek.cli.connection.client import bootstrap_option, cluster
from odradek.cli.schemas.registry_options import admin_of, chosen_registry, given
from odradek.cli.terminal.output import say, warn
from odradek.client.errors import CommandError
from odradek.cluster_file.export import export_cluster
from odradek.cluster_file.model import SubjectSpec
from odradek.cluster_file.schema_export import read_registry, schema_text
from odradek.cluster_file.writing import to_text
from odradek.log.files.checkpoint import replace_file
from odradek.reporting.plurals import counted
from odradek.schemas.errors import SchemaError


@click.command("export")
@click.argument("file", type=click.Path(dir_okay=False, path_type=Path))
@bootstrap_option
@click.option("--force", is_flag=True, help="Overwrite files that exist.")
@click.option("--no-schemas", is_flag=True, help="Leave out the subjects of the schema registry.")
@registry_option
def command(file: Path, bootstrap_server: str, force: bool, no_schemas: bool) -> None:
    """Write the cluster's topics, users, ACLs, quotas, groups' configs and subjects to FILE, for `odradek apply`.

    FILE is YAML, or JSON if its name ends in .json. The schemas go into the folder `schemas` beside it. Passwords
    cannot be read, so each is named by a variable.
    """
    if str(file) == "-":
        raise CommandError("an export cannot go to standard output, because it has a folder of schemas; name a file", 2)
    with cluster(bootstrap_server) as client:
        found = export_cluster(client, warn=warn)
    found = replace(found, subjects={} if no_schemas else _subjects())
    schemas = [schema for spec in found.subjects.values() for schema in spec.schemas]
    texts = {file.parent / each.file: schema_text(each.content) for each in schemas}
    texts[file] = to_text(found, as_json=file.suffix.lower() == ".json")  # last, so that it names no missing file
    changed = {path: text.encode() for path, text in texts.items() if not _has(path, text.encode())}
    if not force and (existing := [path for path in changed if path.exists()]):
        raise CommandError(f"nothing was written: {existing[-1]} exists; pass --force to overwrite it")
    for path, data in changed.items():
        path.parent.mkdir(parents=True, exist_ok=True)
        replace_file(path, data)
    counts = {
        "topic": len(found.topics),
        "user": len(found.users),
        "ACL": sum(map(len, found.acls.values())),
        "schema": len(schemas),
    }
    listed = ", ".join(counted(count, noun) for noun, count in counts.items())
    say(f"Wrote {file}: {listed}.", file=str(file), **{f"{noun.lower()}s": count for noun, count in counts.items()})


def _subjects() -> dict[str, SubjectSpec]:
    try:
        registry = admin_of(chosen_registry("an export of schemas"))
    except CommandError as error:
        if given("schema_registry") is not None:
            raise
        warn(f"no schemas are written: {error}")
        return {}
    try:
        return read_registry(registry)
    except SchemaError as error:
        raise CommandError(f"nothing was written: {error}") from None


def _has(path: Path, data: bytes) -> bool:
    return path.is_file() and path.stat().st_size == len(data) and path.read_bytes() == data
