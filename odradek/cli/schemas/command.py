"""``odradek schemas``: the subjects and schemas of any registry with Confluent's REST API."""

from __future__ import annotations

import contextlib
import os
import re
import sys
from collections.abc import Callable, Iterator
from typing import Any, TypeVar

import click

from odradek.cli.schemas.files import read_schema, reference_advice, with_references
from odradek.cli.schemas.registry_options import (
    SOURCE_PASSWORD_VARIABLE,
    admin_of,
    chosen_registry,
    client_file_option,
    opened,
    registry_options,
)
from odradek.cli.terminal.output import document, line, note, output_option, rows, say, warn
from odradek.cli.terminal.table import escaped
from odradek.client.errors import CommandError
from odradek.reporting.plurals import counted
from odradek.schemas.errors import RegistryError
from odradek.schemas.registry.admin import INVALID_SCHEMA, LATEST, Json, RefusedError, RegistryAdmin
from odradek.schemas.registry.client import AVRO, JSON, PROTOBUF
from odradek.schemas.registry.copying import Report, carry_out, plan_copy
from odradek.schemas.registry.subjects import subject_and_version
from odradek.schemas.registry.text import differences, readable, reference_lines

_F = TypeVar("_F", bound=Callable[..., Any])

_LEVELS = ("NONE", *(way + reach for way in ("BACKWARD", "FORWARD", "FULL") for reach in ("", "_TRANSITIVE")))
_SCHEMA = "SUBJECT[:VERSION]|ID"
_FILE = click.Path(dir_okay=False, allow_dash=True, readable=False)


@click.group("schemas")
def command() -> None:
    """List, register, check, delete and copy the schemas of a registry."""


def _options(function: _F, *, contexts: bool = True) -> _F:
    help_text = "URL of the registry.  [default: ODRADEK_SCHEMA_REGISTRY, the client file, the running `odradek dev`]"
    function = output_option(client_file_option(function))
    vars(function)["__click_params__"][-1].opts.append("-o")
    return registry_options(function, help_text, metavar="URL", contexts=contexts)


def _file_options(function: _F) -> _F:
    function = click.option(
        "--reference", "references", multiple=True, metavar="NAME=SUBJECT[:VERSION]",
        help="A registered schema that the file uses. NAME is the Avro type, Protobuf import or $ref. Repeatable.",
    )(function)  # fmt: skip
    return click.option(
        "--type", "kind", type=click.Choice([AVRO, PROTOBUF, JSON], case_sensitive=False),
        help="Type of the schema.  [default: from the file's name and content]",
    )(function)  # fmt: skip


def _not_empty(_: click.Context, __: click.Parameter, value: str | None) -> str | None:
    """Refuse an empty subject, which would address the whole registry."""
    if value == "":
        raise click.BadParameter("it must not be empty")
    return value


@contextlib.contextmanager
def _registry(exit_code: int = 1) -> Iterator[RegistryAdmin]:
    try:
        yield admin_of(chosen_registry("this command", has_brokers=False))
    except RegistryError as error:
        is_login = isinstance(error, RefusedError) and error.status == 401
        hint = "; use --registry-user and ODRADEK_REGISTRY_PASSWORD" if is_login else ""
        raise CommandError(f"{error}{hint}", exit_code=exit_code) from None


@contextlib.contextmanager
def _advising(file: str, content: Json) -> Iterator[None]:
    """Completes the refusal of a schema that lacks a reference."""
    try:
        yield
    except RefusedError as error:
        if error.code == INVALID_SCHEMA:
            error.args = (f"{error}{reference_advice(file, content, '--reference')}",)
        raise


@command.command("list")
@click.argument("subject", required=False, callback=_not_empty)
@click.option("--deleted", is_flag=True, help="Include soft-deleted subjects and versions.")
@_options
def _list(subject: str | None, deleted: bool) -> None:
    """List the subjects, or the versions of SUBJECT."""
    with _registry() as registry:
        if subject is None:
            for name in registry.subjects(deleted=deleted):
                say(escaped(name), subject=name)
            return
        numbers = registry.versions(subject, deleted=deleted)
        if not numbers:
            raise CommandError(f"there is no subject {subject}; `odradek schemas list` shows the subjects")
        live = set(registry.versions(subject) if deleted else numbers)
        versions = [registry.version(subject, number, deleted=deleted) for number in numbers]
    table = [[each.subject, each.version, each.id, each.kind, each.version not in live] for each in versions]
    rows(["SUBJECT", "VERSION", "ID", "TYPE", "DELETED"], table)


@command.command("show")
@click.argument("schema", metavar=_SCHEMA, callback=_not_empty)
@click.option("--deleted", is_flag=True, help="Also find a soft-deleted version.")
@_options
def _show(schema: str, deleted: bool) -> None:
    """Print a schema. Its id, version and references go to standard error."""
    with _registry() as registry:
        name, facts, content = _find(registry, schema, deleted=deleted)
    kind = content.get("schemaType", AVRO)
    note(escaped(f"{name}, {kind}"))
    for each in reference_lines(content):
        note(escaped(each))
    more = {"metadata": content.get("metadata"), "rule_set": content.get("ruleSet")}
    facts |= {"type": kind, "references": content.get("references", []), **more, "schema": content["schema"]}
    document(facts, lambda: line(readable(content)))


def _find(registry: RegistryAdmin, schema: str, *, deleted: bool = False) -> tuple[str, Json, Json]:
    """A name for people, the subject, version and id, and the content."""
    if re.fullmatch("[0-9]{1,10}", schema):
        return f"id {schema}", {"subject": None, "version": None, "id": int(schema)}, registry.content(int(schema))
    found = registry.version(*subject_and_version(schema), deleted=deleted)
    facts = {"subject": found.subject, "version": found.version, "id": found.id}
    return f"{found.subject}:{found.version} (id {found.id})", facts, found.content


@command.command("register")
@click.argument("subject", callback=_not_empty)
@click.argument("file", type=_FILE)
@_file_options
@click.option("--normalize", is_flag=True, help="Let the registry normalize the schema first.")
@_options
def _register(subject: str, file: str, kind: str | None, references: tuple[str, ...], normalize: bool) -> None:
    """Register FILE (- for standard input) under SUBJECT. A schema that is already there keeps its id and version."""
    content = read_schema(file, kind)
    with _registry() as registry:
        content = with_references(registry, content, references)
        with _advising(file, content):
            schema_id = registry.register(subject, content, normalize=normalize)
        found = registry.look_up(subject, content, normalize=normalize)
    version = None if found is None else found.version
    text = escaped(f"Registered {subject if found is None else f'{subject}:{version}'} with id {schema_id}.")
    document({"subject": subject, "version": version, "id": schema_id}, lambda: line(text))


@command.command("check")
@click.argument("subject", metavar="SUBJECT[:VERSION]", callback=_not_empty)
@click.argument("file", type=_FILE)
@_file_options
@_options
def _check(subject: str, file: str, kind: str | None, references: tuple[str, ...]) -> None:
    """Check FILE against the subject's compatibility level, without registering it.

    The exit code is 0 if it is compatible or the subject is new, 1 if the registry finds it incompatible or invalid,
    and 2 if it could not be checked.
    """
    content = read_schema(file, kind)
    name, version = subject_and_version(subject)
    with _registry(exit_code=2) as registry:
        content = with_references(registry, content, references)
        try:
            reasons = registry.incompatibilities(name, content, None if name == subject else version)
        except RefusedError as error:
            if error.code != INVALID_SCHEMA:
                raise
            reasons = [str(error)]
    if reasons and "invalid schema" in reasons[0].lower():
        reasons[0] += reference_advice(file, content, "--reference")
    verdict = f"{file} is not compatible with {subject}:" if reasons else f"{file} is compatible with {subject}."
    text = "\n  ".join(map(escaped, [verdict, *reasons]))
    document({"subject": name, "compatible": not reasons, "reasons": reasons}, lambda: line(text))
    if reasons:
        sys.exit(1)


@command.command("diff")
@click.argument("old", metavar=_SCHEMA, callback=_not_empty)
@click.argument("new", metavar=f"[{_SCHEMA}]", required=False, callback=_not_empty)
@click.option("--file", "-f", type=_FILE, help="Compare the schema with this file.")
@_file_options
@click.option("--exit-code", is_flag=True, help="Exit with 1 if the schemas differ, and with 2 after an error.")
@_options
def _diff(
    old: str, new: str | None, file: str | None, kind: str | None, references: tuple[str, ...], exit_code: bool
) -> None:
    """Show the differences between two schemas. With one, compare it with --file, or with the version before it."""
    if file is not None and new is not None:
        raise CommandError("--file cannot be combined with a second schema", exit_code=2)
    if file is None and (kind or references):
        raise CommandError("--type and --reference need --file", exit_code=2)
    local = None if file is None else read_schema(file, kind)
    with _registry(exit_code=2 if exit_code else 1) as registry:
        old_name, facts, before = _find(registry, old)
        if local is not None:
            new_name, after = str(file), with_references(registry, local, references)
            with _advising(str(file), after):
                same = registry.look_up(facts["subject"], after) if facts["subject"] else None
            after = after if same is None else same.content  # as the registry prints it
        elif new is not None:
            new_name, _, after = _find(registry, new)
        else:
            new_name, after = old_name, before
            old_name, _, before = _find(registry, _previous(registry, facts, old_name))
    lines = differences(before, after, old_name, new_name)
    text = "\n".join(escaped(each, keep="\t") for each in lines)
    result = {"old": old_name, "new": new_name, "equal": not lines, "diff": lines}
    document(result, lambda: line(text) if lines else note("The schemas are equal."))
    if lines and exit_code:
        sys.exit(1)


def _previous(registry: RegistryAdmin, facts: Json, name: str) -> str:
    versions = registry.versions(facts["subject"]) if facts["subject"] else []
    earlier = [each for each in versions if each < facts["version"]]
    if not earlier:
        raise CommandError(f"{name} has no earlier version; name a second schema or use --file", exit_code=2)
    return f"{facts['subject']}:{earlier[-1]}"


@command.command("delete")
@click.argument("subject", metavar="SUBJECT[:VERSION]", callback=_not_empty)
@click.option("--permanent", is_flag=True, help="Also remove the schema's id. Its records may become unreadable.")
@_options
def _delete(subject: str, permanent: bool) -> None:
    """Delete one version, or all versions of a subject. Without --permanent, their ids can still be read."""
    name, version = subject_and_version(subject)
    with _registry() as registry:
        number = None
        if name != subject:
            number = registry.version(name, version).version if version == LATEST else int(version)
        versions = registry.delete(name, number, permanent=permanent)
    text = f"{'Permanently' if permanent else 'Soft'} deleted {counted(len(versions), 'version')} of {name}."
    document({"subject": name, "versions": versions, "permanent": permanent}, lambda: line(escaped(text)))


@command.command("compatibility")
@click.argument("subject", required=False, callback=_not_empty)
@click.option("--set", "level", type=click.Choice(_LEVELS, case_sensitive=False), help="Change the level.")
@_options
def _compatibility(subject: str | None, level: str | None) -> None:
    """Show or change the compatibility level of SUBJECT, or the registry's default."""
    with _registry() as registry:
        if level is not None:
            registry.set_config(subject or "", {"compatibility": level})
        found = registry.config(subject or "", inherited=True).get("compatibility")
    document({"subject": subject, "compatibility": found}, lambda: line(escaped(str(found))))


def _without_contexts(function: _F) -> _F:
    return _options(function, contexts=False)


@command.command("copy")
@click.option("--from", "source", required=True, metavar="URL", help="The registry to copy from. It is only read.")
@click.option(
    "--from-user", metavar="NAME", help=f"User for the source. The password is read from {SOURCE_PASSWORD_VARIABLE}."
)
@click.option("--from-ca", metavar="FILE", help="PEM file with the certificate authority of the source.")
@click.option("--dry-run", is_flag=True, help="Report conflicts and count the changes, but make none.")
@_without_contexts
def _copy(source: str, from_user: str | None, from_ca: str | None, dry_run: bool) -> None:
    """Copy all schemas and configs of another registry, with the same ids and versions.

    Run it again to continue after an interruption, or to add what the source has gained.
    """
    login = {"user": from_user, "password": os.environ.get(SOURCE_PASSWORD_VARIABLE), "ca": from_ca}
    origin = admin_of(opened(source, "--from", login))
    report = Report()
    with _registry() as target:
        try:
            plan = plan_copy(origin, target, report)
        except RegistryError as error:
            raise CommandError(f"nothing was copied: {error}") from None
        try:
            if not dry_run:
                plan = carry_out(
                    plan, target, report, lambda each: note(escaped(f"{each.subject}:{each.version} (id {each.id})"))
                )
        except RegistryError as error:
            raise CommandError(f"{error}; subjects may stay in IMPORT mode until the copy is run again") from None
    counts = {"versions": len(plan.imports), "soft_deletions": len(plan.deletions), "configs": len(plan.configs)}
    changes = ", ".join(counted(count, name[:-1].replace("_", " ")) for name, count in counts.items())
    present = f"The target already had {counted(plan.present, 'version')} of the source."
    text = f"{'Would copy' if dry_run else 'Copied'} {changes}. {present}"
    problems = {name: each for name, each in vars(report).items() if each}
    for each in (*report.uncompared, *report.failed):
        warn(escaped(each))
    document(counts | {"present": plan.present, "dry_run": dry_run} | problems, lambda: line(text))
    if problems:
        count = counted(len(report.uncompared) + len(report.failed), "step")
        raise CommandError(f"the copy is incomplete: {count} failed; correct the causes and run it again")
